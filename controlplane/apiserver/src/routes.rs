//! Non-resource paths: discovery, version, health, metrics.
//!
//! # Invariants
//! - Which methods a path takes is upstream's, accidents included: `/apis` takes all, `/api` only GET.
//!
//! Source: k8s.io/apiserver `server/routes`, kube-aggregator `pkg/apiserver`.

use http::{HeaderMap, Method, StatusCode, header};
use keelson_metrics::text;
use keelson_schema::Object;
use keelson_schema::codec::{self, Format};

use crate::StatusError;
use crate::access::authenticate;
use crate::catalog::Catalog;
use crate::discovery::aggregated;
use crate::discovery::legacy;
use crate::openapi;
use crate::request::Query;
use crate::request::negotiation::{self, ResponseKind};
use crate::response::{self, ApiResponse, Negotiated, Payload, header_value};
use crate::server::Server;

/// Handles a non-resource request.
pub(crate) async fn handle(
    server: &Server,
    method: &Method,
    path: &str,
    headers: &HeaderMap,
    query: Query<'_>,
) -> Result<ApiResponse, StatusError> {
    let parts: Vec<&str> = path.trim_matches('/').split('/').collect();
    match parts.as_slice() {
        ["" | "index.html"] => {
            let offered = server.current_catalog(None).await?;
            Ok(index(server, &offered))
        }
        ["version"] => {
            only_get(method)?;
            Ok(response::bytes(StatusCode::OK, "application/json", server.version.clone()))
        }
        [page @ ("healthz" | "livez" | "readyz")] => Ok(server.health.run_all(page, query).await),
        [page @ ("healthz" | "livez" | "readyz"), check @ ..] => {
            Ok(server.health.run_check(page, &check.join("/")).await)
        }
        ["metrics"] => Ok(response::bytes(StatusCode::OK, text::CONTENT_TYPE, server.metrics_text().await)),
        ["api"] => {
            if let Some(found) = aggregated_response(&server.catalog, true, headers) {
                return Ok(found);
            }
            only_get(method)?;
            negotiation::check_route_accepts(header_value(headers, header::ACCEPT.as_str()), false)?;
            discovery_response(
                server,
                headers,
                query,
                "APIVersions",
                &legacy::versions(&server.catalog, &server.address),
            )
        }
        ["apis"] => {
            let offered = server.current_catalog(None).await?;
            if let Some(found) = aggregated_response(&offered, false, headers) {
                return Ok(found);
            }
            let groups = server.aggregation.sorted_by_api_service(offered.groups());
            discovery_response(server, headers, query, "APIGroupList", &legacy::groups(&groups))
        }
        ["apis", group] => match server.current_catalog(Some(*group)).await?.group(group) {
            Some(group) if !group.name.is_empty() => {
                discovery_response(server, headers, query, "APIGroup", &legacy::group(group))
            }
            _ => Ok(response::page_not_found()),
        },
        ["openapi", rest @ ..] => openapi::handle(server, rest, headers, query).await,
        [".well-known", "openid-configuration"] | ["openid", "v1", "jwks"] => {
            only_get(method)?;
            authenticate::serve_openid_metadata(server, parts[0] == "openid", headers).await
        }
        ["api", version] => resources(server, &server.catalog, method, headers, query, "", version),
        ["apis", group, version] => {
            if let Some(extension) = server.aggregation.extension(group, version) {
                only_get(method)?;
                let resources = extension.resources(version);
                return discovery_response(server, headers, query, "APIResourceList", &resources);
            }
            let offered = server.current_catalog(Some(*group)).await?;
            resources(server, &offered, method, headers, query, group, version)
        }
        _ => Ok(response::page_not_found()),
    }
}

fn resources(
    server: &Server,
    catalog: &Catalog,
    method: &Method,
    headers: &HeaderMap,
    query: Query<'_>,
    group: &str,
    version: &str,
) -> Result<ApiResponse, StatusError> {
    let Some(group) = catalog.group(group) else { return Ok(response::page_not_found()) };
    let version = match group.versions.iter().find(|known| known.name == version) {
        Some(version) => version,
        None if server.catalog.group(group.name).is_some() => return Err(StatusError::no_resource()),
        None => return Ok(response::page_not_found()),
    };
    only_get(method)?;
    negotiation::check_route_accepts(header_value(headers, header::ACCEPT.as_str()), false)?;
    discovery_response(server, headers, query, "APIResourceList", &legacy::resources(group, version))
}

/// A document of a kind that all groups share.
fn discovery_response(
    server: &Server,
    headers: &HeaderMap,
    query: Query<'_>,
    kind: &str,
    object: &Object,
) -> Result<ApiResponse, StatusError> {
    let negotiated = Negotiated::new(headers, query, ResponseKind::Plain)?;
    let schema = server.catalog.schema();
    let id = schema.kind("", "v1", kind).expect("the schema has the kinds of discovery");
    Ok(response::object(schema, &negotiated, StatusCode::OK, id, object))
}

/// All groups in one document, if the client asks for that before anything else it would take.
fn aggregated_response(catalog: &Catalog, core: bool, headers: &HeaderMap) -> Option<ApiResponse> {
    let (format, edition) = negotiation::aggregated(header_value(headers, header::ACCEPT.as_str()))?;
    let schema = catalog.schema();
    let id = schema.kind("apidiscovery.k8s.io", edition.name(), "APIGroupDiscoveryList")?;
    let object = aggregated::groups(catalog, core, edition);
    let media_type = format!(
        "{};g=apidiscovery.k8s.io;v={};as=APIGroupDiscoveryList",
        format.media_type(),
        edition.name()
    );
    let mut found = response::bytes(StatusCode::OK, &media_type, codec::encode(schema, format, id, &object));
    let tag = aggregated::etag(schema, object);
    if header_value(headers, header::IF_NONE_MATCH.as_str()) == tag {
        (*found.status_mut(), *found.body_mut()) =
            (StatusCode::NOT_MODIFIED, Payload::Full(bytes::Bytes::new()));
        found.headers_mut().remove(header::CONTENT_TYPE);
    }
    let known = found.headers_mut();
    known.insert(header::CACHE_CONTROL, header::HeaderValue::from_static("public"));
    known.insert(header::VARY, header::HeaderValue::from_static("Accept"));
    known.insert(header::ETAG, tag.parse().expect("digits in quotes"));
    Some(found)
}

/// The list of paths at `/`.
fn index(server: &Server, catalog: &Catalog) -> ApiResponse {
    let mut paths = vec!["/api".to_owned(), "/apis".to_owned(), "/apis/".to_owned()];
    for group in catalog.groups() {
        let base = if group.name.is_empty() { "/api".to_owned() } else { format!("/apis/{}", group.name) };
        if !group.name.is_empty() {
            paths.push(base.clone());
        }
        paths.extend(group.versions.iter().map(|version| format!("{base}/{}", version.name)));
    }
    paths.extend(server.health.paths());
    let others = ["/.well-known/openid-configuration", "/openid/v1/jwks"];
    paths.extend(others.map(str::to_owned));
    let others = ["/metrics", "/openapi/v2", "/openapi/v3", "/openapi/v3/", "/version"];
    paths.extend(others.map(str::to_owned));
    paths.sort();
    let body = serde_json::to_vec_pretty(&serde_json::json!({ "paths": paths })).expect("strings");
    response::bytes(StatusCode::OK, Format::Json.media_type(), body)
}

fn only_get(method: &Method) -> Result<(), StatusError> {
    if *method == Method::GET { Ok(()) } else { Err(StatusError::method_not_allowed()) }
}
