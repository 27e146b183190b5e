//! Clients that do not read their responses, beside one that does.

use http::Request;
use serde_json::json;

use super::server::{ApiServer, CONFIG_MAPS, Store, get, until};

async fn create_large(server: &ApiServer, count: usize) {
    for number in 0..count {
        let large =
            json!({ "metadata": { "name": format!("c{number}") }, "data": { "a": "x".repeat(900_000) } });
        assert_eq!(server.admin.create(CONFIG_MAPS, &large).await.status, 201);
    }
}

#[tokio::test]
async fn unread_watches_leave_the_connection_to_an_external_store_to_others() {
    let store = Store::start();
    let server = store.serve("");
    let mut connection = server.admin.http2().await;
    let mut unread = Vec::new();
    for number in 0..8 {
        // Equal watches would share a reader.
        let watch = get(&format!("{CONFIG_MAPS}?watch=1&labelSelector=a%21%3D{number}"));
        unread.push(connection.send_request(watch).await.unwrap());
    }
    create_large(&server, 12).await;
}

#[tokio::test]
async fn unread_responses_cost_only_their_own_user_its_turn() {
    let store = Store::start();
    std::fs::write(store.file("tokens"), "slow,slow,1\nother,other,2\n").unwrap();
    let server = store.serve(
        "--token-auth-file=tokens --authorization-mode=AlwaysAllow --enable-priority-and-fairness=false --max-requests-inflight=90",
    );
    create_large(&server, 1).await;
    let path = format!("{CONFIG_MAPS}/c0");
    let status = async |user: &str| {
        server
            .anonymous
            .ask(Request::get(&path).header("authorization", format!("Bearer {user}")), "")
            .await
            .status
    };
    let mut unread = Vec::new();
    until("the refusal of the slow user, while the other is served", async || {
        let mut connection = server.anonymous.http2().await;
        for _ in 0..100 {
            let mut request = get(&path);
            request.headers_mut().insert("authorization", "Bearer slow".parse().unwrap());
            unread.push(connection.send_request(request).await.unwrap());
        }
        unread.retain(|response| response.status() == 200);
        until("an answer to the other user", async || status("other").await == 200).await;
        unread.len() >= 256 && status("slow").await == 429
    })
    .await;
    drop(unread);
    until("an answer to the slow user", async || status("slow").await == 200).await;
}
