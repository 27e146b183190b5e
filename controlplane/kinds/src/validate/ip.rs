//! Validation of IP addresses and CIDRs, in legacy and strict fields, and warnings about unusual forms.
//!
//! Source: k8s.io/apimachinery `util/validation/ip.go`; k8s.io/utils `net`.

use std::net::IpAddr;

use keelson_schema::go::quoted;

/// Parses an address as older servers do: IPv4 octets may have leading zeros.
pub fn lenient(text: &str) -> Option<IpAddr> {
    text.parse().ok().or_else(|| without_zeros(text)?.parse().ok())
}

fn without_zeros(text: &str) -> Option<String> {
    let (head, last) = text.rsplit_once(':').map_or(("", text), |(head, last)| (&text[..=head.len()], last));
    let parts: Vec<_> = last.split('.').collect();
    let short = |part: &&str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if parts.len() != 4 || !parts.iter().all(short) {
        return None;
    }
    let part = |part: &&str| match part.trim_start_matches('0') {
        "" => "0".to_owned(),
        rest => rest.to_owned(),
    };
    Some(format!("{head}{}", parts.iter().map(part).collect::<Vec<_>>().join(".")))
}

fn is_mapped(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(address) if address.to_ipv4_mapped().is_some())
}

/// Formats as Go does: an IPv4-mapped address becomes IPv4.
fn canonical(address: IpAddr) -> String {
    address.to_canonical().to_string()
}

/// Validates an address in a legacy field.
pub(crate) fn address(text: &str) -> Vec<String> {
    let Some(found) = lenient(text) else {
        return vec!["must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)".to_owned()];
    };
    let mut errors = Vec::new();
    match text.parse::<IpAddr>() {
        Err(_) => errors.push("must not have leading 0s".to_owned()),
        Ok(_) if is_mapped(found) => errors.push("must not be an IPv4-mapped IPv6 address".to_owned()),
        Ok(_) => {}
    }
    errors
}

/// Validates an address that must be in canonical form.
pub(crate) fn strict(text: &str) -> Vec<String> {
    let usual = lenient(text).map(canonical).filter(|usual| usual != text);
    let unusual = usual.map(|usual| format!("must be in canonical form ({})", quoted(&usual)));
    or(address(text), unusual)
}

/// The errors, or `other` if there are none.
fn or(errors: Vec<String>, other: Option<String>) -> Vec<String> {
    if errors.is_empty() { other.into_iter().collect() } else { errors }
}

/// As [`strict`], for a CIDR.
pub(crate) fn strict_cidr(text: &str) -> Vec<String> {
    let usual = lenient_cidr(text)
        .map(|(address, length)| format!("{}/{length}", canonical(masked(address, length))));
    let unusual = usual.filter(|usual| usual != text);
    or(cidr(text), unusual.map(|usual| format!("must be in canonical form ({})", quoted(&usual))))
}

/// Validates an interface address with its prefix length.
pub(crate) fn interface(text: &str) -> Vec<String> {
    let Some((address, length)) = lenient_cidr(text) else {
        return vec!["must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)".to_owned()];
    };
    // A mapped address is one of IPv4, in a network that much shorter.
    let length = if is_mapped(address) { length.saturating_sub(96) } else { length };
    let usual = format!("{}/{length}", canonical(address));
    if usual == text { Vec::new() } else { vec![format!("must be in canonical form ({})", quoted(&usual))] }
}

/// Whether one CIDR is a strict subset of another.
pub(crate) fn is_strictly_within(inner: (IpAddr, u32), outer: (IpAddr, u32)) -> bool {
    inner.0.is_ipv4() == outer.0.is_ipv4()
        && inner.1 > outer.1
        && masked(inner.0, outer.1) == masked(outer.0, outer.1)
}

/// An address and the length of its prefix, as older servers read them.
pub fn lenient_cidr(text: &str) -> Option<(IpAddr, u32)> {
    let (address, length) = text.split_once('/')?;
    let address = lenient(address)?;
    let digits = !length.is_empty() && length.bytes().all(|byte| byte.is_ascii_digit());
    let length = length.parse().ok().filter(|_| digits)?;
    (length <= if address.is_ipv4() { 32 } else { 128 }).then_some((address, length))
}

fn masked(address: IpAddr, length: u32) -> IpAddr {
    match address {
        IpAddr::V4(address) => {
            let mask = u32::MAX.checked_shl(32 - length).unwrap_or(0);
            IpAddr::V4((u32::from(address) & mask).into())
        }
        IpAddr::V6(address) => {
            let mask = u128::MAX.checked_shl(128 - length).unwrap_or(0);
            IpAddr::V6((u128::from(address) & mask).into())
        }
    }
}

/// Validates a CIDR in a legacy field.
pub(crate) fn cidr(text: &str) -> Vec<String> {
    let Some((address, length)) = lenient_cidr(text) else {
        return vec!["must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)".to_owned()];
    };
    let (written, digits) = text.split_once('/').unwrap_or_default();
    let why = if written.parse::<IpAddr>().is_err() || (digits.starts_with('0') && digits.len() > 1) {
        "must not have leading 0s in IP or prefix length"
    } else if is_mapped(address) {
        "must not have an IPv4-mapped IPv6 address"
    } else if masked(address, length) != address {
        "must not have bits set beyond the prefix length"
    } else {
        return Vec::new();
    };
    vec![why.to_owned()]
}

/// The warning about an address that is written in an unusual form.
pub(crate) fn address_warning(path: &str, text: &str) -> Option<String> {
    let address = lenient(text)?;
    let canonical = canonical(address);
    if text.parse::<IpAddr>().is_err() || is_mapped(address) {
        let (text, canonical) = (quoted(text), quoted(&canonical));
        return Some(format!("{path}: non-standard IP address {text} is invalid: use {canonical}"));
    }
    (address.is_ipv6() && canonical != text).then(|| {
        let (text, canonical) = (quoted(text), quoted(&canonical));
        format!("{path}: IPv6 address {text} should be in RFC 5952 canonical format ({canonical})")
    })
}

/// The warnings about a CIDR in an unusual form.
pub(crate) fn cidr_warnings(path: &str, text: &str) -> Vec<String> {
    let Some((address, length)) = lenient_cidr(text) else { return Vec::new() };
    let net = format!("{}/{length}", canonical(masked(address, length)));
    let mut warnings = Vec::new();
    if masked(address, length) != address {
        let bits = if address.is_ipv4() { 32 } else { 128 };
        let (shown, net) = (quoted(text), quoted(&net));
        let single = quoted(&format!("{}/{bits}", canonical(address)));
        let why = format!("is ambiguous in this context (should be {net} or {single}?)");
        warnings.push(format!("{path}: CIDR value {shown} {why}"));
    }
    if cidr(text).iter().any(|why| !why.contains("bits set")) {
        let (shown, net) = (quoted(text), quoted(&net));
        warnings.push(format!("{path}: non-standard CIDR value {shown} is invalid: use {net}"));
    }
    if warnings.is_empty() && address.is_ipv6() && net != text {
        let (shown, net) = (quoted(text), quoted(&net));
        let why = format!("should be in RFC 5952 canonical format ({net})");
        warnings.push(format!("{path}: IPv6 CIDR value {shown} {why}"));
    }
    warnings
}

/// Whether both IP families occur; none if an address does not parse.
pub(crate) fn is_dual_stack<'a>(texts: impl IntoIterator<Item = &'a str>) -> Option<bool> {
    let mut families = [false; 2];
    for text in texts {
        families[usize::from(lenient(text)?.to_canonical().is_ipv6())] = true;
    }
    Some(families == [true; 2])
}

/// Validates an endpoint's address, which must be reachable from other hosts.
pub(crate) fn endpoint(text: &str) -> Vec<String> {
    let Some(address) = lenient(text).map(|address| address.to_canonical()) else {
        return vec!["must be a valid IP address".to_owned()];
    };
    let mut errors = Vec::new();
    if address.is_unspecified() {
        errors.push(format!("may not be unspecified ({text})"));
    }
    if address.is_loopback() {
        errors.push("may not be in the loopback range (127.0.0.0/8, ::1/128)".to_owned());
    }
    let (local, local_group) = match address {
        IpAddr::V4(address) => (address.is_link_local(), address.octets()[..3] == [224, 0, 0]),
        IpAddr::V6(address) => (address.is_unicast_link_local(), address.segments()[0] & 0xff0f == 0xff02),
    };
    if local {
        errors.push("may not be in the link-local range (169.254.0.0/16, fe80::/10)".to_owned());
    }
    if local_group {
        let why = "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)";
        errors.push(why.to_owned());
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leading_zeros_are_rejected() {
        assert_eq!(address("10.0.0.1"), Vec::<String>::new());
        assert_eq!(address("010.0.0.1"), ["must not have leading 0s"]);
        assert_eq!(address("::ffff:1.2.3.4"), ["must not be an IPv4-mapped IPv6 address"]);
        assert_eq!(address("a").len(), 1);
        assert_eq!(cidr("10.0.0.0/08"), ["must not have leading 0s in IP or prefix length"]);
        assert_eq!(cidr("10.0.0.1/8"), ["must not have bits set beyond the prefix length"]);
        assert_eq!(cidr("::/0"), Vec::<String>::new());
    }
}
