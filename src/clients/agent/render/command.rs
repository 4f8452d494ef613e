//! Runs the command of a template after a change, with a time limit.

use std::process::Stdio;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use crate::config::Command;

/// Runs a command and waits for it.
///
/// # Errors
/// If the command cannot be started, fails, or exceeds its time limit. Then its process group is killed.
pub async fn run(command: &Command) -> Result<(), String> {
    let (program, arguments) = command.words.split_first().ok_or("it is empty")?;
    let mut running = tokio::process::Command::new(program);
    // An own process group, to kill the children of a shell too.
    running.args(arguments).stdin(Stdio::null()).process_group(0);
    let mut child = running.spawn().map_err(|error| error.to_string())?;
    let group = child.id().and_then(|id| i32::try_from(id).ok());
    match tokio::time::timeout(command.timeout, child.wait()).await {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(Ok(status)) => Err(status.to_string()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => {
            if let Some(group) = group {
                // The process may have just exited.
                let _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
            }
            let _ = child.wait().await;
            Err(format!("timed out after {:?}", command.timeout))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    #[tokio::test]
    async fn commands_succeed_fail_or_time_out() {
        let run_for = async |line: &str, millis| {
            let words = ["/bin/sh", "-c", line].map(str::to_owned).to_vec();
            run(&Command { words, timeout: Duration::from_millis(millis) }).await
        };
        assert_eq!(run_for("true", 60_000).await, Ok(()));
        assert_eq!(run_for("exit 3", 60_000).await, Err("exit status: 3".to_owned()));
        let begun = Instant::now();
        assert_eq!(run_for("sleep 60; true", 100).await, Err("timed out after 100ms".to_owned()));
        assert!(begun.elapsed() < Duration::from_secs(30));
    }
}
