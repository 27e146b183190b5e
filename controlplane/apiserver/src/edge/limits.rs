//! Limits on the resources that clients can use, each with its reason.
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
    /// `--request-timeout`: from the request's headers to its response, except for long-running requests. The client gets the
    /// same time again to read the response.
    pub request_time: Duration,
    /// `--max-requests-inflight`: read-only requests.
    pub reads_max: usize,
    /// `--max-mutating-requests-inflight`: mutating requests.
    pub writes_max: usize,
    /// `--enable-priority-and-fairness`. The total concurrency is then the sum of the two limits above.
    pub fair: bool,
    /// Watches of all clients. Upstream has no limit; this one is what a cluster of 5,000 nodes has, and some 2 GB.
    pub watches_max: usize,
    /// The time from accept to the first complete request; upstream's number.
    pub first_request_time: Duration,
    /// How long a connection may lie idle: as long as clients written in Go keep theirs.
    pub idle_time: Duration,
    /// HTTP/2 requests of a connection at once; upstream's number, which clients know. Watches count too.
    pub streams_max: u32,
    /// HTTP/2 requests that a client may abandon at once, and a hundredth as many per second from then on. Controllers end
    /// all their watches at once when they stop, and no client has a reason for more.
    pub abandoned_max: u32,
    /// HTTP/2: the flow control window of a stream.
    pub stream_window_bytes: u32,
    /// HTTP/2: the flow control window of a connection.
    pub connection_window_bytes: u32,
    /// HTTP/2: the interval of keep-alive pings to a silent client.
    pub ping_interval: Duration,
    /// HTTP/2: the timeout of such a ping.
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
