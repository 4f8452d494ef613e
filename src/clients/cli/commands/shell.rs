//! `completion` and `man`: integration with shells and manual pages.

use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::{complete, manual};

pub const COMMANDS: &[Command] = &[
    Command {
        name: "completion",
        summary: "Print the completion script of a shell",
        arguments: "bash|zsh|fish|powershell|elvish",
        examples: &["completion bash > /etc/bash_completion.d/coffer"],
        flags: &[],
        prints: OutputKind::Text,
        run: completion,
    },
    Command {
        name: "man",
        summary: "Print the manual page",
        arguments: "",
        examples: &["man | man -l -", "man > /usr/local/share/man/man1/coffer.1"],
        flags: &[],
        prints: OutputKind::Text,
        run: man,
    },
];

fn completion(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let script = complete::script(run.arg(0), &run.program)
        .ok_or_else(|| Failure::local(format!("no completion for the shell {:?}: use {}", run.arg(0), run.command.arguments)))?;
    run.print(script.trim_end());
    Ok(Ending::Complete)
}

fn man(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    run.print(manual::page(&run.program).trim_end());
    Ok(Ending::Complete)
}
