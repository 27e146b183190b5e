//! Runs the calling test again in a new process, for what a thread cannot have by itself.
//!
//! Each function that returns an `Option` gives `Some` in the new process, and `None` in the first, which has nothing left to do.

use std::env;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::{skip, test_name};

/// Whether a command such as `unshare --mount` can start a program here.
pub fn is_possible(launcher: &mut Command) -> bool {
    launcher.arg("true").stdin(Stdio::null()).output().is_ok_and(|output| output.status.success())
}

/// Runs the calling test as the last arguments of such a command.
///
/// # Panics
/// If it does not pass there.
pub fn through(launcher: &mut Command) {
    let test = test_name();
    launcher.arg(env::current_exe().expect("this program"));
    launcher.args(["--exact", &test, "--include-ignored", "--nocapture"]).stdin(Stdio::null());
    let output = launcher.output().expect("the launcher starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    // Indented, because scripts count the lines of results.
    println!("  {}", text.replace('\n', "\n  "));
    assert!(output.status.success() && text.contains(" 1 passed;"), "{test} has failed in its own process");
}

/// A process without other tests, whose memory and descriptors are the caller's alone.
pub fn alone() -> Option<()> {
    const VARIABLE: &str = "KEELSON_TEST_ALONE";
    if env::var_os(VARIABLE).is_some() {
        return Some(());
    }
    through(Command::new("env").env(VARIABLE, "1"));
    None
}

/// An empty file system of so many MiB, in a mount namespace.
///
/// # Panics
/// As [`through`].
pub fn on_small_disk(mebibytes: u32) -> Option<PathBuf> {
    const VARIABLE: &str = "KEELSON_TEST_SMALL_DISK";
    if let Some(folder) = env::var_os(VARIABLE) {
        return Some(folder.into());
    }
    let folder = tempfile::tempdir().expect("a folder");
    let mount = format!(r#"mount -t tmpfs -o size={mebibytes}m tmpfs "${VARIABLE}" && exec "$0" "$@""#);
    let launcher = |namespaces: &[&str]| {
        let mut command = Command::new("unshare");
        command.args(namespaces).args(["sh", "-c", &mount]).env(VARIABLE, folder.path());
        command
    };
    let ways: [&[&str]; 2] = [&["--mount"], &["--map-root-user", "--mount"]];
    match ways.into_iter().find(|way| is_possible(&mut launcher(way))) {
        Some(way) => through(&mut launcher(way)),
        None => skip("root or user namespaces"),
    }
    None
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;

    #[test]
    fn a_failure_in_the_other_process_is_a_failure_here() {
        // The other process fails at the assertion.
        assert!(std::panic::catch_unwind(alone).is_err());
    }

    #[test]
    #[ignore = "stage unit"]
    fn a_small_disk_is_full_at_its_size() {
        let Some(disk) = on_small_disk(1) else { return };
        let error = std::fs::write(disk.join("file"), vec![0; 2 << 20]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::StorageFull);
    }
}
