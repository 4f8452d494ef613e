//! SSH key pair to sign.

use std::path::{Path, PathBuf};

use crate::failure::Failure;

/// Default names in `~/.ssh`, in order of preference.
const NAMES: [&str; 3] = ["id_ed25519", "id_ecdsa", "id_rsa"];

/// Key pair.
pub struct KeyFiles {
    /// File with the public key.
    pub public: PathBuf,
    /// Contents of the file.
    pub text: String,
    private: Option<PathBuf>,
}

impl KeyFiles {
    /// Finds the key pair of the specified files, or the user's default key.
    ///
    /// # Errors
    /// If there is no key, or it cannot be read.
    pub fn find(public: Option<&str>, private: Option<&str>) -> Result<Self, Failure> {
        let public = match (public, private) {
            (Some(public), _) => PathBuf::from(public),
            (None, Some(private)) => PathBuf::from(format!("{private}.pub")),
            (None, None) => own()?,
        };
        let private = match private.map(PathBuf::from) {
            Some(private) if !private.exists() => return Err(Failure::local(format!("private key {} does not exist", private.display()))),
            Some(private) => Some(private),
            None => Some(public.with_extension("")).filter(|private| *private != public && private.exists()),
        };
        let text = std::fs::read_to_string(&public);
        let text = text.map_err(|error| Failure::local(format!("failed to read public key {}: {error}", public.display())))?;
        Ok(Self { public, text, private })
    }

    /// Returns the file to pass to OpenSSH. With a public key, OpenSSH uses the private key in an agent.
    pub fn identity(&self) -> &Path {
        self.private.as_ref().unwrap_or(&self.public)
    }
}

fn own() -> Result<PathBuf, Failure> {
    let folder = std::env::home_dir().unwrap_or_default().join(".ssh");
    let public_key = NAMES.iter().map(|name| folder.join(format!("{name}.pub"))).find(|path| path.exists());
    let none = || format!("Could not find an SSH public key in {}. Specify one with -public-key-path", folder.display());
    public_key.ok_or_else(|| Failure::local(none()))
}
