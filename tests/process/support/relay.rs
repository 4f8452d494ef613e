//! TCP relay that records all bytes in both directions, as an eavesdropper between two nodes would. The relay can delay connections without
//! closing them, like a network that fails silently.
//!
//! Not here: the search for secrets (`plaintext_scanner`), the secrets themselves (`traffic`).

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use coffer_testkit::cluster::Node;

pub type Recording = Arc<Mutex<Vec<u8>>>;

/// Listens on a free port and forwards connections to `target`.
pub struct Relay {
    pub port: u16,
    recordings: Arc<Mutex<Vec<Recording>>>,
    is_stopped: Arc<AtomicBool>,
    /// Number of connections to forward, in the order of their creation. Later connections are delayed.
    passed: Arc<AtomicUsize>,
}

impl Relay {
    pub fn to(target: u16) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let (recordings, is_stopped) = (Arc::<Mutex<Vec<Recording>>>::default(), Arc::new(AtomicBool::new(false)));
        let passed = Arc::new(AtomicUsize::new(usize::MAX));
        let (thread_recordings, is_over_in_thread, limit) = (recordings.clone(), is_stopped.clone(), passed.clone());
        thread::spawn(move || {
            for caller in listener.incoming() {
                if is_over_in_thread.load(Ordering::Acquire) {
                    return;
                }
                // If the target is down, the connection is closed.
                let (Ok(caller), Ok(target_stream)) = (caller, TcpStream::connect(("127.0.0.1", target))) else { continue };
                let number = thread_recordings.lock().unwrap().len() / 2;
                for (from, to) in [(&caller, &target_stream), (&target_stream, &caller)] {
                    let (from, to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                    let recording = Recording::default();
                    thread_recordings.lock().unwrap().push(recording.clone());
                    let limit = limit.clone();
                    thread::spawn(move || pass_on(from, to, &recording, || number >= limit.load(Ordering::Acquire)));
                }
            }
        });
        Self { port, recordings, is_stopped, passed }
    }

    /// Makes other nodes reach `node`, which has not started yet, through a relay.
    pub fn to_cluster_port(node: &Node) -> Self {
        let relay = Self::to(node.port + 1);
        let announced = |port: u16| format!("cluster_addr = \"https://127.0.0.1:{port}\"");
        node.configure(&announced(node.port + 1), &announced(relay.port));
        relay
    }

    /// Delays all connections.
    pub fn hold(&self) {
        self.passed.store(0, Ordering::Release);
    }

    /// Forwards all existing connections, and `more` later ones.
    pub fn pass(&self, more: usize) {
        let existing = self.recordings.lock().unwrap().len() / 2;
        self.passed.store(existing.saturating_add(more), Ordering::Release);
    }

    /// Returns the recorded bytes of each direction of each connection.
    pub fn recordings(&self) -> Vec<Vec<u8>> {
        let recordings = self.recordings.lock().unwrap().clone();
        recordings.iter().map(|recording| recording.lock().unwrap().clone()).collect()
    }

    /// Returns the total number of recorded bytes.
    pub fn bytes(&self) -> usize {
        self.recordings.lock().unwrap().iter().map(|recording| recording.lock().unwrap().len()).sum()
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Release);
        drop(TcpStream::connect(("127.0.0.1", self.port)));
    }
}

/// Records bytes before sending them, so that the recording contains everything that the target has received.
fn pass_on(mut from: TcpStream, mut to: TcpStream, recording: &Recording, is_held: impl Fn() -> bool) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(len @ 1..) = from.read(&mut buffer) {
        while is_held() {
            thread::sleep(Duration::from_millis(5));
        }
        recording.lock().unwrap().extend_from_slice(&buffer[..len]);
        if to.write_all(&buffer[..len]).is_err() {
            break;
        }
    }
    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
}

/// Returns the number of TLS records in a recording, whose last record may be incomplete. Other data is an error.
pub fn tls_records(mut bytes: &[u8]) -> Result<usize, String> {
    let mut count = 0;
    while let [kind, major, minor, high, low, rest @ ..] = bytes {
        if !(20..=23).contains(kind) || *major != 3 || *minor > 4 {
            return Err(format!("after {count} records: {:?}", String::from_utf8_lossy(&bytes[..bytes.len().min(64)])));
        }
        count += 1;
        bytes = rest.get(usize::from(*high) << 8 | usize::from(*low)..).unwrap_or_default();
    }
    Ok(count)
}

#[test]
fn tls_records_rejects_other_protocols() {
    assert_eq!(tls_records(&[22, 3, 1, 0, 2, 9, 9, 23, 3, 3, 0, 1, 7, 23, 3, 3]), Ok(2));
    assert!(tls_records(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").is_err());
    assert!(tls_records(&[22, 3, 1, 0, 1, 9, b'G', b'E', b'T', b' ', b'/']).is_err());
}
