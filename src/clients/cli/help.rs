//! Help texts, generated from the table of commands.

use super::args::{Flag, Kind};
use super::command::OutputKind;
use super::command::{self, Command};
use super::config::{FIELD_FLAGS, FORMAT_FLAGS, HTTP_FLAGS};

const COMMON: &[&str] = &["read", "write", "delete", "list", "login", "server", "status", "unwrap"];

/// Returns the help of the command or group in `words`, or of the program.
pub fn of(program: &str, words: &[String]) -> String {
    match (command::find(words), command::find_group(words)) {
        (Some((command, _)), _) => self::command(program, command),
        (None, Some(group_info)) => group(program, group_info.name, group_info.summary),
        (None, None) => self::program(program),
    }
}

/// Returns the help of the program.
pub fn program(name: &str) -> String {
    let top = command::below("");
    let common: Vec<(&str, &str)> = COMMON.iter().filter_map(|name| top.iter().find(|entry| entry.0 == *name).copied()).collect();
    let others: Vec<(&str, &str)> = top.into_iter().filter(|entry| !COMMON.contains(&entry.0)).collect();
    format!(
        "Usage: {name} <command> [options] [args]\n\nCommon commands:\n{}\n\nOther commands:\n{}\n\nHelp for one command: {name} <command> -h",
        entries(&common),
        entries(&others)
    )
}

/// Returns the help of a group.
pub fn group(program: &str, name: &str, summary: &str) -> String {
    format!(
        "Usage: {program} {name} <subcommand> [options] [args]\n\n  {summary}.\n\nSubcommands:\n{}\n\nHelp for one: {program} {name} <subcommand> -h",
        entries(&command::below(name))
    )
}

/// Returns the help of a command.
pub fn command(program: &str, command: &Command) -> String {
    let mut text = format!("Usage: {program} {} [options] {}", command.name, command.arguments).trim_end().to_owned();
    text.push_str(&format!("\n\n  {}.\n", command.summary));
    if !command.examples.is_empty() {
        text.push_str("\nExamples:\n\n");
        for example in command.examples {
            text.push_str(&format!("    $ {program} {example}\n"));
        }
    }
    let below = command::below(command.name);
    if !below.is_empty() {
        text.push_str(&format!("\nSubcommands:\n{}\n", entries(&below)));
    }
    let mut section = |title: &str, groups: &[&[Flag]]| {
        let flags: Vec<&Flag> = groups.iter().flat_map(|group| group.iter()).collect();
        if !flags.is_empty() {
            text.push_str(&format!("\n{title}:\n"));
            for flag in flags {
                text.push_str(&format!("\n  {}\n      {}\n", self::flag(flag), flag.text));
            }
        }
    };
    section("Command options", &[command.flags]);
    match command.prints {
        OutputKind::Log => return text.trim_end().to_owned(),
        OutputKind::Calls => {}
        OutputKind::Field | OutputKind::Program => section("Output options", &[FIELD_FLAGS, FORMAT_FLAGS]),
        OutputKind::Text | OutputKind::Format => section("Output options", &[FORMAT_FLAGS]),
    }
    section("HTTP options", &[HTTP_FLAGS]);
    text.trim_end().to_owned()
}

/// Formats a flag: `-force`, `-f, -force`, `-field=<string>`.
pub fn flag(flag: &Flag) -> String {
    let alias = flag.alias.map(|alias| format!("-{alias}, ")).unwrap_or_default();
    format!("{alias}-{}{}", flag.name, value(flag.kind))
}

fn value(kind: Kind) -> &'static str {
    match kind {
        Kind::Switch => "",
        Kind::Text | Kind::List => "=<string>",
        Kind::Number => "=<int>",
        Kind::Time | Kind::TimeOrSystem => "=<duration>",
        Kind::Pairs => "=<key=value>",
    }
}

fn entries(entries: &[(&str, &str)]) -> String {
    let width = entries.iter().map(|entry| entry.0.len()).max().unwrap_or(0);
    entries.iter().map(|(name, summary)| format!("    {name:width$}    {summary}")).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Vault's official image checks whether a word is a command with `vault --help status | grep "vault status"`.
    #[test]
    fn help_accepts_a_command_as_argument() {
        for (line, expected) in [
            ("status", "Usage: vault status [options]"),
            ("kv get", "Usage: vault kv get [options]"),
            ("operator raft", "Usage: vault operator raft <subcommand>"),
            ("sh", "Usage: vault <command>"),
            ("", "Usage: vault <command>"),
        ] {
            let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            let text = of("vault", &words);
            assert!(text.starts_with(expected), "{line}: {text}");
        }
    }
}
