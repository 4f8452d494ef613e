//! Network namespaces, and threads that work inside them.
//!
//! A namespace has neither a name nor a file. It exists as long as a process uses it, so a killed run leaves none. Not here: devices
//! (`link`), the connections between namespaces (`switch`).

use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use nix::sched::{CloneFlags, setns, unshare};

/// A network namespace with a loopback device.
#[derive(Clone, Debug)]
pub struct Namespace {
    file: Arc<File>,
}

impl Namespace {
    /// Creates a namespace. The calling thread does not enter it.
    ///
    /// # Errors
    /// Without permission to create namespaces (root, or `CAP_SYS_ADMIN`), or on a kernel without them.
    pub fn new() -> Result<Self, String> {
        let made = std::thread::spawn(|| {
            unshare(CloneFlags::CLONE_NEWNET).map_err(|error| format!("make a network namespace: {error}"))?;
            command("ip", &["link", "set", "lo", "up"])?;
            let file = File::open("/proc/thread-self/ns/net").map_err(|error| format!("open the new namespace: {error}"))?;
            Ok(Self { file: Arc::new(file) })
        });
        made.join().unwrap_or_else(|_| Err("make a network namespace: the thread panicked".to_owned()))
    }

    /// Runs `work` on a new thread inside the namespace. The sockets and processes that it creates stay there.
    ///
    /// # Panics
    /// If `work` panics.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let inside = || {
            self.enter().expect("a namespace that is held open can be entered");
            work()
        };
        std::thread::scope(|scope| scope.spawn(inside).join().expect("work inside a namespace does not panic"))
    }

    /// Returns the path by which other processes enter the namespace while this one runs.
    pub fn path(&self) -> PathBuf {
        format!("/proc/{}/fd/{}", std::process::id(), self.file.as_raw_fd()).into()
    }

    /// Moves the calling thread into the namespace permanently.
    ///
    /// # Errors
    /// If the kernel rejects the call.
    pub fn enter(&self) -> Result<(), String> {
        setns(self.file.as_ref(), CloneFlags::CLONE_NEWNET).map_err(|error| format!("enter a network namespace: {error}"))
    }
}

/// Moves this process to an isolated network and to private mounts. To be called before threads are started.
///
/// # Errors
/// If permissions are missing.
pub fn leave_the_world() -> Result<(), String> {
    if !nix::unistd::geteuid().is_root() {
        return Err("the harness makes network namespaces and TUN devices, and needs to be root for that".to_owned());
    }
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).map_err(|error| format!("leave the network and mounts: {error}"))?;
    let flags = nix::mount::MsFlags::MS_REC | nix::mount::MsFlags::MS_PRIVATE;
    nix::mount::mount(None::<&str>, "/", None::<&str>, flags, None::<&str>).map_err(|error| format!("make mounts private: {error}"))?;
    command("ip", &["link", "set", "lo", "up"])
}

/// Runs a command until it ends.
///
/// # Errors
/// With its output, if it fails.
pub fn command(program: &str, args: &[&str]) -> Result<(), String> {
    let output = Command::new(program).args(args).output().map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("{program} {}: {}", args.join(" "), String::from_utf8_lossy(&output.stderr).trim()))
}
