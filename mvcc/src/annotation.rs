//! An opaque note and a retention class, stored with the revision that a command writes.
//!
//! # Invariants
//! - The store interprets neither.
//! - An annotation lives as long as the events of its revision; a command that takes no revision leaves none.
//!
//! Cost: a few bytes and the note, once in the command and once in the first `log` row of the revision. Nothing for other commands.

use bytes::Bytes;

use crate::engine::{EngineSnapshot, Family, KvEngine};
use crate::layout::{log_key, malformed, parse_log_value};
use crate::types::{ReadError, Revision};
use crate::view::ReadView;

/// The payload of [`crate::Command::Annotated`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Annotation {
    note: Bytes,
    retention_class: u8,
}

/// A note of more than [`Annotation::NOTE_BYTES_MAX`] bytes, with its length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the note has {0} bytes, at most {max} are allowed", max = Annotation::NOTE_BYTES_MAX)]
pub struct NoteTooLong(pub usize);

impl Annotation {
    /// The longest note.
    pub const NOTE_BYTES_MAX: usize = 128;

    /// # Errors
    /// A note that is too long.
    pub fn new(note: Bytes, retention_class: u8) -> Result<Self, NoteTooLong> {
        if note.len() > Self::NOTE_BYTES_MAX {
            return Err(NoteTooLong(note.len()));
        }
        Ok(Annotation { note, retention_class })
    }

    pub fn note(&self) -> &[u8] {
        &self.note
    }

    pub fn retention_class(&self) -> u8 {
        self.retention_class
    }
}

impl<E: KvEngine> ReadView<E> {
    /// The annotation of the command that wrote revision `requested`.
    ///
    /// # Errors
    /// `Compacted` below the mark, `FutureRevision` beyond this view, or the engine.
    pub fn annotation(&self, requested: Revision) -> Result<Option<Annotation>, ReadError> {
        if requested > self.state.revision {
            return Err(ReadError::FutureRevision { requested, current: self.state.revision });
        }
        let found = self.snapshot.get(Family::Log, &log_key(requested, 0), |row| {
            let Some((class, note)) = parse_log_value(requested, row)?.annotation else { return Ok(None) };
            Annotation::new(Bytes::copy_from_slice(note), class)
                .map(Some)
                .map_err(|_| malformed("annotation", row))
        });
        // After the read: rows below the mark vanish under open views.
        let mark = self.common.mark();
        if requested < mark {
            return Err(ReadError::Compacted { requested, mark });
        }
        Ok(found?.transpose()?.flatten())
    }
}
