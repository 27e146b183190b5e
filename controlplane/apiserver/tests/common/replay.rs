//! Replay of recorded requests, and comparison with the recorded responses.

use bytes::Bytes;
use http::Request;
use serde_json::Value;

/// Whether two bodies are equal; `<any>` in the record stands for whatever there is.
pub(crate) fn agree(found: &[u8], wanted: &[u8]) -> bool {
    let (Ok(found), Ok(wanted)) = (std::str::from_utf8(found), std::str::from_utf8(wanted)) else {
        return found == wanted;
    };
    let mut rest = found;
    for (at, part) in wanted.split("<any>").enumerate() {
        match rest.find(part) {
            Some(begin) if at > 0 || begin == 0 => rest = &rest[begin + part.len()..],
            _ => return false,
        }
    }
    rest.is_empty()
}

/// The request of a record.
pub(crate) fn request(asked: &Value) -> Request<Bytes> {
    let method = asked["method"].as_str().unwrap();
    // What the requests were recorded with, unless they say something else.
    let mut request = Request::builder().method(method).uri(asked["path"].as_str().unwrap());
    if asked["headers"].get("User-Agent").is_none() {
        request = request.header("User-Agent", "fixture");
    }
    for (name, value) in asked["headers"].as_object().into_iter().flatten() {
        request = request.header(name, value.as_str().unwrap());
    }
    let body = match asked["binary"].as_str() {
        Some(binary) => base64::Engine::decode(&base64::engine::general_purpose::STANDARD, binary).unwrap(),
        None => asked["body"].as_str().unwrap_or_default().as_bytes().to_vec(),
    };
    request.body(Bytes::from(body)).unwrap()
}

/// Masks run-dependent values as the recording does.
pub(crate) fn masked(body: &[u8]) -> Vec<u8> {
    let Ok(text) = std::str::from_utf8(body) else { return body.to_vec() };
    // The time that never passes, when pods have to be gone and tokens end, and the time of records.
    let times = [
        "2026-01-02T03:04:05Z",
        "2026-01-02T03:04:10Z",
        "2026-01-02T03:04:35Z",
        "2026-01-02T04:04:05Z",
        "2020-01-01T00:00:00Z",
    ];
    let text = times.iter().fold(text.to_owned(), |text, time| text.replace(time, "<time>"));
    let mut text = without_uids(&text);
    let begins = [
        "\"resourceVersion\":\"",
        "\"resourceVersion\": \"",
        "resourceVersion: \"",
        "999999999, current: ",
        "ResourceVersion in record (",
    ];
    for begin in begins {
        let mut parts = text.split(begin);
        let mut joined = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let rest = part.trim_start_matches(|character: char| character.is_ascii_digit());
            joined.push_str(begin);
            joined.push_str(if rest.len() < part.len() { "<revision>" } else { "" });
            joined.push_str(rest);
        }
        text = joined;
    }
    text.into_bytes()
}

/// A text with all ids hidden: `5d1c8b5e-0000-4000-8000-000000000001`.
fn without_uids(text: &str) -> String {
    let is_uid = |part: &[u8]| {
        part.iter().enumerate().all(|(at, byte)| match at {
            8 | 13 | 18 | 23 => *byte == b'-',
            _ => byte.is_ascii_hexdigit(),
        })
    };
    let mut out = String::with_capacity(text.len());
    let mut from = 0;
    while let Some(at) = text.as_bytes()[from..].windows(36).position(is_uid) {
        out.push_str(&text[from..from + at]);
        out.push_str("<uid>");
        from += at + 36;
    }
    out + &text[from..]
}
