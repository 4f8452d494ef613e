//! `site attach -restore`: begins a set again from a snapshot, with the authority and the keys of the former one.
//!
//! The pods of a release that waits for an invitation get an authority instead, and initialize a provisional cluster.

use super::{Attachment, SET};
use crate::call::ApiCall;
use crate::client::Client;
use crate::commands::setup::server::{probe, store_authority};
use crate::commands::site::chart::release::{INVITATION, Object, RESTORING, SETUP_PASSWORD};
use crate::commands::site::create::defaults;
use crate::commands::site::create::key_folder::PASSWORD;
use crate::commands::site::create::programs::Set;
use crate::commands::site::create::repair::retry;
use crate::commands::site::create::restore::{check_set_is_lost, check_snapshot, make_primary, other_snapshot};
use crate::failure::Failure;
use crate::token_file;

impl Attachment<'_> {
    pub(super) fn restore(&self, file: &str) -> Result<String, Failure> {
        let (root, keys) = (self.root()?, self.release.read(Object::Keys)?);
        let digest = check_snapshot(file)?;
        if keys.get(RESTORING).is_none() {
            if keys.get(INVITATION).is_some() || self.release.read(Object::Site)?.is_done() {
                return Err(Failure::local(
                    "The release has joined a set, or is about to. To restore a running set, use `backup restore`.",
                ));
            }
            check_set_is_lost(&self.folder, &[self.settings.address()?])?;
            self.release.update(&keys, &[(RESTORING, Some(""))])?;
        }
        self.folder.update_nodes(|node| node.url != self.url || node.site != self.settings.site, &[])?;
        self.update_list()?;
        let authority = self.settings.generate_authority(&root)?;
        retry(|| self.release.store_authority(&self.release.read(Object::Authority)?, &authority, root.certificate(), None))?;
        self.release.publish_unready_pods(true)?;
        self.install(file, &digest)?;

        // Each pod unseals itself again, so any of these calls may reach a sealed one.
        let client =
            self.log_in_to_restored().map_err(|failure| failure.with_advice("The data is restored. Log in as one of its users."))?;
        retry(|| make_primary(&SET))?;
        retry(|| store_authority(&client, std::slice::from_ref(&self.url), &authority))?;
        if self.settings.applies_defaults {
            retry(|| defaults::apply(self.run, &SET, self.settings.volume_bytes))?;
            retry(|| self.describe())?;
        }
        retry(|| self.release.finish())?;
        self.release.await_pods(self.timeout)?;
        self.release.update(&self.release.read(Object::Keys)?, &[(RESTORING, None)])?;
        Ok(format!("It has the data of {file}. Attach the other sites."))
    }

    /// Returns a client with the operator's token. The stored password is tried once, because the snapshot may have another one.
    fn log_in_to_restored(&self) -> Result<Client, Failure> {
        let client = self.client()?;
        if let Some(password) = self.keys.read(PASSWORD)? {
            match retry_unless_rejected(|| self.settings.log_in(&client, password.expose())) {
                Ok(admin) => drop(retry(|| SET.run(&["login", "-"], admin.token().map(|token| token.expose().as_str())))?),
                Err(failure) => self.run.warn(&failure.text),
            }
        }
        let client = client.with_token(token_file::find()?);
        retry_unless_rejected(|| {
            client.data(ApiCall::get("auth/token/lookup-self")).map_err(|error| error.during("Error checking your token"))
        })?;
        Ok(client)
    }

    /// Only checks the digest if the cluster has recovery keys, which come with the snapshot.
    fn install(&self, file: &str, digest: &str) -> Result<(), Failure> {
        let client = self.client()?;
        let provisional = self.wait(|| {
            let status = probe(&client, "sys/seal-status").map_err(Failure::remote)?;
            if status["sealed"] == false && status["n"] != 0 {
                return Ok(None);
            }
            let admin = self.settings.log_in(&client, self.release.read(Object::Authority)?.require(SETUP_PASSWORD)?)?;
            self.settings.check_voters(&admin).map(|()| admin.token().cloned())
        })?;
        let keys = self.release.read(Object::Keys)?;
        let Some(token) = provisional else {
            return if keys.get(RESTORING) == Some(digest) { Ok(()) } else { Err(other_snapshot(file)) };
        };
        self.release.update(&keys, &[(RESTORING, Some(digest))])?;
        self.run.warn(&format!("Restoring {file}"));
        let restored = Set { token: Some(token) }.run(&["backup", "restore", "-skip-snapshot", "--", file], None);
        restored.map(drop).map_err(|failure| failure.with_advice("The release needs the seal of the site that has saved the snapshot."))
    }
}

/// Repeated logins with a wrong password would lock the user out.
fn retry_unless_rejected<T>(attempt: impl Fn() -> Result<T, Failure>) -> Result<T, Failure> {
    retry(|| match attempt() {
        Err(failure) if !matches!(failure.status, Some(400 | 403)) => Err(failure),
        result => Ok(result),
    })?
}
