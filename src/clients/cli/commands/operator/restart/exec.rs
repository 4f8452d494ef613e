//! The operator's command that restarts one node.

use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{Method, Target};
use crate::failure::Failure;

const PLACEHOLDERS: [&str; 4] = ["{host}", "{address}", "{node}", "{site}"];
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct RestartCommand(String);

impl RestartCommand {
    pub fn parse(text: &str) -> Result<Self, Failure> {
        if PLACEHOLDERS.iter().any(|placeholder| text.contains(placeholder)) {
            return Ok(Self(text.to_owned()));
        }
        Err(Failure::local(format!("-exec must name the node, with one of {}", PLACEHOLDERS.join(", "))))
    }

    /// The values need no quotes, so a placeholder works inside and outside of them.
    fn script(&self, target: &Target) -> String {
        values_of(target).into_iter().fold(self.0.clone(), |script, (placeholder, value)| script.replace(placeholder, value))
    }
}

impl Method for RestartCommand {
    /// Checks the names that a server has chosen. `ssh` would pass them to a second shell.
    fn check(&self, target: &Target) -> Result<(), Failure> {
        for (placeholder, name) in values_of(target) {
            let marks: &[u8] = if ["{host}", "{address}"].contains(&placeholder) { b"-._:/[]" } else { b"-._" };
            let is_plain = !name.starts_with('-') && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || marks.contains(&byte));
            if self.0.contains(placeholder) && !is_plain {
                return Err(Failure::local(format!("{name:?} is not safe as {placeholder}: use {{host}} in -exec")));
            }
        }
        Ok(())
    }

    fn run(&self, target: &Target, timeout: Duration) -> Result<(), Failure> {
        self.check(target)?;
        let failed = |reason: &dyn std::fmt::Display| Failure::remote(format!("Stopped. The command for {target} has failed: {reason}"));
        let mut child = Command::new("sh")
            .args(["-c", &self.script(target)])
            .stdin(Stdio::null())
            .stdout(std::io::stderr())
            .spawn()
            .map_err(|error| failed(&error))?;
        let deadline = Instant::now() + timeout;
        loop {
            match child.try_wait().map_err(|error| failed(&error))? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => return Err(failed(&status)),
                None if Instant::now() >= deadline => {
                    kill_tree(child.id()).and(child.kill()).and_then(|()| child.wait()).map_err(|error| failed(&error))?;
                    return Err(failed(&"it has not ended within -timeout"));
                }
                None => sleep(POLL_INTERVAL),
            }
        }
    }
}

fn values_of(target: &Target) -> impl IntoIterator<Item = (&'static str, &str)> {
    PLACEHOLDERS.into_iter().zip([host_of(&target.url), &target.url, &target.node, &target.site])
}

/// Kills `root` with its descendants. A process group of its own would cut `ssh` off from the terminal.
fn kill_tree(root: u32) -> std::io::Result<()> {
    let table = String::from_utf8_lossy(&Command::new("ps").args(["-A", "-o", "pid=", "-o", "ppid="]).output()?.stdout).into_owned();
    let parse = |line: &str| line.trim().split_once(' ').and_then(|(id, parent)| id.parse().ok().zip(parent.trim().parse::<i32>().ok()));
    let processes = Vec::from_iter(table.lines().filter_map(parse));
    let mut left = vec![root.cast_signed()];
    while let Some(id) = left.pop() {
        // The process may have ended by itself.
        let _ = kill(Pid::from_raw(id), Signal::SIGKILL);
        left.extend(processes.iter().filter(|(_, parent)| *parent == id).map(|(child, _)| child));
    }
    Ok(())
}

fn host_of(url: &str) -> &str {
    let authority = url.split('/').nth(2).unwrap_or(url);
    let host = match authority.strip_prefix('[') {
        Some(bracketed) => bracketed.split(']').next(),
        None => authority.split(':').next(),
    };
    host.unwrap_or(authority)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(node: &str) -> Target {
        Target { site: "eu".into(), node: node.into(), url: "https://[::1]:8200".into(), release: Vec::new() }
    }

    #[test]
    fn placeholders_become_arguments() {
        let command = RestartCommand::parse("test {site}/{node}@{host}={address} = 'eu/a@::1=https://[::1]:8200'").unwrap();
        assert!(command.run(&target("a"), Duration::from_secs(60)).is_ok());
        assert!(command.run(&target("b"), Duration::from_secs(60)).is_err());
    }

    #[test]
    fn names_that_a_remote_shell_would_interpret_are_refused() {
        let command = RestartCommand::parse("ssh {node} true").unwrap();
        for name in ["a;b", "$(a)", "-oX", "a b"] {
            assert!(command.check(&target(name)).unwrap_err().text.contains("not safe"), "{name}");
        }
        assert!(RestartCommand::parse("systemctl restart coffer").is_err());
    }
}
