//! Table of commands: name, flags and function.
//!
//! Not here: parsing flags (`args`), running a command (`invocation`).

use super::args::Flag;
use super::commands;
use super::config::{FIELD_FLAGS, FORMAT_FLAGS, HTTP_FLAGS};
use super::failure::Outcome;
use super::invocation::Invocation;

/// Output of a command. Determines the common flags.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OutputKind {
    /// Messages only.
    Text,
    /// Structured output: adds `-format`.
    Format,
    /// One secret: adds `-format` and `-field`.
    Field,
    /// Output of another program, which receives all arguments after the first. One secret if the program is not run.
    Program,
    /// Log of a server. No common flags, because there is no API call.
    Log,
    /// Log of a process that calls a server.
    Calls,
}

/// A command.
pub struct Command {
    /// Full name: `token create`.
    pub name: &'static str,
    /// One line for lists of commands.
    pub summary: &'static str,
    /// Arguments: `PATH [K=V...]`.
    pub arguments: &'static str,
    /// Example calls without the name of the program.
    pub examples: &'static [&'static str],
    /// Flags of this command only.
    pub flags: &'static [Flag],
    pub prints: OutputKind,
    /// Function of the command.
    pub run: fn(&mut Invocation) -> Outcome,
}

impl Command {
    /// Returns all flags, including the common ones.
    pub fn all_flags(&self) -> Vec<&'static [Flag]> {
        let mut groups = vec![self.flags];
        if self.prints == OutputKind::Log {
            return groups;
        }
        // Flags of the command come first, because its `-format` may differ.
        if matches!(self.prints, OutputKind::Field | OutputKind::Program) {
            groups.push(FIELD_FLAGS);
        }
        if self.prints != OutputKind::Calls {
            groups.push(FORMAT_FLAGS);
        }
        groups.push(HTTP_FLAGS);
        groups
    }
}

/// A group of commands.
pub struct Group {
    /// Full name.
    pub name: &'static str,
    /// One line for lists of commands.
    pub summary: &'static str,
}

/// All groups.
pub const GROUPS: &[Group] = &[
    Group { name: "audit", summary: "Interact with audit devices" },
    Group { name: "auth", summary: "Interact with auth methods" },
    Group { name: "backup", summary: "Save, list, verify and restore snapshots" },
    Group { name: "events", summary: "Interact with events" },
    Group { name: "kv", summary: "Interact with key-value storage" },
    Group { name: "kv metadata", summary: "Interact with the metadata of keys" },
    Group { name: "lease", summary: "Interact with leases" },
    Group { name: "namespace", summary: "Interact with namespaces" },
    Group { name: "node", summary: "Add, move, replace and remove the machines of a site" },
    Group { name: "operator", summary: "Run and repair a cluster" },
    Group { name: "operator raft", summary: "Interact with the Raft cluster" },
    Group { name: "operator raft snapshot", summary: "Save and restore snapshots" },
    Group { name: "operator raft autopilot", summary: "Interact with autopilot" },
    Group { name: "operator replication", summary: "Show replication between clusters, and switch the primary" },
    Group { name: "pki", summary: "Check PKI mounts" },
    Group { name: "plugin", summary: "Register, list and reload plugins" },
    Group { name: "plugin runtime", summary: "Show the runtimes of external plugins" },
    Group { name: "policy", summary: "Interact with policies" },
    Group { name: "print", summary: "Print what this client uses" },
    Group { name: "replication", summary: "Show replication between clusters" },
    Group { name: "secrets", summary: "Interact with secrets engines" },
    Group { name: "site", summary: "Add, protect and remove the sites of a set" },
    Group { name: "sync", summary: "Keep copies of secrets in other clusters, AWS and Kubernetes" },
    Group { name: "token", summary: "Interact with tokens" },
    Group { name: "transit", summary: "Import keys into the transit engine" },
];

/// Returns all commands.
pub fn all() -> impl Iterator<Item = &'static Command> {
    commands::TABLES.iter().flat_map(|table| table.iter())
}

/// Returns the words that may follow `name` with their summaries, sorted. An empty name is the program itself.
pub fn below(name: &str) -> Vec<(&'static str, &'static str)> {
    let named = all().map(|command| (command.name, command.summary)).chain(GROUPS.iter().map(|group| (group.name, group.summary)));
    let mut entries: Vec<_> = named
        .filter_map(|(full, summary)| {
            let word = if name.is_empty() { full } else { full.strip_prefix(name)?.strip_prefix(' ')? };
            (!word.contains(' ')).then_some((word, summary))
        })
        .collect();
    entries.sort_unstable();
    entries
}

/// Returns the command with the longest name that `words` begin with, and the number of words in its name.
pub fn find(words: &[String]) -> Option<(&'static Command, usize)> {
    (1..=words.len().min(4)).rev().find_map(|count| {
        let name = words[..count].join(" ");
        all().find(|command| command.name == name).map(|command| (command, count))
    })
}

/// Returns the group with the longest name that `words` begin with.
pub fn find_group(words: &[String]) -> Option<&'static Group> {
    (1..=words.len().min(3)).rev().find_map(|count| {
        let name = words[..count].join(" ");
        GROUPS.iter().find(|group| group.name == name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn the_longest_name_wins() {
        assert_eq!(find(&words("kv metadata get -x")).map(|(command, count)| (command.name, count)), Some(("kv metadata get", 3)));
        assert_eq!(find(&words("read a b")).map(|(command, count)| (command.name, count)), Some(("read", 1)));
        assert!(find(&words("kv")).is_none());
        assert_eq!(find_group(&words("operator raft nope")).map(|group| group.name), Some("operator raft"));
    }

    #[test]
    fn names_are_unique_and_have_a_group() {
        let mut names: Vec<&str> = all().map(|command| command.name).collect();
        for name in &names {
            if let Some((group, _)) = name.rsplit_once(' ') {
                let mut known = GROUPS.iter().map(|group| group.name).chain(all().map(|command| command.name));
                assert!(known.any(|known| known == group), "{name}: no group");
            }
        }
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }

    #[test]
    fn no_command_has_a_flag_twice() {
        for command in all() {
            let mut names: Vec<&str> = command
                .all_flags()
                .iter()
                .flat_map(|group| group.iter())
                .flat_map(|flag| [Some(flag.name), flag.alias])
                .flatten()
                .collect();
            let count = names.len();
            names.sort_unstable();
            names.dedup();
            assert_eq!(names.len(), count, "{}", command.name);
        }
    }
}
