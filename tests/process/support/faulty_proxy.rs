//! An HTTP proxy that forwards all requests to one storage, and adds the faults that a test has queued.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;

pub enum Fault {
    /// Responds with this status and code, instead of the storage.
    Error(u16, &'static str),
    /// Closes the connection after this number of bytes of the storage's response.
    CutAfter(u64),
}

type Faults = Arc<Mutex<VecDeque<(&'static str, Fault)>>>;

pub struct FaultyProxy {
    pub url: String,
    faults: Faults,
}

impl FaultyProxy {
    /// Serves until the test's process ends.
    pub fn to(storage: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = Self { url: format!("http://{}", listener.local_addr().unwrap()), faults: Faults::default() };
        let (storage, faults) = (storage.to_owned(), proxy.faults.clone());
        thread::spawn(move || listener.incoming().flatten().for_each(|client| drop(forward(&client, &storage, &faults))));
        proxy
    }

    /// Queues a fault for the next request whose first line has all `words`.
    pub fn add(&self, words: &'static str, fault: Fault) {
        self.faults.lock().push_back((words, fault));
    }

    /// Reports whether all faults have occurred.
    pub fn is_done(&self) -> bool {
        self.faults.lock().is_empty()
    }
}

fn forward(mut client: &TcpStream, storage: &str, faults: &Faults) -> io::Result<()> {
    let (mut reader, mut head, mut body) = (BufReader::new(client), String::new(), Vec::new());
    while reader.read_line(&mut head)? > "\r\n".len() {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    reader.take(length.unwrap_or(0)).read_to_end(&mut body)?;
    let line = head.lines().next().unwrap_or_default();
    let fault = faults.lock().pop_front_if(|(words, _)| words.split(' ').all(|word| line.contains(word)));
    let limit = match fault {
        Some((_, Fault::Error(status, code))) => {
            let body = format!("<Error><Code>{code}</Code></Error>");
            return write!(client, "HTTP/1.1 {status} Fault\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        }
        Some((_, Fault::CutAfter(bytes))) => bytes,
        None => u64::MAX,
    };
    let (mut storage, mut response) = (TcpStream::connect(storage)?, Vec::new());
    let head = head.replacen("http://s3.corp.test", "", 1);
    storage.write_all(&[head.trim_end().as_bytes(), b"\r\nconnection: close\r\n\r\n", &body].concat())?;
    storage.read_to_end(&mut response)?;
    io::copy(&mut response.as_slice().take(limit), &mut client).map(drop)
}
