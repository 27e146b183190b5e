//! Writes the descriptions as compressed blocks (`texts.bin`) with an index (`blocks.rs`).
//!
//! # Invariants
//! - Sorted by type, and no type is in two blocks, so one lookup decompresses one block.

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::Path;

use flate2::Compression;
use flate2::write::DeflateEncoder;

use super::Texts;

/// Where a block is closed. Larger ones compress better: 16 KiB cost a tenth more than 64 KiB.
const BLOCK_BYTES: usize = 48 << 10;

/// Begins a type; its name, its own text, then names and texts of fields follow, parted by `UNIT`.
const RECORD: char = '\x1e';
const UNIT: char = '\x1f';

/// Writes both files.
pub(crate) fn write(texts: &Texts, folder: &Path) {
    let (mut packed, mut list) = (Vec::new(), String::from("&[\n"));
    let (mut block, mut first, mut current) = (String::new(), "", "");
    let mut close = |block: &mut String, first: &str| {
        let from = packed.len();
        let mut encoder = DeflateEncoder::new(&mut packed, Compression::best());
        encoder.write_all(block.as_bytes()).expect("write to memory");
        encoder.finish().expect("write to memory");
        writeln!(list, "    ({first:?}, {from}, {}),", block.len()).expect("write to memory");
        block.clear();
    };
    for ((model, field), text) in texts {
        if model != current {
            if block.len() > BLOCK_BYTES {
                close(&mut block, first);
            }
            if block.is_empty() {
                first = model;
            }
            current = model;
            block.push(RECORD);
            block.push_str(model);
            if !field.is_empty() {
                // A type without a text of its own.
                block.push(UNIT);
            }
        }
        if !field.is_empty() {
            block.push(UNIT);
            block.push_str(field);
        }
        block.push(UNIT);
        block.push_str(text);
    }
    close(&mut block, first);
    list.push_str("]\n");
    std::fs::write(folder.join("texts.bin"), packed).expect("write the texts");
    std::fs::write(folder.join("blocks.rs"), list).expect("write the list of blocks");
}
