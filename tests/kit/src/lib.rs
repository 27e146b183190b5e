//! Test support: [`peers`], a process or a disk for one test ([`rerun`]), and counted skips ([`skip`]).
//!
//! # Invariants
//! - A missing peer fails the test. Only what cannot be installed, such as root, is a reason to skip.
//! - A test that returns before its assertions has run them in another process, or has called [`skip`].

pub mod peers;
pub mod rerun;

use std::fs::File;
use std::io::Write;

/// The name of the calling test, which the harness gives to its thread.
///
/// # Panics
/// On another thread.
pub fn test_name() -> String {
    let thread = std::thread::current();
    thread.name().filter(|name| *name != "main").expect("the thread of a test").to_owned()
}

/// Announces that the calling test cannot run on this machine; the caller then returns. `need` completes "it needs".
///
/// Rust's harness has no skip at run time and reports "ok". `scripts/test` corrects its count by the lines in the file
/// `KEELSON_TEST_SKIPS`.
///
/// # Panics
/// Without that file, since nothing would count the skip.
pub fn skip(need: &str) {
    let test = test_name();
    let Some(path) = std::env::var_os("KEELSON_TEST_SKIPS") else {
        panic!("{test} needs {need}; scripts/test counts it as skipped");
    };
    let mut file = File::options().create(true).append(true).open(path).expect("the list of skips");
    // One write, since other tests append too.
    file.write_all(format!("{test}\t{need}\n").as_bytes()).expect("the list of skips");
}
