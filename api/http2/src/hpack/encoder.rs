//! The writer of response header blocks. Only the two fields of every gRPC response enter the table, so nothing is searched or
//! evicted.
//!
//! Source: RFC 7541 sections 4.2, 5 and 6.

use http::{HeaderMap, StatusCode};

use super::TABLE_BYTES;
use super::field::{STATIC_ENTRIES, is_of_http1};

const COMMON: [(&str, &str); 2] = [("content-type", "application/grpc"), ("grpc-status", "0")];

const INDEXED: u8 = 0x80;
const LITERAL_INTO_TABLE: u8 = 0x40;
const SIZE_UPDATE: u8 = 0x20;
const LITERAL: u8 = 0;
/// The static table's `:status: 200`.
const STATUS_OK: u8 = 8;

#[derive(Debug)]
pub(crate) enum Encoder {
    /// For each of [`COMMON`] its age in the table: 1 for the newest, 0 while it is not there.
    Indexing([u8; COMMON.len()]),
    /// The peer has asked for a smaller table; the next block empties it for good.
    Emptying,
    Literal,
}

impl Encoder {
    pub(crate) fn new() -> Self {
        Encoder::Indexing([0; COMMON.len()])
    }

    /// Follows the peer's SETTINGS_HEADER_TABLE_SIZE.
    pub(crate) fn limit_table(&mut self, bytes: u32) {
        if (bytes as usize) < TABLE_BYTES && matches!(self, Encoder::Indexing(_)) {
            *self = Encoder::Emptying;
        }
    }

    /// Appends a block: of a response with its status, or of trailers.
    pub(crate) fn encode(&mut self, status: Option<StatusCode>, fields: &HeaderMap, out: &mut Vec<u8>) {
        if matches!(self, Encoder::Emptying) {
            out.push(SIZE_UPDATE);
            *self = Encoder::Literal;
        }
        match status {
            None => {}
            Some(StatusCode::OK) => out.push(INDEXED | STATUS_OK),
            Some(status) => {
                out.push(LITERAL | STATUS_OK);
                string(status.as_str().as_bytes(), out);
            }
        }
        for (name, value) in fields.iter().filter(|(name, _)| !is_of_http1(name)) {
            let mut form = LITERAL;
            if let Encoder::Indexing(ages) = self
                && let Some(common) = COMMON.iter().position(|it| name.as_str() == it.0 && value == it.1)
            {
                if ages[common] > 0 {
                    out.push(INDEXED | (STATIC_ENTRIES as u8 + ages[common]));
                    continue;
                }
                ages.iter_mut().filter(|age| **age > 0).for_each(|age| *age += 1);
                ages[common] = 1;
                form = LITERAL_INTO_TABLE;
            }
            out.push(form);
            string(name.as_str().as_bytes(), out);
            string(value.as_bytes(), out);
        }
    }
}

fn string(text: &[u8], out: &mut Vec<u8>) {
    const FULL: usize = 0x7f;
    out.push(text.len().min(FULL) as u8);
    if let Some(mut rest) = text.len().checked_sub(FULL) {
        while rest > FULL {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }
    out.extend_from_slice(text);
}
