//! The reader of a client's header blocks.
//!
//! # Invariants
//! - Every field of a block is read, also of a request that is refused, so that both tables stay equal.
//! - Work is proportional to the block, whatever size its fields have in the table.
//!
//! Source: RFC 7541 sections 2.3 and 4 to 6.

use std::collections::VecDeque;

use super::field::{Entry, Name, STATIC_ENTRIES, STATIC_TABLE};
use super::{TABLE_BYTES, huffman};
use crate::frame::{Code, ProtocolError};

#[derive(Debug)]
pub(crate) struct Decoder {
    /// The dynamic table, newest first.
    entries: VecDeque<Entry>,
    bytes: usize,
    bytes_max: usize,
}

impl Decoder {
    pub(crate) fn new() -> Self {
        Decoder { entries: VecDeque::new(), bytes: 0, bytes_max: TABLE_BYTES }
    }

    /// Shows `each` the fields of a whole block.
    pub(crate) fn decode(&mut self, block: &[u8], each: impl FnMut(&Entry)) -> Result<(), ProtocolError> {
        self.fields(block, each).ok_or(Code::Compression.because("a header block cannot be decoded"))
    }

    fn fields(&mut self, mut block: &[u8], mut each: impl FnMut(&Entry)) -> Option<()> {
        let block = &mut block;
        let is_size_update = |byte: &u8| byte & 0xe0 == 0x20;
        while block.first().is_some_and(is_size_update) {
            self.bytes_max = integer(block, 5).filter(|bytes| *bytes <= TABLE_BYTES)?;
            self.evict();
        }
        while let Some(first) = block.first() {
            match first {
                0x80.. => each(self.entry(integer(block, 7)?)?),
                0x40.. => {
                    let entry = self.literal(block, 6)?;
                    each(&entry);
                    self.bytes += entry.bytes;
                    self.entries.push_front(entry);
                    self.evict();
                }
                0x20.. => return None,
                _ => each(&self.literal(block, 4)?),
            }
        }
        Some(())
    }

    fn entry(&self, index: usize) -> Option<&Entry> {
        let position = index.checked_sub(1)?;
        STATIC_TABLE.get(position).or_else(|| self.entries.get(position - STATIC_ENTRIES))
    }

    fn literal(&self, block: &mut &[u8], prefix_bits: u32) -> Option<Entry> {
        let name = match integer(block, prefix_bits)? {
            0 => Name::parse(&string(block)?),
            index => self.entry(index)?.name.clone(),
        };
        Some(name.with(string(block)?.into()))
    }

    fn evict(&mut self) {
        while self.bytes > self.bytes_max {
            self.bytes -= self.entries.pop_back().expect("the bytes are those of entries").bytes;
        }
    }
}

/// Takes an integer that begins in the low bits of the first byte. No block needs more than 28 bits beyond these.
fn integer(block: &mut &[u8], prefix_bits: u32) -> Option<usize> {
    let full = (1 << prefix_bits) - 1;
    let mut value = usize::from(*block.split_off_first()?) & full;
    if value < full {
        return Some(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = *block.split_off_first()?;
        value += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

fn string(block: &mut &[u8]) -> Option<Vec<u8>> {
    let is_coded = *block.first()? >= 0x80;
    let length = integer(block, 7)?;
    let bytes = block.split_off(..length)?;
    if is_coded { huffman::decode(bytes) } else { Some(bytes.to_vec()) }
}
