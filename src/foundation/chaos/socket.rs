//! Admin socket of a test build: one command line in, one response line out.
//!
//! Commands: `failpoint NAME ACTION`, `clock offset MS`, `dump`. The server creates the dump, which never contains secrets. Clients that
//! can open the socket own the node's data folder anyway. Input is bounded: line length, time to send a line, number of connections.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::clock::{OFFSET_MS_MAX, set_clock_offset_ms};
use super::failpoints::arm;

/// Longest command line.
const LINE_BYTES_MAX: u64 = 256;
/// Open connections. Others wait in the kernel's queue.
const CONNECTIONS_MAX: usize = 8;
/// Idle timeout of a connection.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// Returns the state of this node on one line: positions, Merkle roots, Raft metrics.
pub type DumpFn = Arc<dyn Fn() -> String + Send + Sync>;

/// Serves the socket at `path` until the future is dropped.
///
/// # Errors
/// If the socket cannot be created.
pub async fn serve(path: &Path, dump: DumpFn) -> io::Result<()> {
    // A killed process leaves its socket behind. The lock on the data folder proves that no other process runs.
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
    let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut clients = tokio::task::JoinSet::new();
    loop {
        let permit = connections.clone().acquire_owned().await.expect("the semaphore is never closed");
        let (stream, _) = listener.accept().await?;
        while clients.try_join_next().is_some() {}
        let dump = dump.clone();
        clients.spawn(async move {
            // Clients may disconnect at any time.
            let _ = serve_client(stream, &dump).await;
            drop(permit);
        });
    }
}

async fn serve_client(stream: UnixStream, dump: &DumpFn) -> io::Result<()> {
    let (from, mut to) = stream.into_split();
    let mut from = BufReader::new(from);
    loop {
        let mut line = Vec::new();
        let read = timeout(IDLE_MAX, (&mut from).take(LINE_BYTES_MAX).read_until(b'\n', &mut line)).await;
        let Ok(Ok(1..)) = read else { return Ok(()) };
        if line.pop() != Some(b'\n') {
            return to.write_all(b"error: the line is too long or has no line end\n").await;
        }
        let mut response = run_command(&String::from_utf8_lossy(&line), dump);
        response.push('\n');
        to.write_all(response.as_bytes()).await?;
    }
}

fn run_command(line: &str, dump: &DumpFn) -> String {
    let done = |result: Result<(), String>| result.map_or_else(|error| format!("error: {error}"), |()| "ok".to_owned());
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["failpoint", name, action] => done(action.parse().and_then(|action| arm(name, action))),
        ["clock", "offset", millis] => done(match millis.parse::<i64>() {
            Ok(millis) if millis.abs() <= OFFSET_MS_MAX => {
                set_clock_offset_ms(millis);
                Ok(())
            }
            _ => Err(format!("the offset must be a whole number of milliseconds between -{OFFSET_MS_MAX} and {OFFSET_MS_MAX}")),
        }),
        ["dump"] => dump(),
        _ => "error: unknown command, expected failpoint NAME ACTION, clock offset MS, or dump".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FailpointOutcome, hit};

    async fn send(lines: &[u8]) -> String {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("chaos.sock");
        let socket = path.clone();
        let serving = tokio::spawn(async move { serve(&socket, Arc::new(|| "{\"applied\":7}".to_owned())).await });
        let mut stream = loop {
            match UnixStream::connect(&path).await {
                Ok(stream) => break stream,
                Err(_) => tokio::time::sleep(Duration::from_millis(2)).await,
            }
        };
        stream.write_all(lines).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut responses = String::new();
        stream.read_to_string(&mut responses).await.unwrap();
        serving.abort();
        responses
    }

    #[tokio::test]
    async fn each_command_gets_one_response_line() {
        let responses =
            send(b"dump\nfailpoint test.socket error\nfailpoint nowhere kill\nfailpoint test.socket explode\nclock offset 1e9\n").await;
        let lines: Vec<&str> = responses.lines().collect();
        assert_eq!(lines[..2], ["{\"applied\":7}", "ok"]);
        assert!(lines[2..].iter().all(|line| line.starts_with("error: ")), "{lines:?}");
        assert_eq!((lines.len(), hit("test.socket")), (5, FailpointOutcome::Fail));
    }

    #[tokio::test]
    async fn a_line_without_an_end_is_rejected() {
        assert_eq!(send(&[b'x'; 4096]).await, "error: the line is too long or has no line end\n");
        assert_eq!(send(b"dump").await, "error: the line is too long or has no line end\n");
    }
}
