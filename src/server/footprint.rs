//! Gives back the memory of the program's own pages that only the start needed.
//!
//! A start runs through parsing of flags, relocations, recovery and set-up of every service; the kernel maps 64 KiB around each
//! function it touches, so an idle member holds some 20 MB of its own file. Dropped pages stay in the page cache, and what is
//! used again is mapped again at the price of a minor fault.
//!
//! # Invariants
//! - Only pages that are equal to the file are dropped: not writable, and no page of the mapping was ever written (relocated data
//!   are read-only too, but differ from the file).

use std::fs;
use std::io;
use std::time::Duration;

use keelson_api::AppState;
use rustix::mm::{Advice, madvise};

/// How long to wait, again and again. By the first time the first requests have been answered, and what is looked at once
/// after a start (see `keelson_api::alarms`) has been looked at; by the second the first flush of an idle member is done.
const PAUSES: [Duration; 2] = [Duration::from_millis(2500), Duration::from_secs(30)];

/// Waits for the start to be over, then drops what is mapped of the program now.
pub(super) async fn give_back_start(state: AppState) {
    for pause in PAUSES {
        state.clock.sleep(pause).await;
        if let Err(error) = drop_clean() {
            tracing::debug!(%error, "could not release the memory used at startup");
        }
    }
}

fn drop_clean() -> io::Result<()> {
    for (start, end) in clean(&fs::read_to_string("/proc/self/smaps")?) {
        // SAFETY: the range is a mapping of this process as the kernel lists it, of whole pages, and nothing unmaps the
        // program or its libraries. It is private, not writable and has no page of its own, hence equal to its file, from
        // which the kernel reads it again when it is next touched: no byte of it changes by this.
        unsafe { madvise(start as *mut _, end - start, Advice::LinuxDontNeed)? };
    }
    Ok(())
}

/// Ranges equal to the files they are mapped from, in a table as in proc_pid_smaps(5).
fn clean(smaps: &str) -> Vec<(usize, usize)> {
    let mut found = Vec::new();
    let mut mapping = None;
    for line in smaps.lines() {
        let mut fields = line.split_whitespace();
        match fields.next() {
            // The last word about a mapping that has pages of its own, which are the changed ones.
            Some("Anonymous:") => found.extend(mapping.take().filter(|_| fields.next() == Some("0"))),
            Some(range) if !range.ends_with(':') => mapping = of_a_file(range, fields),
            _ => {}
        }
    }
    found
}

/// The range of a line about a mapping, if it is private, not writable and of a file.
fn of_a_file<'a>(range: &str, mut rest: impl Iterator<Item = &'a str>) -> Option<(usize, usize)> {
    let (start, end) = range.split_once('-')?;
    let (access, file) = (rest.next()?, rest.nth(3)?);
    let address = |text| usize::from_str_radix(text, 16).ok();
    let range = (address(start)?, address(end)?);
    (matches!(access, "r--p" | "r-xp") && file.starts_with('/')).then_some(range)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_equals_a_file_is_given_back() {
        let mapping =
            |line: &str, own: usize| format!("{line}\nRss: 8 kB\nAnonymous: {own} kB\nVmFlags: rd mr\n");
        let smaps = [
            mapping("1000-3000 r--p 00000000 08:01 7 /bin/keelson", 0),
            mapping("3000-9000 r-xp 00002000 08:01 7 /bin/keelson", 0),
            // Relocated, then made read-only.
            mapping("9000-a000 r--p 00008000 08:01 7 /bin/keelson", 4),
            mapping("a000-b000 rw-p 00008000 08:01 7 /bin/keelson", 0),
            mapping("b000-c000 rwxp 00009000 08:01 7 /bin/keelson", 0),
            mapping("c000-d000 r-xp 00000000 00:00 0", 0),
            mapping("d000-e000 r--s 00000000 08:01 9 /data/rows", 0),
            mapping("7ff000-800000 r-xp 00000000 00:00 0 [vdso]", 0),
        ];
        assert_eq!(clean(&smaps.concat()), [(0x1000, 0x3000), (0x3000, 0x9000)]);
    }

    #[test]
    fn the_process_goes_on_with_its_pages_dropped() {
        let smaps = fs::read_to_string("/proc/self/smaps").unwrap();
        assert!(clean(&smaps).len() > 1, "this program has code and constants");
        drop_clean().unwrap();
        assert_eq!(format!("{}", 6 * 7), "42");
    }
}
