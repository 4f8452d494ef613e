//! Supervises a process with secrets in its environment: starts it once all are available, and restarts it when one changes. The agent exits
//! with the code of the process.

use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::config::Exec;
use super::render::Variables;

/// Time limit for a graceful exit.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// Runs until the process exits or `stop` is signalled. Returns the exit code.
///
/// # Errors
/// If the process cannot be started.
pub async fn run(exec: Exec, mut variables: watch::Receiver<Option<Variables>>, stop: CancellationToken) -> Result<u8, String> {
    let initial = tokio::select! {
        () = stop.cancelled() => return Ok(0),
        initial = variables.wait_for(Option::is_some) => initial.ok().and_then(|initial| initial.clone()),
    };
    let mut child = start(&exec, &initial.unwrap_or_default())?;
    loop {
        tokio::select! {
            ended = child.wait() => return ended.map(code_of).map_err(|error| error.to_string()),
            () = stop.cancelled() => return Ok(end(&mut child, exec.stop_signal).await.map_or(0, code_of)),
            Ok(()) = variables.changed(), if exec.restarts => {
                let fresh = variables.borrow_and_update().clone().unwrap_or_default();
                tracing::info!("a secret has changed, restarting the process");
                end(&mut child, exec.stop_signal).await;
                child = start(&exec, &fresh)?;
            }
        }
    }
}

fn start(exec: &Exec, variables: &Variables) -> Result<Child, String> {
    let (program, arguments) = exec.words.split_first().ok_or("exec has no command")?;
    let (stdout, stderr) = (output(exec.stdout.as_deref())?, output(exec.stderr.as_deref())?);
    let child = Command::new(program).args(arguments).envs(variables).stdout(stdout).stderr(stderr).kill_on_drop(true).spawn();
    child.map_err(|error| format!("cannot start {program}: {error}"))
}

fn output(path: Option<&Path>) -> Result<Stdio, String> {
    let Some(path) = path else { return Ok(Stdio::inherit()) };
    let file = OpenOptions::new().append(true).create(true).mode(0o644).open(path);
    file.map(Stdio::from).map_err(|error| format!("cannot open {}: {error}", path.display()))
}

/// Stops a process: sends the signal, and kills it at the time limit.
async fn end(child: &mut Child, signal: Signal) -> Option<ExitStatus> {
    if let Some(id) = child.id().and_then(|id| i32::try_from(id).ok()) {
        // The process may have just exited.
        let _ = kill(Pid::from_raw(id), signal);
    }
    match tokio::time::timeout(PATIENCE, child.wait()).await {
        Ok(status) => status.ok(),
        Err(_) => {
            tracing::warn!("the process did not exit in time and was killed");
            let _ = child.kill().await;
            None
        }
    }
}

/// Returns the exit code that a shell would report.
fn code_of(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal)).unwrap_or(1);
    u8::try_from(code).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_process_is_restarted_and_its_exit_code_is_returned() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("log");
        let script = "echo $SECRET; [ $SECRET = c ] && exit 7; exec sleep 60".to_owned();
        let exec = Exec {
            words: vec!["/bin/sh".into(), "-c".into(), script],
            restarts: true,
            stop_signal: Signal::SIGTERM,
            stdout: Some(log.clone()),
            stderr: None,
        };
        let (sender, receiver) = watch::channel(None);
        let running = tokio::spawn(run(exec, receiver, CancellationToken::new()));
        let mut seen = String::new();
        for secret in ["a", "b", "c"] {
            sender.send_replace(Some(Variables::from([("SECRET".to_owned(), secret.to_owned())])));
            seen.push_str(&format!("{secret}\n"));
            while std::fs::read_to_string(&log).unwrap_or_default() != seen {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        assert_eq!(running.await.unwrap(), Ok(7));
    }
}
