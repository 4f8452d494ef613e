//! Completion of command lines: commands, then flags.
//!
//! The shell runs this program with the line up to the cursor in `COMP_LINE`, like Vault's client, so existing start files work. With
//! `COMP_SEPARATOR`, a separator and a summary follow each word.
//! Not here: changing start files (`start_files`).

use super::args::{self, Flag, Kind};
use super::command::{self, Command};
use super::config::{FIELD_FLAGS, FORMAT_FLAGS, HTTP_FLAGS};

const BASH: &str = "complete -o default -C PROGRAM PROGRAM\n";

const ZSH: &str = "\
#compdef PROGRAM
_PROGRAM() {
  local -a found
  found=(${(f)\"$(COMP_LINE=\"${(j: :)words[1,CURRENT]}\" COMP_SEPARATOR=: PROGRAM)\"})
  if (( $#found )); then _describe PROGRAM found; else _files; fi
}
if [ \"$funcstack[1]\" = _PROGRAM ]; then _PROGRAM \"$@\"; else compdef _PROGRAM PROGRAM; fi
";

const FISH: &str = "\
function __PROGRAM_complete
    set -l found (COMP_LINE=(commandline -cp) COMP_SEPARATOR=\\t PROGRAM)
    if set -q found[1]
        printf '%s\\n' $found
    else
        __fish_complete_path (commandline -ct)
    end
end
complete -c PROGRAM -f -a '(__PROGRAM_complete)'
";

/// Returns the completion script of a shell, which runs `program`. `None` for unknown shells.
pub fn script(shell: &str, program: &str) -> Option<String> {
    let template = match shell {
        "bash" => BASH,
        "zsh" => ZSH,
        "fish" => FISH,
        _ => return static_script(shell, program),
    };
    Some(template.replace("PROGRAM", program))
}

/// Returns the completions of `line`, which ends at the cursor, one per line.
pub fn completions(line: &str, separator: Option<&str>) -> String {
    let describe = |(word, summary): (String, &str)| match separator {
        Some(separator) => format!("{word}{separator}{summary}\n"),
        None => format!("{word}\n"),
    };
    candidates_for(line).into_iter().map(describe).collect()
}

fn candidates_for(line: &str) -> Vec<(String, &'static str)> {
    let mut words: Vec<String> = line.split_whitespace().skip(1).map(str::to_owned).collect();
    let prefix = if line.ends_with(char::is_whitespace) { String::new() } else { words.pop().unwrap_or_default() };
    let words = &words[args::leading(&[HTTP_FLAGS, FORMAT_FLAGS, FIELD_FLAGS], &words)..];
    let mut candidates: Vec<(String, &str)> =
        command::below(&words.join(" ")).into_iter().map(|(word, summary)| (word.to_owned(), summary)).collect();
    if let Some((command, _)) = command::find(words) {
        candidates.extend(flags(command, if prefix.starts_with("--") { "--" } else { "-" }));
    }
    // For arguments, the shell offers files.
    let is_flag = |word: &str| word.starts_with('-');
    candidates.into_iter().filter(|(word, _)| word.starts_with(&prefix) && is_flag(word) == is_flag(&prefix)).collect()
}

fn flags(command: &Command, dash: &str) -> Vec<(String, &'static str)> {
    command.all_flags().into_iter().flatten().map(|flag| (format!("{dash}{}", flag.name), flag.text)).collect()
}

/// Generates a static script with `clap`, for shells without a template. It has all commands, and their flags with two dashes.
fn static_script(shell: &str, program: &str) -> Option<String> {
    let shell: clap_complete::Shell = shell.parse().ok()?;
    let mut tree = command::below("")
        .into_iter()
        .fold(clap::Command::new(program.to_owned()), |tree, (word, summary)| tree.subcommand(branch(word.to_owned(), word, summary)));
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut tree, program, &mut script);
    String::from_utf8(script).ok()
}

fn branch(name: String, word: &'static str, summary: &'static str) -> clap::Command {
    let flags = command::all().find(|command| command.name == name).map(Command::all_flags).unwrap_or_default();
    let tree = clap::Command::new(word).about(summary).disable_help_subcommand(true).args(flags.into_iter().flatten().map(arg));
    command::below(&name).into_iter().fold(tree, |tree, (word, summary)| tree.subcommand(branch(format!("{name} {word}"), word, summary)))
}

fn arg(flag: &'static Flag) -> clap::Arg {
    let arg = clap::Arg::new(flag.name).long(flag.name).help(flag.text);
    if flag.kind == Kind::Switch { arg.action(clap::ArgAction::SetTrue) } else { arg }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(line: &str, expected: &[&str]) {
        assert_eq!(completions(line, None).lines().collect::<Vec<_>>(), expected, "{line:?}");
    }

    #[test]
    fn commands_are_completed_word_by_word() {
        check("coffer stat", &["status"]);
        check("coffer agent ", &["generate-config"]);
        check(
            "/usr/bin/vault operator raft ",
            &["autopilot", "demote", "join", "list-peers", "promote", "recover", "remove-peer", "snapshot"],
        );
        check("coffer -address=http://[::1]:1 -format json kv m", &["metadata"]);
        check("coffer nonsense ", &[]);
        check("coffer operator nonsense x", &[]);
        assert!(completions("coffer ", None).contains("server\n") && completions("", None).contains("server\n"));
    }

    #[test]
    fn flags_keep_the_number_of_dashes() {
        check("coffer server -dev-t", &["-dev-tls", "-dev-tls-cert-dir", "-dev-tls-san"]);
        check("coffer kv get secret/app --fie", &["--field"]);
        check("coffer kv get -format=js", &[]);
    }

    /// Without completions, the shell offers files.
    #[test]
    fn arguments_are_left_to_the_shell() {
        check("coffer policy write p ", &[]);
        check("coffer policy write p serv", &[]);
    }

    #[test]
    fn summaries_follow_their_separator() {
        assert_eq!(completions("coffer seal", Some(":")), "");
        assert_eq!(completions("coffer statu", Some("\t")), "status\tShow whether a node is sealed and which node is active\n");
    }

    #[test]
    fn scripts_contain_the_name_of_the_program() {
        for (shell, part) in [
            ("bash", "complete -o default -C vault vault"),
            ("zsh", "#compdef vault"),
            ("fish", "complete -c vault"),
            ("powershell", "vault;operator;raft;snapshot"),
            ("elvish", "vault;kv;get"),
        ] {
            assert!(script(shell, "vault").unwrap().contains(part), "{shell}");
        }
        assert_eq!(script("tcsh", "vault"), None);
    }
}
