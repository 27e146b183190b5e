//! The values of a schema's `format`, and their checks.
//!
//! # Invariants
//! - A format that upstream does not support for a type is ignored.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/validation/formats.go`; k8s.io/kube-openapi `pkg/validation/strfmt`.

mod email;
mod numbers;

use std::sync::LazyLock;

use keelson_cel::formats;
use keelson_kinds::validate::{lenient_address, lenient_cidr};
use keelson_regexp::Regexp;
use keelson_schema::go::{ip, url};
use keelson_schema::names;

use crate::node::SchemaType;

/// A format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KnownFormat {
    Int32,
    Int64,
    Float,
    Double,
    String(StringFormat),
}

/// The formats of strings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StringFormat {
    BsonObjectId,
    Byte,
    Cidr,
    CreditCard,
    Date,
    DateTime,
    Duration,
    Email,
    HexColor,
    Hostname,
    Ipv4,
    Ipv6,
    Isbn,
    Isbn10,
    Isbn13,
    LongName,
    Mac,
    Password,
    RgbColor,
    ShortName,
    Ssn,
    Uri,
    Uuid,
    /// A UUID of a given version.
    UuidOf(u8),
}

impl KnownFormat {
    /// Looks up a format; none if it is unsupported for the type.
    pub(crate) fn read(kind: SchemaType, int_or_string: bool, name: &str) -> Option<KnownFormat> {
        match (kind, name) {
            _ if int_or_string => StringFormat::named(name).map(KnownFormat::String),
            (SchemaType::Any | SchemaType::String, _) => StringFormat::named(name).map(KnownFormat::String),
            (SchemaType::Integer, "int32") => Some(KnownFormat::Int32),
            (SchemaType::Integer, "int64") => Some(KnownFormat::Int64),
            (SchemaType::Number, "float") => Some(KnownFormat::Float),
            (SchemaType::Number, "double") => Some(KnownFormat::Double),
            _ => None,
        }
    }
}

impl StringFormat {
    /// Dashes in the name do not count.
    fn named(name: &str) -> Option<StringFormat> {
        Some(match &*name.replace('-', "") {
            "bsonobjectid" => StringFormat::BsonObjectId,
            "byte" => StringFormat::Byte,
            "cidr" => StringFormat::Cidr,
            "creditcard" => StringFormat::CreditCard,
            "date" => StringFormat::Date,
            "datetime" => StringFormat::DateTime,
            "duration" => StringFormat::Duration,
            "email" => StringFormat::Email,
            "hexcolor" => StringFormat::HexColor,
            "hostname" => StringFormat::Hostname,
            "ipv4" => StringFormat::Ipv4,
            "ipv6" => StringFormat::Ipv6,
            "isbn" => StringFormat::Isbn,
            "isbn10" => StringFormat::Isbn10,
            "isbn13" => StringFormat::Isbn13,
            "k8slongname" => StringFormat::LongName,
            "k8sshortname" => StringFormat::ShortName,
            "mac" => StringFormat::Mac,
            "password" => StringFormat::Password,
            "rgbcolor" => StringFormat::RgbColor,
            "ssn" => StringFormat::Ssn,
            "uri" => StringFormat::Uri,
            "uuid" => StringFormat::Uuid,
            "uuid3" => StringFormat::UuidOf(b'3'),
            "uuid4" => StringFormat::UuidOf(b'4'),
            "uuid5" => StringFormat::UuidOf(b'5'),
            _ => return None,
        })
    }

    pub(crate) fn matches(self, text: &str) -> bool {
        match self {
            StringFormat::BsonObjectId => {
                text.len() == 24 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
            }
            StringFormat::Byte => is_base64(text),
            StringFormat::Cidr => lenient_cidr(text).is_some(),
            StringFormat::CreditCard => numbers::is_credit_card(text),
            StringFormat::Date => formats::is_date(text),
            StringFormat::DateTime => formats::is_datetime(text),
            StringFormat::Duration => formats::parse_duration(text).is_some(),
            StringFormat::Email => email::is_address(text),
            StringFormat::HexColor => {
                let digits = text.strip_prefix('#').unwrap_or(text);
                matches!(digits.len(), 3 | 6) && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
            }
            StringFormat::Hostname => is_hostname(text),
            StringFormat::Ipv4 => text.contains('.') && lenient_address(text).is_some(),
            StringFormat::Ipv6 => {
                text.contains(':') && ip::parse(text).is_ok_and(|(_, zone)| zone.is_empty())
            }
            StringFormat::Isbn => numbers::is_isbn10(text) || numbers::is_isbn13(text),
            StringFormat::Isbn10 => numbers::is_isbn10(text),
            StringFormat::Isbn13 => numbers::is_isbn13(text),
            StringFormat::LongName => names::dns_subdomain(text).is_empty(),
            StringFormat::ShortName => names::dns_label(text).is_empty(),
            StringFormat::Mac => is_mac(text),
            StringFormat::Password => true,
            StringFormat::RgbColor => is_rgb(text),
            StringFormat::Ssn => numbers::is_ssn(text),
            StringFormat::Uri => url::check(text).is_ok(),
            StringFormat::Uuid => formats::is_uuid(text),
            StringFormat::UuidOf(version) => is_uuid_of(text, version),
        }
    }
}

/// Trailing bits are ignored.
fn is_base64(text: &str) -> bool {
    let digits = text.trim_end_matches('=');
    let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/');
    !text.is_empty()
        && text.len().is_multiple_of(4)
        && text.len() - digits.len() < 3
        && digits.bytes().all(is_digit)
}

/// The version is the thirteenth digit; versions 4 and 5 also fix the variant in the seventeenth.
fn is_uuid_of(text: &str, version: u8) -> bool {
    let digits: Vec<u8> = text.bytes().filter(|byte| *byte != b'-').collect();
    let is_known = version == b'3' || digits.get(16).is_some_and(|digit| b"89abAB".contains(digit));
    formats::is_uuid(text) && digits[12] == version && is_known
}

/// Letters, digits and symbols of any language; whole names end with a domain without digits.
fn is_hostname(text: &str) -> bool {
    static LETTERS: LazyLock<Regexp> =
        LazyLock::new(|| Regexp::new(r"^[a-zA-Z0-9\p{S}\p{L}-]+$").expect("a pattern"));
    static DOMAIN: LazyLock<Regexp> = LazyLock::new(|| Regexp::new(r"^\p{L}+$").expect("a pattern"));
    let is_part = |part: &str| part.len() <= 63 && LETTERS.is_match(part) && !part.starts_with('-');
    if text.len() > 255 || !text.split('.').all(is_part) {
        return false;
    }
    match text.rsplit_once('.') {
        Some((parts, domain)) => {
            DOMAIN.is_match(domain)
                && domain.chars().count() > 1
                && !parts.split('.').any(|part| part.ends_with('-'))
        }
        // A single label may have a dash only after its first letter.
        None => text
            .char_indices()
            .filter(|(_, letter)| *letter == '-')
            .all(|(at, _)| text.chars().next().is_some_and(|first| first.len_utf8() == at)),
    }
}

/// Two digits and a colon or dash, four digits and a dot, or digits alone; 6, 8 or 20 bytes.
fn is_mac(text: &str) -> bool {
    let (separator, digits) = match text.bytes().find(|byte| !byte.is_ascii_hexdigit()) {
        Some(separator @ (b':' | b'-')) => (separator, 2),
        Some(b'.') => (b'.', 4),
        Some(_) => return false,
        None => return matches!(text.len(), 12 | 16 | 40),
    };
    let parts: Vec<&[u8]> = text.as_bytes().split(|byte| *byte == separator).collect();
    let is_part = |part: &&[u8]| part.len() == digits && part.iter().all(u8::is_ascii_hexdigit);
    matches!(parts.len() * digits / 2, 6 | 8 | 20) && parts.iter().all(is_part)
}

fn is_rgb(text: &str) -> bool {
    let space = ['\t', '\n', '\x0c', '\r', ' '];
    let Some(inner) = text.strip_prefix("rgb(").and_then(|rest| rest.strip_suffix(')')) else { return false };
    let parts: Vec<&str> = inner.split(',').map(|part| part.trim_matches(space)).collect();
    let is_byte = |part: &&str| part.parse::<u8>().is_ok_and(|byte| byte.to_string() == **part);
    parts.len() == 3 && parts.iter().all(is_byte)
}
