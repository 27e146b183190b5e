//! The values of a schema's `format`, and their checks.
//!
//! # Invariants
//! - A format that upstream does not support for a type is ignored.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/validation/formats.go`; k8s.io/kube-openapi `pkg/validation/strfmt`.

mod email;
mod numbers;

use std::sync::LazyLock;

use keelson_cel::forms;
use keelson_kinds::validate::{lenient_address, lenient_range};
use keelson_schema::go::{ip, url};
use keelson_schema::names;
use regex::Regex;

use crate::node::Kind;

/// A format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Int32,
    Int64,
    Float,
    Double,
    Text(TextForm),
}

/// The formats of strings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextForm {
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

impl Form {
    /// Looks up a format; none if it is unsupported for the type.
    pub(crate) fn read(kind: Kind, int_or_string: bool, name: &str) -> Option<Form> {
        match (kind, name) {
            _ if int_or_string => TextForm::named(name).map(Form::Text),
            (Kind::Any | Kind::String, _) => TextForm::named(name).map(Form::Text),
            (Kind::Integer, "int32") => Some(Form::Int32),
            (Kind::Integer, "int64") => Some(Form::Int64),
            (Kind::Number, "float") => Some(Form::Float),
            (Kind::Number, "double") => Some(Form::Double),
            _ => None,
        }
    }
}

impl TextForm {
    /// Dashes in the name do not count.
    fn named(name: &str) -> Option<TextForm> {
        Some(match &*name.replace('-', "") {
            "bsonobjectid" => TextForm::BsonObjectId,
            "byte" => TextForm::Byte,
            "cidr" => TextForm::Cidr,
            "creditcard" => TextForm::CreditCard,
            "date" => TextForm::Date,
            "datetime" => TextForm::DateTime,
            "duration" => TextForm::Duration,
            "email" => TextForm::Email,
            "hexcolor" => TextForm::HexColor,
            "hostname" => TextForm::Hostname,
            "ipv4" => TextForm::Ipv4,
            "ipv6" => TextForm::Ipv6,
            "isbn" => TextForm::Isbn,
            "isbn10" => TextForm::Isbn10,
            "isbn13" => TextForm::Isbn13,
            "k8slongname" => TextForm::LongName,
            "k8sshortname" => TextForm::ShortName,
            "mac" => TextForm::Mac,
            "password" => TextForm::Password,
            "rgbcolor" => TextForm::RgbColor,
            "ssn" => TextForm::Ssn,
            "uri" => TextForm::Uri,
            "uuid" => TextForm::Uuid,
            "uuid3" => TextForm::UuidOf(b'3'),
            "uuid4" => TextForm::UuidOf(b'4'),
            "uuid5" => TextForm::UuidOf(b'5'),
            _ => return None,
        })
    }

    pub(crate) fn fits(self, text: &str) -> bool {
        match self {
            TextForm::BsonObjectId => text.len() == 24 && text.bytes().all(|byte| byte.is_ascii_hexdigit()),
            TextForm::Byte => is_base64(text),
            TextForm::Cidr => lenient_range(text).is_some(),
            TextForm::CreditCard => numbers::is_credit_card(text),
            TextForm::Date => forms::is_date(text),
            TextForm::DateTime => forms::is_datetime(text),
            TextForm::Duration => forms::nanoseconds(text).is_some(),
            TextForm::Email => email::is_address(text),
            TextForm::HexColor => {
                let digits = text.strip_prefix('#').unwrap_or(text);
                matches!(digits.len(), 3 | 6) && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
            }
            TextForm::Hostname => is_hostname(text),
            TextForm::Ipv4 => text.contains('.') && lenient_address(text).is_some(),
            TextForm::Ipv6 => text.contains(':') && ip::parse(text).is_ok_and(|(_, zone)| zone.is_empty()),
            TextForm::Isbn => numbers::is_isbn10(text) || numbers::is_isbn13(text),
            TextForm::Isbn10 => numbers::is_isbn10(text),
            TextForm::Isbn13 => numbers::is_isbn13(text),
            TextForm::LongName => names::dns_subdomain(text).is_empty(),
            TextForm::ShortName => names::dns_label(text).is_empty(),
            TextForm::Mac => is_mac(text),
            TextForm::Password => true,
            TextForm::RgbColor => is_rgb(text),
            TextForm::Ssn => numbers::is_ssn(text),
            TextForm::Uri => url::check(text).is_ok(),
            TextForm::Uuid => forms::is_uuid(text),
            TextForm::UuidOf(version) => is_uuid_of(text, version),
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
    forms::is_uuid(text) && digits[12] == version && is_known
}

/// Letters, digits and symbols of any language; whole names end with a domain without digits.
fn is_hostname(text: &str) -> bool {
    static LETTERS: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"^[a-zA-Z0-9\p{S}\p{L}-]+$").expect("a pattern"));
    static DOMAIN: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"^\p{L}+$").expect("a pattern"));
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
