//! Thread pool for attempts. It grows to the largest number of concurrent ones, so an attempt never waits for one that hangs.

use std::io;
use std::sync::mpsc::{self, SendError, Sender};

use parking_lot::Mutex;

type Job = Box<dyn FnOnce() + Send>;

static IDLE: Mutex<Vec<Sender<Job>>> = Mutex::new(Vec::new());

/// Starts `job` on an idle thread, or on a new one.
pub(super) fn spawn(job: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let idle = IDLE.lock().pop();
    let thread = idle.map_or_else(start_thread, Ok)?;
    thread.send(Box::new(job)).map_err(|SendError(_)| io::Error::other("the thread has stopped"))
}

fn start_thread() -> io::Result<Sender<Job>> {
    let (sender, jobs) = mpsc::channel::<Job>();
    let own = sender.clone();
    std::thread::Builder::new().spawn(move || {
        for job in jobs {
            job();
            IDLE.lock().push(own.clone());
        }
    })?;
    Ok(sender)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_runs_while_earlier_ones_hang() {
        let (done, finished) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let first = done.clone();
        spawn(move || first.send(released.recv().map_or("first", |()| "released")).unwrap()).unwrap();
        spawn(move || done.send("second").unwrap()).unwrap();
        assert_eq!(finished.recv().unwrap(), "second");
        drop(release);
        assert_eq!(finished.recv().unwrap(), "first");
    }
}
