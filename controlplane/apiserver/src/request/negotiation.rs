//! Content negotiation: the media types of responses and of request bodies.
//!
//! # Invariants
//! - Among several acceptable types the choice is upstream's, including its odd sorting.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/negotiation`; github.com/munnerz/goautoneg.

use keelson_schema::codec::Format;

use crate::StatusError;
use crate::discovery::aggregated::DiscoveryVersion;

/// In upstream's order: the first is the default.
const FORMATS: [Format; 3] = [Format::Json, Format::Yaml, Format::Protobuf];

/// Whether a format can carry a watch stream.
fn is_streamable(format: Format) -> bool {
    format != Format::Yaml
}

/// A transformation of the response, requested with `as=`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Rows and columns for people.
    Table,
    /// The metadata alone.
    PartialObjectMetadata,
    /// The metadata of a list alone.
    PartialObjectMetadataList,
}

/// The negotiated representation of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// The encoding.
    pub format: Format,
    /// The shape and the version of its group, `v1` or `v1beta1`; none for the objects as they are.
    pub shape: Option<(Shape, String)>,
    /// Whether the media type requests pretty-printing.
    pub pretty: bool,
}

/// The kind of response, which determines the representations on offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseKind {
    /// No transformations: non-resource documents and errors.
    Plain,
    /// Objects, in any [`Shape`].
    Transformable,
    /// Watch events.
    Stream,
}

/// Negotiates the representation of a response from the `Accept` header.
///
/// # Errors
/// Nothing acceptable.
pub fn accepted(header: &str, choice: ResponseKind) -> Result<Accepted, StatusError> {
    accepted_of(header, choice, false)
}

/// The same; `is_text` if the objects themselves have no protobuf encoding.
///
/// # Errors
/// As above.
pub(crate) fn accepted_of(
    header: &str,
    choice: ResponseKind,
    is_text: bool,
) -> Result<Accepted, StatusError> {
    let is_written = |found: &Accepted| !is_text || found.format != Format::Protobuf || found.shape.is_some();
    let found = if header.is_empty() {
        Some(Accepted { format: Format::Json, shape: None, pretty: false })
    } else {
        clauses(header).iter().filter_map(|clause| clause.accepted(choice)).find(is_written)
    };
    let streams = choice == ResponseKind::Stream;
    match found {
        Some(found) if !streams || is_streamable(found.format) => Ok(found),
        _ => Err(nothing_acceptable(streams)),
    }
}

/// The first check of upstream's router: `Accept` must name a media type that the route produces.
///
/// # Errors
/// It names none. With `events`, the route also produces watch streams.
pub fn check_route_accepts(header: &str, events: bool) -> Result<(), StatusError> {
    let streams = FORMATS.into_iter().filter(|format| events && is_streamable(*format));
    let names = FORMATS.iter().map(|format| format.media_type().to_owned());
    let names: Vec<_> =
        names.chain(streams.map(|format| format!("{};stream=watch", format.media_type()))).collect();
    check_accepts(header, &names)
}

/// The same for a route that produces `names`.
///
/// # Errors
/// As above.
pub fn check_accepts(header: &str, names: &[String]) -> Result<(), StatusError> {
    let named = |text: &str| {
        let name = text.split(';').next().unwrap_or_default().trim_matches(' ');
        name == "*/*" || names.iter().any(|known| known == name)
    };
    if header.is_empty() || header.split(',').any(named) {
        return Ok(());
    }
    let known = names.join(", ");
    let mut error =
        StatusError::not_acceptable(format!("406: Not Acceptable\n\nAvailable representations: {known}"));
    error.details = Some(Box::default());
    Err(error)
}

/// The 406 error, which lists the supported types.
fn nothing_acceptable(streams: bool) -> StatusError {
    let types = known_types(streams);
    StatusError::not_acceptable(format!("only the following media types are accepted: {types}"))
}

/// The index of the `application` subtype that the client prefers; the first without an `Accept` header.
pub fn preferred_subtype(header: &str, subtypes: &[String]) -> Option<usize> {
    let header = if header.is_empty() { "*/*" } else { header };
    clauses(header).iter().filter(|clause| ["application", "*"].contains(&clause.kind)).find_map(|clause| {
        subtypes.iter().position(|subtype| clause.subtype == "*" || clause.subtype == subtype)
    })
}

/// Format and version of aggregated discovery, if the first satisfiable `Accept` clause requests it.
pub fn aggregated(header: &str) -> Option<(Format, DiscoveryVersion)> {
    for clause in clauses(header) {
        let value =
            |name: &str| clause.parameters.iter().find(|(known, _)| *known == name).map(|(_, value)| *value);
        let converted = ["as", "g", "v"].iter().any(|name| value(name).is_some());
        for format in FORMATS.into_iter().filter(|format| clause.covers(*format)) {
            if !converted {
                return None;
            }
            let edition = [DiscoveryVersion::V2, DiscoveryVersion::V2Beta1]
                .into_iter()
                .find(|edition| Some(edition.name()) == value("v"));
            let named =
                (value("g"), value("as")) == (Some("apidiscovery.k8s.io"), Some("APIGroupDiscoveryList"));
            if let (Some(edition), true) = (edition, named) {
                return Some((format, edition));
            }
        }
    }
    None
}

/// The format of a request body, from its `Content-Type`; JSON by default.
///
/// # Errors
/// An unsupported media type.
pub fn request_format(header: &str) -> Result<Format, StatusError> {
    if header.is_empty() {
        return Ok(Format::Json);
    }
    let media_type = header.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    FORMATS.into_iter().find(|format| format.media_type() == media_type).ok_or_else(|| {
        let why = "the body of the request was in an unknown format - accepted media types include";
        StatusError::unsupported_media_type(format!("{why}: {}", known_types(false)))
    })
}

fn known_types(streams: bool) -> String {
    let known = FORMATS.iter().filter(|format| !streams || is_streamable(**format));
    let name = |format: &Format| {
        if streams { format!("{};stream=watch", format.media_type()) } else { format.media_type().to_owned() }
    };
    known.map(name).collect::<Vec<_>>().join(", ")
}

/// One alternative of an `Accept` header.
struct Clause<'a> {
    kind: &'a str,
    subtype: &'a str,
    quality: f64,
    parameters: Vec<(&'a str, &'a str)>,
}

impl<'a> Clause<'a> {
    fn parse(text: &'a str) -> Option<Clause<'a>> {
        let (media_type, parameters) = text.split_once(';').unwrap_or((text, ""));
        let (kind, subtype) = match media_type.split_once('/') {
            Some((_, rest)) if rest.contains('/') && !rest.ends_with('/') => return None,
            Some((kind, rest)) if !rest.is_empty() => (kind, rest.trim_end_matches('/')),
            _ if media_type.trim_end_matches('/').trim_matches(' ') == "*" => ("*", "*"),
            _ => return None,
        };
        let mut clause = Clause {
            kind: kind.trim_matches(' '),
            subtype: subtype.trim_matches(' '),
            quality: 1.0,
            parameters: Vec::new(),
        };
        for parameter in parameters.split(';') {
            let Some((name, value)) = parameter.split_once('=') else { continue };
            let value = match value.split_once('=') {
                Some((value, "")) => value,
                Some(_) => continue,
                None => value,
            };
            if value.is_empty() && !parameter.ends_with("==") {
                continue;
            }
            match name.trim_matches(' ') {
                "q" => clause.quality = value.parse().unwrap_or(0.0),
                name => {
                    // The last of equal names counts.
                    clause.parameters.retain(|(known, _)| *known != name);
                    clause.parameters.push((name, value.trim_matches(' ')));
                }
            }
        }
        Some(clause)
    }

    /// Upstream's comparison. It is not a consistent order: each of two clauses can come before the other.
    fn comes_before(&self, other: &Clause<'_>) -> bool {
        self.quality > other.quality
            || (self.kind != "*" && other.kind == "*")
            || (self.subtype != "*" && other.subtype == "*")
    }

    fn accepted(&self, choice: ResponseKind) -> Option<Accepted> {
        FORMATS
            .into_iter()
            .filter(|format| self.covers(*format))
            .find_map(|format| self.in_format(format, choice))
    }

    fn covers(&self, format: Format) -> bool {
        match (self.kind, self.subtype) {
            ("*", "*") | ("application", "*") => true,
            ("application", subtype) => format.media_type().strip_prefix("application/") == Some(subtype),
            _ => false,
        }
    }

    fn in_format(&self, format: Format, choice: ResponseKind) -> Option<Accepted> {
        let (mut kind, mut group, mut version) = (None, None, None);
        let mut pretty = false;
        for (name, value) in &self.parameters {
            match *name {
                "as" => kind = Some(*value),
                "g" => group = Some(*value),
                "v" => version = Some(*value),
                "stream" if !value.is_empty() && (*value != "watch" || !is_streamable(format)) => {
                    return None;
                }
                "sv" if !value.is_empty() && (*value != "v1" || choice == ResponseKind::Plain) => {
                    return None;
                }
                "pretty" => pretty = *value == "1",
                _ => {}
            }
        }
        if kind.or(group).or(version).is_none() {
            return Some(Accepted { format, shape: None, pretty });
        }
        if choice == ResponseKind::Plain {
            return None;
        }
        let version = version.filter(|version| matches!(*version, "v1" | "v1beta1"))?;
        let shape = match (group?, kind?) {
            ("meta.k8s.io", "Table") if format != Format::Protobuf => Shape::Table,
            ("meta.k8s.io", "PartialObjectMetadata") => Shape::PartialObjectMetadata,
            ("meta.k8s.io", "PartialObjectMetadataList") => Shape::PartialObjectMetadataList,
            _ => return None,
        };
        Some(Accepted { format, shape: Some((shape, version.to_owned())), pretty })
    }
}

/// The clauses in upstream's order: an insertion sort with its inconsistent comparison.
fn clauses(header: &str) -> Vec<Clause<'_>> {
    let mut found: Vec<_> =
        header.split(',').filter_map(|text| Clause::parse(text.trim_matches(' '))).collect();
    for from in 1..found.len() {
        let mut at = from;
        while at > 0 && found[at].comes_before(&found[at - 1]) {
            found.swap(at, at - 1);
            at -= 1;
        }
    }
    found
}
