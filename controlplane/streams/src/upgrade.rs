//! Joins two upgraded connections, without parsing their bytes.
//!
//! # Invariants
//! - When one side closes, both are closed.
//!
//! Source: k8s.io/apimachinery `util/proxy/upgradeaware.go`.

use http::{HeaderMap, header};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};

/// The buffer size of Go's `io.Copy`.
const PIECE_BYTES: usize = 32 << 10;

/// Whether the client requests a protocol upgrade.
pub fn is_requested(headers: &HeaderMap) -> bool {
    let values = headers.get_all(header::CONNECTION).into_iter().filter_map(|value| value.to_str().ok());
    values.into_iter().any(|value| value.to_ascii_lowercase().contains("upgrade"))
}

/// Carries bytes both ways until one side is done.
pub async fn copy(client: impl AsyncRead + AsyncWrite, backend: impl AsyncRead + AsyncWrite) {
    let (from_client, mut to_client) = tokio::io::split(client);
    let (from_backend, mut to_backend) = tokio::io::split(backend);
    let (mut from_client, mut from_backend) = (
        BufReader::with_capacity(PIECE_BYTES, from_client),
        BufReader::with_capacity(PIECE_BYTES, from_backend),
    );
    let ended = tokio::select! {
        ended = tokio::io::copy_buf(&mut from_client, &mut to_backend) => ended,
        ended = tokio::io::copy_buf(&mut from_backend, &mut to_client) => ended,
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "proxied connection closed with an error");
    }
    // These fail only if a side has disconnected.
    drop((to_client.shutdown().await, to_backend.shutdown().await));
}
