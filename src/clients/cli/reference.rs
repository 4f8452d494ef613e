//! Tables of commands and flags, for `docs/reference/commands.md`.

use std::fmt::Write as _;

use super::args::Flag;
use super::command;
use super::config::{FIELD_FLAGS, FORMAT_FLAGS, HTTP_FLAGS};
use super::help;

/// Returns the page's text without its title.
pub fn page() -> String {
    let mut commands: Vec<_> = command::all().collect();
    commands.sort_unstable_by_key(|command| command.name);
    let mut text = "\n## Commands\n\n| Command | Description |\n| --- | --- |\n".to_owned();
    for command in &commands {
        let usage = cell(format!("{} {}", command.name, command.arguments).trim_end());
        let _ = writeln!(text, "| `{usage}` | {} |", cell(command.summary));
    }
    text.push_str("\n## Flags of all commands\n\nExcept `server`. `-field` applies to commands that print one secret.\n");
    text.push_str(&flags(&[FIELD_FLAGS, FORMAT_FLAGS, HTTP_FLAGS].concat()));
    text.push_str("\n## Flags of single commands\n");
    for command in commands.iter().filter(|command| !command.flags.is_empty()) {
        let _ = write!(text, "\n### {}\n{}", command.name, flags(command.flags));
    }
    text
}

fn flags(flags: &[Flag]) -> String {
    let rows: String = flags.iter().map(|flag| format!("| `{}` | {} |\n", help::flag(flag), cell(flag.text))).collect();
    format!("\n| Flag | Description |\n| --- | --- |\n{rows}")
}

/// Escapes the text of a table's cell.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ").replace('<', "&lt;")
}
