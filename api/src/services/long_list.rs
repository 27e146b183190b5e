//! A list of any length in bounded memory.
//!
//! The length of a gRPC message stands in front of it, so the answer to a Range is known to its last byte before the
//! first one is sent. A list that fills more than one piece is therefore walked twice over the same view: once to
//! measure it, once to encode it piece by piece as the connection takes it. Walking costs less than holding: a list of
//! 375 MB would need 739 MB, and most of its time for fresh pages.
//!
//! # Invariants
//! - Both walks see the same rows, because a view is immutable at its own revision.
//! - Exactly the announced number of bytes is sent, or the call fails.
//!
//! Source: gRPC over HTTP/2; `api/etcdserverpb/rpc.proto` (field numbers of `RangeResponse`).

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use keelson_mvcc::{KeyValueRef, types::KeyRange};
use keelson_proto::etcdserverpb::{RangeResponse, ResponseHeader};
use prost::Message;
use prost::encoding::encoded_len_varint;
use tonic::Status;

use super::one_message::{PREFIX_BYTES, put_prefix};
use super::pieces::{self, Pieces};
use super::range::put_row;
use crate::backend::View;
use crate::errors;
use crate::state::{AppState, Size};

/// The rows of a piece at most, unless it has only one. Smaller pieces cost a change of threads more often.
const PIECE_BYTES: usize = 1 << 20;

/// A list, measured.
pub(super) enum Measured {
    /// The whole message with its prefix: it fits into one piece.
    Short(Bytes),
    /// A first piece, and the rest.
    Long(LongList),
}

/// Measures the plain list of `range`, encoding its first piece on the way. `limit`: 0 for none.
///
/// # Errors
/// The engine; a message larger than gRPC can carry.
pub(super) fn measure(
    state: &AppState,
    view: Arc<dyn View>,
    range: KeyRange,
    keys_only: bool,
    limit: usize,
    header: ResponseHeader,
) -> Result<Measured, Status> {
    let limit = if limit == 0 { usize::MAX } else { limit };
    let mut walk = Walk { limit, ..Walk::default() };
    view.visit(&range, keys_only, &mut |row| walk.row(row)).map_err(errors::from_read)?;
    let more = walk.more;
    let count = if more {
        view.count(&range, 0).map_err(errors::from_read)?
    } else {
        i64::try_from(walk.rows).expect("rows fit into memory addresses")
    };
    let head = RangeResponse { header: Some(header), ..Default::default() }.encode_to_vec();
    let tail = RangeResponse { more, count, ..Default::default() }.encode_to_vec();
    let message_bytes = head.len() + walk.bytes + tail.len();
    let mut first = Vec::with_capacity(PREFIX_BYTES + head.len() + walk.piece.len() + tail.len());
    put_prefix(message_bytes, &mut first)?;
    first.extend_from_slice(&head);
    first.extend_from_slice(&walk.piece);
    let Some(next) = walk.next else {
        first.extend_from_slice(&tail);
        return Ok(Measured::Short(first.into()));
    };
    let left_bytes = walk.bytes - walk.piece.len();
    let rest = Rest {
        view,
        range: KeyRange { key: next.into(), end: range.end },
        keys_only,
        left_bytes,
        tail: tail.into(),
    };
    Ok(Measured::Long(Pieces::after(first.into(), state.clone(), rest)))
}

/// The first walk.
#[derive(Default)]
struct Walk {
    limit: usize,
    rows: usize,
    /// Of all rows.
    bytes: usize,
    /// The first ones, encoded.
    piece: Vec<u8>,
    /// Key of the first row behind the piece.
    next: Option<Vec<u8>>,
    more: bool,
}

impl Walk {
    fn row(&mut self, row: KeyValueRef<'_>) -> ControlFlow<()> {
        if self.rows == self.limit {
            self.more = true;
            return ControlFlow::Break(());
        }
        self.rows += 1;
        let bytes = row.encoded_len();
        self.bytes += field_bytes(bytes);
        if self.next.is_none() {
            if fits(&self.piece, bytes) {
                put_row(row, bytes, &mut self.piece);
            } else {
                self.next = Some(row.key.to_vec());
            }
        }
        ControlFlow::Continue(())
    }
}

/// The size of a row with its tag and length.
fn field_bytes(row_bytes: usize) -> usize {
    1 + encoded_len_varint(row_bytes as u64) + row_bytes
}

/// Whether a row goes into `piece`. One beyond its size would have the whole piece copied into twice the memory.
fn fits(piece: &[u8], row_bytes: usize) -> bool {
    piece.is_empty() || piece.len() + field_bytes(row_bytes) <= PIECE_BYTES
}

/// The body of a long answer.
pub(super) type LongList = Pieces<Rest>;

/// What the second walk has still to do.
pub(super) struct Rest {
    view: Arc<dyn View>,
    range: KeyRange,
    keys_only: bool,
    /// Rows of so many bytes were announced and are not encoded yet.
    left_bytes: usize,
    /// The fields behind the rows.
    tail: Bytes,
}

impl pieces::Rest for Rest {
    const SIZE: Size = Size::Long;

    fn piece(mut self, _: &AppState) -> Result<(Bytes, Option<Rest>), Status> {
        let mut piece = Vec::with_capacity(PIECE_BYTES.min(self.left_bytes) + self.tail.len());
        let (mut left, mut next) = (self.left_bytes, None);
        let visit = &mut |row: KeyValueRef<'_>| {
            if left == 0 {
                return ControlFlow::Break(());
            }
            let bytes = row.encoded_len();
            if !fits(&piece, bytes) {
                next = Some(row.key.to_vec());
                return ControlFlow::Break(());
            }
            put_row(row, bytes, &mut piece);
            left -= field_bytes(bytes);
            ControlFlow::Continue(())
        };
        self.view.visit(&self.range, self.keys_only, visit).map_err(errors::from_read)?;
        self.left_bytes = left;
        let Some(next) = next else {
            assert_eq!(left, 0, "a view is the same at the second look");
            piece.extend_from_slice(&self.tail);
            return Ok((piece.into(), None));
        };
        self.range.key = next.into();
        Ok((piece.into(), Some(self)))
    }
}
