//! Format levels: the kinds of commands, rows and snapshots that a cluster may write.
//!
//! The cluster's level is one replicated fact, set by a [`Command::MetaSet`], which every level applies. Its value is the text
//! `LEVEL RELEASE`, so a program that is too old can name a release that it has never heard of.
//!
//! # Invariants
//! - A store without the fact is at level 1, and writes byte for byte what release 0.1.0 writes.
//! - The level never goes down.
//! - The key and the first two words of the fact are the same at every level.

use std::fmt;

use bytes::Bytes;

use crate::error::StoreError;
use crate::types::Command;

/// The first release that speaks each level, from level 1 on.
const RELEASES: [&str; 2] = ["0.1.0", "0.2.0"];

/// A format level that this build speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FormatLevel(u8);

impl FormatLevel {
    /// The level of a store, or a member, that names none.
    pub const FIRST: Self = FormatLevel(1);
    /// The level from which commands may carry an [`crate::Annotation`].
    pub const ANNOTATIONS: Self = FormatLevel(2);
    /// The highest level that this build speaks.
    pub const NEWEST: Self = FormatLevel(RELEASES.len() as u8);
    /// Key of the replicated fact.
    pub const FACT: &[u8] = b"format-level";

    /// The level with this number, if this build speaks it.
    pub fn new(number: u8) -> Option<Self> {
        (Self::FIRST.0..=Self::NEWEST.0).contains(&number).then_some(FormatLevel(number))
    }

    /// The number, which is the first byte of a command and of the state row.
    pub const fn number(self) -> u8 {
        self.0
    }

    /// The first release that speaks this level.
    pub fn release(self) -> &'static str {
        RELEASES[usize::from(self.0) - 1]
    }

    /// The command that raises a cluster to this level. Every member must have named this level or a higher one.
    pub fn raise(self) -> Command {
        Command::MetaSet { key: Bytes::from_static(Self::FACT), value: self.fact().into() }
    }

    pub(crate) fn fact(self) -> String {
        format!("{self} {}", self.release())
    }

    /// The level that a value of the fact names.
    ///
    /// # Errors
    /// [`StoreError::NeedsUpgrade`] for the level of a later release, [`StoreError::Damaged`] for any other text.
    pub fn from_fact(value: &[u8]) -> Result<Self, StoreError> {
        let text = String::from_utf8_lossy(value);
        let mut words = text.split(' ');
        match (words.next().and_then(|number| number.parse().ok()), words.next()) {
            (Some(level @ 1..), Some(release)) => Self::new(level)
                .ok_or_else(|| StoreError::NeedsUpgrade { level, release: release.to_owned() }),
            _ => Err(StoreError::Damaged(format!("{text:?} is not a format level"))),
        }
    }
}

impl fmt::Display for FormatLevel {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl Command {
    /// The lowest level at which this command may enter the log.
    pub fn level(&self) -> FormatLevel {
        // No wildcard: a new kind of command must name its level.
        match self {
            Command::Put(_)
            | Command::DeleteRange(_)
            | Command::Txn(_)
            | Command::Compact { .. }
            | Command::LeaseGrant { .. }
            | Command::LeaseRevoke { .. }
            | Command::LeaseCheckpoint { .. }
            | Command::AlarmRaise(_)
            | Command::AlarmClear(_)
            | Command::MetaSet { .. }
            | Command::Auth(_) => FormatLevel::FIRST,
            Command::As { command, .. } => command.level(),
            Command::Annotated { command, .. } => command.level().max(FormatLevel::ANNOTATIONS),
        }
    }
}
