//! Recordings of a real kube-apiserver, written by a test of the third ring and read by its twin in the first.
//!
//! # Invariants
//! - Only tests that run the real server write one, with `KEELSON_TEST_RECORD=1`.

use std::path::PathBuf;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::environment::{switch, tests_folder};

/// A file in `tests/fixtures/kubernetes/observed`, by its name without `.json`.
pub struct Recording(pub &'static str);

#[allow(clippy::missing_panics_doc)] // Both panic where the file cannot be used.
impl Recording {
    /// The recorded responses.
    pub fn read<T: DeserializeOwned>(&self) -> T {
        serde_json::from_slice(&std::fs::read(self.path()).expect(self.0)).expect(self.0)
    }

    /// Writes the real server's responses, if this run records.
    pub fn offer(&self, observed: &impl Serialize) {
        if switch("KEELSON_TEST_RECORD") {
            std::fs::write(self.path(), serde_json::to_string_pretty(observed).expect("JSON") + "\n")
                .expect(self.0);
        }
    }

    fn path(&self) -> PathBuf {
        tests_folder().join(format!("fixtures/kubernetes/observed/{}.json", self.0))
    }
}
