//! Runs all `sh` blocks of a page of the manual, in order, in one shell with a root token.
//!
//! A command must succeed. One that ends in `# → TEXT` must print the text instead, ignoring the width of blanks.

use std::fs;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use coffer_testkit::WithoutCloud;
use coffer_testkit::cluster::Cluster;

const PRELUDE: &str = r#"set -eu
trap 'echo "failed: $BASH_COMMAND" >&2' ERR
prints() { [[ $(tr -s ' ' <<<"$output") == *"$1"* ]] || { echo "expected $1 in: $output" >&2; exit 1; }; }
"#;

/// Runs a script in `home`, with this build as `coffer` and without the variables of the test's environment.
pub fn bash(home: &Path, script: &str) -> Output {
    let folder = Path::new(env!("CARGO_BIN_EXE_coffer")).parent().unwrap();
    let path = format!("{}:{}", folder.display(), std::env::var("PATH").unwrap_or_default());
    let mut shell = Command::new("bash");
    shell.env_clear().without_cloud().env("PATH", path).env("HOME", home).current_dir(home);
    shell.args(["-c", script]).stdin(Stdio::null()).output().unwrap()
}

/// Returns the `sh` blocks of a page, with each example value replaced.
pub fn page_blocks(name: &str, replacements: &[(&str, &str)]) -> Vec<String> {
    let page = fs::read_to_string(format!("docs/{name}.md")).unwrap();
    let page = replacements.iter().fold(page, |page, (example, value)| page.replace(example, value));
    fenced_blocks(&page, "sh")
}

pub fn fenced_blocks(page: &str, language: &str) -> Vec<String> {
    let fence = format!("```{language}\n");
    let blocks = Vec::from_iter(page.split(&fence).skip(1).filter_map(|rest| rest.split("```").next()).map(str::to_owned));
    assert!(!blocks.is_empty(), "the page has no block of {language}");
    blocks
}

/// Runs commands of a page in `folder`, with the root token of `cluster`.
pub fn run_commands(folder: &Path, cluster: &Cluster, blocks: &str) {
    let translate = |line: &str| match line.split_once("# → ") {
        Some((command, text)) => format!("output=$({command} 2>&1 || true); prints '{text}'\n"),
        None => format!("{line}\n"),
    };
    let commands: String = blocks.lines().map(translate).collect();
    let login = format!("export VAULT_ADDR=http://127.0.0.1:{} VAULT_TOKEN={}", cluster.active().port, cluster.root);
    let output = bash(folder, &format!("{PRELUDE}{login}\n{commands}"));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Reports whether `output` contains `expected`, ignoring the width of blanks.
pub fn shows(output: &str, expected: &str) -> bool {
    let squeeze = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
    let output = squeeze(output);
    expected.split('…').try_fold(output.as_str(), |rest, part| Some(rest.split_once(&squeeze(part))?.1)).is_some()
}
