//! A future that goes on after its request was cancelled.
//!
//! Source: Go's `context.WithoutCancel`.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::thread;

use futures::future::BoxFuture;
use tokio::runtime::Handle;

/// Outside of a runtime it ends where it is dropped.
pub(crate) struct Uncancelled<T: Send + 'static>(Option<BoxFuture<'static, T>>);

impl<T: Send + 'static> Uncancelled<T> {
    pub(crate) fn new(future: impl Future<Output = T> + Send + 'static) -> Uncancelled<T> {
        Uncancelled(Some(Box::pin(future)))
    }
}

impl<T: Send + 'static> Future for Uncancelled<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let future = self.0.as_mut().expect("a future that has ended is not polled");
        let output = ready!(future.as_mut().poll(context));
        self.0 = None;
        Poll::Ready(output)
    }
}

impl<T: Send + 'static> Drop for Uncancelled<T> {
    fn drop(&mut self) {
        // A future that panicked must not be polled again.
        let rest = self.0.take().filter(|_| !thread::panicking());
        if let (Some(rest), Ok(runtime)) = (rest, Handle::try_current()) {
            runtime.spawn(rest);
        }
    }
}
