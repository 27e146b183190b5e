//! What clients may cost.
//!
//! Each number has its reason beside it.
//!
//! Source: the flags and constants of kube-apiserver, where it has them.

use std::time::Duration;

/// Limits of connections and requests.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Bytes of a body; upstream's number.
    pub body_bytes_max: usize,
    /// Bytes of all bodies that are held at once. Upstream has no such limit; 600 requests of 3 MiB would be 1.8 GB.
    pub bodies_bytes_max: usize,
    /// Bytes of the head of a request. Upstream takes 1 MiB; the longest URI our parser takes is 64 KiB, and the longest
    /// tokens have a quarter of that.
    pub head_bytes_max: usize,
    /// `--request-timeout`: from the head of a request to its answer, unless that goes on, as a watch does. As long again
    /// is given to a client to take the answer.
    pub request_time: Duration,
    /// `--max-requests-inflight`: requests that change nothing.
    pub reads_max: usize,
    /// `--max-mutating-requests-inflight`: the others.
    pub writes_max: usize,
    /// Whether requests have priorities and wait their turn (`--enable-priority-and-fairness`); the sum of the two numbers
    /// above is what all of them may be then.
    pub fair: bool,
    /// Watches of all clients. Upstream has no limit; this one is what a cluster of 5,000 nodes has, and some 2 GB.
    pub watches_max: usize,
    /// Accept to the first whole request; upstream's number.
    pub first_request_time: Duration,
    /// How long a connection may lie idle: as long as clients written in Go keep theirs.
    pub idle_time: Duration,
    /// HTTP/2 requests of a connection at once; upstream's number, which clients know. Watches count too.
    pub streams_max: u32,
    /// HTTP/2 requests that a client may abandon at once, and a hundredth as many per second from then on. Controllers end
    /// all their watches at once when they stop, and no client has a reason for more.
    pub abandoned_max: u32,
    /// HTTP/2: bytes of a request on their way.
    pub stream_window_bytes: u32,
    /// HTTP/2: bytes of all requests of a connection on their way.
    pub connection_window_bytes: u32,
    /// HTTP/2: how often a silent client is asked whether it is there.
    pub ping_interval: Duration,
    /// HTTP/2: how long it may take to say so.
    pub ping_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            body_bytes_max: 3 << 20,
            bodies_bytes_max: 256 << 20,
            head_bytes_max: 256 << 10,
            request_time: Duration::from_secs(60),
            reads_max: 400,
            writes_max: 200,
            fair: true,
            watches_max: 100_000,
            first_request_time: Duration::from_secs(32),
            idle_time: Duration::from_secs(90),
            streams_max: 100,
            abandoned_max: 1_000,
            stream_window_bytes: 256 << 10,
            connection_window_bytes: 4 << 20,
            ping_interval: Duration::from_secs(30),
            ping_timeout: Duration::from_secs(20),
        }
    }
}
