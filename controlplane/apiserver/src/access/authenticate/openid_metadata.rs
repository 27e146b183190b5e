//! Service account issuer discovery: the OpenID configuration and the key set.
//!
//! Clouds and service meshes read them to verify the cluster's tokens.
//!
//! # Invariants
//! - Both documents contain only public data.
//!
//! Source: k8s.io/kubernetes `pkg/routes/openidmetadata.go`, `pkg/serviceaccount/openidmetadata.go`; OpenID Connect Discovery
//! 1.0.

use http::{HeaderMap, HeaderValue, StatusCode, header};
use serde_json::json;

use super::Settings;
use crate::StatusError;
use crate::request::negotiation;
use crate::response::{self, ApiResponse, header_value};
use crate::server::Server;

/// Serves the key set, or the OpenID configuration.
///
/// # Errors
/// The client does not accept the media type, or the keys cannot be read.
pub(crate) async fn serve_openid_metadata(
    server: &Server,
    keys_alone: bool,
    headers: &HeaderMap,
) -> Result<ApiResponse, StatusError> {
    let media_type = if keys_alone { "application/jwk-set+json" } else { "application/json" };
    negotiation::check_accepts(header_value(headers, header::ACCEPT.as_str()), &[media_type.to_owned()])?;
    let tokens = &server.access.authenticator;
    let Settings { issuer, jwks_uri: keys_uri, .. } = &tokens.settings;
    // Nothing is served for an issuer URL that relying parties would reject.
    if !issuer.starts_with("https://") || issuer.contains(['?', '#']) {
        return Ok(response::page_not_found());
    }
    let keys_uri = Some(keys_uri.clone()).filter(|uri| !uri.is_empty());
    let keys_uri = keys_uri.unwrap_or_else(|| format!("https://{}/openid/v1/jwks", server.address));
    let keys = tokens.keys(server).await?;
    let document = if keys_alone {
        keys.jwks()
    } else {
        // Written by hand, since the order of the fields is upstream's.
        format!(
            r#"{{"issuer":{},"jwks_uri":{},"response_types_supported":["id_token"],"subject_types_supported":["public"],"id_token_signing_alg_values_supported":{}}}"#,
            json!(issuer),
            json!(keys_uri),
            json!(keys.algorithms())
        )
    };
    let mut found = response::bytes(StatusCode::OK, media_type, document);
    found.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("public, max-age=3600"));
    Ok(found)
}
