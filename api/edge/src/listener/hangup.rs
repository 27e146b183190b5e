//! The end of a connection whose client certificate has lost its rights.
//!
//! It acts below HTTP, so it also reaches WebSockets and other upgraded connections, which have left the listener.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Waker};

use parking_lot::Mutex;

/// The means to end a connection. On a port with optional client certificates, where the service decides about their rights, each
/// request with one has it as an `Arc<Hangup>` extension.
#[derive(Debug, Default)]
pub struct Hangup {
    is_done: AtomicBool,
    is_claimed: AtomicBool,
    reader: Mutex<Option<Waker>>,
}

impl Hangup {
    /// True for the first caller, which is then to watch over the connection.
    pub fn claim(&self) -> bool {
        !self.is_claimed.swap(true, Ordering::Relaxed)
    }

    /// Lets every further read and write of the connection fail.
    pub fn hang_up(&self) {
        self.is_done.store(true, Ordering::Release);
        let reader = self.reader.lock().take();
        reader.into_iter().for_each(Waker::wake);
    }

    pub(super) fn check(&self) -> io::Result<()> {
        if self.is_done.load(Ordering::Acquire) {
            Err(io::ErrorKind::ConnectionAborted.into())
        } else {
            Ok(())
        }
    }

    /// The same for the reader, which a later hang-up wakes.
    pub(super) fn check_and_register(&self, context: &Context<'_>) -> io::Result<()> {
        self.reader.lock().get_or_insert_with(|| context.waker().clone()).clone_from(context.waker());
        self.check()
    }
}
