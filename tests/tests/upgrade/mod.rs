//! Upgrades from every earlier format level, and the way back.
//!
//! `scripts/test upgrade` opens recorded folders. The ignored tests need the earlier programs (`tests/peers/levels.sh`):
//! `scripts/test rollback` runs them where these are built, `scripts/test upgrade-long` builds them and kills ten times as often.
//! With `KEELSON_TEST_RECORD=1` the earlier programs write the folders anew.

mod fixture;
mod kubernetes;
mod quorum;
mod store;

use std::path::PathBuf;

use keelson_mvcc::FormatLevel;
use keelson_tests::cluster::{Member, READY_WAIT};
use keelson_tests::environment::cache_folder;
use keelson_tests::peers::Program;
use keelson_tests::tools::{COMMAND_WAIT, run};

fn earlier_levels() -> std::ops::Range<u8> {
    1..FormatLevel::NEWEST.number()
}

fn old_program(level: u8) -> PathBuf {
    let program = cache_folder().join(format!("peers/keelson-level-{level}/keelson"));
    assert!(program.exists(), "{} is missing: tests/peers/levels.sh builds it", program.display());
    program
}

fn new_program() -> PathBuf {
    Program::Keelson.require()
}

/// Runs `keelson upgrade` with these words, and holds it to an exit code and a part of its output.
#[track_caller]
fn upgrade(words: &str, endpoint: &str, code: i32, expected: &str) {
    let line = format!("upgrade {words} --endpoints={endpoint}");
    let output = run(&new_program(), &line.split(' ').collect::<Vec<_>>(), "", COMMAND_WAIT);
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(
        output.status.code() == Some(code) && text.contains(expected),
        "{line}: {}\n{text}",
        output.status
    );
}

/// Kills a member and starts another program on its folder.
fn restart_as(member: &mut Member, program: PathBuf) {
    assert_eq!(member.exited(), None, "{} has ended by itself", member.name());
    member.kill();
    member.set_program(program);
    member.start().expect("the process starts");
}

/// Starts the program of `level` as this member, which must stop by itself and say why.
fn assert_too_old(member: &mut Member, level: u8) {
    let logged = member.log_text().len();
    restart_as(member, old_program(level));
    let status = member.wait_end(READY_WAIT).expect("it stops by itself");
    let log = member.log_text().split_off(logged);
    assert!(status.code() == Some(1) && log.contains("upgrade this member"), "{status}: {log}");
}
