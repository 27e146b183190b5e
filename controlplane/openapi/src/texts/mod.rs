//! Kubernetes' descriptions of its types and fields.
//!
//! # Invariants
//! - Descriptions are compressed in blocks, sorted by type, and decompressed one block at a time.
//! - Nothing is cached beyond a [`Reader`].
//!
//! Source: the build script takes the texts out of packages, see `build/main.rs`.

mod key;

use std::io::Read;
use std::ops::Range;

use flate2::read::DeflateDecoder;

use key::key;

/// The concatenated blocks.
const COMPRESSED: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/texts.bin"));

/// Each block's first type, offset and uncompressed size.
const BLOCKS: &[(&str, usize, usize)] = include!(concat!(env!("OUT_DIR"), "/blocks.rs"));

/// The description of a field, or of the type itself if `field` is empty: `io.k8s.api.core.v1.Pod`, `spec`.
///
/// Decompresses about 50 KiB per call, so cache a description that is needed often.
pub fn describe(model: &str, field: &str) -> Option<String> {
    Reader::default().describe(model, field)
}

/// Reads many descriptions; fast if they are read in the order of their types.
#[derive(Debug, Default)]
pub struct Reader {
    /// The block that was read last.
    block: Option<usize>,
    text: String,
    /// The last type looked up, and its range in the block.
    model: String,
    record: Range<usize>,
}

impl Reader {
    /// As [`describe`].
    pub fn describe(&mut self, model: &str, field: &str) -> Option<String> {
        if self.model != model {
            model.clone_into(&mut self.model);
            self.record = self.find(&key(model.strip_prefix("io.k8s.").unwrap_or(model))).unwrap_or_default();
        }
        let field = key(field);
        let mut parts = self.text.get(self.record.clone())?.split('\x1f');
        let own = parts.next();
        let text = if field.is_empty() {
            own
        } else {
            let mut fields = std::iter::from_fn(|| parts.next().zip(parts.next()));
            fields.find(|(name, _)| *name == field).map(|(_, text)| text)
        };
        text.filter(|text| !text.is_empty()).map(str::to_owned)
    }

    /// Decompresses a type's block and returns its range there.
    fn find(&mut self, model: &str) -> Option<Range<usize>> {
        let wanted = BLOCKS.partition_point(|(first, ..)| *first <= model).checked_sub(1)?;
        if self.block != Some(wanted) {
            self.decompress(wanted);
        }
        let from = self.text.find(&format!("\x1e{model}\x1f"))? + model.len() + 2;
        let length = self.text[from..].find('\x1e').unwrap_or(self.text.len() - from);
        Some(from..from + length)
    }

    fn decompress(&mut self, block: usize) {
        let (_, from, length) = BLOCKS[block];
        self.block = Some(block);
        self.text = String::with_capacity(length);
        let read = DeflateDecoder::new(&COMPRESSED[from..]).read_to_string(&mut self.text);
        debug_assert_eq!(read.ok(), Some(length), "the build script wrote it");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_and_fields_have_their_texts() {
        let pod = "io.k8s.api.core.v1.Pod";
        assert!(describe(pod, "").is_some_and(|text| text.starts_with("Pod is a collection of containers")));
        assert!(describe(pod, "spec").is_some_and(|text| text.starts_with("Specification of the desired")));
        assert!(describe("io.k8s.apimachinery.pkg.apis.meta.v1.ListOptions", "limit").is_some());
        assert_eq!(describe(pod, "nothing"), None);
        assert_eq!(describe("io.k8s.api.core.v1.Nothing", ""), None);
        assert_eq!(describe("", ""), None);
    }

    #[test]
    fn a_block_is_found_by_each_of_its_types() {
        let mut reader = Reader::default();
        for (at, (first, ..)) in BLOCKS.iter().enumerate() {
            reader.decompress(at);
            let models: Vec<String> = reader
                .text
                .split('\x1e')
                .skip(1)
                .filter_map(|record| Some(record.split_once('\x1f')?.0.to_owned()))
                .collect();
            assert_eq!(models.first().map(String::as_str), Some(*first));
            assert!(models.is_sorted());
            for model in models {
                let found = BLOCKS.partition_point(|(first, ..)| *first <= model.as_str()) - 1;
                assert_eq!(found, at, "{model}");
            }
        }
    }
}
