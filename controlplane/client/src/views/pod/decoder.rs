//! Decodes the events of a watch of pods, and recognises by their text the parts that earlier pods had too.
//!
//! The pods of a template differ in a few strings. Without those, metadata and spec are keys to their decoded values.
//!
//! # Invariants
//! - A result equals that of the derived decoder, which reads every new part. A line of an unusual form has no result.
//! - The texts that are kept are bounded.

use std::collections::VecDeque;
use std::sync::Arc;

use hashbrown::HashMap;
use memchr::memmem;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::{Pod, PodSpec, PodStatus, Spec, Specified};
use crate::clock::Timestamp;
use crate::interned::intern;
use crate::reflector::WatchEvent;
use crate::views::{Metadata, Uid};

/// The keys of a [`Memo`] at which it begins anew: some hundred templates.
const MEMO_BYTES_MAX: usize = 256 << 10;
/// The recent values of a field that are kept, and their greatest size.
const RECENT_MAX: usize = 4;
const RECENT_BYTES_MAX: usize = 8 << 10;

#[derive(Default)]
pub(crate) struct PodDecoder {
    splitter: Splitter,
    metadata: Memo<Metadata>,
    specs: Memo<Specified>,
    /// Recent ones with their text and the spec that they were read with; the newest first.
    statuses: VecDeque<(Box<[u8]>, Arc<PodSpec>, PodStatus)>,
}

impl PodDecoder {
    /// The event of a line, if that has a pod in the compact form and the order in which API servers write it.
    pub(crate) fn event(&mut self, line: &[u8]) -> Option<WatchEvent<Pod>> {
        let text = &mut Text(line);
        text.expect(br#"{"type":"#)?;
        let event = match text.string()? {
            b"ADDED" => WatchEvent::Added,
            b"MODIFIED" => WatchEvent::Modified,
            b"DELETED" => WatchEvent::Deleted,
            _ => return None,
        };
        text.expect(br#","object":{"kind":"Pod","apiVersion":"v1","metadata":"#)?;
        let metadata = self.metadata(text)?;
        text.expect(br#","spec":"#)?;
        let specified = self.spec(text)?;
        text.expect(br#","status":"#)?;
        let status = self.status(text, &specified.spec)?;
        matches!(text.0, b"}}" | b"}}\n").then(|| event(Pod::of(metadata, specified, status)))
    }

    fn metadata(&mut self, text: &mut Text<'_>) -> Option<Metadata> {
        let own = ["name", "uid", "resourceVersion", "creationTimestamp"];
        let [name, uid, version, created] = self.splitter.split(text, own)?;
        let mut metadata = self.metadata.get(&self.splitter.common, |metadata: Metadata| metadata)?;
        metadata.name = name?.into();
        metadata.uid = Uid::new(uid?);
        metadata.resource_version = version?.parse().unwrap_or_default();
        if let Some(created) = created {
            metadata.creation_timestamp = Some(Timestamp::parse(created)?);
        }
        Some(metadata)
    }

    fn spec(&mut self, text: &mut Text<'_>) -> Option<Specified> {
        let own = self.splitter.split(text, ["nodeName", "hostname"])?;
        blank_token_names(&mut self.splitter.common);
        let mut specified = self.specs.get(&self.splitter.common, |spec: Spec| spec.into())?;
        for (field, name) in [&mut specified.node_name, &mut specified.hostname].into_iter().zip(own) {
            if let Some(name) = name.filter(|name| !name.is_empty()) {
                *field = Some(intern(name));
            }
        }
        Some(specified)
    }

    fn status(&mut self, text: &mut Text<'_>, spec: &Arc<PodSpec>) -> Option<PodStatus> {
        for (known, its_spec, status) in &self.statuses {
            if Arc::ptr_eq(its_spec, spec) && text.expect(known).is_some() {
                return Some(status.clone());
            }
        }
        let (status, read) = text.decode()?;
        let status = PodStatus::of(status, spec);
        // A pod that a node has accepted has addresses and times of its own.
        if status.start_time.is_none() && read.len() <= RECENT_BYTES_MAX {
            self.statuses.truncate(RECENT_MAX - 1);
            self.statuses.push_front((read.into(), Arc::clone(spec), status.clone()));
        }
        Some(status)
    }
}

/// Overwrites the random suffix that admission gives the volume of the service account's token, in the volume and in its
/// mounts. The view has neither name.
fn blank_token_names(spec: &mut [u8]) {
    const PREFIX: &[u8] = br#"{"name":"kube-api-access-"#;
    const SUFFIX_BYTES: usize = 5;
    let mut from = 0;
    while let Some(found) = memmem::find(&spec[from..], PREFIX) {
        from += found + PREFIX.len();
        if let Some((suffix, rest)) = spec[from..].split_at_mut_checked(SUFFIX_BYTES)
            && suffix.iter().all(u8::is_ascii_alphanumeric)
            && (rest.starts_with(br#"","projected":{"#) || rest.starts_with(br#"","readOnly":true,"#))
        {
            suffix.fill(b'x');
        }
    }
}

/// Decoded values by their text.
struct Memo<T> {
    values: HashMap<Box<[u8]>, T>,
    /// The size of the keys.
    bytes: usize,
}

impl<T> Default for Memo<T> {
    fn default() -> Memo<T> {
        Memo { values: HashMap::new(), bytes: 0 }
    }
}

impl<T: Clone> Memo<T> {
    fn get<R: DeserializeOwned>(&mut self, text: &[u8], convert: impl FnOnce(R) -> T) -> Option<T> {
        if let Some(known) = self.values.get(text) {
            return Some(known.clone());
        }
        let value = convert(serde_json::from_slice(text).ok()?);
        if text.len() <= MEMO_BYTES_MAX {
            if self.bytes + text.len() > MEMO_BYTES_MAX {
                *self = Memo::default();
            }
            self.bytes += text.len();
            self.values.insert(text.into(), value.clone());
        }
        Some(value)
    }
}

/// Divides an object into the strings that are a pod's own and the rest.
#[derive(Default)]
struct Splitter {
    /// The rest of the last object, as JSON, without `managedFields`.
    common: Vec<u8>,
    /// Recent objects and arrays, by a hash of their field's name; the newest first. Such a value ends by itself, so a text
    /// that begins with one has it whole, and is not scanned.
    recent: [VecDeque<Box<[u8]>>; 16],
}

impl Splitter {
    /// Reads an object; returns those of the fields `own` that are strings without escapes.
    fn split<'a, const N: usize>(
        &mut self,
        text: &mut Text<'a>,
        own: [&str; N],
    ) -> Option<[Option<&'a str>; N]> {
        let mut found = [None; N];
        self.common.clear();
        self.common.push(b'{');
        text.expect(b"{")?;
        loop {
            let field = text.0;
            let name = text.string()?;
            text.expect(b":")?;
            let is_common = if matches!(text.0.first()?, b'{' | b'[') {
                self.skip_nested(name, text)?;
                name != b"managedFields"
            } else if let Some(value) = text.string() {
                let place = own.iter().position(|own| own.as_bytes() == name);
                if let Some(place) = place
                    && found[place].replace(str::from_utf8(value).ok()?).is_some()
                {
                    return None;
                }
                place.is_none()
            } else {
                text.skip_scalar()?;
                true
            };
            if is_common {
                if self.common.len() > 1 {
                    self.common.push(b',');
                }
                self.common.extend_from_slice(&field[..field.len() - text.0.len()]);
            }
            if text.expect(b",").is_none() {
                self.common.push(b'}');
                return text.expect(b"}").map(|()| found);
            }
        }
    }

    fn skip_nested(&mut self, name: &[u8], text: &mut Text<'_>) -> Option<()> {
        let hash = name.len() + usize::from(*name.first()?);
        let recent = &mut self.recent[hash % self.recent.len()];
        if !recent.iter().any(|known| text.expect(known).is_some()) {
            let (IgnoredAny, read) = text.decode()?;
            if read.len() <= RECENT_BYTES_MAX {
                recent.truncate(RECENT_MAX - 1);
                recent.push_front(read.into());
            }
        }
        Some(())
    }
}

/// The unread part of a line. A method that fails leaves it as it is.
struct Text<'a>(&'a [u8]);

impl<'a> Text<'a> {
    #[inline]
    fn expect(&mut self, expected: &[u8]) -> Option<()> {
        self.0 = self.0.strip_prefix(expected)?;
        Some(())
    }

    /// The content of a string without escapes.
    #[inline]
    fn string(&mut self) -> Option<&'a [u8]> {
        let rest = self.0.strip_prefix(b"\"")?;
        let (content, rest) =
            rest.split_at(rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?);
        self.0 = rest.strip_prefix(b"\"")?;
        Some(content)
    }

    /// Passes a number, a word or any string. The first two are checked when the common part is decoded.
    fn skip_scalar(&mut self) -> Option<()> {
        match self.0.iter().position(|byte| !byte.is_ascii_alphanumeric() && *byte != b'-')? {
            0 => _ = self.decode::<IgnoredAny>()?,
            length => self.0 = &self.0[length..],
        }
        Some(())
    }

    /// The next value, and its text.
    fn decode<T: DeserializeOwned>(&mut self) -> Option<(T, &'a [u8])> {
        let mut values = serde_json::Deserializer::from_slice(self.0).into_iter();
        let value = values.next()?.ok()?;
        let (read, rest) = self.0.split_at(values.byte_offset());
        self.0 = rest;
        Some((value, read))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PENDING: &str = r#"{"phase":"Pending","qosClass":"Burstable"}"#;
    const RUNNING: &str =
        r#"{"phase":"Running","podIPs":[{"ip":"192.0.2.1"}],"startTime":"2026-01-02T03:04:06Z"}"#;
    const RESTARTED: &str = r#"{"initContainerStatuses":[{"name":"side","restartCount":2}]}"#;

    fn line(number: usize, metadata: &str, spec: &str, status: &str) -> String {
        let token = format!("kube-api-access-{number:05}");
        format!(
            concat!(
                r#"{{"type":"MODIFIED","object":{{"kind":"Pod","apiVersion":"v1","metadata":{{"name":"web-{number}","#,
                r#""namespace":"n","uid":"0a1b2c3d-0000-4000-8000-{number:012}","resourceVersion":"{number}","#,
                r#""generation":1,"creationTimestamp":"2026-01-02T03:04:{second:02}Z","labels":{{"app":"web"}}{metadata},"#,
                r#""managedFields":[{{"manager":"m","fieldsV1":{{"k:{{\"name\":\"c\"}}":{{}}}}}}]}},"#,
                r#""spec":{{"volumes":[{{"name":"scratch","ephemeral":{{}}}},{{"name":"{token}","projected":{{}}}}],"#,
                r#""containers":[{{"name":"c","volumeMounts":[{{"name":"{token}","readOnly":true,"mountPath":"/t"}}]}}],"#,
                r#""priority":-7,"hostNetwork":true{spec}}},"status":{status}}}}}"#,
                "\n"
            ),
            number = number,
            second = number % 60,
            metadata = metadata,
            token = token,
            spec = spec,
            status = status,
        )
    }

    /// Whether the decoder takes a line, which it must then read as the derived one does.
    fn is_taken(decoder: &mut PodDecoder, line: &[u8]) -> bool {
        let Some(event) = decoder.event(line) else { return false };
        match (event, serde_json::from_slice::<WatchEvent<Pod>>(line)) {
            (WatchEvent::Added(ours), Ok(WatchEvent::Added(derived)))
            | (WatchEvent::Modified(ours), Ok(WatchEvent::Modified(derived)))
            | (WatchEvent::Deleted(ours), Ok(WatchEvent::Deleted(derived))) => assert_eq!(ours, derived),
            differing => panic!("{}: {differing:?}", String::from_utf8_lossy(line)),
        }
        true
    }

    #[test]
    fn pods_are_read_as_by_the_derived_decoder_whatever_came_before() {
        let metadata = ["", r#","deletionTimestamp":"2026-01-02T03:04:05Z""#, r#","generateName":"a\u002d""#];
        let specs = [
            "",
            r#","nodeName":"one""#,
            r#","nodeName":"two","hostname":"h""#,
            r#","nodeName":"t\u0077o","hostname":"""#,
            r#","initContainers":[{"name":"side","restartPolicy":"Always"}]"#,
            r#","nodeSelector":{"name":"kube-api-access-abcde","projected":"a"}"#,
        ];
        let (mut decoder, mut number) = (PodDecoder::default(), 0);
        for kind in ["ADDED", "MODIFIED", "DELETED"] {
            for (metadata, spec) in metadata.iter().flat_map(|one| specs.map(|spec| (one, spec))) {
                for status in [PENDING, RUNNING, RESTARTED] {
                    number += 1;
                    let line = line(number, metadata, spec, status).replace("MODIFIED", kind);
                    assert!(is_taken(&mut decoder, line.as_bytes()), "{line}");
                }
            }
        }
        assert_eq!((decoder.metadata.values.len(), decoder.specs.values.len()), (3, 4));
    }

    #[test]
    fn a_damaged_line_is_declined_or_read_as_by_the_derived_decoder() {
        let (mut decoder, whole) =
            (PodDecoder::default(), line(1, "", r#","nodeName":"one""#, PENDING).into_bytes());
        for at in 0..whole.len() - 1 {
            assert!(is_taken(&mut decoder, &whole) && !is_taken(&mut decoder, &whole[..at]));
            is_taken(&mut decoder, &[&whole[..at], &whole[at + 1..]].concat());
            for byte in *b"\"\\{}],: 0a\n\xff" {
                is_taken(&mut decoder, &[&whole[..at], &[byte], &whole[at + 1..]].concat());
            }
        }
    }

    #[test]
    fn the_kept_texts_are_bounded() {
        let mut decoder = PodDecoder::default();
        for number in 0..100 {
            let annotations = format!(r#","annotations":{{"a":"{}"}}"#, "a".repeat(number * 200));
            assert!(is_taken(&mut decoder, line(number, &annotations, "", PENDING).as_bytes()));
        }
        assert!(decoder.metadata.values.keys().map(|key| key.len()).sum::<usize>() <= MEMO_BYTES_MAX);
        let recent = &decoder.splitter.recent;
        assert!(recent.iter().all(|values| values.len() <= RECENT_MAX));
        assert!(recent.iter().flatten().all(|value| value.len() <= RECENT_BYTES_MAX));
    }
}
