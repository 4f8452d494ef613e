//! Runs the commands of a section of the manual, in order and at the nodes that the page names.
//!
//! `old$ coffer …` runs at the target `old`. The word `TOKEN` is replaced with the output of the last command with `-field`, and `DR_TOKEN`
//! with the operator's DR token. Manual steps (typing keys and tokens, confirming, `systemctl`) are simulated.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::json;

use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{WithoutCloud, wait_until};

/// Path of an installed server's configuration.
const CONFIG: &str = "/etc/coffer/coffer.hcl";

/// Target of commands: cluster, node, and the operator's token.
#[derive(Default)]
pub struct CommandTarget {
    pub cluster: usize,
    pub node: usize,
    pub token: String,
    /// The operator's token for calls on a DR secondary.
    pub dr_token: String,
    /// Certificate of the other site's private certificate authority. Added to `update-primary`, as the page describes.
    pub ca_file: Option<PathBuf>,
}

/// Returns the code blocks in `language` between a heading and the next one. Exactly one section of the manual must have both.
pub fn blocks(heading: &str, language: &str) -> Vec<String> {
    let files =
        ["docs/tasks", "docs/runbooks"].into_iter().flat_map(|folder| fs::read_dir(folder).unwrap()).map(|entry| entry.unwrap().path());
    let manual: String = files.filter(|file| file.is_file()).map(|file| format!("\n{}", fs::read_to_string(file).unwrap())).collect();
    let (title, fence) = (format!(" {heading}\n"), format!("```{language}\n"));
    let sections = manual.split("\n#").filter_map(|section| section.trim_start_matches('#').strip_prefix(&title));
    let sections: Vec<_> = sections.filter(|section| section.contains(&fence)).collect();
    assert_eq!(sections.len(), 1, "sections {heading:?} with {language} blocks");
    sections[0].split(&fence).skip(1).filter_map(|rest| rest.split("```").next()).map(str::to_owned).collect()
}

/// Returns the commands below a heading as (target, command).
pub fn commands(heading: &str) -> Vec<(String, String)> {
    let text = blocks(heading, "sh").concat().replace("\\\n", " ");
    let commands_of_section: Vec<_> =
        text.lines().filter_map(|line| line.split_once("$ ")).map(|(target, command)| (target.to_owned(), command.to_owned())).collect();
    assert!(!commands_of_section.is_empty(), "{heading:?} has no commands");
    commands_of_section
}

/// Output of `operator init`.
pub struct InitOutput {
    pub keys: Vec<String>,
    pub root: String,
}

impl InitOutput {
    pub fn of(output: &str) -> Self {
        let values_after =
            |words: &'static str| output.lines().filter(move |line| line.starts_with(words)).filter_map(|line| line.split(": ").nth(1));
        Self { keys: values_after("Unseal Key ").map(str::to_owned).collect(), root: values_after("Initial Root Token").collect() }
    }
}

/// Runs a command of the page at a node and returns the output. Confirms prompts with yes.
#[track_caller]
fn run(at: &Node, command: &str, token: &str) -> String {
    let folder = Path::new(env!("CARGO_BIN_EXE_coffer")).parent().unwrap();
    let path = format!("{}:{}", folder.display(), std::env::var("PATH").unwrap_or_default());
    let command = command.trim_start_matches("sudo -u coffer ").replace(CONFIG, &at.config().display().to_string());
    let prompts = command.contains("raft recover") && !command.contains("-dry-run");
    let mut shell = if prompts { Command::new("script") } else { Command::new("sh") };
    shell.without_cloud();
    if prompts {
        // `script` provides a terminal, which prompts require.
        shell.arg("-qe");
    }
    shell.args(["-c", &command]).args(prompts.then_some("/dev/null")).env("PATH", path).env("VAULT_TOKEN", token);
    shell.env("VAULT_ADDR", format!("http://127.0.0.1:{}", at.port)).current_dir(at.config().parent().unwrap());
    let mut child = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    if prompts {
        child.stdin.as_mut().unwrap().write_all(b"yes\n").unwrap();
    }
    let output = child.wait_with_output().unwrap();
    let (text, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    // `status` exits with code 2 for a sealed node.
    let is_success = output.status.success() || command.starts_with("coffer status") && output.status.code() == Some(2);
    assert!(is_success, "{}$ {command}\n{text}{errors}", at.name);
    text.into_owned()
}

/// Follows a runbook with the operators' unseal `keys`. Calls `after` after each command. Started nodes run this build. Returns the output
/// of the last command with `-field`.
pub fn follow(
    heading: &str,
    clusters: &mut [Cluster],
    keys: &[String],
    places: &BTreeMap<&str, CommandTarget>,
    mut after: impl FnMut(&[Cluster], &str),
) -> String {
    let (mut token, mut new) = (String::new(), None::<InitOutput>);
    for (target_name, command) in commands(heading) {
        let CommandTarget { cluster, node, token: own, dr_token, ca_file } =
            places.get(target_name.as_str()).unwrap_or_else(|| panic!("{heading:?}: no place {target_name:?}"));
        let at = &mut clusters[*cluster].nodes[*node];
        let command = match ca_file {
            Some(file) if command.contains("update-primary") => format!("{command} ca_file={}", file.display()),
            _ => command,
        };
        let (keys, own) = new.as_ref().map_or((keys, own), |new| (new.keys.as_slice(), &new.root));
        if command.starts_with("systemctl") {
            at.terminate();
            at.program = env!("CARGO_BIN_EXE_coffer").into();
            if !command.starts_with("systemctl stop") {
                at.start();
            }
        } else if command.starts_with("coffer operator unseal -migrate") {
            wait_until("the unsealed node serves", Duration::from_secs(60), || {
                keys.iter().for_each(|key| drop(at.put("sys/unseal", "", &json!({ "key": key, "migrate": true }))));
                matches!(at.health(), 200 | 429)
            });
        } else if command.contains("# until it shows no migration") {
            wait_until("the cluster has its new seal", Duration::from_secs(60), || !run(at, &command, own).contains("Migration"));
        } else if command.starts_with("coffer operator unseal") {
            at.unseal(keys);
        } else if command.starts_with("coffer operator raft autopilot state") {
            wait_until("all nodes are healthy", Duration::from_secs(60), || {
                run(at, &command, own).lines().next().is_some_and(|line| line.ends_with("true"))
            });
        } else if !command.starts_with("coffer login") {
            let output = run(at, &command.replace("DR_TOKEN", dr_token).replace("TOKEN", &token), own);
            if command.starts_with("coffer operator init") {
                new = Some(InitOutput::of(&output));
            } else if command.contains("snapshot restore -force") {
                // The restored backup contains the keys and tokens of its time.
                new = None;
            } else if command.contains("-field=") {
                output.trim().clone_into(&mut token);
            }
        }
        after(clusters, &command);
    }
    token
}

/// Returns the targets of the upgrade runbook: active node and standbys.
pub fn by_role(clusters: &[Cluster], cluster: usize, operator: &str) -> BTreeMap<&'static str, CommandTarget> {
    let active = clusters[cluster].active_index();
    let names = ["active", "standby-1", "standby-2"];
    (0..3)
        .map(|n| (names[n], CommandTarget { cluster, node: (active + n) % 3, token: operator.to_owned(), ..CommandTarget::default() }))
        .collect()
}
