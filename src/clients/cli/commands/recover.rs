//! `recover` and `operator raft snapshot load`: restores single secrets or folders from a snapshot.

use serde_json::{Map, Value};

use super::kv::secret_path::SecretPath;
use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::{Client, Source};
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, keys_of};
use crate::named_file::InputFile;
use crate::route::clean_path;

const LOADED: &str = "sys/storage/raft/snapshot-load";

/// Flag of commands that read from a loaded snapshot.
pub const SNAPSHOT_ID: Flag = Flag::text("snapshot-id", "Read from this loaded snapshot (see operator raft snapshot load).");

pub const COMMANDS: &[Command] = &[
    Command {
        name: "recover",
        summary: "Restore a path from a loaded snapshot",
        arguments: "PATH",
        examples: &[
            "recover -snapshot-id=2403d301-94f2-46a1-a39d-02be83e2831a secret/app/db",
            "recover -snapshot-id=2403d301-94f2-46a1-a39d-02be83e2831a -from=secret/app/db secret/app/db-of-before",
            "recover -snapshot-id=2403d301-94f2-46a1-a39d-02be83e2831a secret/app/    # all of a folder",
        ],
        flags: &[
            Flag::text("snapshot-id", "The loaded snapshot (see operator raft snapshot load)."),
            Flag::text("from", "Path in the snapshot, if it differs."),
            Flag::switch("dry-run", "Print the paths that would be written."),
        ],
        prints: OutputKind::Field,
        run: recover,
    },
    Command {
        name: "operator raft snapshot load",
        summary: "Load a snapshot, to recover secrets from it",
        arguments: "FILE",
        examples: &["operator raft snapshot load raft.snap"],
        flags: &[],
        prints: OutputKind::Field,
        run: load,
    },
    Command {
        name: "operator raft snapshot unload",
        summary: "Unload a loaded snapshot",
        arguments: "ID",
        examples: &["operator raft snapshot unload 2403d301-94f2-46a1-a39d-02be83e2831a"],
        flags: &[],
        prints: OutputKind::Text,
        run: unload,
    },
];

fn load(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let path = run.arg(0).trim().to_owned();
    let file = InputFile::open(path.as_ref()).map_err(|error| Failure::remote(format!("Error opening snapshot file {path:?}: {error}")))?;
    let source = || file.reader().map(|file| Box::new(file) as Source);
    let response = run
        .client()?
        .upload(ApiCall::post(LOADED, serde_json::Value::Null), &source)
        .map_err(|error| error.during("Error loading the snapshot"))?;
    run.show_secret(&response.json().unwrap_or_default())
}

fn unload(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let id = run.path(0);
    run.run_action(&ApiCall::delete(format!("{LOADED}/{id}")), "Error unloading the snapshot")?;
    run.print_message(&format!("Success! Unloaded the snapshot {id}"));
    Ok(Ending::Complete)
}

/// API path, and whether it is below `data/` of a versioned mount.
#[derive(Debug, PartialEq, Eq)]
struct Target {
    mount: String,
    rest: String,
    is_v2: bool,
}

impl Target {
    /// Accepts both `secret/data/a` and `secret/a` for versioned secrets.
    fn of(secret: SecretPath) -> Self {
        let SecretPath { mount, path, is_v2 } = secret;
        let below_data = match path.strip_prefix("data") {
            Some("") if is_v2 => Some(""),
            Some(rest) if is_v2 => rest.strip_prefix('/'),
            _ => None,
        };
        Self { mount, rest: below_data.unwrap_or(&path).to_owned(), is_v2 }
    }
    /// Returns the path of another value, which may be in the same mount.
    fn sibling(&self, path: &str) -> String {
        match path.strip_prefix(&self.mount) {
            Some(rest) => Self::of(SecretPath { mount: self.mount.clone(), path: rest.to_owned(), is_v2: self.is_v2 }).value(""),
            None => path.to_owned(),
        }
    }
    fn value(&self, below: &str) -> String {
        clean_path(&format!("{}{}{}/{below}", self.mount, if self.is_v2 { "data/" } else { "" }, self.rest))
    }
    fn folder(&self, below: &str) -> String {
        clean_path(&format!("{}{}{}/{below}", self.mount, if self.is_v2 { "metadata/" } else { "" }, self.rest))
    }
}

fn recover(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let id = run.text("snapshot-id").filter(|id| !id.is_empty()).map(str::to_owned);
    let id = id.ok_or_else(|| Failure::local("Must supply -snapshot-id, which operator raft snapshot load prints"))?;
    let client = run.client()?;
    let target = Target::of(SecretPath::find(run, &client)?);
    let source = run.text("from").map(|from| target.sibling(&clean_path(from)));
    if !run.arg(0).trim().ends_with('/') {
        if run.is("dry-run") {
            return preview(run, &client, &id, [(source.unwrap_or_else(|| target.value("")), target.value(""))]);
        }
        let call = recovery(&target.value(""), &id, source.as_deref());
        let response = client.envelope(&call).map_err(|error| error.during(&format!("Error recovering {}", call.path)))?;
        return super::data::show_written(run, response, &call.path);
    }
    if source.is_some() {
        return Err(Failure::local("-from is not available for folders"));
    }
    let names = names_below(&client, &target, &id)?;
    if run.is("dry-run") {
        return preview(run, &client, &id, names.iter().map(|name| (target.value(name), target.value(name))));
    }
    let mut recovered = 0;
    for name in &names {
        let call = recovery(&target.value(name), &id, None);
        match client.envelope(&call) {
            Ok(_) => {
                run.print_message(&format!("Recovered: {}", call.path));
                recovered += 1;
            }
            // The secret was also deleted in the snapshot.
            Err(error) if error.status() == Some(404) => run.warn(&format!("Nothing in the snapshot at {}", call.path)),
            Err(error) => return Err(error.during(&format!("Error recovering {}", call.path))),
        }
    }
    if recovered == 0 {
        return Err(Failure::remote(format!("The snapshot has nothing below {}", target.value(""))));
    }
    run.print_message(&format!("Success! Secrets recovered: {recovered}"));
    Ok(Ending::Complete)
}

/// Prints each target whose source has data in the snapshot.
fn preview(run: &Invocation, client: &Client, id: &str, paths: impl IntoIterator<Item = (String, String)>) -> Outcome {
    let mut targets = Vec::new();
    for (source, target) in paths {
        match client.envelope(&ApiCall::get(&source).with("read_snapshot_id", id).unwrapped()) {
            Ok(_) => targets.push(target),
            Err(error) if error.status() == Some(404) => run.warn(&format!("Nothing in the snapshot at {source}")),
            Err(error) => return Err(error.during(&format!("Error reading {source}"))),
        }
    }
    if targets.is_empty() {
        return Err(Failure::remote("The snapshot has nothing to recover there"));
    }
    run.show_list("Would be recovered", &targets);
    Ok(Ending::Complete)
}

fn recovery(path: &str, id: &str, source: Option<&str>) -> ApiCall {
    ApiCall::put(path, Value::Object(Map::new())).with("recover_snapshot_id", id).with_some("recover_source_path", source)
}

/// Returns all secrets below `target` in the snapshot, relative to it.
fn names_below(client: &Client, target: &Target, id: &str) -> Result<Vec<String>, Failure> {
    let (mut names, mut folders) = (Vec::new(), vec![String::new()]);
    while let Some(folder) = folders.pop() {
        let call = ApiCall::list(target.folder(&folder)).with("read_snapshot_id", id).unwrapped();
        let response = client.find(&call).map_err(|error| error.during(&format!("Error listing {}", call.path)))?;
        for name in response.and_then(|envelope| keys_of(&envelope)).unwrap_or_default() {
            let path = format!("{folder}{name}");
            if name.ends_with('/') { folders.push(path) } else { names.push(path) }
        }
    }
    names.sort();
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versioned_secrets_are_found_by_both_paths() {
        let target = |path: &str, is_v2| Target::of(SecretPath { mount: "kv/".into(), path: path.into(), is_v2 });
        assert_eq!(target("data/a/b", true), target("a/b", true));
        assert_eq!((target("a", true).value("x/y"), target("a", true).folder("x/")), ("kv/data/a/x/y".into(), "kv/metadata/a/x".into()));
        assert_eq!((target("a", true).sibling("kv/b"), target("a", true).sibling("old/b")), ("kv/data/b".into(), "old/b".into()));
        assert_eq!((target("data/a", false).value(""), target("", false).folder("")), ("kv/data/a".into(), "kv".into()));
    }
}
