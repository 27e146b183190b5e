//! Prometheus samples that carry the time of their reading, from which metrics-server computes rates.

use std::fmt::Write;

use keelson_client::Timestamp;
use keelson_metrics::text::{FamilyWriter, Kind, Label, to_f64};

/// The head of a family.
#[derive(Clone, Copy)]
pub(super) struct Family {
    pub(super) name: &'static str,
    pub(super) help: &'static str,
}

impl Family {
    /// Appends the family's samples; `samples` calls its argument with the sorted labels, value and time of each.
    pub(super) fn write(
        self,
        out: &mut String,
        samples: impl FnOnce(&mut dyn FnMut(&[Label<'_>], f64, Option<Timestamp>)),
    ) {
        let kind = if self.name.ends_with("_total") { Kind::Counter } else { Kind::Gauge };
        let (mut lines, mut times) = (String::new(), Vec::new());
        let mut writer = FamilyWriter::new(&mut lines, self.name, self.help, kind);
        samples(&mut |labels, value, time| {
            writer.sample(labels, value);
            times.push(time);
        });
        // The lines HELP and TYPE come first.
        for (line, time) in lines.lines().zip([None, None].into_iter().chain(times)) {
            let written = match time {
                Some(time) => writeln!(out, "{line} {}", time.since(Timestamp::from_seconds(0)).as_millis()),
                None => writeln!(out, "{line}"),
            };
            written.expect("a string takes everything");
        }
    }
}

/// Nanoseconds as seconds.
pub(super) fn seconds(nanoseconds: u64) -> f64 {
    to_f64(nanoseconds) / 1e9
}

/// A time as seconds since 1970.
pub(super) fn unix_seconds(time: Timestamp) -> f64 {
    time.since(Timestamp::from_seconds(0)).as_secs_f64()
}
