//! Reissues the certificates when the machine's address has changed.
//!
//! # Invariants
//! - It runs from the moment the port is bound: the quorum for which the API waits may need the new peer certificate.

use crate::config::apiserver::ApiServer;
use crate::quorum::address;

/// Reissues at each change; the listeners reload the files by themselves.
pub(super) async fn reissue_certificates(config: ApiServer) {
    let mut moves = address::subscribe();
    while moves.changed().await.is_ok() {
        if let Err(error) = super::certificates(&config) {
            tracing::error!(%error, remedy = error.remedy(), "cannot issue the certificates for the new address");
        }
    }
}
