//! The order of groups in discovery, against a real kube-apiserver (`tests/fixtures/kubernetes/groups.json`).

use futures::future::{self, Either};
use keelson_apiserver::aggregation;
use serde_json::Value;

use super::exchange::Recorded;
use crate::clock::settle;

#[tokio::test]
async fn groups_of_the_same_priority_stand_in_the_order_of_their_apiservices() {
    let record = include_str!("../../../../tests/fixtures/kubernetes/groups.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let world = Recorded::new().await;
    let replayed = async {
        for exchange in &exchanges {
            let mut difference = world.replay(exchange).await.difference;
            // It takes a moment until the server knows of an APIService.
            for _ in 0..1000 {
                if difference.is_none() || exchange["request"]["method"] != "GET" {
                    break;
                }
                world.others.clock.advance(std::time::Duration::from_millis(50));
                settle().await;
                difference = world.replay(exchange).await.difference;
            }
            assert_eq!(difference, None, "{}", exchange["name"]);
        }
    };
    let tended = aggregation::run(&world.server);
    let first = future::select(Box::pin(replayed), Box::pin(tended)).await;
    assert!(matches!(first, Either::Left(_)), "the loop never ends");
}
