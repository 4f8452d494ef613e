//! A child process. Its id is written to a list, so that `clean` finds it after a crash of the harness.
//!
//! Signals are sent to child processes only. `clean` also compares the start time, because process ids are reused. Not here: the meaning of
//! the process (`node`).

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, PoisonError};

use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;

use super::netns::Namespace;

/// Held from the start of a process until its id is written. [`end_all`] never releases it, so that no other process is started.
static STARTING: Mutex<()> = Mutex::new(());

/// A child process.
#[derive(Debug)]
pub struct Process {
    child: Child,
    is_paused: bool,
}

/// Arguments for a start.
#[derive(Clone, Debug)]
pub struct Start {
    /// The program.
    pub program: PathBuf,
    /// Arguments of the program.
    pub args: Vec<String>,
    /// Environment variables, in addition to `PATH` and `HOME`.
    pub env: Vec<(String, String)>,
    /// File to which the output is appended.
    pub log: PathBuf,
    /// List of the run's processes.
    pub list: PathBuf,
}

impl Process {
    /// Starts a child inside `namespace`.
    ///
    /// # Errors
    /// If the program or the log cannot be opened.
    pub fn start(start: &Start, namespace: &Namespace) -> Result<Self, String> {
        let named = |what: &Path, error: std::io::Error| format!("{}: {error}", what.display());
        let log = OpenOptions::new().create(true).append(true).open(&start.log).map_err(|error| named(&start.log, error))?;
        let copy = log.try_clone().map_err(|error| named(&start.log, error))?;
        let mut command = Command::new(&start.program);
        command.args(&start.args).env_clear().env("PATH", "/usr/bin:/bin").env("HOME", "/nonexistent");
        command.envs(start.env.iter().map(|(name, value)| (name, value)));
        command.stdin(Stdio::null()).stdout(log).stderr(copy);
        let _starting = STARTING.lock().unwrap_or_else(PoisonError::into_inner);
        // A child inherits the network of the thread that starts it.
        let child = namespace.run(|| command.spawn()).map_err(|error| named(&start.program, error))?;
        write_down(&start.list, child.id())?;
        Ok(Self { child, is_paused: false })
    }

    /// Process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Reports whether the process is paused.
    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Sends SIGKILL and waits for the end.
    pub fn kill(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) {
        self.signal(Signal::SIGTERM);
    }

    /// Sends SIGSTOP, and waits until all threads have stopped.
    pub fn pause(&mut self) {
        if self.ended().is_none() {
            self.is_paused = stop(&self.child).is_ok();
        }
    }

    /// Sends SIGCONT.
    pub fn resume(&mut self) {
        self.signal(Signal::SIGCONT);
        self.is_paused = false;
    }

    /// Exit status, if the process has ended.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    fn signal(&self, signal: Signal) {
        if let Ok(pid) = i32::try_from(self.child.id()) {
            // The process has not been waited for, so its id is not reused yet.
            let _ = kill(Pid::from_raw(pid), signal);
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Sends SIGSTOP to a child that nobody has waited for. Returns when all its threads have stopped, which each does on its next turn.
///
/// # Errors
/// If the child has ended. Its exit status remains available.
pub fn stop(child: &Child) -> Result<(), String> {
    let pid = Pid::from_raw(child.id().cast_signed());
    kill(pid, Signal::SIGSTOP).map_err(|error| format!("stop process {pid}: {error}"))?;
    match waitid(Id::Pid(pid), WaitPidFlag::WSTOPPED | WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT) {
        Ok(WaitStatus::Stopped(..)) => Ok(()),
        other => Err(format!("process {pid} has not stopped: {other:?}")),
    }
}

/// Start time of a running process, in clock ticks after boot. Together with the process id, it identifies a process uniquely.
pub fn start_time(pid: u32) -> Option<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name of the program may contain spaces and parentheses, the later fields do not.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    // A zombie process keeps its id until its parent waits for it.
    let is_running = fields.next()? != "Z";
    is_running.then(|| fields.nth(18)?.parse().ok())?
}

/// Appends a process to the list.
///
/// # Errors
/// If the list cannot be written.
pub fn write_down(list: &Path, pid: u32) -> Result<(), String> {
    let line = format!("{pid} {}\n", start_time(pid).unwrap_or_default());
    let file = OpenOptions::new().create(true).append(true).open(list);
    file.and_then(|mut file| file.write_all(line.as_bytes())).map_err(|error| format!("{}: {error}", list.display()))
}

/// Returns the running processes of a list, except for this one.
pub fn listed(list: &Path) -> Vec<Pid> {
    let text = fs::read_to_string(list).unwrap_or_default();
    let running = text.lines().filter_map(|line| {
        let (pid, start) = line.split_once(' ')?;
        let (pid, start) = (pid.parse::<u32>().ok()?, start.parse::<u64>().ok()?);
        let is_it = pid != std::process::id() && start_time(pid) == Some(start);
        is_it.then(|| i32::try_from(pid).ok().map(Pid::from_raw))?
    });
    running.collect()
}

/// Kills the running processes of a list. Returns their number.
pub fn kill_listed(list: &Path) -> usize {
    listed(list).into_iter().filter(|pid| kill(*pid, Signal::SIGKILL).is_ok()).count()
}

/// Kills all processes of this run, and prevents further starts.
pub fn end_all(list: &Path) -> usize {
    std::mem::forget(STARTING.lock().unwrap_or_else(PoisonError::into_inner));
    kill_listed(list)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_waits_for_the_process_and_keeps_its_exit_status() {
        let mut child = Command::new("sleep").arg("600").spawn().unwrap();
        stop(&child).unwrap();
        let status = fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap();
        child.kill().unwrap();
        assert!(status.contains("T (stopped)"), "{status}");
        while start_time(child.id()).is_some() {
            std::thread::yield_now();
        }
        assert!(stop(&child).unwrap_err().contains("SIGKILL"));
        assert!(!child.wait().unwrap().success());
    }

    #[test]
    fn only_a_process_with_the_right_start_time_is_killed() {
        let folder = tempfile::tempdir().unwrap();
        let list = folder.path().join("processes");
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        let start = start_time(child.id()).unwrap();
        fs::write(&list, format!("{} {}\n", child.id(), start + 1)).unwrap();
        assert_eq!(kill_listed(&list), 0);
        assert!(child.try_wait().unwrap().is_none());
        write_down(&list, child.id()).unwrap();
        assert_eq!(kill_listed(&list), 1);
        while start_time(child.id()).is_some() {
            std::thread::yield_now();
        }
        assert_eq!(listed(&list), [], "nobody has waited for it yet, and it has ended");
        assert!(!child.wait().unwrap().success());
    }
}
