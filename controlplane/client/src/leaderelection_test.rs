//! A leader whose server answers late, on a clock that the test moves.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::Poll;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Request, Response};

use super::*;
use crate::{Api, Body, Timestamp, User};

/// A clock of whole seconds, and a server that answers the creation of the Lease after a delay and no renewal at all.
#[derive(Clone)]
struct World {
    seconds: Arc<AtomicU64>,
    delay: Duration,
}

impl Clock for World {
    fn now(&self) -> Timestamp {
        Timestamp::from_seconds(0)
    }

    fn uptime(&self) -> Duration {
        Duration::from_secs(self.seconds.load(Relaxed))
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        let end = self.uptime() + time;
        let world = self.clone();
        future::poll_fn(move |_| if world.uptime() < end { Poll::Pending } else { Poll::Ready(()) }).boxed()
    }

    fn random(&self, _: &mut [u8]) {}
}

#[async_trait::async_trait]
impl Api for World {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let status = match request.method().as_str() {
            "GET" if self.uptime().is_zero() => 404,
            "POST" => self.sleep(self.delay).map(|()| 201).await,
            _ => future::pending().await,
        };
        Ok(Response::builder().status(status).body(Body::Full(request.into_body())).unwrap())
    }
}

#[test]
fn the_renew_deadline_begins_with_the_request() {
    let deadline = LeaderElection::new("a").renew_deadline.as_secs();
    for (delay, expected) in [(0, deadline - 1), (deadline - 1, deadline - 1), (deadline + 1, 0)] {
        let world = Arc::new(World { seconds: Arc::default(), delay: Duration::from_secs(delay) });
        let client = Client::new(world.clone(), User::new("a", []), "test");
        let elector = LeaderElector::new(client, world.clone(), "a", "one".to_owned());
        let last_work = AtomicU64::new(0);
        let mut running = Box::pin(elector.run(|| {
            future::poll_fn(|_| {
                last_work.store(world.seconds.load(Relaxed), Relaxed);
                Poll::Pending
            })
        }));
        for second in 0..3 * deadline {
            world.seconds.store(second, Relaxed);
            assert_eq!(running.as_mut().now_or_never(), None);
        }
        assert_eq!(last_work.load(Relaxed), expected, "a response after {delay} s");
    }
}
