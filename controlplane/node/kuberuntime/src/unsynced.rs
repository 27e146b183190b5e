//! Marks of images whose files may not be on disk yet.
//!
//! containerd records a layer as unpacked before its files are durable, so after a power cut they can be empty for good.
//!
//! # Invariants
//! - A mark is durable before an unpacking begins, and is removed only after a sync of the file system.
//! - A mark is an empty file `BOOT_SECONDS_RANDOM`, locked by its owner.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use keelson_client::{Clock, Timestamp};

use crate::files::{at, blocking, existing};

/// An unpacking that is under way. Dropping it syncs in the background.
pub struct Unsynced(Option<Mark>);

struct Mark {
    path: PathBuf,
    file: File,
}

impl Mark {
    fn sync(self) -> io::Result<()> {
        rustix::fs::syncfs(&self.file)?;
        existing(fs::remove_file(&self.path))?;
        self.path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
    }
}

impl Unsynced {
    /// Writes a mark into a folder on the images' file system.
    ///
    /// # Errors
    /// The file system's; likewise below.
    pub async fn begin(folder: &Path, clock: &dyn Clock) -> io::Result<Unsynced> {
        let mut random = [0; 8];
        clock.random(&mut random);
        let (folder, name) = (
            folder.to_owned(),
            format!("{}_{}_{:x}", boot_id(), clock.now().seconds(), u64::from_le_bytes(random)),
        );
        blocking(move || {
            let path = folder.join(name);
            let file = File::create(&path).map_err(at(&path))?;
            file.lock()?;
            File::open(folder)?.sync_all()?;
            Ok(Unsynced(Some(Mark { path, file })))
        })
        .await
    }

    /// Makes all that was unpacked durable.
    pub async fn sync(mut self) -> io::Result<()> {
        let mark = self.0.take();
        blocking(move || mark.map_or(Ok(()), Mark::sync)).await
    }

    /// Ends an attempt that has unpacked nothing.
    pub(crate) fn cancel(mut self) {
        drop(self.0.take().map(|mark| fs::remove_file(mark.path)));
    }

    /// The beginning of the first unpacking that an earlier boot has left unsynced. It blocks.
    pub fn lost_since(folder: &Path) -> io::Result<Option<Timestamp>> {
        let boot = boot_id();
        let since = |entry: fs::DirEntry| {
            let name = entry.file_name().into_string().ok().filter(|name| !name.starts_with(&boot))?;
            name.split('_').nth(1)?.parse().ok().map(Timestamp::from_seconds)
        };
        Ok(fs::read_dir(folder)?.flatten().filter_map(since).min())
    }

    /// Syncs for the marks without an owner, and removes them. It blocks.
    pub fn settle(folder: &Path) -> io::Result<()> {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            if let Some(file) = existing(File::open(&path))?.filter(|file| file.try_lock().is_ok()) {
                Mark { path, file }.sync()?;
            }
        }
        Ok(())
    }
}

impl Drop for Unsynced {
    fn drop(&mut self) {
        if let Some(mark) = self.0.take() {
            // After a failure the mark stays for the next start.
            drop(std::thread::Builder::new().name("sync-images".to_owned()).spawn(|| mark.sync()));
        }
    }
}

fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}
