//! Large answers, packed for clients that take them so.
//!
//! Owns what is packed, and how.
//!
//! # Invariants
//! - An answer is packed piece by piece while it is sent, so that no large list holds up a thread or exists twice.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/responsewriters` (`writers.go`, `compression.go`), `endpoints/handlers/watch.go`.

use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use http::{HeaderMap, HeaderValue, header};
use keelson_schema::codec::Format;

use crate::answer::{BrokenOff, Shared, word};

/// Bytes of an answer that is sent as it is, at most.
const PLAIN_BYTES_MAX: usize = 128 << 10;
/// Packed at once, about half a millisecond of work.
const STEP_BYTES: usize = 64 << 10;
/// Events that are packed together if they are there at once.
const EVENTS_MAX: usize = 64;

/// Whether a client takes packed answers. As upstream, a word with a quality is none.
pub(super) fn is_accepted(headers: &HeaderMap) -> bool {
    word(headers, header::ACCEPT_ENCODING.as_str()).split(',').any(|word| word.trim() == "gzip")
}

/// Whether an answer is packed: it is large, and an object in one of the forms of objects.
pub(super) fn is_worthwhile(headers: &HeaderMap, body: &Bytes) -> bool {
    let media_type = word(headers, header::CONTENT_TYPE.as_str()).split(';').next().unwrap_or_default();
    let forms = [Format::Json, Format::Yaml, Format::Protobuf];
    body.len() > PLAIN_BYTES_MAX
        && !headers.contains_key(header::CONTENT_ENCODING)
        && forms.iter().any(|form| form.media_type() == media_type)
}

/// Says in the headers that the answer is packed.
pub(super) fn tell(headers: &mut HeaderMap) {
    headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.append(header::VARY, HeaderValue::from_static("Accept-Encoding"));
}

/// A body that is packed as it is taken.
pub(super) struct Packer {
    rest: Bytes,
    /// None once the end is written.
    encoder: Option<GzEncoder<Vec<u8>>>,
}

impl Packer {
    pub(super) fn new(body: Bytes) -> Packer {
        Packer { rest: body, encoder: Some(encoder()) }
    }

    /// The next piece; none at the end.
    pub(super) fn piece(&mut self) -> Option<Bytes> {
        let mut encoder = self.encoder.take()?;
        if self.rest.is_empty() {
            return encoder.finish().ok().map(Bytes::from);
        }
        let step = self.rest.split_to(self.rest.len().min(STEP_BYTES));
        // Flushed, so that each step gives something: five bytes in 64 KiB.
        encoder.write_all(&step).and_then(|()| encoder.flush()).ok()?;
        let packed = std::mem::take(encoder.get_mut());
        self.encoder = Some(encoder);
        Some(packed.into())
    }
}

/// Events packed so that each can be read when it arrives.
pub(super) fn events(events: BoxStream<'static, Bytes>) -> BoxStream<'static, Bytes> {
    events.ready_chunks(EVENTS_MAX).map(|events| member(&events)).boxed()
}

/// The parts of a long answer, each packed by itself.
pub(super) fn parts(
    parts: BoxStream<'static, Result<Bytes, BrokenOff>>,
) -> BoxStream<'static, Result<Bytes, BrokenOff>> {
    parts.map(|part| part.map(|part| member(&[part]))).boxed()
}

/// The parts of an answer that others get as well.
pub(super) fn shared(parts: Vec<Arc<Shared>>, packed: bool) -> BoxStream<'static, Result<Bytes, BrokenOff>> {
    let part = move |part: Arc<Shared>| match packed {
        true => part.packed(|plain| member(std::slice::from_ref(plain))).clone(),
        false => part.plain().clone(),
    };
    stream::iter(parts).map(move |shared| Ok(part(shared))).boxed()
}

/// Whoever unpacks takes one after the other for a whole.
fn member(pieces: &[Bytes]) -> Bytes {
    let mut encoder = encoder();
    for piece in pieces {
        encoder.write_all(piece).expect("a vector takes everything");
    }
    // Go's reader, when it comes upon the end of a member, looks for the next one before it gives what stands right before the
    // end: without a flush in between the last event would wait for the one after it.
    encoder.flush().expect("a vector takes everything");
    encoder.finish().expect("a vector takes everything").into()
}

/// At upstream's level, the quickest.
fn encoder() -> GzEncoder<Vec<u8>> {
    GzEncoder::new(Vec::new(), Compression::new(1))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::GzDecoder;

    use super::*;

    #[test]
    fn what_a_member_holds_is_there_before_its_end() {
        let event = Bytes::from_static(b"{\"type\":\"BOOKMARK\"}\n");
        let member = member(std::slice::from_ref(&event));
        // The last block, which is empty, takes two bytes, checksum and length eight.
        let mut read = vec![0; event.len()];
        GzDecoder::new(&member[..member.len() - 10]).read_exact(&mut read).unwrap();
        assert_eq!(read, event);
    }
}
