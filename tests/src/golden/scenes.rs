//! The text files of this suite: commands by scenes, and what was said to them.
//!
//! # Invariants
//! - What [`show`] writes, [`recorded`] reads.

use std::fmt::Write;

/// Commands, or exchanges, that build on each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Scene<Step> {
    /// Also the namespace it plays in.
    pub(super) name: String,
    /// In order.
    pub(super) steps: Vec<Step>,
}

/// A command and what it said, masked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Exchange {
    /// As in the list of commands.
    pub(super) command: String,
    /// Lines of its output.
    pub(super) output: Vec<String>,
    /// Lines of its errors.
    pub(super) errors: Vec<String>,
    /// Its exit code.
    pub(super) code: i32,
}

impl Exchange {
    /// The first line that differs, and the one before it.
    pub(super) fn difference(&self, other: &Self) -> String {
        let (wanted, found) = (self.lines(), other.lines());
        let longest = wanted.len().max(found.len());
        let at = (0..longest).find(|index| wanted.get(*index) != found.get(*index)).unwrap_or(0);
        let line = |lines: &[String], at: usize| lines.get(at).cloned().unwrap_or_else(|| "(nothing)".into());
        let before = if at > 0 { format!("           {}\n", line(&wanted, at - 1)) } else { String::new() };
        format!("{before}  recorded {}\n  here     {}", line(&wanted, at), line(&found, at))
    }

    /// As they are written down: output, errors, code.
    fn lines(&self) -> Vec<String> {
        let output = self.output.iter().map(|line| format!("| {line}"));
        let errors = self.errors.iter().map(|line| format!("! {line}"));
        let code = (self.code != 0).then(|| format!("exit {}", self.code));
        output.chain(errors).chain(code).map(|line| line.trim_end().to_owned()).collect()
    }
}

/// Reads the list of commands.
pub(super) fn commands(text: &str) -> Vec<Scene<String>> {
    // What comes before the first scene explains the file.
    let from = text.find("== ").expect("a scene");
    let mut scenes = Vec::new();
    for line in text[from..].lines().filter(|line| !line.is_empty()) {
        match heading(line) {
            Some(name) => scenes.push(Scene { name: name.to_owned(), steps: Vec::new() }),
            None => {
                let steps = &mut scenes.last_mut().expect("a scene comes first").steps;
                assert!(!steps.iter().any(|known| known == line), "{line}: is there twice in its scene");
                steps.push(line.to_owned());
            }
        }
    }
    scenes
}

fn heading(line: &str) -> Option<&str> {
    line.strip_prefix("== ")?.strip_suffix(" ==")
}

/// Writes exchanges down.
pub(super) fn show(scenes: &[Scene<Exchange>]) -> String {
    let mut text = String::new();
    for scene in scenes {
        writeln!(text, "== {} ==", scene.name).unwrap();
        for step in &scene.steps {
            writeln!(text, "$ {}", step.command).unwrap();
            step.lines().iter().for_each(|line| writeln!(text, "{line}").unwrap());
        }
    }
    text
}

/// Reads exchanges back.
pub(super) fn recorded(text: &str) -> Vec<Scene<Exchange>> {
    let mut scenes: Vec<Scene<Exchange>> = Vec::new();
    for line in text.lines() {
        if let Some(name) = heading(line) {
            scenes.push(Scene { name: name.to_owned(), steps: Vec::new() });
            continue;
        }
        let steps = &mut scenes.last_mut().expect("a scene comes first").steps;
        if let Some(command) = line.strip_prefix("$ ") {
            steps.push(Exchange { command: command.to_owned(), ..Exchange::default() });
            continue;
        }
        let step = steps.last_mut().expect("a command comes first");
        // An empty line of output has lost the blank behind its mark.
        let (mark, rest) = line.split_at(line.len().min(2));
        match mark.trim_end() {
            "|" => step.output.push(rest.to_owned()),
            "!" => step.errors.push(rest.to_owned()),
            _ => step.code = line.strip_prefix("exit ").and_then(|code| code.parse().ok()).expect("a code"),
        }
    }
    scenes
}

#[test]
fn what_is_written_down_is_read_back() {
    let step = Exchange {
        command: "kubectl get x".into(),
        output: vec!["a  b".into(), String::new(), "  == c ==".into()],
        errors: vec!["$ d".into()],
        code: 1,
    };
    let scenes = vec![Scene { name: "one".into(), steps: vec![step.clone(), Exchange::default(), step] }];
    assert_eq!(recorded(&show(&scenes)), scenes);
}
