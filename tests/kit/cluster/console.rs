//! A server that is started with arguments and observed through its output, as in a terminal. The system chooses the ports.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::Value;
use tempfile::NamedTempFile;

use super::{Process, TIMEOUT, program};
use crate::{WithoutCloud, wait_for};

/// A running server, stopped on drop.
pub struct Server {
    process: Process,
    /// Address such as `127.0.0.1:port`.
    pub address: String,
    lines: Vec<String>,
    /// Thread that reads standard output until it is closed.
    reader: Option<JoinHandle<()>>,
    is_read: Arc<AtomicBool>,
    _log: NamedTempFile,
}

/// An HTTP response.
#[derive(Debug)]
pub struct HttpResponse {
    pub status: u16,
    /// Header names are in lower case.
    pub headers: Vec<(String, String)>,
    /// Parsed body, or `null` if it is not JSON.
    pub json: Value,
    /// Body as text.
    pub text: String,
}

impl HttpResponse {
    /// Returns the value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }
}

impl Server {
    /// Starts `coffer server` with `args` and waits for the message that it has started.
    pub fn start(args: &[&str], home: &Path) -> Self {
        Self::start_as(args, home, |_| {})
    }

    /// Starts a development server whose root token is `root`.
    pub fn dev(home: &Path) -> Self {
        Self::start(&["-dev", "-dev-root-token-id=root", "-dev-listen-address=127.0.0.1:0", "-log-level=warn"], home)
    }

    /// Starts a process after `change` has modified its command.
    pub fn start_as(args: &[&str], home: &Path, change: impl FnOnce(&mut Command)) -> Self {
        let last = if args.contains(&"-dev") { "Development mode should NOT" } else { "==> Vault server started!" };
        Self::start_until(last, args, home, change)
    }

    /// Starts a process and waits for a line that starts with `expected_line`.
    pub fn start_until(expected_line: &str, args: &[&str], home: &Path, change: impl FnOnce(&mut Command)) -> Self {
        let log = NamedTempFile::new().unwrap();
        let mut process = Process::new(log.path().to_owned());
        let mut command = process.command(&program());
        command.arg("server").args(args).env_clear().without_cloud().env("HOME", home).env("TMPDIR", home).stdout(Stdio::piped());
        change(&mut command);
        process.start(&mut command);
        let stdout = process.take_stdout().expect("stdout is piped");
        let (sender, receiver) = mpsc::channel();
        let is_read = Arc::new(AtomicBool::new(true));
        let keeps_reading = is_read.clone();
        let reader = std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if !keeps_reading.load(Ordering::SeqCst) || sender.send(line).is_err() {
                    break;
                }
            }
        });
        let deadline = Instant::now() + TIMEOUT;
        let mut lines: Vec<String> = Vec::new();
        while !lines.last().is_some_and(|line| line.starts_with(expected_line)) {
            match receiver.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(line) => lines.push(line),
                Err(_) => panic!("the server did not start: {lines:#?}"),
            }
        }
        std::thread::spawn(move || for _ in receiver {});
        let url = lines.iter().find_map(|line| line.trim().strip_prefix("Api Address: ")).expect("the server prints its address");
        let address = url.split_once("://").expect("the address is a URL").1.to_owned();
        Self { process, address, lines, reader: Some(reader), is_read, _log: log }
    }

    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Closes standard output, as `| head` does. Causes another log line, because the thread notices that only when reading.
    pub fn close_stdout(&mut self) {
        self.is_read.store(false, Ordering::SeqCst);
        self.signal(Signal::SIGHUP);
        self.reader.take().expect("standard output is open").join().expect("reading ends");
    }

    /// Returns the rest of the line that starts with `start`.
    pub fn printed(&self, start: &str) -> &str {
        self.lines.iter().find_map(|line| line.trim().strip_prefix(start)).expect("the server prints this line").trim()
    }

    /// Sends a request as it is, so that it may be invalid.
    pub fn call(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> HttpResponse {
        let mut stream = TcpStream::connect(&self.address).expect("the server listens");
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout can be set");
        let mut head =
            format!("{method} {path} HTTP/1.1\r\nhost: {}\r\nconnection: close\r\ncontent-length: {}\r\n", self.address, body.len());
        for (name, value) in headers {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        head.push_str("\r\n");
        stream.write_all(head.as_bytes()).expect("the server reads the request");
        // A server may reject a body and close the connection before everything is sent. The response is still valid.
        let _ = stream.write_all(body);
        let mut bytes = Vec::new();
        let _ = stream.read_to_end(&mut bytes);
        read(&bytes)
    }

    /// Sends a request with a token and a JSON body.
    pub fn json(&self, method: &str, path: &str, token: &str, body: &Value) -> HttpResponse {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.call(method, path, &[("x-vault-token", token)], body.as_bytes())
    }

    /// Sends SIGTERM and waits for the exit. Returns whether it was successful.
    pub fn end(mut self) -> bool {
        self.signal(Signal::SIGTERM);
        wait_for("the server exits", Duration::from_secs(20), || self.process.try_wait()).is_ok_and(|status| status.success())
    }
}

fn read(bytes: &[u8]) -> HttpResponse {
    let text = String::from_utf8_lossy(bytes);
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
    let mut lines = head.lines();
    let status = lines.next().and_then(|line| line.split(' ').nth(1)).and_then(|code| code.parse().ok()).unwrap_or(0);
    let headers =
        lines.filter_map(|line| line.split_once(": ")).map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned())).collect();
    HttpResponse { status, headers, json: serde_json::from_str(body).unwrap_or(Value::Null), text: body.to_owned() }
}
