//! Runs all `sh` blocks of a page of the manual, in order, in one shell with a root token.
//!
//! A command must succeed. One that ends in `# → TEXT` must print the text instead, ignoring the width of blanks.

use std::fs;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use super::cluster::Cluster;
use super::without_cloud::WithoutCloud;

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

/// Runs `setup` and the page's commands on a new cluster.
fn run_page(name: &str, setup: &str) {
    let page = fs::read_to_string(format!("docs/{name}.md")).unwrap();
    let blocks: String = page.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    assert!(!blocks.is_empty(), "{name} has no commands");
    let translate = |line: &str| match line.split_once("# → ") {
        Some((command, text)) => format!("output=$({command} 2>&1 || true); prints '{text}'\n"),
        None => format!("{line}\n"),
    };
    let commands: String = blocks.lines().map(translate).collect();
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "first", 1);
    let login = format!("export VAULT_ADDR=http://127.0.0.1:{} VAULT_TOKEN={}", cluster.active().port, cluster.root);
    let output = bash(folder.path(), &format!("{PRELUDE}{login}\n{setup}\n{commands}"));
    assert!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn policies() {
    run_page("policies", "");
}

#[test]
fn tokens_and_leases() {
    run_page("tokens", "");
}

#[test]
fn consistency() {
    run_page("consistency", "");
}

#[test]
fn namespaces() {
    run_page("namespaces", "");
}

#[test]
fn quotas() {
    run_page("quotas", "");
}

#[test]
fn production_checklist() {
    let setup = "coffer audit enable file file_path=$PWD/audit.log
        coffer write sys/quotas/rate-limit/all rate=500
        coffer write sys/storage/raft/snapshot-auto/config/daily interval=24h storage_type=local path_prefix=$PWD local_max_space=100000000";
    run_page("production", setup);
}
