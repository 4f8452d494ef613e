//! One direction of a simulated connection: messages arrive in order, or the connection breaks.
//!
//! A message on a cut link breaks the connection. Both ends detect that after a delay, as with keep-alive probes. A sender that finishes
//! closes the stream properly. If a sender crashes before that, the receiver gets an error, provided that the reset arrives.

use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt};
use tokio::sync::{mpsc, watch};

use crate::net::{HostId, MessageFate, Net, now, until};

/// Number of messages in flight. Further sends wait.
const WINDOW: usize = 128;
/// The largest message that passes an uplink which drops large packets.
const SMALL_PACKET_BYTES: usize = 1400;

/// Shared state of a connection: the time at which both ends detect that it is broken.
#[derive(Clone)]
pub struct Connection(watch::Sender<Option<Duration>>);

impl Connection {
    pub fn new() -> Self {
        Self(watch::Sender::new(None))
    }

    /// Breaks the connection. Both ends detect it after `detection_delay`.
    pub fn break_after(&self, detection_delay: Duration) {
        let at = now() + detection_delay;
        self.0.send_if_modified(|known| {
            let is_new = known.is_none();
            known.get_or_insert(at);
            is_new
        });
    }

    /// Waits until the connection is detected as broken.
    pub async fn broken(&self) {
        let mut broken = self.0.subscribe();
        let at = broken.wait_for(Option::is_some).await.map_or(None, |at| *at);
        match at {
            Some(at) => until(at).await,
            None => std::future::pending().await,
        }
    }

    /// Waits until the reset sent by `from` arrives at `to`, or the silence is detected.
    async fn reset(&self, net: &Net, (from, to): (HostId, HostId), detection_delay: Duration) {
        match net.reset(from, to) {
            MessageFate::Arrives(at) => until(at).await,
            MessageFate::Lost | MessageFate::Refused(_) => {
                self.break_after(detection_delay);
                self.broken().await;
            }
        }
    }

    pub fn is_broken(&self) -> bool {
        self.0.borrow().is_some()
    }

    pub fn is_detected_as_broken(&self) -> bool {
        self.0.borrow().is_some_and(|at| at <= now())
    }
}

/// A message in a pipe.
enum PipeItem<T> {
    Item(T),
    /// The sender has finished.
    End,
}

/// The sending end of a pipe.
pub struct PipeSender<T> {
    net: Net,
    from: HostId,
    to: HostId,
    what: &'static str,
    connection: Connection,
    items: mpsc::Sender<(Duration, PipeItem<T>)>,
    last: Duration,
    size_of: fn(&T) -> usize,
    detection_delay: Duration,
}

/// The receiving end of a pipe.
pub struct PipeReceiver<T> {
    net: Net,
    from: HostId,
    to: HostId,
    connection: Connection,
    items: mpsc::Receiver<(Duration, PipeItem<T>)>,
    detection_delay: Duration,
}

/// Creates one direction of `connection`.
pub fn pipe<T: Send + 'static>(
    net: &Net,
    (from, to): (HostId, HostId),
    what: &'static str,
    connection: &Connection,
    detection_delay: Duration,
) -> (PipeSender<T>, PipeReceiver<T>) {
    let (items, arriving) = mpsc::channel(WINDOW);
    let sending = PipeSender {
        net: net.clone(),
        from,
        to,
        what,
        connection: connection.clone(),
        items,
        last: Duration::ZERO,
        size_of: |_| 0,
        detection_delay,
    };
    (sending, PipeReceiver { net: net.clone(), from, to, connection: connection.clone(), items: arriving, detection_delay })
}

impl<T: Send + 'static> PipeSender<T> {
    /// Makes each item occupy a thin line for its size.
    pub fn sized_by(self, size_of: fn(&T) -> usize) -> Self {
        Self { size_of, ..self }
    }

    /// Sends an item. Returns false if the connection is broken.
    async fn send(&mut self, item: PipeItem<T>) -> bool {
        if self.connection.is_broken() {
            return false;
        }
        let bytes = if let PipeItem::Item(item) = &item { (self.size_of)(item) } else { 0 };
        self.net.transmit(self.from, self.to, bytes).await;
        let is_too_large = bytes > SMALL_PACKET_BYTES && self.net.drops_large(self.from, self.to);
        match if is_too_large { MessageFate::Lost } else { self.net.fate(self.from, self.to, self.what) } {
            MessageFate::Arrives(at) => {
                self.last = self.last.max(at);
                self.items.send((self.last, item)).await.is_ok()
            }
            MessageFate::Lost => {
                self.connection.break_after(self.detection_delay);
                false
            }
            MessageFate::Refused(_) => {
                self.connection.break_after(Duration::from_millis(1));
                false
            }
        }
    }

    /// Waits until the receiver is dropped and its reset arrives.
    async fn reset(&self) {
        self.items.closed().await;
        self.connection.reset(&self.net, (self.to, self.from), self.detection_delay).await;
    }

    /// Waits until the connection is broken or reset.
    async fn until_closed(&self) {
        tokio::select! {
            biased;
            () = self.connection.broken() => {}
            () = self.reset() => {}
        }
    }

    /// Sends `messages` until the stream ends, the receiver is dropped, or the connection breaks. An error in the stream breaks the
    /// connection.
    pub async fn send_all<E>(mut self, mut messages: BoxStream<'static, Result<T, E>>) {
        loop {
            let message = tokio::select! {
                biased;
                () = self.until_closed() => return,
                message = messages.next() => message,
            };
            let item = match message {
                Some(Ok(message)) => PipeItem::Item(message),
                Some(Err(_)) => return,
                None => PipeItem::End,
            };
            let is_end = matches!(item, PipeItem::End);
            if !self.send(item).await {
                // Keep the stream until the broken connection is detected: dropping it would notify its producer too early.
                return self.until_closed().await;
            }
            if is_end {
                return;
            }
        }
    }
}

impl<T: Send + 'static> PipeReceiver<T> {
    /// Returns the received items. The last one is an error if the connection broke, or the sender crashed before it had finished.
    pub fn stream(self) -> BoxStream<'static, Result<T, &'static str>> {
        stream::unfold(Some(self), |open| async move {
            let mut pipe = open?;
            let connection = pipe.connection.clone();
            let item = tokio::select! {
                biased;
                item = pipe.next() => item,
                () = connection.broken() => return Some((Err("the connection broke"), None)),
            };
            match item {
                Some(PipeItem::Item(item)) => Some((Ok(item), Some(pipe))),
                Some(PipeItem::End) => None,
                None => {
                    pipe.connection.reset(&pipe.net, (pipe.from, pipe.to), pipe.detection_delay).await;
                    Some((Err("the connection was reset"), None))
                }
            }
        })
        .boxed()
    }

    async fn next(&mut self) -> Option<PipeItem<T>> {
        let (at, item) = self.items.recv().await?;
        until(at).await;
        Some(item)
    }
}
