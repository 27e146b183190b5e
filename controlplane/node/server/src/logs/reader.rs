//! Reads a log file, and for a follower the files that rotation puts after it. Everything here blocks.
//!
//! # Invariants
//! - No file is skipped or read twice, however far the reader lags, as long as rotation keeps the file, compressed or not.
//! - A reader that does not follow ends at the length that the file had when it was opened.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;

use super::decoder::{Decoder, Selection};
use super::files::{self, COMPRESSED, unless_absent};
use super::tail::last_lines;

/// The size of a read.
const CHUNK_BYTES: u64 = 128 << 10;
/// The bytes by which a file is recognized in its compressed copy; they begin with a time in nanoseconds.
const FINGERPRINT_BYTES: usize = 256;

/// An open file of a log.
pub(super) struct Source {
    file: File,
    /// The stamp of a rotated file; none for the one that had the log's own name when it was opened.
    stamp: Option<String>,
    /// The reader of a compressed file.
    decompressed: Option<Box<GzDecoder<File>>>,
}

impl Source {
    fn live(log: &Path) -> io::Result<Source> {
        Ok(Source { file: File::open(log)?, stamp: None, decompressed: None })
    }

    /// The file rotated at `stamp`; none if it has been removed.
    fn rotated(log: &Path, stamp: &str) -> io::Result<Option<Source>> {
        // The compressed file appears before the plain one goes.
        for suffix in ["", COMPRESSED] {
            if let Some(file) = unless_absent(File::open(files::rotated(log, stamp, suffix)))? {
                let decompressed =
                    if suffix.is_empty() { None } else { Some(Box::new(GzDecoder::new(file.try_clone()?))) };
                return Ok(Some(Source { file, stamp: Some(stamp.to_owned()), decompressed }));
            }
        }
        Ok(None)
    }

    /// Whether this is the plain file `other`, under any name, or its compressed copy.
    fn is(self, other: &File) -> io::Result<bool> {
        let Some(decompressed) = self.decompressed else {
            return Ok(self.file.metadata()?.ino() == other.metadata()?.ino());
        };
        let (mut own, mut others) = (Vec::new(), [0; FINGERPRINT_BYTES]);
        decompressed.take(FINGERPRINT_BYTES as u64).read_to_end(&mut own)?;
        let length = other.read_at(&mut others, 0)?;
        Ok(own == others[..length])
    }
}

/// The file after the current one.
pub(super) struct Successor {
    source: Source,
    /// The stamp that the current file has now; none if it has been removed.
    pub(super) predecessor: Option<String>,
}

impl Successor {
    /// Whether it has been rotated in turn, so that the runtime has long left the current file.
    pub(super) fn is_rotated(&self) -> bool {
        self.source.stamp.is_some()
    }
}

pub(super) struct Reader {
    log: PathBuf,
    source: Source,
    /// The newest stamp of the files that are not to be read next: older ones, and the current one if its stamp is known.
    passed: String,
    bytes_left: u64,
    pub(super) decoder: Decoder,
}

impl Reader {
    /// Opens a log at its start, or at its last `lines`.
    pub(super) fn open(
        log: &Path,
        selection: Selection,
        lines: Option<u64>,
        follows: bool,
    ) -> io::Result<Reader> {
        let mut passed = files::stamps(log)?.pop().unwrap_or_default();
        let mut source = match Source::live(log) {
            // In the middle of a rotation the file has its new name, and the runtime has not made the next.
            Err(error) if error.kind() == ErrorKind::NotFound => {
                passed = files::stamps(log)?.pop().unwrap_or_default();
                Source::rotated(log, &passed)?.filter(|source| source.decompressed.is_none()).ok_or(error)?
            }
            source => source?,
        };
        let range = match lines {
            Some(lines) => last_lines(&mut source.file, lines)?,
            None => 0..source.file.metadata()?.len(),
        };
        source.file.seek(SeekFrom::Start(range.start))?;
        let bytes_left = if follows { u64::MAX } else { range.end - range.start };
        Ok(Reader { log: log.to_owned(), source, passed, bytes_left, decoder: Decoder::new(selection) })
    }

    /// The text in the next bytes of the current file, which may be empty; none at its end.
    pub(super) fn read(&mut self) -> io::Result<Option<Vec<u8>>> {
        let most = if self.decoder.is_full() { 0 } else { self.bytes_left.min(CHUNK_BYTES) };
        let from: &mut dyn Read = match &mut self.source.decompressed {
            Some(decompressed) => decompressed,
            None => &mut self.source.file,
        };
        let mut bytes = Vec::with_capacity(most as usize);
        if from.take(most).read_to_end(&mut bytes)? == 0 {
            return Ok(None);
        }
        self.bytes_left -= bytes.len() as u64;
        let mut text = Vec::with_capacity(bytes.len());
        self.decoder.feed(&bytes, &mut text);
        Ok(Some(text))
    }

    /// The next file; none while the current one is the newest.
    pub(super) fn successor(&self) -> io::Result<Option<Successor>> {
        // Opened before the listing: if it is rotated in between, the listing has it in its place.
        let live = unless_absent(Source::live(&self.log))?;
        if let Some(live) = &live
            && live.file.metadata()?.ino() == self.source.file.metadata()?.ino()
        {
            return Ok(None);
        }
        let mut stamps = files::stamps(&self.log)?;
        stamps.retain(|stamp| *stamp > self.passed);
        let mut predecessor = self.source.stamp.clone();
        for stamp in &stamps {
            if let Some(rotated) = Source::rotated(&self.log, stamp)?
                && rotated.is(&self.source.file)?
            {
                predecessor = Some(stamp.clone());
                break;
            }
        }
        for stamp in stamps.iter().filter(|stamp| Some(*stamp) > predecessor.as_ref()) {
            if let Some(source) = Source::rotated(&self.log, stamp)? {
                return Ok(Some(Successor { source, predecessor }));
            }
        }
        Ok(live.map(|source| Successor { source, predecessor }))
    }

    /// Goes on at the start of the next file.
    pub(super) fn advance(&mut self, Successor { source, predecessor }: Successor) {
        if let Some(stamp) = source.stamp.clone().or(predecessor) {
            self.passed = stamp;
        }
        self.source = source;
        self.decoder.end_record();
    }
}
