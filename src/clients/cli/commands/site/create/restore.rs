//! `site create -restore`: begins a set again from a snapshot, with the authority and the keys of the former one.
//!
//! The first node gets a provisional cluster, whose keys exist only in memory. Until that node is confirmed, a later run discards it.

use std::path::PathBuf;

use serde_json::json;

use super::key_folder::PASSWORD;
use super::programs::Set;
use super::{Creation, beside};
use crate::commands::setup::Stage;
use crate::commands::setup::steps::MachineState;
use crate::failure::Failure;
use crate::files::{self, read_if_present};
use crate::named_file::InputFile;
use crate::set_folder::SetFolder;
use crate::survey::accepts_connections;
use coffer_authority::NodeAddress;
use coffer_snapshot::SnapshotOrigin;
use coffer_types::Secret;

const PRIMARY: &str = "sys/replication/performance/primary";

impl Creation<'_> {
    /// Exists while a restore is incomplete. Contains the digest of the snapshot.
    fn marker(&self) -> PathBuf {
        beside(&self.folder, "restoring")
    }

    fn root_token_file(&self) -> PathBuf {
        beside(&self.folder, "restoring-token")
    }

    pub(super) fn check_restore(&self, file: &str, states: &[MachineState]) -> Result<(), Failure> {
        self.root_authority()?;
        let digest = check_snapshot(file)?;
        if self.run.parsed.has("admin") && self.keys.read(PASSWORD)?.is_none() {
            return Err(Failure::local(format!("-admin needs the password in {}", self.keys.0.join(PASSWORD).display())));
        }
        let is_resumed = self.marker().exists() && states[0].is_first;
        if let Some((node, _)) = self.nodes.iter().zip(states).find(|(_, state)| state.stage.is_some() && !is_resumed) {
            return Err(Failure::local(format!("{node} is set up already. To restore a running set, use `backup restore`.")));
        }
        if states[0].stage == Some(Stage::Done) && read_if_present(&self.marker())? != Some(digest) {
            return Err(other_snapshot(file));
        }
        check_set_is_lost(&self.folder, &self.nodes)
    }

    pub(super) fn restore(&self, file: &str, states: &[MachineState]) -> Result<String, Failure> {
        let first = &self.nodes[0];
        if states[0].stage != Some(Stage::Done) {
            files::replace(&self.marker(), &check_snapshot(file)?, 0o600, None)?;
            self.folder.update_nodes(|node| node.url != first.api_url() || node.site != self.site, &[])?;
            self.install(file)?;
            self.step(first, "confirm", &[], "")?;
        }
        self.ask_for_shares(first)?;
        self.unseal(&Set { token: None }, &self.nodes[..1])?;
        let root = self.stored_or_new_root()?;
        make_primary(&root)?;
        // The snapshot has no authority of this site.
        self.store_authority(&root, first)?;
        self.join(&root, &self.nodes[1..], &states[1..], true)?;
        self.finish_first_site(&root, states)?;
        files::remove(&self.root_token_file())?;
        files::remove(&self.marker())?;
        let user = self.run.text("admin").unwrap_or("root, until you run `token revoke -self`");
        Ok(format!("It has the data of {file}. You are logged in as {user}. Create the other sites."))
    }

    fn install(&self, file: &str) -> Result<(), Failure> {
        let provisional = Set { token: self.initialize()?.root_token.map(Secret::new) };
        provisional.write(&format!("{PRIMARY}/disable"), &json!({}))?;
        // With auto-unseal, the seal's key opens the snapshot.
        let force = (self.seal_status(&self.nodes[0])?["recovery_seal"] != true).then_some("-force");
        self.run.warn(&format!("Restoring {file}"));
        let args = ["backup", "restore", "-skip-snapshot"].into_iter().chain(force).chain(["--", file]);
        provisional.run(&Vec::from_iter(args), None).map(drop)
    }

    fn stored_or_new_root(&self) -> Result<Set, Failure> {
        let stored = Set { token: read_if_present(&self.root_token_file())?.map(Secret::new) };
        if stored.token.is_some() && stored.read("auth/token/lookup-self").is_ok() {
            return Ok(stored);
        }
        let token = self.root_token(&self.nodes[..1])?;
        files::replace(&self.root_token_file(), token.expose(), 0o600, None)?;
        Ok(Set { token: Some(token) })
    }
}

/// Returns the digest of the snapshot, in hexadecimal.
pub fn check_snapshot(file: &str) -> Result<String, Failure> {
    let unreadable = |error: String| Failure::local(format!("-restore: {file}: {error}"));
    let reader = InputFile::open(file.as_ref()).and_then(|file| file.reader()).map_err(|error| unreadable(error.to_string()))?;
    if !std::path::Path::new(file).is_file() {
        return Err(unreadable("not a regular file".to_owned()));
    }
    match coffer_snapshot::check(reader).map_err(|error| unreadable(error.to_string()))? {
        SnapshotOrigin::Ours(summary) => Ok(hex::encode(summary.digest)),
        SnapshotOrigin::OfVault => Err(unreadable("the snapshot is of Vault: see docs/tasks/move-in.md".to_owned())),
    }
}

/// The error of a command that would continue the restore of another snapshot.
pub fn other_snapshot(file: &str) -> Failure {
    Failure::local(format!(
        "An interrupted command has restored another snapshot than {file}. Complete it with that one, and then use `backup restore`."
    ))
}

/// Checks that no listed node responds, except for the `new` ones.
pub fn check_set_is_lost(folder: &SetFolder, new: &[NodeAddress]) -> Result<(), Failure> {
    for listed in folder.nodes()? {
        let former = NodeAddress::parse(&listed.url).map_err(Failure::local)?;
        if !new.contains(&former) && accepts_connections(&listed.url) {
            return Err(Failure::remote(format!(
                "{former}, a node of the former set, responds. Two sets would revoke each other's credentials: stop it, or see \
                 docs/runbooks/replace-site.md#most-sites-are-lost."
            )));
        }
    }
    Ok(())
}

/// Makes a restored cluster the primary of its set.
pub fn make_primary(set: &Set) -> Result<(), Failure> {
    // Secondaries don't inherit the hold.
    set.run(&["delete", "sys/hold"], None)?;
    if set.read("sys/replication/performance/status")?["mode"] != "primary" {
        set.write(&format!("{PRIMARY}/enable"), &json!({}))?;
    }
    Ok(())
}
