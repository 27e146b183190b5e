//! Field paths for error messages.
//!
//! # Invariants
//! - A path is one string: a step appends to it and truncates it afterwards.
//!
//! Source: k8s.io/apimachinery `pkg/util/validation/field/path.go`.

use std::fmt::Write;

/// A path to a value, as errors name it.
#[derive(Debug, Default)]
pub(crate) struct Path {
    text: String,
}

impl Path {
    /// A path that begins with another one.
    pub(crate) fn at(text: String) -> Path {
        Path { text }
    }

    fn step<T>(&mut self, step: std::fmt::Arguments, run: impl FnOnce(&mut Path) -> T) -> T {
        let length = self.text.len();
        self.text.write_fmt(step).expect("a string takes all");
        let result = run(self);
        self.text.truncate(length);
        result
    }

    /// Runs `run` at a field.
    pub(crate) fn field<T>(&mut self, name: &str, run: impl FnOnce(&mut Path) -> T) -> T {
        let dot = if self.text.is_empty() { "" } else { "." };
        self.step(format_args!("{dot}{name}"), run)
    }

    /// Runs `run` at an entry of a map.
    pub(crate) fn key<T>(&mut self, name: &str, run: impl FnOnce(&mut Path) -> T) -> T {
        self.step(format_args!("[{name}]"), run)
    }

    /// Runs `run` at an item of a list.
    pub(crate) fn item<T>(&mut self, at: usize, run: impl FnOnce(&mut Path) -> T) -> T {
        self.step(format_args!("[{at}]"), run)
    }

    /// The path as errors show it.
    pub(crate) fn render(&self) -> String {
        if self.text.is_empty() { "<nil>".to_owned() } else { self.text.clone() }
    }

    /// The rendered path of a field.
    pub(crate) fn of_field(&mut self, name: &str) -> String {
        self.field(name, |path| path.render())
    }

    /// The rendered path of an item.
    pub(crate) fn of_item(&mut self, at: usize) -> String {
        self.item(at, |path| path.render())
    }
}
