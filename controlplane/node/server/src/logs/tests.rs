//! Logs through `/containerLogs`, with rotation.

use std::fs;
use std::io::{Cursor, Read, Seek, Write};
use std::time::Duration;

use http_body_util::BodyExt;
use proptest::prelude::*;
use serde_json::json;

use super::rotation::Rotator;
use super::{Decoder, Selection, files, last_lines};
use crate::Rotation;
use crate::response::Body;
use crate::testkit::{World, append, read, soon};

const PATH: &str = "/containerLogs/default/web/app";

/// The records of a line, cut as containerd cuts it.
fn records(line: &[u8]) -> Vec<u8> {
    let (mut records, pieces) = (Vec::new(), line.len().div_ceil(16 << 10));
    for (number, piece) in (1..).zip(line.chunks(16 << 10)) {
        let tag = if number == pieces { 'F' } else { 'P' };
        write!(records, "2026-01-02T03:04:05.5Z stdout {tag} ").unwrap();
        records.extend_from_slice(piece);
        records.push(b'\n');
    }
    records
}

fn rotator(world: &World, bytes_max: u64, files_max: usize) -> Rotator {
    Rotator::new(
        &world.runtime,
        world.clock.clone(),
        Rotation { bytes_max, files_max, ..Rotation::default() },
    )
}

async fn follow(world: &World, options: &str) -> Body {
    world.send("token-admin", &format!("GET {PATH}?follow=true{options}")).await.into_body()
}

/// Takes the next bytes of a body, which must be these.
async fn expect(body: &mut Body, expected: &[u8]) {
    let mut found = Vec::new();
    while found.len() < expected.len() {
        found.extend(soon(body.frame()).await.expect("the log has ended").unwrap().into_data().unwrap());
    }
    let differs = found.iter().zip(expected).position(|(one, other)| one != other);
    assert!(found == expected, "{} bytes for {}, different at {differs:?}", found.len(), expected.len());
}

/// Lets the follower work for a moment in which it is to send nothing.
async fn expect_silence(body: &mut Body) {
    assert!(tokio::time::timeout(Duration::from_millis(100), body.frame()).await.is_err());
}

#[tokio::test]
async fn options_select_lines() {
    let world = World::new();
    let log = "2026-01-02T03:03:00Z stdout F one\n\
               damaged\n\
               2026-01-02T03:04:00.12Z stderr P t\n\
               2026-01-02T03:04:01Z stderr F:other wo\n\
               2026-01-02T05:04:02.123456789+02:00 stdout F \n\
               2026-01-02T03:04:03Z stdout F a b\r\n";
    append(&world.log, log.as_bytes());
    let timed = "2026-01-02T03:04:00.120000000Z two\n2026-01-02T05:04:02.123456789+02:00 \n2026-01-02T03:04:03.000000000Z a b\r\n";
    for (query, expected) in [
        ("", "one\ntwo\n\na b\r\n"),
        ("tailLines=0", ""),
        ("tailLines=2", "\na b\r\n"),
        ("tailLines=3&timestamps=true", timed),
        ("tail=all&tailLines=1&limitBytes=6", "one\ntw"),
        ("tailLines=99&timestamps=false", "one\ntwo\n\na b\r\n"),
        ("sinceTime=2026-01-02T03:04:02Z", "\na b\r\n"),
        ("sinceSeconds=2", "a b\r\n"),
        ("stream=Stderr", "two\n"),
        ("follow=true&limitBytes=2", "on"),
    ] {
        assert_eq!(world.get(&format!("{PATH}?{query}")).await, (200, expected.to_owned()), "{query}");
    }
    for (query, code) in [
        ("tailLines=x", 400),
        ("sinceTime=yesterday", 400),
        ("tailLines=-1", 422),
        ("limitBytes=0", 422),
        ("sinceSeconds=1&sinceTime=2026-01-02T03:04:02Z", 422),
        ("stream=Stderr&tailLines=1", 422),
    ] {
        assert_eq!(world.get(&format!("{PATH}?{query}")).await.0, code, "{query}");
    }
    assert_eq!(super::tail(&world.log, 3, 8).unwrap(), b"o\n\na b\r\n");
}

#[tokio::test]
async fn a_log_that_is_not_there_is_explained_in_the_kubelets_words() {
    let world = World::new();
    assert_eq!(
        world.get("/containerLogs/default/x/app").await,
        (404, r#"pod "x" does not exist"#.to_owned())
    );
    assert_eq!(
        world.get("/containerLogs/default/web/x").await,
        (404, r#"container "x" not found in pod "web""#.to_owned())
    );
    let previous = r#"previous terminated container "app" in pod "web" not found"#;
    assert_eq!(world.get(&format!("{PATH}?previous=true")).await, (400, previous.to_owned()));
    append(&world.log, b"{\"log\":\"a\"}\n");
    assert_eq!(
        world.get(PATH).await.1,
        r#"failed to get parse function: unsupported log format: "{\"log\":\"a\"}\n""#
    );
    let waiting = |reason: &str| json!([{ "name": "app", "state": { "waiting": { "reason": reason } } }]);
    for (statuses, why) in [
        (json!([]), "is not available"),
        (json!([{ "name": "app", "state": {} }]), "is waiting to start - no logs yet"),
        (waiting("ContainerCreating"), "is waiting to start: ContainerCreating"),
        (waiting("ErrImagePull"), "is waiting to start: image can't be pulled"),
        (waiting("ImagePullBackOff"), "is waiting to start: trying and failing to pull image"),
        (json!([{ "name": "app", "state": { "terminated": {} } }]), "is terminated"),
    ] {
        world.state().pod["status"]["containerStatuses"] = statuses;
        assert_eq!(world.get(PATH).await, (400, format!(r#"container "app" in pod "web" {why}"#)));
    }
    world.state().pod["status"]["containerStatuses"][0]["lastState"] =
        json!({ "terminated": { "containerID": "containerd://c0" } });
    assert_eq!(
        world.get(PATH).await,
        (200, "unable to retrieve container logs for containerd://c0".to_owned())
    );
}

#[tokio::test]
async fn trap_12_the_log_of_a_dead_container_is_found_without_the_runtimes_path() {
    let world = World::new();
    append(&world.log, &records(b"last words"));
    world.exit();
    world.state().container.log_path.clear();
    world.state().pod["status"]["containerStatuses"][0]["state"] =
        json!({ "terminated": { "containerID": "containerd://c1" } });
    assert_eq!(world.get(PATH).await.1, "last words\n");
    assert_eq!(world.get(&format!("{PATH}?follow=true")).await.1, "last words\n");
}

#[tokio::test]
async fn trap_24_a_binary_line_of_a_mebibyte_comes_back_whole() {
    let world = World::new();
    let mut line: Vec<u8> = (0..=255).filter(|byte| *byte != b'\n').cycle().take(1 << 20).collect();
    append(&world.log, &[records(b"before"), records(&line)].concat());
    line.push(b'\n');
    expect(&mut follow(&world, "").await, &[b"before\n", &line[..]].concat()).await;
    expect(
        &mut follow(&world, "&tailLines=1&timestamps=true").await,
        &[b"2026-01-02T03:04:05.500000000Z ", &line[..]].concat(),
    )
    .await;
}

#[tokio::test]
async fn trap_06_a_follower_gets_every_line_of_fifty_rotated_files_once() {
    let world = World::new();
    let (mut rotator, mut body) = (rotator(&world, 1 << 20, 5), follow(&world, "").await);
    let (mut unread, mut number) = (Vec::new(), 0);
    // The follower lags by up to four files, of which all but the newest are compressed.
    for lag in [1, 2, 3, 4].repeat(5) {
        for _ in 0..lag {
            let mut file = Vec::new();
            while file.len() < 1 << 20 {
                number += 1;
                let line = format!("{number}{}", "-".repeat(1000));
                file.extend(records(line.as_bytes()));
                writeln!(unread, "{line}").unwrap();
            }
            let mut open = fs::OpenOptions::new().append(true).open(&world.log).unwrap();
            open.write_all(&file).unwrap();
            rotator.round().await.unwrap();
        }
        expect(&mut body, &std::mem::take(&mut unread)).await;
    }
    append(&world.log, &records(b"end"));
    world.exit();
    assert_eq!(read(http::Response::new(body)).await.1, "end\n");
    assert_eq!(fs::read_dir(world.log.parent().unwrap()).unwrap().count(), 5);
}

#[tokio::test]
async fn a_rotated_file_is_read_until_the_runtime_closes_it() {
    let world = World::new();
    let mut old = fs::OpenOptions::new().append(true).open(&world.log).unwrap();
    old.write_all(b"2026-01-02T03:04:05Z stdout F one\n2026-01-02T03:04:05Z std").unwrap();
    let mut body = follow(&world, "&tailLines=1").await;
    expect(&mut body, b"one\n").await;
    rotator(&world, 1, 5).round().await.unwrap();
    append(&world.log, &records(b"ree"));
    // The clock stands, so the file never settles.
    expect_silence(&mut body).await;
    old.write_all(b"out F two\n2026-01-02T03:04:05Z stdout P th\n").unwrap();
    drop(old);
    expect(&mut body, b"two\nthree\n").await;
}

#[tokio::test]
async fn rotation_keeps_the_newest_files_and_survives_failures() {
    let world = World::new();
    let mut rotator = rotator(&world, 10, 4);
    let suffixes = || {
        let mut suffixes: Vec<_> =
            files::siblings(&world.log).unwrap().into_iter().map(|(suffix, _)| suffix).collect();
        suffixes.sort();
        suffixes
    };
    rotator.round().await.unwrap();
    assert!(suffixes().is_empty(), "a short log stays");
    for line in ["a", "b", "c", "d"] {
        append(&world.log, &records(line.as_bytes()));
        rotator.round().await.unwrap();
    }
    assert_eq!(suffixes(), ["20260102-030406.gz", "20260102-030407.gz", "20260102-030408"]);
    let mut text = Vec::new();
    let compressed = fs::File::open(files::rotated(&world.log, "20260102-030407", ".gz")).unwrap();
    flate2::read::GzDecoder::new(compressed).read_to_end(&mut text).unwrap();
    assert_eq!(text, records(b"c"));

    // The agent has died between the renaming and the reopening.
    fs::remove_file(&world.log).unwrap();
    assert_eq!(world.get(PATH).await.1, "d\n");
    rotator.round().await.unwrap();
    assert_eq!(fs::read(&world.log).unwrap(), b"");

    append(&world.log, &records(b"e"));
    world.state().refuses_reopening = true;
    rotator.round().await.unwrap();
    assert_eq!((fs::read(&world.log).unwrap(), suffixes().len()), (records(b"e"), 2));

    append(&world.log.with_file_name("10.log"), b"");
    super::remove(&world.log).unwrap();
    assert_eq!(fs::read_dir(world.log.parent().unwrap()).unwrap().count(), 1);
}

#[test]
fn the_tail_is_found_without_reading_the_rest() {
    struct Counted(Cursor<Vec<u8>>, usize);
    impl Read for Counted {
        fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
            self.0.read(into).inspect(|length| self.1 += length)
        }
    }
    impl Seek for Counted {
        fn seek(&mut self, to: std::io::SeekFrom) -> std::io::Result<u64> {
            self.0.seek(to)
        }
    }
    let record = records(b"text");
    let (mut log, length) = (Counted(Cursor::new(record.repeat(100_000)), 0), record.len() as u64);
    assert_eq!(last_lines(&mut log, 2000).unwrap(), 98_000 * length..100_000 * length);
    assert!(log.1 < 128 << 10, "{} bytes were read", log.1);
}

fn decode(log: &[u8], piece_bytes: usize) -> Vec<u8> {
    let (mut decoder, mut text) =
        (Decoder::new(Selection { timestamps: true, ..Selection::default() }), Vec::new());
    log.chunks(piece_bytes).for_each(|piece| decoder.feed(piece, &mut text));
    text
}

fn any_log() -> impl Strategy<Value = Vec<u8>> {
    let words =
        ["2026-01-02T03:04:05.1Z stdout F ", "2026-01-02T03:04:05+01:00 stderr P ", "\n", " ", "stdout"];
    let word = proptest::sample::select(words.map(|word| word.as_bytes().to_vec()).to_vec());
    let piece = prop_oneof![4 => word, 1 => proptest::collection::vec(any::<u8>(), 0..200)];
    proptest::collection::vec(piece, 0..40).prop_map(|pieces| pieces.concat())
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_bytes_give_the_same_text_however_they_are_cut(log in any_log(), piece_bytes in 1_usize..50, lines in 0_u64..5) {
        prop_assert_eq!(decode(&log, piece_bytes), decode(&log, usize::MAX));
        let tail = last_lines(&mut Cursor::new(&log), lines).unwrap();
        let (start, end) = (tail.start as usize, tail.end as usize);
        prop_assert!([start, end].iter().all(|at| *at == 0 || log[at - 1] == b'\n') && !log[end..].contains(&b'\n'));
    }
}
