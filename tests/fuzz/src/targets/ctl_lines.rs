//! What people write to the client: command lines, lines of transactions, quoted texts, numbers, durations.
//!
//! Holds: a line is read or refused with a reason; what was quoted comes back as it was; a command line that is read answers
//! every question about its flags.

use keelson_ctl::line::parse::{Parsed, parse};
use keelson_ctl::seams::{comparison, operation, parse_duration, quote, unquote_prefix, words};
use keelson_proto::etcdserverpb::compare::TargetUnion;

use crate::input::{Input, noises};
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "ctl-lines",
    rule: "a line of the client is read as it was meant, or refused with a reason",
    seeds,
    run,
    input_bytes_max: 1024,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

fn seeds() -> Vec<Vec<u8>> {
    let of = |mode: u8, text: &str| [&[mode][..], text.as_bytes()].concat();
    let mut seeds = vec![
        of(0, r#"value("key") = "text""#),
        of(0, r#"mod("a\tb") > "0x10" and more"#),
        of(0, "lease(`raw`) != \"ff\""),
        of(1, r#"put key "two words" --lease=1f"#),
        of(1, "get --prefix a --limit 3 'b c'"),
        of(1, "del \"\\x41\\101\\u00e9\" --from-key"),
        of(2, "--endpoints=a:1,b:2\nput\nk\n-w\njson\n--\n-v"),
        of(2, "lease\ntimetolive\n--keys\n12ab"),
        of(2, "snapshot\nsave\n--dial-timeout=1h2m3.5s\nx"),
        of(3, "any \u{301} bytes\0"),
        of(4, "1h30m2.5s"),
    ];
    seeds.extend(noises());
    seeds
}

fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mode = input.below(5);
    let rest = input.rest();
    let text = String::from_utf8_lossy(rest);
    match mode {
        0 => {
            if let Ok(read) = comparison(&text) {
                let key = quote(&read.key);
                assert_eq!(unquote_prefix(&key), Some((read.key.to_vec(), "")));
            }
        }
        1 => {
            if let Ok(split) = words(&text) {
                assert!(split.iter().map(String::len).sum::<usize>() <= text.len());
            }
            let _ = operation(&text);
        }
        2 => {
            let line: Vec<String> = text.lines().map(str::to_owned).collect();
            match parse(&line) {
                Ok(Parsed::Run(call)) => {
                    for name in ["endpoints", "write-out", "dial-timeout", "user", "hex"] {
                        assert!(call.text(name).len() <= text.len() + 64);
                    }
                    let _ = (call.switch("hex"), call.duration("dial-timeout"), call.list("endpoints"));
                }
                Ok(Parsed::Help(_)) => {}
                Err(failure) => assert!(!failure.message().is_empty() && failure.code() != 0),
            }
        }
        3 => {
            let (key, value) = rest.split_at(rest.len() / 2);
            let line = format!("value({}) = {}", quote(key), quote(value));
            let read = comparison(&line).expect("what was quoted is read");
            assert_eq!(read.key.as_ref(), key);
            assert_eq!(read.target_union, Some(TargetUnion::Value(value.to_vec().into())));
        }
        _ => {
            let _ = (parse_duration(&text), unquote_prefix(&text));
        }
    }
}
