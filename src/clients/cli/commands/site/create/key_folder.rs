//! The secrets of a new set on the operator's computer. They are apart from the set's folder, which operators share.

use std::path::{Path, PathBuf};

use crate::commands::setup::steps::Keys;
use crate::failure::Failure;
use crate::files::{self, read_if_present};
use crate::invocation::Invocation;
use crate::set_folder::SetFolder;
use coffer_types::Secret;

pub const ROOT_TOKEN: &str = "root-token";
pub const PASSWORD: &str = "admin-password";

/// The folder, which exists only with all of its files.
pub struct KeyFolder(pub PathBuf);

impl KeyFolder {
    /// Returns the folder of `-keys`, or else the one beside the `folder` of the set.
    pub fn locate(run: &Invocation, folder: &SetFolder) -> Result<Self, Failure> {
        let path = run.text("keys").map_or_else(|| super::beside(folder, "keys"), PathBuf::from);
        std::path::absolute(path).map(Self).map_err(|error| Failure::local(format!("-keys: {error}")))
    }

    /// Writes one file for each secret, and syncs them. Replaces no folder that has a file.
    pub fn create(&self, keys: &Keys) -> Result<(), Failure> {
        let failed = |error: std::io::Error| Failure::local(format!("cannot create {}: {error}", self.0.display()));
        let parent = self.0.parent().unwrap_or(Path::new("/"));
        files::create_folder(parent, 0o700)?;
        let draft = tempfile::Builder::new().prefix(".coffer-keys-").tempdir_in(parent).map_err(failed)?;
        std::fs::set_permissions(draft.path(), std::os::unix::fs::PermissionsExt::from_mode(0o700)).map_err(failed)?;
        let shares = (1..).zip(&keys.shares).map(|(number, share)| (share_name(number), share));
        let others = [(ROOT_TOKEN, &keys.root_token), (PASSWORD, &keys.password)];
        let others = others.into_iter().filter_map(|(name, text)| Some((name.to_owned(), text.as_ref()?)));
        // No line end follows a password: `password=@FILE` would send it.
        for (name, secret) in shares.chain(others) {
            let end = if name.starts_with("key-") { "\n" } else { "" };
            files::replace(&draft.path().join(name), &[secret, end].concat(), 0o600, None)?;
        }
        std::fs::rename(draft.path(), &self.0).and_then(|()| std::fs::File::open(parent)?.sync_all()).map_err(failed)
    }

    /// Returns the advice for the operator of a new set.
    pub fn advice(&self) -> String {
        format!(
            "{} has the only copy of its keys. When all sites run, give each key to another person, and delete it there.",
            self.0.display()
        )
    }

    pub fn read(&self, name: &str) -> Result<Option<Secret<String>>, Failure> {
        Ok(read_if_present(&self.0.join(name))?.map(|text| Secret::new(text.trim().to_owned())))
    }

    /// Returns the key shares that are still here, one on each line.
    pub fn shares(&self) -> Result<Secret<String>, Failure> {
        let shares = (1..=u8::MAX).filter_map(|number| self.read(&share_name(number)).transpose());
        Ok(Secret::new(shares.map(|share| Ok(format!("{}\n", share?.expose()))).collect::<Result<_, Failure>>()?))
    }
}

/// Returns the name of the file of a key share. The first has the number 1.
pub fn share_name(number: u8) -> String {
    format!("key-{number}")
}
