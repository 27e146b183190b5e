//! What simulated containers do.
//!
//! A container does what its command says, as far as that is `sleep N`, `exit N`, `true`, `false` or `echo`, alone or in a row in
//! a shell (`sh -c "sleep 5; exit 3"`). Every other one runs until it is deleted. Annotations of the pod say otherwise, for all
//! its containers or, with the name of one in front (`web.simulation.keelson.dev/exit-code`), for that one:
//!
//! | `simulation.keelson.dev/` | value | meaning |
//! |---|---|---|
//! | `start-duration` | `2s` | how long it takes to fetch the image and to start |
//! | `run-duration` | `1m30s` | when the container ends by itself |
//! | `exit-code` | `0` to `255` | how; without `run-duration` at once |
//! | `failures` | `3` | so many runs end at once with 1 before one goes as it should |
//! | `stop-duration` | `10s` | how long it takes to stop when it is asked to; beyond the grace period it is killed (137) |
//! | `pull-error` | a text | why its image cannot be fetched |
//! | `ready` | `false` | its readiness probe never succeeds; a container without one is ready as soon as it runs |
//!
//! # Invariants
//! - The behavior follows from the pod alone, so it is the same after a restart.

use std::time::Duration;

use keelson_schema::go::duration;

use crate::core::manifest::{ContainerSpec, Manifest};

/// The domain of annotations and labels of the simulation.
pub const DOMAIN: &str = "simulation.keelson.dev";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Behavior {
    /// How long it takes to start.
    pub start: Duration,
    /// When it ends by itself and with which code; none if it runs until it is stopped.
    pub exit: Option<(Duration, i32)>,
    /// How long it takes to stop.
    pub stop: Duration,
    /// Why there is no image for it.
    pub pull_error: Option<String>,
    /// Whether its readiness probe succeeds.
    pub is_ready: bool,
}

impl Behavior {
    /// What a container does when it is started after so many runs.
    pub fn of(pod: &Manifest, container: &ContainerSpec, attempt: u32) -> Behavior {
        let own = |name: &str| {
            let annotations = &pod.metadata.annotations;
            let one = annotations.get(&format!("{}.{DOMAIN}/{name}", container.name));
            one.or_else(|| annotations.get(&format!("{DOMAIN}/{name}"))).map(String::as_str)
        };
        let time = |name: &str| own(name).and_then(duration::parse_unsigned);
        let code = own("exit-code").and_then(|code| code.parse().ok());
        let exit = match (time("run-duration"), code, of_command(container)) {
            _ if own("failures").and_then(|runs| runs.parse().ok()).is_some_and(|runs| attempt < runs) => {
                Some((Duration::ZERO, 1))
            }
            (None, None, exit) => exit,
            (time, code, exit) => {
                let (own_time, own_code) = exit.unwrap_or_default();
                Some((time.unwrap_or(own_time), code.unwrap_or(own_code)))
            }
        };
        Behavior {
            start: time("start-duration").unwrap_or_default(),
            exit,
            stop: time("stop-duration").unwrap_or_default(),
            pull_error: own("pull-error").map(str::to_owned),
            is_ready: own("ready") != Some("false"),
        }
    }
}

/// A command's duration and exit code; none if it is not understood.
fn of_command(container: &ContainerSpec) -> Option<(Duration, i32)> {
    let words: Vec<&str> = container.command.iter().chain(&container.args).map(String::as_str).collect();
    let (program, arguments) = words.split_first()?;
    let is_shell = matches!(base(program), "sh" | "bash" | "ash" | "dash");
    match arguments {
        [flags, script, ..] if is_shell && flags.starts_with('-') && flags.ends_with('c') => {
            of_script(script)
        }
        _ => of_words(&words).map(|(time, code, _)| (time, code)),
    }
}

fn base(program: &str) -> &str {
    program.rsplit('/').next().unwrap_or(program)
}

/// The same of a script: commands in a row, nothing else of what a shell can do.
fn of_script(script: &str) -> Option<(Duration, i32)> {
    let (mut sum, mut last) = (Duration::ZERO, 0);
    for line in script.split(['\n', ';']) {
        for command in line.split("&&") {
            let words: Vec<&str> = command.split_whitespace().collect();
            if words.is_empty() {
                continue;
            }
            if words == ["exit"] {
                return Some((sum, last));
            }
            let (time, code, is_end) = of_words(&words)?;
            (sum, last) = (sum + time, code);
            if is_end {
                return Some((sum, code));
            }
            if code != 0 {
                break;
            }
        }
    }
    Some((sum, last))
}

/// How long a single command takes, its code, and whether a script ends with it.
fn of_words(words: &[&str]) -> Option<(Duration, i32, bool)> {
    let (program, arguments) = words.split_first()?;
    let is_plain = |word: &&str| !word.contains(['|', '&', '<', '>', '$', '`', '(', ')']);
    if !arguments.iter().all(is_plain) {
        return None;
    }
    match (base(program), arguments) {
        ("exit", [code]) => Some((Duration::ZERO, code.parse::<u8>().ok()?.into(), true)),
        ("sleep", times) if !times.is_empty() => {
            let sum = times.iter().map(|time| sleep_time(time)).sum::<Option<Duration>>()?;
            Some((sum, 0, false))
        }
        ("true" | ":" | "echo", _) => Some((Duration::ZERO, 0, false)),
        ("false", _) => Some((Duration::ZERO, 1, false)),
        _ => None,
    }
}

/// A time as `sleep` reads it: `5`, `0.5`, `2m`.
fn sleep_time(text: &str) -> Option<Duration> {
    let unit = match text.chars().last()? {
        's' => 1.0,
        'm' => 60.0,
        'h' => 3600.0,
        'd' => 86400.0,
        _ => return Duration::try_from_secs_f64(text.parse().ok()?).ok(),
    };
    Duration::try_from_secs_f64(text[..text.len() - 1].parse::<f64>().ok()? * unit).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn exit(command: &[&str]) -> Option<(f64, i32)> {
        let container = ContainerSpec {
            command: command.iter().map(|&word| word.to_owned()).collect(),
            ..ContainerSpec::default()
        };
        of_command(&container).map(|(time, code)| (time.as_secs_f64(), code))
    }

    #[test]
    fn commands_end_as_they_say() {
        for (command, expected) in [
            (&["exit", "3"][..], Some((0.0, 3))),
            (&["/bin/sleep", "0.5"], Some((0.5, 0))),
            (&["sleep", "1m", "5"], Some((65.0, 0))),
            (&["sleep", "infinity"], None),
            (&["sh", "-c", "exit 3"], Some((0.0, 3))),
            (&["/bin/sh", "-ec", "echo a b; sleep 5 && exit 4; sleep 9"], Some((5.0, 4))),
            (&["bash", "-c", "false && exit 7; sleep 1"], Some((1.0, 0))),
            (&["sh", "-c", "sleep 1; false"], Some((1.0, 1))),
            (&["sh", "-c", "false; exit; true"], Some((0.0, 1))),
            (&["sh", "-c", "sleep $TIME"], None),
            (&["sh", "-c", "while true; do sleep 1; done"], None),
            (&["nginx"], None),
            (&[], None),
        ] {
            assert_eq!(exit(command), expected, "{command:?}");
        }
    }

    #[test]
    fn annotations_hold_for_all_containers_or_for_one() {
        let pod = json!({
            "metadata": { "annotations": {
                "simulation.keelson.dev/exit-code": "2",
                "a.simulation.keelson.dev/run-duration": "1m30s",
                "b.simulation.keelson.dev/exit-code": "0",
                "b.simulation.keelson.dev/failures": "2",
                "simulation.keelson.dev/ready": "false",
            } },
            "spec": { "containers": [{ "name": "a" }, { "name": "b", "command": ["sleep", "7"] }] },
        });
        let pod: Manifest = serde_json::from_value(pod).unwrap();
        let exit = |at: usize, attempt| {
            let behavior = Behavior::of(&pod, &pod.spec.containers[at], attempt);
            assert!(!behavior.is_ready);
            behavior.exit.map(|(time, code)| (time.as_secs(), code))
        };
        assert_eq!(exit(0, 0), Some((90, 2)));
        assert_eq!([0, 1, 2].map(|attempt| exit(1, attempt)), [Some((0, 1)), Some((0, 1)), Some((7, 0))]);
    }
}
