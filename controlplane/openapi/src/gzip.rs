//! Gzip documents made of independently compressed chunks.
//!
//! # Invariants
//! - A chunk refers to nothing before it, so CRDs can be spliced into the v2 document without recompressing it.
//!
//! Source: RFC 1951 (non-final, byte-aligned blocks), RFC 1952.

use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use flate2::write::DeflateEncoder;
use flate2::{Compression, Crc};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::document::Sink;

/// The level beyond which a document of Kubernetes takes twice the time for a tenth of its size.
const LEVEL: Compression = Compression::new(4);
/// The gzip header: no name, no time, unknown system.
const HEAD: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
/// The last block, which is empty.
const LAST: [u8; 2] = [3, 0];

/// A compressed piece of a document. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Chunk {
    /// The top-level object in which it ends; additions to that object follow it.
    within: &'static str,
    compressed: Bytes,
    sum: Arc<Crc>,
}

/// A gzip document, and its chunks in the same memory.
#[derive(Clone)]
pub(crate) struct Gzipped {
    pub(crate) compressed: Bytes,
    /// The uncompressed size in bytes.
    pub(crate) length: usize,
    pub(crate) parts: Vec<Chunk>,
}

/// Joins chunks into a gzip document.
pub(crate) fn join<'a>(parts: impl Iterator<Item = &'a Chunk>) -> Gzipped {
    let (mut compressed, mut sum, mut found) = (HEAD.to_vec(), Crc::new(), Vec::new());
    for part in parts {
        let from = compressed.len();
        compressed.extend_from_slice(&part.compressed);
        sum.combine(&part.sum);
        found.push((from..compressed.len(), part));
    }
    compressed.extend(LAST);
    compressed.extend(sum.sum().to_le_bytes());
    compressed.extend(sum.amount().to_le_bytes());
    let compressed = Bytes::from(compressed);
    let part = |(range, part): (_, &Chunk)| Chunk { compressed: compressed.slice(range), ..part.clone() };
    let parts = found.into_iter().map(part).collect();
    Gzipped { length: sum.amount() as usize, parts, compressed }
}

/// A document with further members spliced into its top-level objects.
pub(crate) fn splice<'a>(document: &'a [Chunk], more: &(impl Iterator<Item = &'a Chunk> + Clone)) -> Gzipped {
    let added = |within| more.clone().filter(move |more| more.within == within);
    join(document.iter().flat_map(|part| std::iter::once(part).chain(added(part.within))))
}

/// Compresses bytes as one chunk.
pub(crate) fn part(bytes: &[u8]) -> Chunk {
    let mut packer = Compressor::default();
    packer.write(bytes);
    packer.cut("")
}

struct Compressor {
    encoder: DeflateEncoder<Vec<u8>>,
    sum: Crc,
}

impl Default for Compressor {
    fn default() -> Compressor {
        Compressor { encoder: DeflateEncoder::new(Vec::new(), LEVEL), sum: Crc::new() }
    }
}

impl Compressor {
    fn write(&mut self, bytes: &[u8]) {
        self.sum.update(bytes);
        self.encoder.write_all(bytes).expect("write to memory");
    }

    /// Finishes the current chunk, which ends in the object `within`.
    fn cut(&mut self, within: &'static str) -> Chunk {
        let Compressor { mut encoder, sum } = std::mem::take(self);
        encoder.flush().expect("write to memory");
        Chunk { within, compressed: std::mem::take(encoder.get_mut()).into(), sum: sum.into() }
    }
}

/// Writes a document as JSON, hashing and compressing it on the way.
pub(crate) struct JsonWriter {
    compressor: Compressor,
    hash: Sha256,
    /// Whether the next member is the first of its object.
    is_first: bool,
    opened: Vec<&'static str>,
    /// Whether these are members for the objects of another document.
    is_added: bool,
    parts: Vec<Chunk>,
}

impl JsonWriter {
    /// A document.
    pub(crate) fn new() -> JsonWriter {
        let mut text = JsonWriter { is_added: false, is_first: true, ..JsonWriter::added() };
        text.write(b"{");
        text
    }

    /// Members for the objects of a document that has some already.
    pub(crate) fn added() -> JsonWriter {
        JsonWriter {
            compressor: Compressor::default(),
            hash: Sha256::new(),
            is_first: false,
            opened: Vec::new(),
            is_added: true,
            parts: Vec::new(),
        }
    }

    fn write(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
        self.compressor.write(bytes);
    }

    fn name(&mut self, name: &str) {
        let comma = if std::mem::take(&mut self.is_first) { "" } else { "," };
        self.write(format!("{comma}{}:", Value::from(name)).as_bytes());
    }

    /// The chunks and the ETag.
    pub(crate) fn finish(mut self) -> (Vec<Chunk>, String) {
        if !self.is_added {
            self.write(b"}");
            self.parts.push(self.compressor.cut(""));
        }
        (self.parts, etag(self.hash))
    }
}

/// Formats a hash as an ETag.
pub(crate) fn etag(hash: Sha256) -> String {
    hash.finalize().iter().map(|byte| format!("{byte:02X}")).collect()
}

impl Sink for JsonWriter {
    fn open(&mut self, name: &'static str) {
        self.opened.push(name);
        if self.is_added && self.opened.len() == 1 {
            return;
        }
        self.name(name);
        self.write(b"{");
        self.is_first = true;
    }

    fn member(&mut self, name: &str, value: &Value) {
        self.name(name);
        self.write(value.to_string().as_bytes());
    }

    fn close(&mut self) {
        let name = self.opened.pop().unwrap_or_default();
        let is_outermost = self.opened.is_empty();
        if is_outermost {
            self.parts.push(self.compressor.cut(name));
        }
        if !(self.is_added && is_outermost) {
            self.write(b"}");
        }
        self.is_first = false;
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::GzDecoder;
    use serde_json::json;

    use super::*;

    fn write(mut text: JsonWriter, paths: &[&str]) -> Vec<Chunk> {
        text.open("paths");
        paths.iter().for_each(|path| text.member(path, &json!({ "is": path.repeat(100) })));
        text.close();
        text.open("types");
        text.member(&format!("type of {}", paths.len()), &json!("x".repeat(1000)));
        text.close();
        text.finish().0
    }

    fn read(whole: &Gzipped) -> Value {
        let mut text = String::new();
        GzDecoder::new(&*whole.compressed).read_to_string(&mut text).unwrap();
        assert_eq!(text.len(), whole.length);
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn members_are_added_without_recompressing() {
        let document = join(write(JsonWriter::new(), &["/a", "/b"]).iter());
        assert_eq!(read(&document)["paths"].as_object().unwrap().len(), 2);
        let more = write(JsonWriter::added(), &["/c", "/d", "/e"]);
        let grown = read(&splice(&document.parts, &more.iter()));
        assert_eq!(grown["paths"]["/e"]["is"], "/e".repeat(100));
        assert_eq!(grown["paths"].as_object().unwrap().len(), 5);
        assert_eq!(grown["types"].as_object().unwrap().len(), 2);
        assert_eq!(read(&splice(&document.parts, &[].iter())), read(&document));
    }
}
