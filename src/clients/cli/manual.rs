//! Manual page in roff, generated from the table of commands.

use super::args::Flag;
use super::command::{self, Command};
use super::config::{FIELD_FLAGS, FORMAT_FLAGS, HTTP_FLAGS};
use super::help;

const DESCRIPTION: &str = "\
is a secrets store: server and client in one file. The client speaks the API of HashiCorp Vault, and works against any server that has it.
Flags count wherever they stand, with one dash or two: -name=value, -name value. Data that begin with a dash follow after --.";

const FILES: &[(&str, &str)] = &[
    ("/etc/coffer/coffer.hcl", "Configuration of the server, if installed from a package."),
    ("~/.vault-token", "Token of the last login."),
    ("~/.vault", "Client configuration. token_helper is the path of a program that stores the token instead."),
];

const EXIT_STATUS: &[(&str, &str)] = &[
    ("0", "Done."),
    ("1", "Error of the client: usage, files, flags."),
    ("2", "The server returned an error or no data. For status: the server is sealed."),
    ("127", "Unknown command."),
];

/// Returns the manual page of `program`.
pub fn page(program: &str) -> String {
    let version = coffer_types::release();
    let mut page = format!(".TH {} 1 \"\" \"Coffer {version}\" \"User Commands\"\n.nh\n", program.to_uppercase());
    page.push_str(&format!(".SH NAME\n{program} \\- a clustered, encrypted secrets store that speaks the Vault API\n"));
    page.push_str(&format!(".SH SYNOPSIS\n.B {program}\n<command> [options] [arguments]\n"));
    page.push_str(&format!(".SH DESCRIPTION\n.B {program}\n{}\n.SH COMMANDS\n", escaped(DESCRIPTION)));
    let mut commands: Vec<&Command> = command::all().collect();
    commands.sort_unstable_by_key(|command| command.name);
    for command in commands {
        page.push_str(&section(program, command));
    }
    page.push_str(".SH OPTIONS OF ALL COMMANDS BUT SERVER\n");
    page.extend([FIELD_FLAGS, FORMAT_FLAGS, HTTP_FLAGS].into_iter().flatten().map(option));
    for (title, entries) in [("FILES", FILES), ("EXIT STATUS", EXIT_STATUS)] {
        page.push_str(&format!(".SH {title}\n"));
        page.extend(entries.iter().map(|(name, text)| entry(name, text)));
    }
    page
}

fn section(program: &str, command: &Command) -> String {
    let usage = format!("{} [options] {}", command.name, command.arguments);
    let mut text = format!(".SS {}\n{}.\n", escaped(usage.trim_end()), escaped(command.summary));
    text.extend(command.flags.iter().map(option));
    if !command.examples.is_empty() {
        let lines: String = command.examples.iter().map(|example| escaped(&format!("$ {program} {example}\n"))).collect();
        text.push_str(&format!(".PP\n.nf\n{lines}.fi\n"));
    }
    text
}

fn option(flag: &Flag) -> String {
    entry(&help::flag(flag), flag.text)
}

fn entry(name: &str, text: &str) -> String {
    format!(".TP\n.B {}\n{}\n", escaped(name), escaped(text))
}

/// Escapes text for roff: backslashes, dots and quotes at the beginning of a line, and dashes.
fn escaped(text: &str) -> String {
    let plain = text.replace('\\', "\\e").replace('-', "\\-");
    let lines = plain.split('\n').map(|line| if line.starts_with(['.', '\'']) { format!("\\&{line}") } else { line.to_owned() });
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_contains_no_roff_requests() {
        assert_eq!(escaped(".x -a=\\@b\n'y"), "\\&.x \\-a=\\e@b\n\\&'y");
    }

    #[test]
    fn the_page_contains_all_commands_and_flags() {
        let page = page("coffer");
        for command in command::all() {
            assert!(page.contains(&format!("\n.SS {} ", escaped(command.name))), "{}", command.name);
            for flag in command.all_flags().into_iter().flatten() {
                assert!(page.contains(&format!("\n.B {}\n", escaped(&help::flag(flag)))), "{} -{}", command.name, flag.name);
            }
        }
    }
}
