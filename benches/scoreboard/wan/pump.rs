//! Forwards one direction of a connection: one thread reads and computes arrival times, another writes at these times.
//!
//! Uses threads, because timers of the async runtime have a resolution of one millisecond. During an outage, nothing is read, written or
//! closed, as with an unplugged cable. Data in transit arrives afterwards.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::line::{Direction, LinkModel};

/// Size of a read.
const CHUNK_BYTES: usize = 64 * 1024;
/// Maximum number of chunks in transit per direction. The sender waits if it is reached.
const CHUNKS_MAX: usize = 4096;

/// State of the link, shared by all connections.
pub struct Wire {
    began: Instant,
    now: Mutex<State>,
    mended: Condvar,
}

/// Mutable state of [`Wire`].
pub struct State {
    pub line: LinkModel,
    pub is_cut: bool,
    pub directions: [Direction; 2],
    /// Forwarded bytes: to the targets, and back.
    pub bytes: [u64; 2],
    /// Number of writes, and the maximum and total additional delay.
    pub chunks: u64,
    pub late_max: Duration,
    pub late_sum: Duration,
}

/// Arrival time and data of a chunk. Empty data is the end of the stream.
type Chunk = (Duration, Vec<u8>);

impl Wire {
    pub fn new() -> Self {
        let state = State {
            line: LinkModel::default(),
            is_cut: false,
            directions: [Direction::new(0x9e37_79b9_7f4a_7c15), Direction::new(0xd1b5_4a32_d192_ed03)],
            bytes: [0; 2],
            chunks: 0,
            late_max: Duration::ZERO,
            late_sum: Duration::ZERO,
        };
        Self { began: Instant::now(), now: Mutex::new(state), mended: Condvar::new() }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.now.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts or ends an outage.
    pub fn cut(&self, is_cut: bool) {
        self.state().is_cut = is_cut;
        self.mended.notify_all();
    }

    /// Waits for the end of an outage and returns the state.
    fn when_connected(&self) -> MutexGuard<'_, State> {
        self.mended.wait_while(self.state(), |state| state.is_cut).unwrap_or_else(PoisonError::into_inner)
    }
}

/// Forwards bytes from `from` to `to` until one of them is closed. `way` is 0 to the target and 1 back.
pub fn pump(wire: &Arc<Wire>, way: usize, from: TcpStream, to: TcpStream) {
    let (sender, receiver) = sync_channel(CHUNKS_MAX);
    let (reading, writing) = (Arc::clone(wire), Arc::clone(wire));
    std::thread::spawn(move || read(&reading, way, from, &sender));
    std::thread::spawn(move || write(&writing, way, to, &receiver));
}

fn read(wire: &Wire, way: usize, mut from: TcpStream, sender: &SyncSender<Chunk>) {
    let mut buffer = vec![0; CHUNK_BYTES];
    // A client sends data only after the TCP handshake, which loopback completes immediately. Add its round trip.
    let mut handshake = if way == 0 { 2 * wire.state().line.delay } else { Duration::ZERO };
    let mut after = Duration::ZERO;
    loop {
        let count = from.read(&mut buffer).unwrap_or(0);
        {
            let mut state = wire.when_connected();
            let (now, line) = (wire.began.elapsed() + std::mem::take(&mut handshake), state.line);
            after = state.directions[way].arrival(&line, now, count, after);
        }
        // The writer has ended, so the connection is closed.
        if sender.send((after, buffer[..count].to_vec())).is_err() || count == 0 {
            return;
        }
    }
}

fn write(wire: &Wire, way: usize, mut to: TcpStream, receiver: &Receiver<Chunk>) {
    while let Ok((due, bytes)) = receiver.recv() {
        let ahead = due.saturating_sub(wire.began.elapsed());
        if !ahead.is_zero() {
            std::thread::sleep(ahead);
        }
        {
            let mut state = wire.when_connected();
            let late = wire.began.elapsed().saturating_sub(due);
            state.late_max = state.late_max.max(late);
            state.late_sum += late;
            state.chunks += 1;
        }
        if bytes.is_empty() || to.write_all(&bytes).is_err() {
            break;
        }
        // Counted after the write: bytes that waited during an outage don't reach a connection that was closed since.
        wire.state().bytes[way] += bytes.len() as u64;
    }
    // The other direction may still be open. If the peer is gone, it detects that itself.
    let _ = to.shutdown(Shutdown::Write);
}
