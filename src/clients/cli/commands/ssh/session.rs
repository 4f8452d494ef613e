//! Runs OpenSSH with temporary files.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

use crate::failure::{Ending, Failure, Outcome};
use coffer_types::Secret;

/// Exit code of `sshpass` for an unknown host key.
const HOST_IS_UNKNOWN: u8 = 6;

/// Arguments and files of an OpenSSH process.
pub struct Session {
    program: String,
    options: Vec<String>,
    folder: PathBuf,
}

impl Session {
    /// Creates a session that runs `program`.
    ///
    /// # Errors
    /// If no private temporary folder can be created.
    pub fn new(program: &str) -> Result<Self, Failure> {
        let folder = std::env::temp_dir().join(format!("coffer-ssh-{}", uuid::Uuid::new_v4()));
        let created = DirBuilder::new().mode(0o700).create(&folder);
        created.map_err(|error| Failure::local(format!("cannot make {}: {error}", folder.display())))?;
        Ok(Self { program: program.to_owned(), options: Vec::new(), folder })
    }

    /// Sets the key file.
    pub fn identity(&mut self, path: &Path) {
        self.options.extend(["-i".to_owned(), path.display().to_string()]);
    }

    /// Adds an option. OpenSSH uses the first value of an option.
    pub fn option(&mut self, name: &str, value: &str) {
        self.options.extend(["-o".to_owned(), format!("{name}={value}")]);
    }

    /// Adds an option with the path of a new file that contains `text`.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn file(&mut self, option: &str, text: &str) -> Result<(), Failure> {
        let path = self.folder.join(option);
        let written = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
        let written = written.and_then(|mut file| file.write_all(text.as_bytes()));
        written.map_err(|error| Failure::local(format!("cannot write {}: {error}", path.display())))?;
        self.option(option, &format!("\"{}\"", path.display()));
        Ok(())
    }

    /// Runs the program and returns its exit code. `sshpass` enters the password, or the user if it is not installed.
    ///
    /// # Errors
    /// If the program cannot be started.
    pub fn run(&self, args: &[String], password: Option<&Secret<String>>) -> Outcome {
        let args: Vec<&String> = self.options.iter().chain(args).collect();
        if let Some(password) = password {
            let mut typed = Command::new("sshpass");
            typed.env("SSHPASS", password.expose()).arg("-e").arg(&self.program).args(&args);
            match wait(&mut typed) {
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    let _ =
                        writeln!(io::stderr(), "sshpass is not installed, so enter this one-time password yourself: {}", password.expose());
                }
                exit => {
                    let code = self.code(exit)?;
                    if code == HOST_IS_UNKNOWN {
                        let _ = writeln!(
                            io::stderr(),
                            "sshpass exited with code 6 because the host key is unknown: log in with ssh once, or use -strict-host-key-checking"
                        );
                    }
                    return Ok(Ending::Verdict(code));
                }
            }
        }
        self.code(wait(Command::new(&self.program).args(&args))).map(Ending::Verdict)
    }

    fn code(&self, exit: io::Result<ExitStatus>) -> Result<u8, Failure> {
        let exit = exit.map_err(|error| Failure::remote(format!("failed to run {}: {error}", self.program)))?;
        let code = exit.code().or_else(|| exit.signal().map(|signal| 128 + signal));
        Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // If this fails, only the user can read the files, and the certificate expires.
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// Waits for a program to exit. Handles signals until then, because the files must be removed afterwards.
fn wait(command: &mut Command) -> io::Result<ExitStatus> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        // The terminal sends these signals to the program too.
        let _ignored = [signal(SignalKind::interrupt())?, signal(SignalKind::quit())?];
        let (mut end, mut hangup) = (signal(SignalKind::terminate())?, signal(SignalKind::hangup())?);
        let mut child = command.spawn()?;
        loop {
            tokio::select! {
                exit = child.wait() => return exit,
                _ = end.recv() => {}
                _ = hangup.recv() => {}
            }
            if let Some(id) = child.id().and_then(|id| i32::try_from(id).ok()) {
                // The program may have exited.
                let _ = kill(Pid::from_raw(id), Signal::SIGTERM);
            }
        }
    })
}
