//! A child process whose output goes to a log file.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use super::until;

/// Killed when dropped.
pub(crate) struct Process {
    child: Child,
    log: PathBuf,
    /// The length of the log when this process began.
    log_start: usize,
}

impl Process {
    /// Starts a command that appends to `log`.
    pub(crate) fn start(command: &mut Command, log: &Path) -> Process {
        let file = File::options().create(true).append(true).open(log).expect("a log");
        let log_start = file.metadata().expect("its length").len() as usize;
        command.stdin(Stdio::null()).stdout(file.try_clone().expect("a log")).stderr(file);
        let child = command.spawn().unwrap_or_else(|error| panic!("{command:?} does not start: {error}"));
        Process { child, log: log.to_owned(), log_start }
    }

    pub(crate) fn pid(&self) -> i32 {
        self.child.id() as i32
    }

    /// The output of this process, without that of earlier ones.
    pub(crate) fn log(&self) -> String {
        let bytes = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(bytes.get(self.log_start..).unwrap_or_default()).into_owned()
    }

    pub(crate) fn assert_alive(&mut self) {
        if let Some(status) = self.child.try_wait().expect("its state") {
            panic!(
                "the process of {} has ended ({status}):\n{}",
                self.log.display(),
                last_lines(&self.log(), 40)
            );
        }
    }

    pub(crate) fn await_line(&mut self, line: &str) {
        until(line, || {
            self.assert_alive();
            let log = self.log();
            if log.contains(line) { Ok(()) } else { Err(last_lines(&log, 40)) }
        });
    }

    pub(crate) fn signal_and_wait(&mut self, number: i32) {
        self.assert_alive();
        signal(self.pid(), number);
        until("the end of a process", || self.child.try_wait().expect("its state").ok_or_else(String::new));
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub(super) fn signal(pid: i32, number: i32) {
    assert!(pid > 1, "not a single process: {pid}");
    // SAFETY: two integers, no memory.
    unsafe { libc::kill(pid, number) };
}

/// The processes of this world, not of worlds inside it, whose command line has a word.
pub(super) fn with_argument(argument: &str) -> Vec<i32> {
    let namespace = |pid: &str| fs::read_link(format!("/proc/{pid}/ns/pid")).ok();
    let own = namespace("self");
    let names =
        fs::read_dir("/proc").expect("/proc").filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let has_it = |pid: &String| {
        let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.split(['\0', '=']).any(|word| word == argument) && namespace(pid) == own
    };
    names.filter(has_it).filter_map(|pid| pid.parse().ok()).collect()
}

pub(super) fn last_lines(text: &str, count: usize) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}
