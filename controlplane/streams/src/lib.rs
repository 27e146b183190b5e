//! SPDY and WebSocket streams of exec, attach and port-forward, between a client and a backend: a kubelet or a container runtime.
//!
//! ```text
//! kubectl exec ── SPDY ─────────────────────> upgrade ──> the backend's SPDY
//!              ── WebSocket, v5 ─> translator ─> spdy ──> the same
//! kubectl port-forward ── SPDY in a WebSocket ─> tunnel ─> the same
//! ```
//!
//! # Invariants
//! - Nothing here knows an API server, a node, a socket or a clock: the caller authorizes, dials and sleeps.
//!
//! Source: k8s.io/apiserver `util/proxy`; k8s.io/apimachinery `util/proxy/upgradeaware.go`.

mod spdy;
pub mod translator;
pub mod tunnel;
pub mod upgrade;
pub mod websocket;

use http::HeaderMap;

/// The header that negotiates the protocol inside SPDY.
const PROTOCOL_VERSION: &str = "x-stream-protocol-version";
/// The value of `Upgrade` for SPDY.
const SPDY: &str = "SPDY/3.1";

/// The first value of a header; empty if there is none, or if it is no text.
fn header_value<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
