//! The IP and CIDR libraries.
//!
//! # Invariants
//! - An address has one way to be written, and no zone.
//!
//! Source: k8s.io/apiserver, pkg/cel/library/ip.go, cidr.go.

use std::net::IpAddr;

use keelson_schema::go::{ip, quoted};

use super::Run;
use crate::value::{EvalError, Value, ValueResult, error, no_overload};

fn address(text: &str) -> Result<IpAddr, String> {
    let (address, zone) = ip::parse(text).map_err(|why| {
        format!("IP Address {} parse error during conversion from string: {why}", quoted(text))
    })?;
    if !zone.is_empty() {
        return Err(format!("IP address {} with zone value is not allowed", quoted(text)));
    }
    unmapped(address, text)?;
    Ok(address)
}

fn unmapped(address: IpAddr, text: &str) -> Result<(), String> {
    match address {
        IpAddr::V6(address) if address.to_ipv4_mapped().is_some() => {
            Err(format!("IPv4-mapped IPv6 address {} is not allowed", quoted(text)))
        }
        _ => Ok(()),
    }
}

fn range(text: &str) -> Result<(IpAddr, u8), String> {
    let (address, bits) = ip::parse_range(text)
        .map_err(|why| format!("network address parse error during conversion from string: {why}"))?;
    unmapped(address, text)?;
    Ok((address, bits))
}

fn masked(address: IpAddr, bits: u8) -> IpAddr {
    match address {
        IpAddr::V4(address) => {
            let mask = u32::MAX.checked_shl(32 - u32::from(bits)).unwrap_or_default();
            IpAddr::V4((u32::from(address) & mask).into())
        }
        IpAddr::V6(address) => {
            let mask = u128::MAX.checked_shl(128 - u32::from(bits)).unwrap_or_default();
            IpAddr::V6((u128::from(address) & mask).into())
        }
    }
}

fn cidr_contains(range: (IpAddr, u8), address: IpAddr) -> bool {
    range.0.is_ipv4() == address.is_ipv4() && masked(range.0, range.1) == masked(address, range.1)
}

pub(super) fn run(id: &str) -> Option<Run> {
    let run: Run = match id {
        "string_to_ip" => |values| to_address(&values[0]).map(Value::Ip),
        "is_ip" => |values| string_predicate(values, |text| Ok(address(text).is_ok())),
        "ip_is_canonical" => |values| string_predicate(values, |text| Ok(address(text)?.to_string() == text)),
        "ip_family" => |values| of(values).map(|one| Value::Int(if one.is_ipv4() { 4 } else { 6 })),
        "ip_is_unspecified" => |values| of(values).map(|one| Value::Bool(one.is_unspecified())),
        "ip_is_loopback" => |values| of(values).map(|one| Value::Bool(one.is_loopback())),
        "ip_is_link_local_multicast" => |values| of(values).map(|one| Value::Bool(is_local_multicast(one))),
        "ip_is_link_local_unicast" => |values| of(values).map(|one| Value::Bool(is_local(one))),
        "ip_is_global_unicast" => |values| {
            of(values).map(|one| {
                let is_broadcast = matches!(one, IpAddr::V4(one) if one.is_broadcast());
                let other = one.is_unspecified() || one.is_loopback() || one.is_multicast() || is_local(one);
                Value::Bool(!is_broadcast && !other)
            })
        },
        "string_to_cidr" => |values| to_range(&values[0]).map(|(address, bits)| Value::Cidr(address, bits)),
        "is_cidr" => |values| string_predicate(values, |text| Ok(range(text).is_ok())),
        "cidr_ip" => |values| of_range(&values[0]).map(|(address, _)| Value::Ip(address)),
        "cidr_prefix_length" => |values| of_range(&values[0]).map(|(_, bits)| Value::Int(bits.into())),
        "cidr_masked" => {
            |values| of_range(&values[0]).map(|(address, bits)| Value::Cidr(masked(address, bits), bits))
        }
        "cidr_contains_ip_ip" | "cidr_contains_ip_string" => |values| {
            let other = match &values[1] {
                Value::Ip(address) => *address,
                // Upstream discards the parse error.
                text => to_address(text).or_else(|_| no_overload())?,
            };
            Ok(Value::Bool(cidr_contains(of_range(&values[0])?, other)))
        },
        "cidr_contains_cidr" | "cidr_contains_cidr_string" => |values| {
            let other = match &values[1] {
                Value::Cidr(address, bits) => (*address, *bits),
                text => to_range(text)?,
            };
            let range = of_range(&values[0])?;
            Ok(Value::Bool(range.1 <= other.1 && cidr_contains(range, other.0)))
        },
        _ => return None,
    };
    Some(run)
}

fn is_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

fn is_local_multicast(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.octets()[..3] == [224, 0, 0],
        IpAddr::V6(address) => address.segments()[0] & 0xff0f == 0xff02,
    }
}

fn string_predicate<'a>(values: &[Value<'a>], is: fn(&str) -> Result<bool, String>) -> ValueResult<'a> {
    let Value::String(text) = &values[0] else { return no_overload() };
    is(text).map(Value::Bool).map_err(EvalError::Error)
}

fn to_address(value: &Value<'_>) -> Result<IpAddr, EvalError> {
    let Value::String(text) = value else { return no_overload() };
    address(text).map_err(EvalError::Error)
}

fn to_range(value: &Value<'_>) -> Result<(IpAddr, u8), EvalError> {
    let Value::String(text) = value else { return no_overload() };
    range(text)
        .or_else(|why| error(format!("network address parse error during conversion from string: {why}")))
}

fn of(values: &[Value<'_>]) -> Result<IpAddr, EvalError> {
    match &values[0] {
        Value::Ip(address) => Ok(*address),
        _ => no_overload(),
    }
}

fn of_range(value: &Value<'_>) -> Result<(IpAddr, u8), EvalError> {
    match value {
        Value::Cidr(address, bits) => Ok((*address, *bits)),
        _ => no_overload(),
    }
}
