//! Cancellation safety for requests: a started request is completed even if its client disconnects.

use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::runtime::Handle;

/// Runs a future in the caller's task. If dropped early, moves the future to a task of its own.
pub(super) struct DetachOnDrop<F: Future<Output: Send> + Send + 'static> {
    /// `None` once the future is complete.
    future: Option<Pin<Box<F>>>,
    /// Set once the future has had to wait.
    runtime: Option<Handle>,
}

impl<F: Future<Output: Send> + Send + 'static> DetachOnDrop<F> {
    pub(super) fn new(future: Pin<Box<F>>) -> Self {
        Self { future: Some(future), runtime: None }
    }
}

impl<F: Future<Output: Send> + Send + 'static> Future for DetachOnDrop<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let Some(mut future) = self.future.take() else { return Poll::Pending };
        let poll = future.as_mut().poll(cx);
        if poll.is_pending() {
            self.future = Some(future);
            self.runtime.get_or_insert_with(Handle::current);
        }
        poll
    }
}

impl<F: Future<Output: Send> + Send + 'static> Drop for DetachOnDrop<F> {
    fn drop(&mut self) {
        if let Some((future, runtime)) = self.future.take().zip(self.runtime.take()) {
            runtime.spawn(future);
        }
    }
}
