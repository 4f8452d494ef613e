//! SoftHSM, a PKCS #11 library that keeps keys in files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use coffer_testkit::cluster::Node;

pub const LIBRARY: &str = "/usr/lib/softhsm/libsofthsm2.so";

/// A module with one token.
pub struct SoftHsm {
    pub folder: tempfile::TempDir,
    pub token: PathBuf,
    /// File of the token that SoftHSM truncates and rewrites at every login, and its intact contents.
    pub login_file: (PathBuf, Vec<u8>),
}

impl SoftHsm {
    pub fn new() -> Self {
        coffer_testkit::require("softhsm", Path::new(LIBRARY).exists().then_some(()));
        let folder = tempfile::tempdir().unwrap();
        let (tokens, settings) = (folder.path().join("tokens"), folder.path().join("softhsm2.conf"));
        fs::create_dir(&tokens).unwrap();
        fs::write(&settings, format!("directories.tokendir = {}\n", tokens.display())).unwrap();
        let args = ["--init-token", "--free", "--label", "coffer", "--pin", "1234", "--so-pin", "5678"];
        let output = Command::new("softhsm2-util").args(args).env("SOFTHSM2_CONF", &settings).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let token = fs::read_dir(&tokens).unwrap().next().unwrap().unwrap().path();
        let login_file = (token.join("token.object"), fs::read(token.join("token.object")).unwrap());
        Self { folder, token, login_file }
    }

    pub fn configure(&self, node: &mut Node, more: &str) {
        node.env.push(("SOFTHSM2_CONF", self.folder.path().join("softhsm2.conf").display().to_string()));
        let keys = "token_label = \"coffer\"\npin = \"1234\"\nkey_label = \"unseal\"\ngenerate_key = \"true\"";
        node.configure("storage \"raft\" {", &format!("seal \"pkcs11\" {{\nlib = \"{LIBRARY}\"\n{keys}\n{more}\n}}\nstorage \"raft\" {{"));
    }

    /// Kills a node. That can destroy the token during a login, so its file is restored.
    pub fn kill(&self, node: &mut Node) {
        node.kill();
        fs::write(&self.login_file.0, &self.login_file.1).unwrap();
    }
}
