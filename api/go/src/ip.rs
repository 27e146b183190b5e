//! Addresses as Go's package net/netip reads them.
//!
//! # Invariants
//! - Errors have Go's texts and positions.
//!
//! Source: Go, net/netip.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::quoted;

/// An address and its zone, which is mostly empty.
///
/// # Errors
/// Why the text is none.
pub fn parse(text: &str) -> Result<(IpAddr, &str), String> {
    let told = |(why, at): (&str, &str)| {
        let place = if at.is_empty() { String::new() } else { format!(" (at {})", quoted(at)) };
        format!("ParseAddr({}): {why}{place}", quoted(text))
    };
    match text.find(['.', ':', '%']).map(|at| text.as_bytes()[at]) {
        Some(b'.') => four(text).map(|fields| (Ipv4Addr::from(fields).into(), "")).map_err(told),
        Some(b':') => six(text).map_err(told),
        Some(_) => Err(told(("missing IPv6 address", ""))),
        None => Err(told(("unable to parse IP", ""))),
    }
}

/// A range: an address, a slash and the length of its prefix in bits.
///
/// # Errors
/// Why the text is none.
pub fn parse_range(text: &str) -> Result<(IpAddr, u8), String> {
    let told = |why: String| format!("netip.ParsePrefix({}): {why}", quoted(text));
    let Some((address, bits)) = text.rsplit_once('/') else { return Err(told("no '/'".to_owned())) };
    let (address, zone) = parse(address).map_err(told)?;
    if !zone.is_empty() {
        return Err(told("IPv6 zones cannot be present in a prefix".to_owned()));
    }
    let is_number = bits.len() == 1 || bits.starts_with(|first: char| ('1'..='9').contains(&first));
    let is_number = is_number && bits.bytes().all(|byte| byte.is_ascii_digit());
    let Some(bits) = bits.parse::<u64>().ok().filter(|_| is_number) else {
        return Err(told(format!("bad bits after slash: {}", quoted(bits))));
    };
    let most = if address.is_ipv4() { 32 } else { 128 };
    match u8::try_from(bits) {
        Ok(bits) if bits <= most => Ok((address, bits)),
        _ => Err(told("prefix length out of range".to_owned())),
    }
}

/// What is wrong, and the text from there on if it is told.
type Wrong<'t> = (&'static str, &'t str);

fn four(text: &str) -> Result<[u8; 4], Wrong<'_>> {
    let (mut fields, mut at_field, mut value, mut digits) = ([0; 4], 0, 0u32, 0);
    let bytes = text.as_bytes();
    for (at, &byte) in bytes.iter().enumerate() {
        match byte {
            b'0'..=b'9' => {
                if digits == 1 && value == 0 {
                    return Err(("IPv4 field has octet with leading zero", ""));
                }
                value = value * 10 + u32::from(byte - b'0');
                digits += 1;
                if value > 255 {
                    return Err(("IPv4 field has value >255", ""));
                }
            }
            b'.' if at == 0 || at == bytes.len() - 1 || bytes[at - 1] == b'.' => {
                return Err(("IPv4 field must have at least one digit", &text[at..]));
            }
            b'.' if at_field == 3 => return Err(("IPv4 address too long", "")),
            b'.' => {
                fields[at_field] = value as u8;
                (at_field, value, digits) = (at_field + 1, 0, 0);
            }
            _ => return Err(("unexpected character", &text[at..])),
        }
    }
    if at_field < 3 {
        return Err(("IPv4 address too short", ""));
    }
    fields[3] = value as u8;
    Ok(fields)
}

fn six(text: &str) -> Result<(IpAddr, &str), Wrong<'_>> {
    let (mut rest, zone) = match text.split_once('%') {
        Some((_, "")) => return Err(("zone must be a non-empty string", "")),
        Some(parts) => parts,
        None => (text, ""),
    };
    let (mut bytes, mut filled, mut gap) = ([0u8; 16], 0, None);
    if let Some(after) = rest.strip_prefix("::") {
        (gap, rest) = (Some(0), after);
        if rest.is_empty() {
            return Ok((Ipv6Addr::UNSPECIFIED.into(), zone));
        }
    }
    while filled < 16 {
        let digits = rest.bytes().take_while(u8::is_ascii_hexdigit).count();
        match digits {
            0 => return Err(("each colon-separated field must have at least one digit", rest)),
            1..=4 => {}
            _ => return Err(("each group must have 4 or less digits", rest)),
        }
        if rest[digits..].starts_with('.') {
            if gap.is_none() && filled != 12 {
                return Err(("embedded IPv4 address must replace the final 2 fields of the address", rest));
            }
            if filled > 12 {
                return Err(("too many hex fields to fit an embedded IPv4 at the end of the address", rest));
            }
            bytes[filled..filled + 4].copy_from_slice(&four(rest)?);
            (filled, rest) = (filled + 4, "");
            break;
        }
        let value = u16::from_str_radix(&rest[..digits], 16).unwrap_or_default();
        bytes[filled..filled + 2].copy_from_slice(&value.to_be_bytes());
        filled += 2;
        rest = &rest[digits..];
        if rest.is_empty() {
            break;
        }
        rest = match rest.strip_prefix(':') {
            None => return Err(("unexpected character, want colon", rest)),
            Some("") => return Err(("colon must be followed by more characters", rest)),
            Some(after) => after,
        };
        if let Some(after) = rest.strip_prefix(':') {
            if gap.is_some() {
                return Err(("multiple :: in address", rest));
            }
            (gap, rest) = (Some(filled), after);
            if rest.is_empty() {
                break;
            }
        }
    }
    if !rest.is_empty() {
        return Err(("trailing garbage after address", rest));
    }
    match gap {
        None if filled < 16 => return Err(("address string too short", "")),
        Some(_) if filled == 16 => return Err(("the :: must expand to at least one field of zeros", "")),
        Some(gap) => {
            let missing = 16 - filled;
            bytes.copy_within(gap..filled, gap + missing);
            bytes[gap..gap + missing].fill(0);
        }
        None => {}
    }
    Ok((Ipv6Addr::from(bytes).into(), zone))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_those_of_the_standard_library() {
        for text in
            ["10.0.0.1", "::1", "2001:db8::68", "::ffff:1.2.3.4", "1:2:3:4:5:6:7:8", "fe80::", "1::2:0"]
        {
            assert_eq!(parse(text), Ok((text.parse().unwrap(), "")), "{text}");
        }
        assert_eq!(parse("fe80::1%eth0").unwrap().1, "eth0");
    }

    #[test]
    fn refusals_are_in_the_words_of_go() {
        let why = |text: &str| parse(text).unwrap_err();
        assert_eq!(why("x"), "ParseAddr(\"x\"): unable to parse IP");
        assert_eq!(why("1.2.3"), "ParseAddr(\"1.2.3\"): IPv4 address too short");
        assert_eq!(why("1::2::3"), "ParseAddr(\"1::2::3\"): multiple :: in address (at \":3\")");
        let why = |text: &str| parse_range(text).unwrap_err();
        assert_eq!(why("1.2.3.4"), "netip.ParsePrefix(\"1.2.3.4\"): no '/'");
        assert_eq!(why("1.2.3.4/33"), "netip.ParsePrefix(\"1.2.3.4/33\"): prefix length out of range");
    }
}
