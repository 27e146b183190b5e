//! A CPU profile in the form `go tool pprof` reads: profile.proto, compressed.
//!
//! # Invariants
//! - The first string is empty.
//! - A function, a location and a string are there once.
//! - Ids begin at 1.
//!
//! Source: profile.proto of github.com/google/pprof.

use std::collections::HashMap;
use std::io::Write;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use pprof::{Report, Symbol};
use prost::Message;

/// A pair of strings: what is counted, and in which unit.
#[derive(Clone, PartialEq, Message)]
struct ValueType {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(int64, tag = "2")]
    unit: i64,
}

#[derive(Clone, PartialEq, Message)]
struct Label {
    #[prost(int64, tag = "1")]
    key: i64,
    #[prost(int64, tag = "2")]
    text: i64,
}

/// A stack, innermost first, with its values.
#[derive(Clone, PartialEq, Message)]
struct Sample {
    #[prost(uint64, repeated, tag = "1")]
    locations: Vec<u64>,
    #[prost(int64, repeated, tag = "2")]
    values: Vec<i64>,
    #[prost(message, repeated, tag = "3")]
    labels: Vec<Label>,
}

#[derive(Clone, PartialEq, Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function: u64,
    #[prost(int64, tag = "2")]
    line: i64,
}

/// A place in the program: several lines where functions were inlined, innermost first.
#[derive(Clone, PartialEq, Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "3")]
    address: u64,
    #[prost(message, repeated, tag = "4")]
    lines: Vec<Line>,
}

#[derive(Clone, PartialEq, Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(int64, tag = "2")]
    name: i64,
    #[prost(int64, tag = "3")]
    system_name: i64,
    #[prost(int64, tag = "4")]
    file: i64,
}

#[derive(Clone, PartialEq, Message)]
struct Profile {
    #[prost(message, repeated, tag = "1")]
    sample_types: Vec<ValueType>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
    #[prost(message, repeated, tag = "4")]
    locations: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    functions: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    strings: Vec<String>,
    #[prost(int64, tag = "10")]
    duration_nanos: i64,
    #[prost(message, optional, tag = "11")]
    period_type: Option<ValueType>,
    #[prost(int64, tag = "12")]
    period: i64,
}

/// A profile under assembly, with what is in it already.
#[derive(Default)]
struct Assembly {
    profile: Profile,
    strings: HashMap<String, i64>,
    functions: HashMap<(i64, i64), u64>,
    locations: HashMap<Vec<(u64, i64)>, u64>,
}

/// The bytes of a report whose samples were taken `frequency` times for each second of CPU time.
pub(super) fn encode(report: &Report, length: Duration, frequency: i32) -> std::io::Result<Vec<u8>> {
    let mut assembly = Assembly::default();
    assembly.string("");
    let period = 1_000_000_000 / i64::from(frequency.max(1));
    let (count, nanos) = (assembly.value_type("samples", "count"), assembly.value_type("cpu", "nanoseconds"));
    assembly.profile.sample_types = vec![count, nanos.clone()];
    assembly.profile.period_type = Some(nanos);
    assembly.profile.period = period;
    assembly.profile.duration_nanos = i64::try_from(length.as_nanos()).unwrap_or(i64::MAX);
    for (frames, count) in &report.data {
        let count = i64::try_from(*count).unwrap_or(0);
        let locations = frames.frames.iter().map(|inlined| assembly.location(inlined)).collect();
        let label = Label { key: assembly.string("thread"), text: assembly.string(&frames.thread_name) };
        let sample = Sample { locations, values: vec![count, count * period], labels: vec![label] };
        assembly.profile.samples.push(sample);
    }
    let mut compressed = GzEncoder::new(Vec::new(), Compression::fast());
    compressed.write_all(&assembly.profile.encode_to_vec())?;
    compressed.finish()
}

impl Assembly {
    fn string(&mut self, text: &str) -> i64 {
        if let Some(found) = self.strings.get(text) {
            return *found;
        }
        let at = self.profile.strings.len() as i64;
        self.profile.strings.push(text.to_owned());
        self.strings.insert(text.to_owned(), at);
        at
    }

    fn value_type(&mut self, kind: &str, unit: &str) -> ValueType {
        ValueType { kind: self.string(kind), unit: self.string(unit) }
    }

    fn function(&mut self, symbol: &Symbol) -> u64 {
        let (name, file) = (self.string(&symbol.name()), self.string(&symbol.filename()));
        let system_name = self.string(&symbol.sys_name());
        let next = self.profile.functions.len() as u64 + 1;
        let id = *self.functions.entry((system_name, file)).or_insert(next);
        if id == next {
            self.profile.functions.push(Function { id, name, system_name, file });
        }
        id
    }

    /// The place of a frame: its functions, innermost first.
    fn location(&mut self, inlined: &[Symbol]) -> u64 {
        let lines: Vec<(u64, i64)> =
            inlined.iter().map(|symbol| (self.function(symbol), i64::from(symbol.lineno()))).collect();
        if let Some(found) = self.locations.get(&lines) {
            return *found;
        }
        let id = self.profile.locations.len() as u64 + 1;
        let address = inlined.first().and_then(|symbol| symbol.addr).map_or(0, |address| address as u64);
        let shown = lines.iter().map(|(function, line)| Line { function: *function, line: *line }).collect();
        self.profile.locations.push(Location { id, address, lines: shown });
        self.locations.insert(lines, id);
        id
    }
}
