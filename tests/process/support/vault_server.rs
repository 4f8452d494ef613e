//! A real Vault with file storage, stopped on drop.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::json;

use super::move_out::Api;
use coffer_testkit::{WithoutCloud, free_ports, wait_until};

pub struct Vault {
    child: Child,
    pub port: u16,
    pub storage: PathBuf,
    pub root: String,
    pub key: String,
}

impl Vault {
    /// Starts, initializes and unseals a server.
    pub fn start(folder: &Path) -> Self {
        Self::start_with(folder, "")
    }

    /// `hcl` is added to the configuration.
    pub fn start_with(folder: &Path, hcl: &str) -> Self {
        let [program] = coffer_testkit::require_programs("vault", ["vault"]);
        let (port, storage, config) = (free_ports(), folder.join("vault"), folder.join("vault.json"));
        let listener = json!({ "tcp": { "address": format!("127.0.0.1:{port}"), "tls_disable": true } });
        let plugins = folder.join("plugins");
        fs::create_dir_all(&plugins).unwrap();
        let settings =
            json!({ "storage": { "file": { "path": storage } }, "listener": listener, "disable_mlock": true, "plugin_directory": plugins });
        fs::write(&config, settings.to_string()).unwrap();
        fs::write(config.with_extension("hcl"), hcl).unwrap();
        let mut command = Command::new(program);
        command.arg("server").arg("-config").arg(&config).arg("-config").arg(config.with_extension("hcl"));
        command.env_clear().without_cloud().env("HOME", folder).env("CHECKPOINT_DISABLE", "1");
        let child = command.env("TMPDIR", folder).process_group(0).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let mut vault = Self { child, port, storage, root: String::new(), key: String::new() };
        wait_until("Vault responds", Duration::from_secs(90), || vault.api().text("GET", "sys/seal-status", "").is_some());
        let init = vault.api().put("sys/init", json!({ "secret_shares": 1, "secret_threshold": 1 }));
        (vault.root, vault.key) = (init["root_token"].as_str().unwrap().to_owned(), init["keys"][0].as_str().unwrap().to_owned());
        vault.api().put("sys/unseal", json!({ "key": vault.key }));
        wait_until("Vault serves", Duration::from_secs(60), || vault.api().status("sys/mounts") == 200);
        vault
    }

    pub fn api(&self) -> Api<'_> {
        Api { port: self.port, token: &self.root }
    }
}

impl Drop for Vault {
    fn drop(&mut self) {
        // Vault's plugins would outlive it.
        let _ = killpg(Pid::from_raw(self.child.id().cast_signed()), Signal::SIGKILL);
        let _ = self.child.wait();
    }
}
