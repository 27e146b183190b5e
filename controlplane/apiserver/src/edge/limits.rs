//! Limits on the resources that clients can use, each with its reason.
//!
//! Source: the flags and constants of kube-apiserver, where it has them.

use std::time::Duration;

use keelson_edge::listener::HEAD_BYTES_MAX;

/// Limits of connections and requests.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Bytes of a body; upstream's number.
    pub body_bytes_max: usize,
    /// Bytes of all bodies that are held at once. Upstream has no such limit; 600 requests of 3 MiB would be 1.8 GB.
    pub bodies_bytes_max: usize,
    /// Bytes of the head of a request; upstream's number. The longest URI that our parser takes is 64 KiB.
    pub head_bytes_max: usize,
    /// `--request-timeout`: from the request's headers to its response, except for long-running requests.
    pub request_time: Duration,
    /// The further time in which the client must read the response, or lose its connection.
    pub response_time: Duration,
    /// `--max-requests-inflight`: read-only requests; 0 for no limit.
    pub reads_max: usize,
    /// `--max-mutating-requests-inflight`: mutating requests; 0 for no limit.
    pub writes_max: usize,
    /// `--enable-priority-and-fairness`. The total concurrency is then the sum of the two limits above, and must be positive.
    pub fair: bool,
    /// Watches of all clients. Upstream has no limit; this one is what a cluster of 5,000 nodes has, and some 2 GB.
    pub watches_max: usize,
    /// The time from accept to the first complete request; upstream's number.
    pub first_request_time: Duration,
    /// How long a connection may lie idle: as long as clients written in Go keep theirs.
    pub idle_time: Duration,
    /// `--http2-max-streams-per-connection`: HTTP/2 requests of a connection at once. Watches count too.
    pub streams_max: u32,
    /// HTTP/2: the flow control window of a stream; upstream's number. That of a connection has room for all its streams.
    pub stream_window_bytes: u32,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            body_bytes_max: 3 << 20,
            bodies_bytes_max: 256 << 20,
            head_bytes_max: HEAD_BYTES_MAX,
            request_time: Duration::from_secs(60),
            response_time: Duration::from_secs(60),
            reads_max: 400,
            writes_max: 200,
            fair: true,
            watches_max: 100_000,
            first_request_time: Duration::from_secs(32),
            idle_time: Duration::from_secs(90),
            streams_max: 100,
            stream_window_bytes: 256 << 10,
        }
    }
}
