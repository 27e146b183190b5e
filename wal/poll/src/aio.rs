//! One write at a time through Linux's asynchronous IO, whose end the caller can poll for.
//!
//! With a file opened for `O_DIRECT | O_DSYNC`, the kernel writes, flushes the disk's cache and posts the result without waking
//! the caller in between. Not io_uring: container runtimes forbid it by default, and its writes can outlive a killed process,
//! whereas the kernel waits for these before it releases the process's files, and with them the lock of the log.
//!
//! # Invariants
//! - No write is under way when [`write_at`] returns or unwinds, so borrowed bytes are enough.
//! - No request is submitted twice, and no error of a write is hidden.
//!
//! Source: io_setup(2), io_submit(2), io_getevents(2); Linux `include/uapi/linux/aio_abi.h`.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::ptr;

use libc::{c_long, c_ulong};

/// The flags to open such a file with. rustix's `OFlags::DSYNC` is `O_SYNC`, which would also commit the time of each change.
pub const OPEN_FLAGS: i32 = libc::O_DIRECT | libc::O_DSYNC;

const COMMAND_PWRITE: u16 = 1;

thread_local! {
    /// Made at the first write; `None` where the kernel, a sandbox or `fs.aio-max-nr` refuses it.
    static CONTEXT: Option<Context> = Context::new();
}

/// Writes `bytes` at `offset` and gives the count written, as `pwrite` does. Asks for the result as long as `polls` says so, and
/// then sleeps until it is there. `None` if the kernel has not taken the request: nothing was written.
///
/// # Panics
/// If `polls` does, or calls this function.
pub fn write_at(
    file: &File,
    bytes: &[u8],
    offset: u64,
    mut polls: impl FnMut() -> bool,
) -> Option<io::Result<usize>> {
    CONTEXT.with(|context| {
        let mut flight = context.as_ref()?.submit(file, bytes, offset)?;
        let result = loop {
            if let Some(result) = flight.reap(!polls()) {
                break result;
            }
        };
        Some(usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result as i32)))
    })
}

/// `struct iocb`. The two fields whose order depends on the byte order are both zero.
#[repr(C)]
#[derive(Default)]
struct Request {
    data: u64,
    key_and_write_flags: [u32; 2],
    command: u16,
    priority: i16,
    descriptor: u32,
    buffer: u64,
    count: u64,
    offset: i64,
    reserved: u64,
    flags: u32,
    eventfd: u32,
}

/// `struct io_event`.
#[repr(C)]
#[derive(Default)]
struct Event {
    data: u64,
    request: u64,
    result: i64,
    second_result: i64,
}

const _: () = assert!(size_of::<Request>() == 64 && size_of::<Event>() == 32);

struct Context {
    id: c_ulong,
    is_busy: std::cell::Cell<bool>,
}

impl Context {
    fn new() -> Option<Context> {
        let mut id: c_ulong = 0;
        // SAFETY: the kernel writes one `aio_context_t`, an unsigned long, to `id`.
        let result = unsafe { libc::syscall(libc::SYS_io_setup, 1 as c_long, &raw mut id) };
        (result == 0).then(|| Context { id, is_busy: false.into() })
    }

    fn submit<'a>(&'a self, file: &File, bytes: &'a [u8], offset: u64) -> Option<Flight<'a>> {
        assert!(!self.is_busy.get(), "the next event must be this write's");
        let mut request = Request {
            command: COMMAND_PWRITE,
            descriptor: u32::try_from(file.as_raw_fd()).ok()?,
            buffer: bytes.as_ptr().expose_provenance() as u64,
            count: bytes.len() as u64,
            offset: i64::try_from(offset).ok()?,
            ..Request::default()
        };
        let requests = [&raw mut request];
        // SAFETY: the kernel uses `requests` and `request` during the call only. It reads `bytes` until the event is posted,
        // and the flight, which borrows them and never leaves this module, does not end before that.
        let taken = unsafe { libc::syscall(libc::SYS_io_submit, self.id, 1 as c_long, requests.as_ptr()) };
        self.is_busy.set(taken == 1);
        self.is_busy.get().then(|| Flight { context: self })
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        // SAFETY: the context is this value's alone, and has no write under way.
        unsafe { libc::syscall(libc::SYS_io_destroy, self.id) };
    }
}

/// A submitted write, and the borrow of its bytes.
struct Flight<'a> {
    context: &'a Context,
}

impl Flight<'_> {
    /// The count written or a negated error number, if the write has ended.
    fn reap(&mut self, sleeps: bool) -> Option<i64> {
        let mut event = Event::default();
        let (at_least, at_most, forever) = (c_long::from(sleeps), 1 as c_long, ptr::null::<libc::timespec>());
        // SAFETY: the kernel writes at most one `io_event` to `event`; a null timeout is allowed.
        let count = unsafe {
            libc::syscall(libc::SYS_io_getevents, self.context.id, at_least, at_most, &raw mut event, forever)
        };
        if count == 1 {
            self.context.is_busy.set(false);
            return Some(event.result);
        }
        let error = io::Error::last_os_error();
        if count < 0 && error.kind() != io::ErrorKind::Interrupted {
            // The kernel may still read the bytes, so the caller must not get them back.
            eprintln!("keelson: fatal: io_getevents: {error}; start with --feature-gates=BusyPoll=false");
            std::process::abort();
        }
        None
    }
}

impl Drop for Flight<'_> {
    fn drop(&mut self) {
        while self.context.is_busy.get() {
            self.reap(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;
    use std::panic::catch_unwind;

    use super::*;

    /// A sandbox may refuse the calls.
    fn is_available() -> bool {
        CONTEXT.with(Option::is_some)
    }

    fn content(file: &File) -> Vec<u8> {
        let mut bytes = vec![0; file.metadata().unwrap().len() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        bytes
    }

    #[test]
    fn polled_and_slept_writes_reach_their_offsets() {
        let file = tempfile::tempfile().unwrap();
        let written = [write_at(&file, b"world", 6, || true), write_at(&file, b"hi", 1, || false)];
        let counts = written.map(|written| written.map(Result::unwrap));
        if is_available() {
            assert_eq!((counts, &content(&file)[..]), ([Some(5), Some(2)], &b"\0hi\0\0\0world"[..]));
        } else {
            assert_eq!((counts, content(&file)), ([None, None], Vec::new()));
        }
    }

    #[test]
    fn a_request_that_is_not_taken_is_told_from_a_write_that_fails() {
        let named = tempfile::NamedTempFile::new().unwrap();
        let read_only = File::open(named.path()).unwrap();
        assert!(write_at(&read_only, b"x", 0, || true).is_none());
        // A pipe without a reader takes the request and fails the write.
        let unread = File::from(std::os::fd::OwnedFd::from(io::pipe().unwrap().1));
        let failed = write_at(&unread, b"x", 0, || true).map(|result| result.unwrap_err().kind());
        assert_eq!(failed, is_available().then_some(io::ErrorKind::BrokenPipe));
    }

    #[test]
    fn a_panic_during_the_poll_leaves_no_event_for_the_next_write() {
        let file = tempfile::tempfile().unwrap();
        let outcome = catch_unwind(|| write_at(&file, b"first", 0, || panic!("in the poll")));
        assert_eq!(outcome.is_err(), is_available());
        let count = write_at(&file, b"2nd", 5, || true).map(Result::unwrap);
        assert_eq!(count, is_available().then_some(3));
    }
}
