//! Commands and flags of Vault's client that Coffer refuses, each with the reason or a remedy.

use super::args::undefined;
use super::failure::Failure;

const NO_CONTAINERS: &str = "plugins run as processes, not in containers";
const COMMANDS: &[(&str, &str)] = &[
    ("hcp", "set VAULT_ADDR to the address of the cluster"),
    ("operator utilization", "Coffer has no license to report for"),
    ("plugin runtime deregister", NO_CONTAINERS),
    ("plugin runtime info", NO_CONTAINERS),
    ("plugin runtime register", NO_CONTAINERS),
    ("transform", "Coffer has no Transform engine"),
];

const FLAGS: &[(&str, &[&str], &str)] = &[
    ("operator init", &["consul-auto", "consul-service"], "pass the address of one node with -address"),
    (
        "operator migrate",
        &["config", "log-level", "max-parallel", "reset", "start"],
        "it is a flag of Vault's command, which copies one storage to another. Coffer has one storage. To move in from Vault or OpenBao, \
         pass a backup of that server: coffer operator migrate -dry-run FILE",
    ),
    ("server", &["recovery"], "unseal keys cannot be recovered without the shares"),
    ("server", &["dev-three-node"], "start three servers whose storage stanzas name each other in retry_join"),
    ("server", &["dev-four-cluster"], "start several servers, and connect them by replication: see docs/tasks/replication.md"),
    ("server", &["dev-auto-seal"], "start a server with -config and a seal stanza"),
    ("server", &["dev-skip-init"], "start a server with -config: it waits for `operator init`"),
    ("server", &["dev-leased-kv"], "leases for key-value secrets are not supported"),
    ("server", &["dev-cluster-json"], "the server prints its addresses at the start"),
];

/// Fails if `words` begin with an unsupported command.
pub fn check_command(words: &[String]) -> Result<(), Failure> {
    let is_called = |name: &str| words.iter().take(name.split(' ').count()).eq(name.split(' '));
    match COMMANDS.iter().find(|(name, _)| is_called(name)) {
        Some((name, reason)) => Err(Failure::local(format!("{name} is not supported: {reason}"))),
        None => Ok(()),
    }
}

/// Replaces the parser's error about an unsupported flag of `command`.
pub fn explain(command: &str, error: String) -> Failure {
    let mut flags = FLAGS.iter().filter(|(name, ..)| *name == command);
    let text = flags.find_map(|(_, flags, reason)| {
        flags.iter().find(|flag| error == undefined(flag)).map(|flag| format!("-{flag} is not supported: {reason}"))
    });
    Failure::local(text.unwrap_or(error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Parsed;
    use crate::command;

    /// The server and the agent have further flags, and tests of their own.
    #[test]
    fn each_command_and_flag_of_vault_works_or_is_refused_by_name() {
        let lines = include_str!("vault_flags.txt").lines().filter(|line| !line.starts_with('#'));
        let lists = Vec::from_iter(lines.map(|line| line.split_once(':').unwrap()));
        let ("HTTP", http) = lists[0] else { panic!("the common flags come first") };
        for (name, flags) in lists[1..].iter().filter(|(name, _)| *name != "server") {
            let words: Vec<String> = name.split(' ').map(str::to_owned).collect();
            if check_command(&words).is_err() {
                continue;
            }
            let (command, _) = command::find(&words).filter(|(command, _)| command.name == *name).expect(name);
            for flag in flags.replace("HTTP", http).split_whitespace() {
                // Other errors concern the value.
                if let Err(error) = Parsed::read(&command.all_flags(), &[format!("-{flag}=1")]) {
                    assert_ne!(explain(name, error).text, undefined(flag), "{name}");
                }
            }
        }
    }
}
