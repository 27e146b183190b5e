//! Type conversions, and the printing of values.
//!
//! # Invariants
//! - A value that the target type cannot represent is an error, never clamped.
//!
//! Source: cel-go, common/types, `ConvertToType`.

use std::fmt::{self, Display, Formatter};

use keelson_schema::Text;
use keelson_schema::go::{duration, float, quoted};

use super::Run;
use super::time::{self, Time};
use crate::types::Type;
use crate::value::{Value, ValueResult, error};

pub(super) fn run(id: &str) -> Option<Run> {
    let run: Run = match id {
        "bool_to_bool"
        | "bytes_to_bytes"
        | "double_to_double"
        | "duration_to_duration"
        | "int64_to_int64"
        | "string_to_string"
        | "timestamp_to_timestamp"
        | "uint64_to_uint64" => |values| Ok(values[0].clone()),
        "string_to_bool" => |values| to(&values[0], &Type::Bool),
        "string_to_bytes" => |values| to(&values[0], &Type::Bytes),
        "int64_to_double" | "string_to_double" | "uint64_to_double" => |values| to(&values[0], &Type::Double),
        "string_to_duration" => |values| to(&values[0], &Type::Duration),
        "double_to_int64" | "duration_to_int64" | "string_to_int64" | "timestamp_to_int64"
        | "uint64_to_int64" => |values| to(&values[0], &Type::Int),
        "double_to_uint64" | "int64_to_uint64" | "string_to_uint64" => |values| to(&values[0], &Type::Uint),
        "int64_to_timestamp" | "string_to_timestamp" => |values| to(&values[0], &Type::Timestamp),
        "bool_to_string"
        | "bytes_to_string"
        | "double_to_string"
        | "duration_to_string"
        | "int64_to_string"
        | "timestamp_to_string"
        | "uint64_to_string"
        | "ip_to_string"
        | "cidr_to_string" => |values| to(&values[0], &Type::String),
        _ => return None,
    };
    Some(run)
}

fn to<'a>(value: &Value<'a>, wanted: &Type) -> ValueResult<'a> {
    let converted = match (wanted, value) {
        (Type::String, Value::Bytes(bytes)) => match std::str::from_utf8(bytes) {
            Ok(text) => return Ok(Value::string(text)),
            Err(_) => return error("invalid UTF-8 in bytes, cannot convert to string"),
        },
        (Type::String, value) => to_text(value).map(Value::String),
        (Type::Int, Value::Double(number)) => {
            let fits = number.abs() < i64::MAX as f64;
            return if fits { Ok(Value::Int(*number as i64)) } else { error("integer overflow") };
        }
        (Type::Int, Value::Uint(number)) => match i64::try_from(*number) {
            Ok(number) => return Ok(Value::Int(number)),
            Err(_) => return error("integer overflow"),
        },
        (Type::Int, Value::Duration(nanos)) => Some(Value::Int(*nanos)),
        (Type::Int, Value::Timestamp(moment)) => Some(Value::Int(moment.seconds)),
        (Type::Int, Value::String(text)) => text.parse().ok().map(Value::Int),
        (Type::Uint, Value::Int(number)) => match u64::try_from(*number) {
            Ok(number) => return Ok(Value::Uint(number)),
            Err(_) => return error("unsigned integer overflow"),
        },
        (Type::Uint, Value::Double(number)) => {
            let fits = (0.0..u64::MAX as f64).contains(number);
            return if fits { Ok(Value::Uint(*number as u64)) } else { error("unsigned integer overflow") };
        }
        (Type::Uint, Value::String(text)) if !text.starts_with('+') => text.parse().ok().map(Value::Uint),
        (Type::Double, Value::Int(number)) => Some(Value::Double(*number as f64)),
        (Type::Double, Value::Uint(number)) => Some(Value::Double(*number as f64)),
        (Type::Double, Value::String(text)) => number(text).map(Value::Double),
        (Type::Bool, Value::String(text)) => match &**text {
            "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(Value::Bool(true)),
            "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(Value::Bool(false)),
            _ => None,
        },
        (Type::Bytes, Value::String(text)) => Some(Value::Bytes(text.as_bytes().to_vec().into())),
        (Type::Duration, Value::String(text)) => duration::parse(text).ok().map(Value::Duration),
        (Type::Timestamp, Value::Int(seconds)) if time::is_in_range(*seconds) => {
            Some(Value::Timestamp(Time { seconds: *seconds, nanos: 0, offset: 0 }))
        }
        (Type::Timestamp, Value::Int(_)) => return error("timestamp overflow"),
        (Type::Timestamp, Value::String(text)) => time::parse(text).map(Value::Timestamp),
        _ => None,
    };
    let text = || format!("type conversion error from '{}' to '{}'", value.kind().name(), wanted.name());
    converted.map_or_else(|| error(text()), Ok)
}

/// A float as Go reads it; one that is too large is none.
fn number(text: &str) -> Option<f64> {
    let number: f64 = text.parse().ok()?;
    let says_so = || text.trim_start_matches(['+', '-']).starts_with(['i', 'I']);
    (!number.is_infinite() || says_so()).then_some(number)
}

/// The result of `string(..)`; none for unsupported types.
pub(crate) fn to_text(value: &Value<'_>) -> Option<Text> {
    Some(match value {
        Value::Null => Text::fixed("null"),
        Value::Bool(value) => Text::fixed(if *value { "true" } else { "false" }),
        Value::Int(number) => number.to_string().into(),
        Value::Uint(number) => number.to_string().into(),
        Value::Double(number) => float(*number).into(),
        Value::String(text) => text.clone(),
        Value::Bytes(bytes) => std::str::from_utf8(bytes).ok()?.into(),
        Value::Duration(nanos) => format!("{}s", seconds(*nanos)).into(),
        Value::Timestamp(moment) => moment.text().into(),
        Value::Type(of) => of.name().into(),
        Value::Ip(address) => address.to_string().into(),
        Value::Cidr(address, bits) => format!("{address}/{bits}").into(),
        _ => return None,
    })
}

fn seconds(nanos: i64) -> f64 {
    (nanos / 1_000_000_000) as f64 + (nanos % 1_000_000_000) as f64 / 1e9
}

impl Value<'_> {
    /// The value as messages print it: strings unquoted, others as literals.
    pub fn to_message_string(&self) -> String {
        to_text(self).map_or_else(|| self.to_string(), |text| text.to_string())
    }

    /// Upstream's Go type name, which some messages include.
    pub(crate) fn go_type(&self) -> &'static str {
        match self {
            Value::Null => "types.Null",
            Value::Bool(_) => "types.Bool",
            Value::Int(_) => "types.Int",
            Value::Uint(_) => "types.Uint",
            Value::Double(_) => "types.Double",
            Value::String(_) => "types.String",
            Value::Bytes(_) => "types.Bytes",
            Value::Duration(_) => "types.Duration",
            Value::Timestamp(_) => "types.Timestamp",
            Value::List(_) => "*types.baseList",
            Value::Map(_) => "*types.baseMap",
            Value::Type(_) => "*types.Type",
            Value::Optional(_) => "*types.Optional",
            Value::Object(_) => "*dynamic.ObjectVal",
            Value::Quantity(_) => "cel.Quantity",
            Value::Url(_) => "cel.URL",
            Value::Semver(_) => "cel.Semver",
            Value::Ip(_) => "cel.IP",
            Value::Cidr(..) => "cel.CIDR",
            Value::Format(_) => "cel.Format",
            Value::Error(_) => "*types.Err",
            Value::Authorization(_) => "library.receiverOnlyObjectVal",
        }
    }
}

/// The value as an expression would write it.
impl Display for Value<'_> {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Value::Uint(number) => write!(out, "{number}u"),
            Value::Double(number) if !number.is_finite() => {
                let text = if number.is_nan() {
                    "NaN"
                } else if *number > 0.0 {
                    "Infinity"
                } else {
                    "-Infinity"
                };
                write!(out, "double(\"{text}\")")
            }
            Value::Double(number) => {
                let text = number.to_string();
                write!(out, "{text}{}", if text.contains('.') { "" } else { ".0" })
            }
            Value::String(text) => out.write_str(&quoted(text)),
            Value::Bytes(bytes) => {
                out.write_str("b\"")?;
                bytes.iter().try_for_each(|byte| write!(out, "\\{byte:03o}"))?;
                out.write_str("\"")
            }
            Value::Duration(nanos) => write!(out, "duration(\"{}s\")", seconds(*nanos)),
            Value::Timestamp(moment) => {
                write!(out, "timestamp(\"{}\")", Time { offset: 0, ..*moment }.text())
            }
            Value::List(list) => {
                out.write_str("[")?;
                for (at, one) in list.iter().enumerate() {
                    write!(out, "{}{one}", if at == 0 { "" } else { ", " })?;
                }
                out.write_str("]")
            }
            Value::Map(map) => {
                let entries = map.entries().into_iter();
                let mut texts: Vec<_> =
                    entries.map(|(key, value)| (key.to_string(), value.to_string())).collect();
                texts.sort();
                let texts: Vec<String> =
                    texts.into_iter().map(|(key, value)| format!("{key}: {value}")).collect();
                write!(out, "{{{}}}", texts.join(", "))
            }
            Value::Type(of) => out.write_str(of.name()),
            Value::Optional(Some(value)) => write!(out, "optional.of({value})"),
            Value::Optional(None) => out.write_str("optional.none()"),
            Value::Object(object) => out.write_str(&object.0),
            Value::Quantity(quantity) => write!(out, "{quantity}"),
            Value::Url(url) => out.write_str(&url.text),
            Value::Semver(version) => write!(out, "{version}"),
            Value::Format(format) => out.write_str(format.name),
            Value::Error(why) => out.write_str(why),
            Value::Authorization(one) => out.write_str(one.name()),
            other => out.write_str(&to_text(other).unwrap_or_default()),
        }
    }
}
