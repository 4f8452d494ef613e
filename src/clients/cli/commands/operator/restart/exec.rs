//! The operator's command that restarts one node.

use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::view::Target;
use crate::failure::Failure;

/// In the order of the shell's positional parameters.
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

    /// Checks the names that a server has chosen. `ssh` would pass them to a second shell.
    pub fn check(&self, target: &Target) -> Result<(), Failure> {
        for (placeholder, name) in [("{node}", &target.node), ("{site}", &target.site)] {
            let is_plain = !name.starts_with('-') && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
            if self.0.contains(placeholder) && !is_plain {
                return Err(Failure::local(format!("{name:?} is not safe as {placeholder}: use {{host}} in -exec")));
            }
        }
        Ok(())
    }

    /// Runs the command for `target`.
    pub fn run(&self, target: &Target, timeout: Duration) -> Result<(), Failure> {
        self.check(target)?;
        let failed = |reason: &dyn std::fmt::Display| Failure::remote(format!("Stopped. The command for {target} has failed: {reason}"));
        let mut child = Command::new("sh")
            .args(["-c", &self.script(), "sh", host_of(&target.url), &target.url, &target.node, &target.site])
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
                    child.kill().and_then(|()| child.wait()).map_err(|error| failed(&error))?;
                    return Err(failed(&"it has not ended within -timeout"));
                }
                None => sleep(POLL_INTERVAL),
            }
        }
    }

    fn script(&self) -> String {
        let replace = |script: String, (number, placeholder): (usize, &str)| script.replace(placeholder, &format!("\"${number}\""));
        (1..).zip(PLACEHOLDERS).fold(self.0.clone(), replace)
    }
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
