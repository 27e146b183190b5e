//! Reads documentation comments out of generated Rust.
//!
//! # Invariants
//! - The first description of a field wins.
//!
//! Source: k8s-openapi writes a file per type and a line per paragraph, with Markdown's signs escaped; k8s-pb writes a file per
//! package with the comments of `generated.proto`, which are Go's.

use std::path::{Path, PathBuf};

use super::Texts;
use crate::key::key;

/// The folders in a folder.
pub(crate) fn folders(folder: &Path) -> Vec<PathBuf> {
    entries(folder).into_iter().filter(|entry| entry.is_dir()).collect()
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let listed = std::fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    listed.map(|entry| entry.expect("read a folder").path()).collect()
}

fn files(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in entries(folder) {
        if entry.is_dir() {
            files(&entry, found);
        } else {
            found.push(entry);
        }
    }
}

/// Reads the files of one minor of k8s-openapi.
pub(crate) fn models(folder: &Path, texts: &mut Texts) {
    let mut found = Vec::new();
    files(folder, &mut found);
    for path in found {
        let source = std::fs::read_to_string(&path).expect("read a source");
        let name = source.lines().next().and_then(|line| line.strip_prefix("// Generated from definition "));
        if let Some(name) = name.and_then(|name| name.strip_prefix("io.k8s.")) {
            documented(&source, |_| name.to_owned(), |lines| plain(&lines.join("\n")), texts);
        }
    }
}

/// Reads all packages of k8s-pb.
pub(crate) fn messages(folder: &Path, texts: &mut Texts) {
    let mut found = Vec::new();
    files(folder, &mut found);
    for path in found {
        let source = std::fs::read_to_string(&path).expect("read a source");
        let package =
            path.parent().and_then(|parent| parent.strip_prefix(folder).ok()).expect("a folder below");
        let package = package.to_string_lossy().replace('/', ".");
        documented(&source, |name| format!("{package}.{name}"), flowing, texts);
    }
}

/// Finds the comments of structs and of their fields.
fn documented(
    source: &str,
    type_name: impl Fn(&str) -> String,
    text: impl Fn(&[&str]) -> String,
    texts: &mut Texts,
) {
    let mut lines: Vec<&str> = Vec::new();
    let mut current = String::new();
    for line in source.lines() {
        let code = line.trim_start();
        if let Some(comment) = code.strip_prefix("///") {
            lines.push(comment.strip_prefix(' ').unwrap_or(comment));
            continue;
        }
        if code.starts_with("#[") {
            continue;
        }
        // An enum stands for several types in one, and so does its comment.
        let declares = line.strip_prefix("pub struct ");
        let field = line.strip_prefix("    pub ").and_then(|rest| rest.split_once(": "));
        let place = match (declares, field) {
            (Some(name), _) => {
                let end = name.find(|sign: char| !sign.is_alphanumeric()).unwrap_or(name.len());
                current = key(&type_name(&name[..end]));
                Some(String::new())
            }
            (_, Some((name, _))) => Some(key(name.trim_start_matches("r#"))),
            _ => None,
        };
        if let (Some(field), false) = (place, lines.is_empty()) {
            texts.entry((current.clone(), field)).or_insert_with(|| text(&lines));
        }
        lines.clear();
    }
}

/// Removes Markdown escapes.
fn plain(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut signs = text.chars().peekable();
    while let Some(sign) = signs.next() {
        let escaped = if sign == '\\' { signs.next_if(|next| "[]<>\\".contains(*next)) } else { None };
        out.push(escaped.unwrap_or(sign));
    }
    out
}

/// Turns a comment into a description as Kubernetes does: lines are joined, empty ones separate paragraphs, indented ones
/// stand alone, markers and to-do notes are dropped.
fn flowing(lines: &[&str]) -> String {
    let mut out = String::new();
    for line in lines {
        let line = plain(line.trim_end());
        let words = line.trim_start();
        if words.starts_with('+') || words.starts_with(concat!("TO", "DO")) {
            continue;
        }
        let stands_alone = line.starts_with([' ', '\t']);
        if line.is_empty() || stands_alone {
            // The trailing space or newline.
            out.pop();
            out.push('\n');
        }
        if line.is_empty() {
            out.push('\n');
        } else if stands_alone {
            // The generator of that package indents by one more.
            out.push_str(&line[1..]);
            out.push('\n');
        } else {
            out.push_str(&line);
            out.push(' ');
        }
    }
    without_brackets(out.trim())
}

/// Removes the angle brackets around URLs.
fn without_brackets(text: &str) -> String {
    let mut parts = text.split("<http");
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (address, rest) = part.split_once('>').unwrap_or((part, ""));
        out.extend(["http", address, rest]);
    }
    out
}
