//! Standard output. Output is part of a command's work, so a failed write fails the command.
//!
//! A closed pipe (`| head`) is no failure, unless the output has a secret that the server returns only once.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;

use parking_lot::Mutex;

use super::screen;
use crate::failure::Failure;

/// Standard output of one command.
#[derive(Default)]
pub struct Stdout(Mutex<State>);

#[derive(Default)]
struct State {
    /// The first error. Nothing is written after it, so the output has no gap.
    error: Option<io::Error>,
    has_written: bool,
    has_one_time_secret: bool,
}

impl Stdout {
    /// Writes `text` at once, so that a reader that needs only its first line can't interrupt it.
    pub fn write(&self, text: &str) {
        let mut state = self.0.lock();
        if state.error.is_none() && !text.is_empty() {
            state.error = state.write(screen::out(text).as_bytes()).err();
        }
    }

    /// Declares that the output has a secret that can't be read again.
    pub fn expect_one_time_secret(&self) {
        self.0.lock().has_one_time_secret = true;
    }

    /// Reports whether all writes have succeeded.
    pub fn is_open(&self) -> bool {
        self.0.lock().error.is_none()
    }

    /// Reports whether any byte was written.
    pub fn has_written(&self) -> bool {
        self.0.lock().has_written
    }

    /// Checks that the output has arrived. A file with a one-time secret is synced to disk.
    pub fn check(&self) -> Result<(), Failure> {
        let mut state = self.0.lock();
        if state.error.is_none() && state.has_one_time_secret {
            state.error = sync().err();
        }
        match &state.error {
            Some(error) if state.has_one_time_secret || error.kind() != ErrorKind::BrokenPipe => {
                Err(Failure::local(format!("Error writing to standard output: {error}")))
            }
            _ => Ok(()),
        }
    }
}

impl State {
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut file = open()?;
        let count = file.write(bytes)?;
        self.has_written = true;
        file.write_all(&bytes[count..])
    }
}

/// [`io::Stdout`] would split writes at line ends, and ignore a descriptor that is not writable.
fn open() -> io::Result<File> {
    io::stdout().as_fd().try_clone_to_owned().map(File::from)
}

fn sync() -> io::Result<()> {
    let file = open()?;
    if file.metadata()?.is_file() { file.sync_all() } else { Ok(()) }
}
