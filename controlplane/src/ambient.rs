//! The system's clock and random number generator, for the API server and its clients.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use keelson_apiserver::server::{Ambient, Sleep};
use keelson_client::{Clock, Timestamp};
use keelson_edge::{clock, timestamp};

#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Ambient for SystemClock {
    fn now(&self) -> String {
        let now = timestamp::now().to_string();
        let seconds = now.split('.').next().unwrap_or_default();
        format!("{seconds}Z")
    }

    fn now_micros(&self) -> String {
        timestamp::now().to_string()
    }

    fn uptime(&self) -> Duration {
        static BEGAN: OnceLock<Instant> = OnceLock::new();
        clock::now().duration_since(*BEGAN.get_or_init(clock::now))
    }

    fn sleep(&self, time: Duration) -> Sleep {
        Box::pin(clock::sleep(time))
    }

    fn random(&self, bytes: &mut [u8]) {
        rand::fill(bytes);
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        Timestamp::parse(&timestamp::now().to_string()).expect("a clock says times")
    }

    fn uptime(&self) -> Duration {
        Ambient::uptime(self)
    }

    fn sleep(&self, time: Duration) -> Sleep {
        Ambient::sleep(self, time)
    }

    fn random(&self, bytes: &mut [u8]) {
        Ambient::random(self, bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_whole_seconds() {
        let now = Ambient::now(&SystemClock);
        assert_eq!((now.len(), &now[10..11], &now[19..]), (20, "T", "Z"), "{now}");
    }
}
