//! A server's process, which can be killed and started again, and never outlives its owner.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::thread;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::Mutex;

/// Lines of a log that errors show.
const TAIL_LINES: usize = 15;

/// Process ids for [`Process::kill_all`].
static RUNNING: Mutex<Vec<Pid>> = Mutex::new(Vec::new());

pub struct Process {
    log: PathBuf,
    child: Option<Child>,
}

impl Process {
    /// Creates a process without starting it.
    pub fn new(log: PathBuf) -> Self {
        Self { log, child: None }
    }

    /// Creates a command that appends its output to the log.
    pub fn command(&self, program: &Path) -> Command {
        let log = File::options().create(true).append(true).open(&self.log).unwrap();
        // Other threads may exit before their servers.
        let mut command = if thread::current().name() == Some("main") { tied(program) } else { Command::new(program) };
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        command
    }

    /// Runs a command of [`Self::command`].
    #[track_caller]
    pub fn start(&mut self, command: &mut Command) {
        assert!(self.child.is_none(), "the process of {} is running", self.log.display());
        let child = command.spawn().unwrap_or_else(|error| panic!("failed to start {}: {error}", command.get_program().display()));
        RUNNING.lock().push(pid_of(&child));
        self.child = Some(child);
    }

    /// Returns the process id, until the exit has been observed.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    pub fn signal(&self, signal: Signal) {
        if let Some(child) = &self.child {
            kill(pid_of(child), signal).unwrap();
        }
    }

    /// Returns the exit status, if the process has exited since the last call.
    pub fn try_wait(&mut self) -> Option<ExitStatus> {
        self.child.as_mut()?.try_wait().unwrap()?;
        self.wait()
    }

    /// Waits for the exit. Returns `None` if the process doesn't run.
    pub fn wait(&mut self) -> Option<ExitStatus> {
        let mut child = self.child.take()?;
        let status = child.wait().unwrap();
        RUNNING.lock().retain(|pid| *pid != pid_of(&child));
        Some(status)
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self) {
        self.signal(Signal::SIGKILL);
        self.wait();
    }

    /// Kills all processes, for a program that exits without unwinding.
    pub fn kill_all() {
        for pid in RUNNING.lock().iter() {
            let _ = kill(*pid, Signal::SIGKILL);
        }
    }

    pub fn log_path(&self) -> &Path {
        &self.log
    }

    /// Returns the last lines of the log.
    pub fn log_tail(&self) -> String {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
    }

    pub(super) fn take_stdout(&mut self) -> Option<ChildStdout> {
        self.child.as_mut()?.stdout.take()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            eprintln!("--- {}\n{}", self.log.display(), self.log_tail());
        }
    }
}

fn pid_of(child: &Child) -> Pid {
    Pid::from_raw(child.id().cast_signed())
}

/// Creates a command whose process is killed when the thread that starts it exits, also in a crash. That needs `setpriv` of util-linux.
pub fn tied(program: &Path) -> Command {
    const ARGS: [&str; 3] = ["--pdeathsig", "KILL", "--"];
    static HAS_SETPRIV: LazyLock<bool> =
        LazyLock::new(|| Command::new("setpriv").args(ARGS).arg("true").status().is_ok_and(|status| status.success()));
    if !*HAS_SETPRIV {
        return Command::new(program);
    }
    let mut command = Command::new("setpriv");
    command.args(ARGS).arg(program);
    command
}
