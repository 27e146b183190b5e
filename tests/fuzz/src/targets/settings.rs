//! Flags, variables and the configuration file.
//!
//! Holds: anything given is refused with a text that helps, or becomes a configuration which, printed as a file and read
//! again, is the same; a file of aliases does not grow (CVE-2019-11253); passwords are never printed.

use std::path::Path;
use std::sync::OnceLock;

use keelson::config::{ConfigError, Flavor, Request, Resolved, print, resolve, table};

use crate::input::{Input, noises};
use crate::scratch::Scratch;
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "settings",
    rule: "settings are refused with a remedy, or survive being printed and read again",
    seeds,
    run,
    input_bytes_max: 4096,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

const FLAVOR: Flavor = Flavor::Keelson { terminal: false };
const CANARY: &str = "xq7-canary";

fn seeds() -> Vec<Vec<u8>> {
    let of = |mode: u8, text: &str| [&[mode][..], text.as_bytes()].concat();
    let settings: Vec<_> = table::all().collect();
    let flags: Vec<String> =
        settings.iter().map(|setting| format!("--{}={}", setting.name, setting.default)).collect();
    let variables: Vec<String> = settings
        .iter()
        .map(|setting| format!("ETCD_{}={}", setting.name.replace('-', "_").to_uppercase(), setting.default))
        .collect();
    let bomb: String = (0..9)
        .map(|level| format!("a{level}: &a{level} [{}]\n", format!("*a{},", level - 1).repeat(9)))
        .collect();
    let mut seeds = vec![
        of(1, "ETCD_NAME=m1\nETCD_INITIAL_CLUSTER=m1=http://a:1,m2=https://b:2"),
        of(0, "--name\nm1\n--listen-client-urls=http://0.0.0.0:2379,unixs://x:1"),
        of(
            0,
            "--auto-compaction-mode=revision\n--auto-compaction-retention=1h30m\n--feature-gates=A=true,B=x",
        ),
        of(
            0,
            "--enable-log-rotation\n--log-rotation-config-json={\"maxsize\":1,\"compress\":true}\n--log-outputs=/x",
        ),
        of(2, "name: m1\nheartbeat-interval: 1.0e2\nlisten-client-urls: [http://a:1, \"http://b:2\"]\n"),
        of(2, "client-transport-security:\n  cert-file: 'a b'\n  client-cert-auth: yes\n# end\n"),
        of(2, &bomb.replace("a-1", "a0")),
        of(2, "{\"name\": \"x\", \"quota-backend-bytes\": 18446744073709551616}"),
    ];
    seeds.extend(flags.chunks(8).map(|some| of(0, &some.join("\n"))));
    seeds.extend(variables.chunks(8).map(|some| of(1, &some.join("\n"))));
    seeds.extend(noises());
    seeds
}

fn path() -> &'static Path {
    static PLACE: OnceLock<Scratch> = OnceLock::new();
    PLACE.get_or_init(|| Scratch::named("fuzzed.yml")).path()
}

fn from_file(content: &[u8]) -> Result<Request, ConfigError> {
    std::fs::write(path(), content).expect("a scratch file can be written");
    resolve(&[format!("--config-file={}", path().display())], &[], FLAVOR)
}

fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mode = input.below(3);
    let rest = input.rest();
    let resolved = match mode {
        2 => from_file(rest),
        mode => {
            // Of files only the one above is read.
            let text = String::from_utf8_lossy(rest)
                .replace("config-file", "config-fil")
                .replace("CONFIG_FILE", "X");
            let lines = text.lines().map(str::to_owned);
            match mode {
                0 => resolve(&lines.collect::<Vec<_>>(), &[], FLAVOR),
                _ => {
                    let pairs = lines.filter_map(|line| {
                        let (name, value) = line.split_once('=')?;
                        Some((name.to_owned(), value.to_owned()))
                    });
                    let pairs: Vec<_> = pairs.collect();
                    resolve(&[format!("--discovery-password={CANARY}")], &pairs, FLAVOR)
                }
            }
        }
    };
    match resolved {
        Err(error) => {
            assert!(!error.to_string().is_empty());
            assert!((1..=2).contains(&error.exit_code()), "{error} exits with {}", error.exit_code());
        }
        Ok(Request::Help | Request::Version) => assert!(mode == 0),
        Ok(Request::Run(resolved)) => survives(&resolved),
    }
}

fn survives(resolved: &Resolved) {
    let printed = print::yaml(resolved, true);
    let json = print::json(resolved, true);
    assert!(!printed.contains(CANARY) && !json.contains(CANARY), "a password is printed");
    serde_json::from_str::<serde_json::Value>(&json).expect("JSON");
    // A name with these signs cannot stand in --initial-cluster, which is printed with it.
    if resolved.config.member.name.contains(['=', ',']) {
        return;
    }
    match from_file(printed.as_bytes()) {
        Ok(Request::Run(again)) => assert_eq!(again.config, resolved.config, "{printed}"),
        Ok(other) => panic!("a file asks for {other:?}"),
        Err(error) => panic!("{error}:\n{printed}"),
    }
}
