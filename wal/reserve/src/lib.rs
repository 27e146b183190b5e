//! Disk space that is held back for the moment when others have filled the disk: allocated, unwritten blocks, and empty files.
//!
//! # Invariants
//! - The folder `reserve` has no content, so it may be removed or left out of a copy at any time.
//! - It is given back in slices, since whoever filled the disk may take each one.
//! - Nothing fails: a file system without `fallocate` has no reserve.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, Mode, OFlags};

/// The space that one release gives back.
pub const SLICE_BYTES: u64 = 4 << 20;
/// The inodes that it gives back.
const SLICE_INODES: u64 = 16;
/// The slices of a whole reserve.
pub const SLICES: u64 = 8;
/// A reserve grows only while this many times its size is free.
const FREE_FACTOR: u64 = 8;

/// The reserve of a folder. All methods block.
#[derive(Clone, Debug)]
pub struct Reserve {
    folder: PathBuf,
}

impl Reserve {
    /// The reserve in a folder; creates nothing.
    pub fn of(folder: &Path) -> Reserve {
        Reserve { folder: folder.to_owned() }
    }

    /// Makes the reserve whole, if the disk has plenty of room.
    pub fn fill(&self) {
        let whole = SLICES * SLICE_BYTES;
        let fill = || {
            fs::create_dir_all(self.path(""))?;
            (0..SLICES * SLICE_INODES)
                .try_for_each(|number| File::create(self.path(&number.to_string())).map(drop))?;
            allocate(&self.open(true)?, whole)
        };
        if self.slices() < SLICES
            && self.folder.is_dir()
            && self.free_bytes() >= FREE_FACTOR * whole
            && self.has_inodes(FREE_FACTOR * SLICES * SLICE_INODES)
        {
            drop(fill());
        }
    }

    /// Gives a slice back to the disk, if more than `kept` are left.
    pub fn release(&self, kept: u64) -> bool {
        let Some(left) = self.slices().checked_sub(1).filter(|left| *left >= kept) else { return false };
        (0..SLICE_INODES)
            .for_each(|at| drop(fs::remove_file(self.path(&(left * SLICE_INODES + at).to_string()))));
        self.open(false).and_then(|file| file.set_len(left * SLICE_BYTES)).is_ok()
    }

    /// Gives slices back until a file of `bytes` can be written; false if that would leave fewer than `kept`.
    pub fn make_room(&self, bytes: u64, kept: u64) -> bool {
        while !self.has_room(bytes) {
            if !self.release(kept) {
                return false;
            }
        }
        true
    }

    /// Whether this process can write some new files of this size in all. It tries, since no figure shows the blocks that root alone may use.
    pub fn has_room(&self, bytes: u64) -> bool {
        let probe = || {
            let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
            let file = File::from(rustix::fs::open(&self.folder, flags, Mode::WUSR)?);
            if self.free_bytes() >= bytes { Ok(()) } else { allocate(&file, bytes) }
        };
        match probe().map_err(|error| error.kind()) {
            Ok(()) => self.has_inodes(SLICE_INODES),
            Err(ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => false,
            Err(_) => self.free_bytes() >= bytes,
        }
    }

    /// The bytes that any user may use. A disk that cannot be asked is not taken for full.
    fn free_bytes(&self) -> u64 {
        let found = rustix::fs::statvfs(&self.folder).ok().filter(|found| found.f_blocks > 0);
        found.map_or(u64::MAX, |found| found.f_bavail.saturating_mul(found.f_frsize))
    }

    fn has_inodes(&self, count: u64) -> bool {
        !rustix::fs::statvfs(&self.folder).is_ok_and(|found| found.f_files > 0 && found.f_ffree < count)
    }

    fn slices(&self) -> u64 {
        self.path("space").metadata().map_or(0, |file| file.len() / SLICE_BYTES)
    }

    fn open(&self, creates: bool) -> io::Result<File> {
        File::options().write(true).create(creates).truncate(false).mode(0o600).open(self.path("space"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.join("reserve").join(name)
    }
}

fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    Ok(rustix::fs::fallocate(file, FallocateFlags::empty(), 0, bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "stage unit"]
    fn a_full_disk_gets_no_more_than_is_needed() {
        let Some(disk) = keelson_testkit::rerun::on_small_disk(300) else { return };
        let reserve = Reserve::of(&disk);
        reserve.fill();
        let filler = tempfile::tempfile_in(&disk).unwrap();
        allocate(&filler, reserve.free_bytes()).unwrap();
        assert!(!reserve.has_room(1));

        assert!(reserve.make_room(SLICE_BYTES + 1, 0));
        reserve.fill();
        assert_eq!(reserve.slices(), SLICES - 2);
        assert!(!reserve.make_room(SLICES * SLICE_BYTES, 3));
        assert_eq!(reserve.slices(), 3);

        drop(filler);
        reserve.fill();
        assert_eq!(reserve.slices(), SLICES);
    }
}
