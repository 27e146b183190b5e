//! URLs as Go's package net/url parses them.
//!
//! # Invariants
//! - Errors have Go's texts.
//!
//! Source: Go, net/url.

use crate::{ip, quoted};

/// An address, taken apart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Url {
    /// As it was written.
    pub text: String,
    /// In small letters; empty for a path alone.
    pub scheme: String,
    /// Name and password, if they are said.
    pub user: Option<String>,
    /// With its port.
    pub host: String,
    /// Without escapes.
    pub path: String,
    /// The path as it was written, if nothing in it needs an escape.
    pub escaped_path: String,
    /// As it was written.
    pub query: String,
    /// Without escapes.
    pub fragment: String,
}

/// Which part an escape stands in.
#[derive(Clone, Copy, PartialEq)]
enum Part {
    Host,
    Zone,
    Path,
    Query,
    Other,
}

/// Checks that a text is an absolute address or path.
///
/// # Errors
/// Why it is none.
pub fn check(text: &str) -> Result<(), String> {
    Url::read(text, true).map(|_| ()).map_err(|why| format!("parse {}: {why}", quoted(text)))
}

impl Url {
    /// Reads an address, which may be a path alone.
    ///
    /// # Errors
    /// Why it is none.
    pub fn parse(text: &str) -> Result<Url, String> {
        let (address, fragment) = text.split_once('#').unwrap_or((text, ""));
        let told = |why| format!("parse {}: {why}", quoted(address));
        let url = Url::read(address, false).map_err(told)?;
        let fragment = unescaped(fragment, Part::Other);
        let fragment = fragment.map_err(|why| format!("parse {}: {why}", quoted(text)))?;
        Ok(Url { text: text.to_owned(), fragment, ..url })
    }

    fn read(text: &str, absolute: bool) -> Result<Url, String> {
        if text.bytes().any(|byte| byte.is_ascii_control()) {
            return Err("net/url: invalid control character in URL".to_owned());
        }
        if text.is_empty() && absolute {
            return Err("empty url".to_owned());
        }
        if text == "*" {
            return Ok(Url { path: "*".to_owned(), escaped_path: "*".to_owned(), ..Url::default() });
        }
        let (scheme, rest) = scheme(text)?;
        let (mut rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let mut url = Url { scheme: scheme.to_ascii_lowercase(), query: query.to_owned(), ..Url::default() };
        if !rest.starts_with('/') {
            let first = rest.split('/').next().unwrap_or_default();
            match () {
                () if !scheme.is_empty() => return Ok(url),
                () if absolute => return Err("invalid URI for request".to_owned()),
                () if first.contains(':') => {
                    return Err("first path segment in URL cannot contain colon".to_owned());
                }
                () => {}
            }
        }
        let names_host = !scheme.is_empty() || !absolute && !rest.starts_with("///");
        if let Some(after) = rest.strip_prefix("//").filter(|_| names_host) {
            let (authority, path) = after.split_at(after.find('/').unwrap_or(after.len()));
            (url.user, url.host) = user_and_host(&url.scheme, authority)?;
            rest = path;
        }
        url.path = unescaped(rest, Part::Path)?;
        let is_valid = |byte: u8| b"!$&'()*+,;=:@[]%".contains(&byte) || !needs_escape(byte, Part::Path);
        url.escaped_path = if rest.bytes().all(is_valid) { rest.to_owned() } else { escaped(&url.path) };
        Ok(url)
    }

    /// The host without its port and brackets, and the port.
    pub fn host_and_port(&self) -> (&str, &str) {
        let (host, port) = match self.host.rsplit_once(':') {
            Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => (host, port),
            _ => (self.host.as_str(), ""),
        };
        let inner = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        (inner.unwrap_or(host), port)
    }

    /// The values of each key of the query, without escapes, in the order of the keys' first values. What cannot be read is left out.
    pub fn queries(&self) -> Vec<(String, Vec<String>)> {
        let mut found: Vec<(String, Vec<String>)> = Vec::new();
        for part in self.query.split('&').filter(|part| !part.is_empty() && !part.contains(';')) {
            let (key, value) = part.split_once('=').unwrap_or((part, ""));
            let (Ok(key), Ok(value)) = (unescaped(key, Part::Query), unescaped(value, Part::Query)) else {
                continue;
            };
            match found.iter_mut().find(|(known, _)| *known == key) {
                Some((_, values)) => values.push(value),
                None => found.push((key, vec![value])),
            }
        }
        found
    }
}

fn scheme(text: &str) -> Result<(&str, &str), String> {
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' => {}
            b'0'..=b'9' | b'+' | b'-' | b'.' if at > 0 => {}
            b':' if at == 0 => return Err("missing protocol scheme".to_owned()),
            b':' => return Ok((&text[..at], &text[at + 1..])),
            _ => break,
        }
    }
    Ok(("", text))
}

fn user_and_host(scheme: &str, authority: &str) -> Result<(Option<String>, String), String> {
    let Some((user, host)) = authority.rsplit_once('@') else {
        return Ok((None, host_of(scheme, authority)?));
    };
    let host = host_of(scheme, host)?;
    if !user.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:~!$&'()*+,;=%@".contains(&byte)) {
        return Err("net/url: invalid userinfo".to_owned());
    }
    unescaped(user, Part::Other)?;
    Ok((Some(user.to_owned()), host))
}

fn port_fault(port: &str) -> Result<(), String> {
    let digits = port.strip_prefix(':').is_some_and(|port| port.bytes().all(|byte| byte.is_ascii_digit()));
    if port.is_empty() || digits { Ok(()) } else { Err(format!("invalid port {} after host", quoted(port))) }
}

fn host_of(scheme: &str, text: &str) -> Result<String, String> {
    match text.rfind('[') {
        Some(0) => {
            let Some(end) = text.rfind(']') else { return Err("missing ']' in host".to_owned()) };
            let port = &text[end + 1..];
            port_fault(port)?;
            let (address, zone) = text[1..end].split_at(text[1..end].find("%25").unwrap_or(end - 1));
            let name = unescaped(address, Part::Host)? + &unescaped(zone, Part::Zone)?;
            match ip::parse(&name) {
                Ok((address, _)) if address.is_ipv4() => Err("invalid IP-literal".to_owned()),
                Ok(_) => Ok(format!("[{name}]{port}")),
                Err(why) => Err(format!("invalid host: {why}")),
            }
        }
        Some(_) => Err("invalid IP-literal".to_owned()),
        None => {
            let colon = if matches!(scheme, "http" | "https") { text.find(':') } else { text.rfind(':') };
            port_fault(colon.map_or("", |at| &text[at..]))?;
            unescaped(text, Part::Host)
        }
    }
}

fn unescaped(text: &str, part: Part) -> Result<String, String> {
    let (mut out, mut at, bytes) = (Vec::with_capacity(text.len()), 0, text.as_bytes());
    while let Some(&byte) = bytes.get(at) {
        at += 1;
        match byte {
            b'%' => {
                let code = &bytes[at - 1..bytes.len().min(at + 2)];
                let told = || format!("invalid URL escape {}", quoted(&String::from_utf8_lossy(code)));
                let digit = |at: usize| code.get(at).and_then(|&byte| char::from(byte).to_digit(16));
                let (Some(high), Some(low)) = (digit(1), digit(2)) else { return Err(told()) };
                let value = (high * 16 + low) as u8;
                let in_host = part == Part::Host && high < 8;
                let in_zone = part == Part::Zone && value != b' ' && needs_escape(value, Part::Host);
                if code != b"%25" && (in_host || in_zone) {
                    return Err(told());
                }
                out.push(value);
                at += 2;
            }
            b'+' if part == Part::Query => out.push(b' '),
            byte if matches!(part, Part::Host | Part::Zone) && byte < 0x80 && needs_escape(byte, part) => {
                return Err(format!(
                    "invalid character {} in host name",
                    quoted(&char::from(byte).to_string())
                ));
            }
            byte => out.push(byte),
        }
    }
    Ok(String::from_utf8_lossy(&out).into_owned())
}

fn needs_escape(byte: u8, part: Part) -> bool {
    match byte {
        byte if byte.is_ascii_alphanumeric() => false,
        b'-' | b'_' | b'.' | b'~' => false,
        b'!' | b'$' | b'&' | b'\'' | b'(' | b')' | b'*' | b'+' | b',' | b';' | b'=' | b':' | b'[' | b']'
        | b'<' | b'>' | b'"'
            if matches!(part, Part::Host | Part::Zone) =>
        {
            false
        }
        b'$' | b'&' | b'+' | b',' | b'/' | b':' | b';' | b'=' | b'@' => part != Part::Path,
        _ => true,
    }
}

fn escaped(path: &str) -> String {
    let mut out = String::with_capacity(path.len());
    for byte in path.bytes() {
        if needs_escape(byte, Part::Path) {
            out.push_str(&format!("%{byte:02X}"));
        } else {
            out.push(char::from(byte));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_go_reads_them() {
        let url = Url::parse("HTTPS://u:p@host:1/a%20b?q#f").unwrap();
        let read = [&url.scheme, &url.host, &url.path, &url.escaped_path, &url.query, &url.fragment];
        assert_eq!(read, ["https", "host:1", "/a b", "/a%20b", "q", "f"]);
        assert_eq!((url.user.as_deref(), url.host_and_port()), (Some("u:p"), ("host", "1")));
        assert_eq!(Url::parse("host/path").unwrap().host, "");
        let refused = |text| Url::parse(text).unwrap_err();
        assert_eq!(refused(":a"), r#"parse ":a": missing protocol scheme"#);
        assert_eq!(refused("https://a:b"), r#"parse "https://a:b": invalid port ":b" after host"#);
        assert_eq!(refused("https://a/%zz"), r#"parse "https://a/%zz": invalid URL escape "%zz""#);
        assert_eq!(refused("150%"), r#"parse "150%": invalid URL escape "%""#);
    }
}
