//! A file for what can only be read from one.
//!
//! # Invariants
//! - One file for all inputs of a process, gone when it is dropped.

use std::path::{Path, PathBuf};

pub struct Scratch {
    path: PathBuf,
    _folder: tempfile::TempDir,
}

impl Scratch {
    /// A place for a file of this name; nothing is there yet.
    pub fn named(name: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        Scratch { path: folder.path().join(name), _folder: folder }
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.path
    }
}
