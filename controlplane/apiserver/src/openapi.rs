//! The `/openapi` handlers: content negotiation and caching.
//!
//! # Invariants
//! - The content of a URL with a hash never changes.
//! - Without a hash, a client revalidates by ETag.
//!
//! Source: kube-openapi `pkg/handler`, `pkg/handler3`; kube-aggregator `pkg/controllers/openapiv3`.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use keelson_openapi::{Document, DocumentFormat, Group, Publisher, Resource, Version};

use crate::StatusError;
use crate::catalog::{Catalog, ServedResource};
use crate::request::{Query, negotiation};
use crate::response::{self, ApiResponse, Payload, header_value};
use crate::server::Server;

/// Media subtypes under `application/`. The protobuf one has an old and a new spelling.
const FORMATS: [(&str, DocumentFormat); 3] = [
    ("json", DocumentFormat::Json),
    ("com.github.proto-openapi.spec.v{}.v1.0+protobuf", DocumentFormat::Protobuf),
    ("com.github.proto-openapi.spec.v{}@v1.0+protobuf", DocumentFormat::Protobuf),
];

/// The publisher of the served resources. `version` is the body of `/version`.
pub(crate) fn publisher(catalog: &Catalog, version: &Bytes) -> Publisher {
    let version: serde_json::Value = serde_json::from_slice(version).unwrap_or_default();
    let version = version["gitVersion"].as_str().unwrap_or("unversioned").to_owned();
    let groups = catalog.groups().iter().map(|group| {
        let versions = group.versions.iter().map(|version| {
            let resources = version
                .resources
                .iter()
                .filter_map(|served| resource(served, catalog.strategy(served).publishes_returned_object));
            Version { group: group.name, name: version.name, resources: resources.collect() }
        });
        Group { name: group.name, versions: versions.collect() }
    });
    Publisher::new(catalog.schema(), version, groups.collect())
}

/// The OpenAPI description of a resource. `returns_deleted_object`: whether a deletion responds with the object.
pub(crate) fn resource(served: &ServedResource, is_returned: bool) -> Option<Resource> {
    Some(Resource {
        name: served.resource.name,
        kind: [served.kind.group, served.kind.version, served.kind.kind],
        id: served.id?,
        namespaced: served.resource.namespaced,
        verbs: served.resource.attribute("verbs").unwrap_or_default(),
        returns_deleted_object: is_returned,
    })
}

/// `path` is the part after `/openapi`.
pub(crate) async fn handle(
    server: &Server,
    path: &[&str],
    headers: &HeaderMap,
    query: Query<'_>,
) -> Result<ApiResponse, StatusError> {
    Ok(match path {
        ["v2"] => {
            let Some(chosen) = negotiate(headers, "2") else { return Ok(empty(StatusCode::NOT_ACCEPTABLE)) };
            let document = v2_document(server, chosen.form).await?;
            document_response(headers, &chosen, Some(document))
        }
        // Upstream lets Go guess the type of the list.
        ["v3"] => response::bytes(StatusCode::OK, "text/plain; charset=utf-8", index(server).await?),
        ["v3", name @ ..] => {
            let name = name.join("/");
            let Some(chosen) = negotiate(headers, "3") else { return Ok(empty(StatusCode::NOT_ACCEPTABLE)) };
            let document = match server.openapi.v3(&name, chosen.form) {
                Some(own) => Some(own),
                None => server.crds.document(&name, chosen.form).await?,
            };
            let mut found = document_response(headers, &chosen, document);
            let hash = query.first("hash").filter(|hash| !hash.is_empty());
            let tag = found.headers().get(header::ETAG).and_then(|tag| tag.to_str().ok());
            if let (Some(hash), Some(tag)) = (hash, tag.map(|tag| tag.trim_matches('"').to_owned())) {
                if hash != tag {
                    return Ok(redirect(&format!("/openapi/v3/{name}?hash={tag}")));
                }
                let headers = found.headers_mut();
                headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("public, immutable"));
                if let Some(date) = in_a_year(&server.ambient.now()).and_then(|date| date.parse().ok()) {
                    headers.insert(header::EXPIRES, date);
                }
            }
            found
        }
        _ => response::page_not_found(),
    })
}

/// The v2 document, which covers local resources and those of extension servers.
async fn v2_document(server: &Server, form: DocumentFormat) -> Result<Document, StatusError> {
    let elsewhere =
        if server.aggregation.is_used() { server.aggregation.openapi_specs() } else { Vec::new() };
    if elsewhere.is_empty() {
        return server.crds.v2_document(&server.openapi, form).await;
    }
    let own = server.crds.v2_document(&server.openapi, DocumentFormat::Json).await?;
    let state: String = elsewhere.iter().map(|described| described.tag.as_str()).collect();
    if let Some(made) = server.openapi.v2_merged_cached(form, &own, &state) {
        return Ok(made);
    }
    let others = || elsewhere.into_iter().map(|described| described.document).collect();
    let publisher = Arc::clone(&server.openapi);
    // Some megabytes are read and written again, if anything has changed.
    Ok(server.offload.run(usize::MAX, move || publisher.v2_merged(form, &own, &state, others)).await)
}

/// The list of all documents of version 3.
async fn index(server: &Server) -> Result<Bytes, StatusError> {
    let (own, defined) = (server.openapi.index(), server.crds.documents().await?);
    let elsewhere = if server.aggregation.is_used() { server.aggregation.documents() } else { Vec::new() };
    if defined.is_empty() && elsewhere.is_empty() {
        return Ok(own);
    }
    let mut index: serde_json::Value = serde_json::from_slice(&own).unwrap_or_default();
    let defined = defined.into_iter().map(|(name, tag)| {
        let address = format!("/openapi/v3/{name}?hash={tag}");
        (name, address)
    });
    for (name, address) in defined.chain(elsewhere) {
        index["paths"][&name] = serde_json::json!({ "serverRelativeURL": address });
    }
    Ok(index.to_string().into())
}

struct NegotiatedFormat {
    form: DocumentFormat,
    media_type: String,
}

/// The client's preferred format for a version of OpenAPI; none if it accepts neither.
fn negotiate(headers: &HeaderMap, version: &str) -> Option<NegotiatedFormat> {
    let names = FORMATS.map(|(name, _)| name.replace("{}", version));
    let at = negotiation::preferred_subtype(header_value(headers, header::ACCEPT.as_str()), &names)?;
    Some(NegotiatedFormat { form: FORMATS[at].1, media_type: format!("application/{}", names[at.min(1)]) })
}

/// A document, or 304 if the client's ETag matches.
fn document_response(
    headers: &HeaderMap,
    chosen: &NegotiatedFormat,
    document: Option<Document>,
) -> ApiResponse {
    let Some(document) = document else { return empty(StatusCode::NOT_FOUND) };
    let tag = format!("\"{}\"", document.etag);
    let known = header_value(headers, header::IF_NONE_MATCH.as_str());
    let is_known = known.split(',').any(|known| ["*", &tag].contains(&known.trim().trim_start_matches("W/")));

    let mut found = if is_known {
        empty(StatusCode::NOT_MODIFIED)
    } else {
        let is_packed = accepts_gzip(header_value(headers, header::ACCEPT_ENCODING.as_str()));
        let body = if is_packed { document.gzipped.clone() } else { document.decompressed() };
        let mut found = response::bytes(StatusCode::OK, &chosen.media_type, body);
        if is_packed {
            found.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        found
    };
    let headers = found.headers_mut();
    headers.insert(header::ETAG, tag.parse().expect("digits in quotes"));
    headers.insert(header::VARY, HeaderValue::from_static("Accept-Encoding"));
    headers.append(header::VARY, HeaderValue::from_static("Accept"));
    found
}

fn accepts_gzip(header: &str) -> bool {
    header.split(',').any(|coding| {
        let (name, quality) = coding.split_once(";q=").unwrap_or((coding, "1"));
        name.trim() == "gzip" && quality.trim().parse::<f32>().is_ok_and(|quality| quality > 0.0)
    })
}

fn empty(code: StatusCode) -> ApiResponse {
    let mut response = Response::new(Payload::Full(Bytes::new()));
    *response.status_mut() = code;
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
    response
}

/// Redirects a stale hash to the current one.
fn redirect(address: &str) -> ApiResponse {
    let page = format!("<a href=\"{address}\">Moved Permanently</a>.\n\n");
    let mut response = response::bytes(StatusCode::MOVED_PERMANENTLY, "text/html; charset=utf-8", page);
    if let Ok(address) = address.parse() {
        response.headers_mut().insert(header::LOCATION, address);
    }
    response
}

/// The day a year after a time in RFC 3339, as HTTP writes it.
fn in_a_year(now: &str) -> Option<String> {
    const MONTHS: [(&str, usize); 12] = [
        ("Jan", 0),
        ("Feb", 3),
        ("Mar", 2),
        ("Apr", 5),
        ("May", 0),
        ("Jun", 3),
        ("Jul", 5),
        ("Aug", 1),
        ("Sep", 4),
        ("Oct", 6),
        ("Nov", 2),
        ("Dec", 4),
    ];
    let (date, time) = now.split_once('T')?;
    let mut parts = date.split('-').map(|part| part.parse::<usize>().ok());
    let (year, mut month, mut day) = (parts.next()?? + 1, parts.next()??, parts.next()??);
    if (month, day) == (2, 29) {
        (month, day) = (3, 1);
    }
    let (name, shift) = *MONTHS.get(month.checked_sub(1)?)?;
    // Sakamoto's rule: the year begins in March.
    let from = if month < 3 { year - 1 } else { year };
    let weekday = (from + from / 4 - from / 100 + from / 400 + shift + day) % 7;
    let weekday = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"][weekday];
    Some(format!("{weekday}, {day:02} {name} {year} {} GMT", time.get(..8)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_year_later_is_a_day_of_the_week() {
        let check = |now, expected: &str| assert_eq!(in_a_year(now).as_deref(), Some(expected));
        check("2026-12-17T05:59:37Z", "Fri, 17 Dec 2027 05:59:37 GMT");
        check("2028-02-29T00:00:00Z", "Thu, 01 Mar 2029 00:00:00 GMT");
        check("2023-01-31T23:59:59Z", "Wed, 31 Jan 2024 23:59:59 GMT");
        assert_eq!(in_a_year("soon"), None);
    }

    #[test]
    fn gzip_is_sent_only_if_accepted() {
        for (header, expected) in
            [("gzip", true), ("br, gzip;q=0.5", true), ("gzip;q=0", false), ("identity", false), ("", false)]
        {
            assert_eq!(accepts_gzip(header), expected, "{header}");
        }
    }
}
