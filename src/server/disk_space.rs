//! Raises the NOSPACE alarm before the disk is full, whatever the quota says, and keeps the member going when others fill it.
//!
//! # Invariants
//! - Deciding is local and nothing but the alarm follows from it, which goes through the log (apply looks at no sizes).
//! - Between raising the alarm and allowing it to be taken back lies a quarter of the margin. A full disk would end the process
//!   in the middle of a write; the alarm leaves room for what makes room: deletions, compactions, the flushes of both.
//! - A running member spends half of its [`Reserve`] at most. The rest is for starts.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use keelson_api::AppState;
use keelson_reserve::{Reserve, SLICE_BYTES, SLICES};

use crate::config::EffectiveConfig;
use crate::lifecycle;

/// A segment of the log, a flush, and the files a compaction writes before it removes others.
const MARGIN_BYTES: u64 = 192 << 20;
/// Of a small disk not more than this part is kept back.
const MARGIN_PART: u64 = 10;
/// At 200 MB/s a disk loses less than the margin between two looks.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The looks at a full disk before the reserve is spent. Whoever fills the disk would take it, and an eviction is over by then.
const LOOKS_BEFORE_RESERVE: u32 = 80;
/// The looks for which scarce room must last. A slice of a reserve goes to whoever still fills the disk, in the middle of a flush.
const LOOKS_AT_SCARCE_ROOM: u32 = 12;
/// The tables' indexes and the manifest, beside the rows of a flush.
const FLUSH_OVERHEAD_BYTES: u64 = 1 << 20;

/// Free and all bytes of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Space {
    free_bytes: u64,
    total_bytes: u64,
}

impl Space {
    fn of(folder: &Path) -> io::Result<Self> {
        let found = rustix::fs::statvfs(folder)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        // What a process without privileges may use.
        Ok(Space { free_bytes: bytes(found.f_bavail), total_bytes: bytes(found.f_blocks) })
    }

    fn is_low(self) -> bool {
        self.free_bytes < self.margin_bytes()
    }

    fn is_ample(self) -> bool {
        let margin_bytes = self.margin_bytes();
        self.free_bytes >= margin_bytes + margin_bytes / 4
    }

    fn margin_bytes(self) -> u64 {
        MARGIN_BYTES.min(self.total_bytes / MARGIN_PART)
    }
}

fn reserve(config: &EffectiveConfig) -> Reserve {
    Reserve::of(&config.member.data_dir.join("db"))
}

/// Makes room on a full disk for the files that a start writes.
pub(crate) fn make_room_for_start(config: &EffectiveConfig) {
    reserve(config).make_room(2 * SLICE_BYTES, 0);
}

/// The wait of a flush for room, on a thread that may block. Meanwhile the log has all that the flush would save.
pub(super) fn room_for_flush(config: &EffectiveConfig) -> impl Fn(u64) + Send + Sync + use<> {
    let folder = config.member.data_dir.join("db");
    #[expect(clippy::disallowed_methods, reason = "no event announces free space")]
    move |bytes| await_room(&folder, bytes + FLUSH_OVERHEAD_BYTES, || std::thread::sleep(LOOK_EVERY))
}

fn await_room(folder: &Path, bytes: u64, mut pause: impl FnMut()) {
    let (reserve, mut looks_with_room) = (Reserve::of(folder), 0);
    let is_scarce =
        || Space::of(folder).is_ok_and(Space::is_low) && !reserve.has_room(bytes + SLICES * SLICE_BYTES);
    for look in 0.. {
        let is_stopping = lifecycle::is_stop_requested();
        let kept = if look < LOOKS_BEFORE_RESERVE && !is_stopping { SLICES } else { SLICES / 2 };
        let has_room = reserve.make_room(bytes, kept);
        looks_with_room = if has_room { looks_with_room + 1 } else { 0 };
        if is_stopping || has_room && (looks_with_room >= LOOKS_AT_SCARCE_ROOM || !is_scarce()) {
            return;
        }
        pause();
    }
}

/// Watches until the task is dropped.
pub(super) async fn watch(config: EffectiveConfig, state: AppState) {
    let reserve = reserve(&config);
    let folders: Vec<PathBuf> =
        [Some(config.member.data_dir), config.member.wal_dir].into_iter().flatten().collect();
    let mut low_looks = 0_u32;
    loop {
        // A folder that cannot be asked about fails louder elsewhere.
        let spaces = folders.iter().filter_map(|folder| Some((folder, Space::of(folder).ok()?)));
        let (low, ample) = spaces.fold((None, true), |(low, ample), (folder, space)| {
            (low.or(space.is_low().then_some((folder, space))), ample && space.is_ample())
        });
        if let Some((folder, space)) = low {
            if low_looks == 0 {
                tracing::error!(
                    folder = %folder.display(),
                    free_bytes = space.free_bytes,
                    remedy = "free space on the disk, or delete keys and compact",
                    "the disk is nearly full; raising the alarm that stops writes"
                );
            }
            state.note_disk(true);
            if low_looks % LOOKS_BEFORE_RESERVE == LOOKS_BEFORE_RESERVE - 1 {
                // For the log's next segment.
                reserve.make_room(2 * SLICE_BYTES, SLICES / 2);
            }
            state.raise_no_space(state.options.request_timeout()).await;
        } else if ample {
            state.note_disk(false);
            // Data that is not synced is a test's, often in memory.
            if !config.unsafe_no_fsync {
                reserve.fill();
            }
        }
        low_looks = if low.is_some() { low_looks.wrapping_add(1) } else { 0 };
        state.clock.sleep(LOOK_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_margin_is_fixed_on_large_disks_and_a_part_of_small_ones() {
        let check = |free_mib: u64, total_mib: u64, low: bool, ample: bool| {
            let space = Space { free_bytes: free_mib << 20, total_bytes: total_mib << 20 };
            assert_eq!((space.is_low(), space.is_ample()), (low, ample), "{free_mib} of {total_mib} MiB");
        };
        check(191, 1_000_000, true, false);
        check(192, 1_000_000, false, false);
        check(240, 1_000_000, false, true);
        check(99, 1000, true, false);
        check(100, 1000, false, false);
        check(125, 1000, false, true);
        check(0, 0, false, true);
    }

    #[test]
    fn a_folder_has_its_disks_space() {
        let space = Space::of(Path::new("/")).unwrap();
        assert!(space.free_bytes <= space.total_bytes && space.total_bytes > 0, "{space:?}");
        assert!(Space::of(Path::new("/no/such/folder")).is_err());
    }

    #[test]
    #[ignore = "stage unit"]
    fn a_flush_does_not_begin_in_room_that_is_taken_again() {
        let Some(disk) = keelson_testkit::rerun::on_small_disk(100) else { return };
        await_room(&disk, 1 << 20, || panic!("an empty disk has room"));

        let (filler, whole) = (tempfile::tempfile_in(&disk).unwrap(), Space::of(&disk).unwrap().free_bytes);
        let fill = || rustix::fs::fallocate(&filler, rustix::fs::FallocateFlags::empty(), 0, whole).unwrap();
        fill();
        let mut pauses = 0;
        await_room(&disk, 1 << 20, || {
            pauses += 1;
            match pauses {
                1 | 5 => filler.set_len(whole - SLICE_BYTES).unwrap(),
                4 => fill(),
                _ => {}
            }
        });
        assert_eq!(pauses, 4 + LOOKS_AT_SCARCE_ROOM);
    }
}
