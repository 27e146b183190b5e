//! Moves the test program into a world, and gives single tests worlds of their own.
//!
//! # Invariants
//! - No test of this program runs outside a world.

use std::env;
use std::ffi::{OsStr, OsString};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{self, Command};

use keelson_tests::environment::{number, tests_folder};
use keelson_tests::{rerun, test_name};

use super::tools;

/// Set once the program is in a world: empty in the shared one, else the name of the world's test.
const INSIDE: &str = "KEELSON_TEST_WORLD_OF";
/// Tests mostly wait, so more of them run at a time than there are processors.
const THREADS: &str = "8";
/// The weight of the whole program beside other stages. With that of one thread, the shared cluster starves beside the tests' own worlds.
const SHARE: u32 = 4;

/// The standard test harness has no hook before its threads start, so this one runs before `main`.
#[used]
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = enter;

extern "C" fn enter() {
    let line = std::fs::read("/proc/self/cmdline").expect("the command line");
    let words = line.strip_suffix(&[0]).unwrap_or(&line).split(|byte| *byte == 0);
    let arguments: Vec<&OsStr> = words.skip(1).map(OsStr::from_bytes).collect();
    if env::var_os(INSIDE).is_some_and(|test| test.is_empty()) {
        weigh(SHARE);
    }
    // Neither flag runs a test.
    if env::var_os(INSIDE).is_some() || arguments.iter().any(|word| *word == "--list" || *word == "--bench") {
        return;
    }
    if !tools().join("bin/containerd").is_file() {
        eprintln!("containerd is missing; unpack it: tests/peers/build.sh node-tools");
        process::exit(1);
    }
    let mut path = OsString::from(tools().join("bin"));
    path.extend([":".into(), env::var_os("PATH").unwrap_or_default()]);
    let mut command = in_world("");
    command.arg(env::current_exe().expect("this program")).args(arguments).env("PATH", path);
    if env::var_os("RUST_TEST_THREADS").is_none() {
        command.env("RUST_TEST_THREADS", THREADS);
    }
    eprintln!("{} does not start: {}", script().display(), command.exec());
    process::exit(1);
}

fn script() -> PathBuf {
    tests_folder().join("node/world")
}

/// The command that starts a program in a new world.
fn in_world(test: &str) -> Command {
    let seconds = number("KEELSON_TEST_WORLD_SECONDS", 900).to_string();
    let mut command = Command::new(script());
    command.args(["--seconds", &seconds]).env(INSIDE, test);
    command
}

pub(super) fn is_own() -> bool {
    env::var_os(INSIDE).is_some_and(|test| !test.is_empty())
}

/// Runs the body of a test in a world of its own, by starting this program again with that test alone.
pub(crate) fn own_world(body: impl FnOnce()) {
    weighted_world(4, body);
}

/// The same with the share of the processors that so many threads of the shared world have. Without a weight a whole world counts as
/// one thread, and starves on a busy machine.
pub(crate) fn weighted_world(threads: u32, body: impl FnOnce()) {
    if is_own() {
        weigh(threads);
        return body();
    }
    rerun::through(&mut in_world(&test_name()));
}

/// Gives this world the share of the processors that so many threads beside it have.
fn weigh(threads: u32) {
    for (file, weight) in [("cpu/cpu.shares", 1024), ("cpu.weight", 100)] {
        // One of them exists, and cgroup v2 may refuse the write.
        let file = std::fs::File::options().write(true).open(format!("/sys/fs/cgroup/{file}"));
        file.and_then(|mut file| file.write_all((threads * weight).to_string().as_bytes())).ok();
    }
}

#[test]
fn a_world_leaves_nothing_behind_when_it_is_killed() {
    use super::{Process, sh, until};

    let folder = tempfile::tempdir_in("/tmp").expect("a folder that worlds share");
    let note = folder.path().join("name");
    let inside = format!(
        "touch /run/left /etc/left /var/lib/left; test ! -w /proc/sys/vm/swappiness; \
         for cgroup in /sys/fs/cgroup/*/; do mkdir $cgroup/left; done; echo $KEELSON_WORLD >{}; exec sleep 86399",
        note.display()
    );
    let mut command = Command::new(script());
    let mut world = Process::start(command.args(["sh", "-ec", &inside]), &folder.path().join("log"));
    let name = until("the world", || {
        world.assert_alive();
        std::fs::read_to_string(&note).ok().filter(|name| name.ends_with('\n')).ok_or_else(String::new)
    });
    let cgroups =
        || sh(&format!("find /sys/fs/cgroup -maxdepth 2 -name {} 2>/dev/null || true", name.trim()));
    assert_ne!(cgroups(), "");
    world.signal_and_wait(libc::SIGKILL);
    // A cgroup can be removed only when its processes have ended.
    until("the end of its cgroups", || Some(cgroups()).filter(|left| !left.is_empty()).map_or(Ok(()), Err));
    sh("test ! -e /run/left; test ! -e /etc/left; test ! -e /var/lib/left");
}
