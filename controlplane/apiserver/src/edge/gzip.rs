//! Gzip compression of large responses.
//!
//! # Invariants
//! - A response is compressed in chunks while it is sent, so that a large list neither blocks a thread nor is held twice.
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

use crate::response::{ResponseAborted, SharedChunk, header_value};

/// Responses up to this size are not compressed.
const PLAIN_BYTES_MAX: usize = 128 << 10;
/// Bytes compressed per step: about half a millisecond of work.
const STEP_BYTES: usize = 64 << 10;
/// The maximum number of ready events that are compressed together.
const EVENTS_MAX: usize = 64;

/// Whether the client accepts gzip. As upstream, a token with a quality value does not count.
pub(super) fn is_accepted(headers: &HeaderMap) -> bool {
    header_value(headers, header::ACCEPT_ENCODING.as_str()).split(',').any(|word| word.trim() == "gzip")
}

/// Whether to compress a response: it is large, and JSON, YAML or protobuf.
pub(super) fn is_worthwhile(headers: &HeaderMap, body: &Bytes) -> bool {
    let media_type =
        header_value(headers, header::CONTENT_TYPE.as_str()).split(';').next().unwrap_or_default();
    let forms = [Format::Json, Format::Yaml, Format::Protobuf];
    body.len() > PLAIN_BYTES_MAX
        && !headers.contains_key(header::CONTENT_ENCODING)
        && forms.iter().any(|form| form.media_type() == media_type)
}

/// Sets the headers of a compressed response.
pub(super) fn set_headers(headers: &mut HeaderMap) {
    headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.append(header::VARY, HeaderValue::from_static("Accept-Encoding"));
}

/// A body that is compressed as it is read.
pub(super) struct Compressor {
    rest: Bytes,
    /// None once the end is written.
    encoder: Option<GzEncoder<Vec<u8>>>,
}

impl Compressor {
    pub(super) fn new(body: Bytes) -> Compressor {
        Compressor { rest: body, encoder: Some(encoder()) }
    }

    /// The next chunk; none at the end.
    pub(super) fn next_chunk(&mut self) -> Option<Bytes> {
        let mut encoder = self.encoder.take()?;
        if self.rest.is_empty() {
            return encoder.finish().ok().map(Bytes::from);
        }
        let step = self.rest.split_to(self.rest.len().min(STEP_BYTES));
        // Flushed, so that each step has output; this costs five bytes per 64 KiB.
        encoder.write_all(&step).and_then(|()| encoder.flush()).ok()?;
        let compressed = std::mem::take(encoder.get_mut());
        self.encoder = Some(encoder);
        Some(compressed.into())
    }
}

/// Compresses watch events so that each can be decoded on arrival.
pub(super) fn events(events: BoxStream<'static, Bytes>) -> BoxStream<'static, Bytes> {
    events.ready_chunks(EVENTS_MAX).map(|events| member(&events)).boxed()
}

/// Compresses each chunk of a streamed response separately.
pub(super) fn parts(
    parts: BoxStream<'static, Result<Bytes, ResponseAborted>>,
) -> BoxStream<'static, Result<Bytes, ResponseAborted>> {
    parts.map(|part| part.map(|part| member(&[part]))).boxed()
}

/// The chunks of a response that several clients share.
pub(super) fn shared(
    parts: Vec<Arc<SharedChunk>>,
    compressed: bool,
) -> BoxStream<'static, Result<Bytes, ResponseAborted>> {
    let part = move |part: Arc<SharedChunk>| match compressed {
        true => part.compressed(|plain| member(std::slice::from_ref(plain))).clone(),
        false => part.plain().clone(),
    };
    stream::iter(parts).map(move |shared| Ok(part(shared))).boxed()
}

/// One gzip member. Decoders read concatenated members as one stream.
fn member(pieces: &[Bytes]) -> Bytes {
    let mut encoder = encoder();
    for chunk in pieces {
        encoder.write_all(chunk).expect("a vector takes everything");
    }
    // At the end of a member, Go's reader looks for the next one before it returns the last bytes. Without this flush, the last
    // event would wait for the one after it.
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
