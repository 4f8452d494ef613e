//! The files of this machine: configuration, certificate, key, and the progress of `setup` in the data folder.

use std::fs::File;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::fchown;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::unistd::{User, geteuid};
use serde::{Deserialize, Serialize};

use super::config_file::listen_address;
use super::own_certificate;
use crate::failure::Failure;
use crate::files::{self, Owner, read_if_present};
use crate::input;
use crate::invocation::Invocation;
use coffer_authority::{Authority, NODE_CERT_FILE, NODE_KEY_FILE, NodeAddress, public_key_of};
use coffer_types::{Clock, Secret, SystemClock, hcl};

const CONFIG_DEFAULT: &str = "/etc/coffer/coffer.hcl";
const DATA_DEFAULT: &str = "/var/lib/coffer";
const START_DEFAULT: &str = "systemctl enable --quiet coffer && systemctl restart coffer";
const RELOAD_DEFAULT: &str = "systemctl reload coffer";
const USER_DEFAULT: &str = "coffer";
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(600);
/// The only configuration that `setup` replaces without having written it.
const PACKAGED_CONFIG: &str = include_str!("../../../../../deploy/package/coffer.hcl");

const PROGRESS_FILE: &str = "setup.json";
/// Next to the configuration file, where other users can read it.
const CA_FILE: &str = "set-ca.crt";

/// Stage of `setup` on this machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// `setup` has not initialized the node.
    Prepared,
    /// The node may have a cluster whose keys were only in the memory of `setup`.
    Initializing,
    /// The node may have data that must never be discarded.
    Done,
}

/// The content of [`PROGRESS_FILE`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Progress {
    pub site: String,
    /// URL of the node's API.
    pub address: String,
    /// Id of the set and of the invitation; `None` for the first node.
    pub set: Option<String>,
    pub invitation: Option<String>,
    pub stage: Stage,
}

/// The settings of this machine.
pub struct Machine {
    pub address: NodeAddress,
    pub config_file: PathBuf,
    pub data_folder: PathBuf,
    pub cert_file: PathBuf,
    pub key_file: PathBuf,
    /// Whether the operator provides the certificate and its key.
    pub has_own_certificate: bool,
    /// Text of `-include`.
    pub included: Option<String>,
    pub start_command: String,
    pub reload_command: String,
    pub timeout: Duration,
    /// The server's user, unless that is the caller.
    owner: Option<Owner>,
    /// Files of the operator that the server can't read, each with the path of its copy.
    copies: Vec<(PathBuf, PathBuf)>,
}

impl Machine {
    /// Reads and checks the flags. Changes nothing.
    pub fn from_flags(run: &Invocation) -> Result<Self, Failure> {
        let address = run.text("address").ok_or_else(|| Failure::local("-address is required: the name or IP address of this machine"))?;
        let address = NodeAddress::parse(address).map_err(Failure::local)?;
        let exec = run.text("exec");
        if let Some(flag) = ["config", "data"].iter().find(|flag| exec.is_none() && run.parsed.has(flag)) {
            return Err(Failure::local(format!("-{flag} requires -exec: the unit coffer uses {CONFIG_DEFAULT} and {DATA_DEFAULT}")));
        }
        let data_folder = absolute(run.text("data").unwrap_or(DATA_DEFAULT))?;
        let user = run.text("user").or(exec.is_none().then_some(USER_DEFAULT));
        let owner = user.map(owner_of).transpose()?.flatten();
        let mut copies = Vec::new();
        let (cert_file, key_file) = match (run.text("tls-cert-file"), run.text("tls-key-file")) {
            (None, None) => (data_folder.join(NODE_CERT_FILE), data_folder.join(NODE_KEY_FILE)),
            (Some(cert), Some(key)) => {
                let (cert, key) = (absolute(cert)?, absolute(key)?);
                own_certificate::check(&cert, &key, &address)?;
                let mut readable = |file: PathBuf, name: &str| match user.filter(|_| owner.is_some()) {
                    Some(user) if !own_certificate::is_readable(&file, user) => {
                        let copy = data_folder.join(name);
                        run.warn(&format!("The server can't read {}, so it gets a copy. Renew {}.", file.display(), copy.display()));
                        copies.push((file, copy.clone()));
                        copy
                    }
                    _ => file,
                };
                (readable(cert, "own.crt"), readable(key, "own.key"))
            }
            _ => return Err(Failure::local("-tls-cert-file and -tls-key-file require each other")),
        };
        let included = run.text("include").map(input::read_file).transpose().map_err(Failure::local)?;
        if let Some(Err(error)) = included.as_deref().map(hcl::read) {
            return Err(Failure::local(format!("-include: {error}")));
        }
        Ok(Self {
            address,
            config_file: absolute(run.text("config").unwrap_or(CONFIG_DEFAULT))?,
            data_folder,
            cert_file,
            key_file,
            has_own_certificate: run.parsed.has("tls-cert-file"),
            included,
            start_command: exec.unwrap_or(START_DEFAULT).to_owned(),
            reload_command: run.text("reload").unwrap_or(RELOAD_DEFAULT).to_owned(),
            timeout: run.parsed.time("timeout").map_or(TIMEOUT_DEFAULT, |timeout| timeout.duration()),
            owner,
            copies,
        })
    }

    pub fn ca_file(&self) -> PathBuf {
        self.config_file.with_file_name(CA_FILE)
    }

    /// Returns the progress of an earlier run with the same site, address and set. Without one, checks that the machine is unused.
    pub fn resume(&self, site: &str, set: Option<&str>) -> Result<Option<Progress>, Failure> {
        let Some(progress) = self.progress()? else { return Ok(None) };
        if progress.set.is_some() && set.is_some() && progress.set.as_deref() != set {
            return Err(Failure::local(format!("the invitation is of another set than the node in {}", self.data_folder.display())));
        }
        if (progress.site.as_str(), &progress.address, progress.set.as_deref()) != (site, &self.address.api_url(), set) {
            let mut failure = self.has_data(&format!("the node {} of the site {:?}", progress.address, progress.site));
            if progress.set.is_none() && progress.stage == Stage::Prepared {
                failure.text.push_str(". That node was never initialized, so also erase the folder of its set, ~/.config/coffer/set");
            }
            return Err(failure);
        }
        Ok(Some(progress))
    }

    /// Returns the error for a data folder that contains `content`.
    pub fn has_data(&self, content: &str) -> Failure {
        let (folder, file) = (self.data_folder.display(), self.config_file.display());
        Failure::local(format!(
            "this machine has data: {folder} contains {content}. Nothing was changed. To start over, stop the server, erase that folder, \
             and move {file} away"
        ))
    }

    fn check_unused(&self) -> Result<(), Failure> {
        let names = match std::fs::read_dir(&self.data_folder) {
            Ok(entries) => Vec::from_iter(entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned())),
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(Failure::local(format!("cannot read {}: {error}", self.data_folder.display()))),
        };
        if let Some(name) = names.iter().filter(|name| *name != "lost+found" && coffer_files::final_name(name).is_none()).min() {
            return Err(self.has_data(&format!("{name:?}")));
        }
        if read_if_present(&self.config_file)?.is_some_and(|text| !text.trim().is_empty() && text != PACKAGED_CONFIG) {
            let file = self.config_file.display();
            return Err(Failure::local(format!(
                "this machine has a configuration: move {file} away, and pass what you need of it with -include"
            )));
        }
        let api: SocketAddr = listen_address(&self.address).parse().map_err(|error| Failure::local(format!("-address: {error}")))?;
        for socket in [api, SocketAddr::new(api.ip(), api.port() + 1)] {
            if TcpListener::bind(socket).is_err_and(|error| error.kind() == ErrorKind::AddrInUse) {
                return Err(Failure::local(format!("another program listens on {socket}: stop it, or choose another port in -address")));
            }
        }
        Ok(())
    }

    /// Stores `progress`, and creates the data folder with the copies of the operator's files.
    pub fn record(&self, progress: &Progress) -> Result<(), Failure> {
        files::create_folder(&self.data_folder, 0o700)?;
        if let Some((user, group)) = self.owner {
            let changed = File::open(&self.data_folder).and_then(|folder| fchown(folder, Some(user), Some(group)));
            changed.map_err(|error| Failure::local(format!("cannot change the owner of {}: {error}", self.data_folder.display())))?;
        }
        self.write_private(&self.data_folder.join(PROGRESS_FILE), &serde_json::json!(progress).to_string())?;
        self.copies.iter().try_for_each(|(file, copy)| {
            self.write_private(copy, Secret::new(input::read_file(&file.to_string_lossy()).map_err(Failure::local)?).expose())
        })
    }

    /// Returns the node's private key, or else a new one that is not stored yet.
    pub fn key(&self) -> Result<Secret<String>, Failure> {
        let original = self.copies.iter().find(|(_, copy)| *copy == self.key_file).map(|(file, _)| file);
        match read_if_present(original.unwrap_or(&self.key_file))? {
            Some(key) => Ok(Secret::new(key)),
            None => Ok(coffer_authority::generate_key()?),
        }
    }

    /// Stores a new key. An existing file stays: the server's user may have made it a link to a file that only root can read.
    pub fn store_key(&self, key: &Secret<String>) -> Result<(), Failure> {
        if self.key_file.exists() { Ok(()) } else { self.write_private(&self.key_file, key.expose()) }
    }

    /// Stores the node's key, and its certificate from `authority`.
    ///
    /// # Errors
    /// If the authority doesn't cover the address, or a file cannot be written.
    pub fn store_certificate(&self, authority: &Authority) -> Result<(), Failure> {
        let key = self.key()?;
        self.store_key(&key)?;
        self.write_private(&self.cert_file, &authority.issue(self.address.host(), &public_key_of(&key)?, SystemClock.now())?)
    }

    /// Returns the progress of any earlier run. Without one, checks that the machine is unused.
    ///
    /// # Errors
    /// If the machine has other data.
    pub fn progress(&self) -> Result<Option<Progress>, Failure> {
        let file = self.data_folder.join(PROGRESS_FILE);
        let Some(text) = read_if_present(&file)? else { return self.check_unused().map(|()| None) };
        serde_json::from_str(&text).map_err(|error| Failure::local(format!("{}: {error}", file.display())))
    }

    /// Writes a file that only the server's user can read.
    pub fn write_private(&self, file: &Path, text: &str) -> Result<(), Failure> {
        files::replace(file, text, 0o600, self.owner)
    }

    /// Returns the text of the configuration.
    pub fn read_config(&self) -> Result<String, Failure> {
        read_if_present(&self.config_file)?.ok_or_else(|| Failure::local(format!("{} is missing", self.config_file.display())))
    }

    /// Writes the configuration, which the server can't change, and the certificate of the set's authority.
    pub fn write_config(&self, config: &str, ca_pem: Option<&str>) -> Result<(), Failure> {
        self.config_file.parent().map_or(Ok(()), |folder| files::create_folder(folder, 0o755))?;
        ca_pem.map_or(Ok(()), |pem| files::replace(&self.ca_file(), pem, 0o644, None))?;
        files::replace(&self.config_file, config, 0o640, self.owner.map(|(_, group)| (0, group)))
    }
}

fn absolute(path: &str) -> Result<PathBuf, Failure> {
    std::path::absolute(path).map_err(|error| Failure::local(format!("{path:?} is no valid path: {error}")))
}

/// Returns `None` for the caller.
fn owner_of(name: &str) -> Result<Option<Owner>, Failure> {
    let user = User::from_name(name).map_err(|error| Failure::local(format!("cannot look up the user {name:?}: {error}")))?;
    let user =
        user.ok_or_else(|| Failure::local(format!("this machine has no user {name:?}: install the package, or use -exec and -user")))?;
    match geteuid() {
        caller if caller == user.uid => Ok(None),
        caller if caller.is_root() => Ok(Some((user.uid.as_raw(), user.gid.as_raw()))),
        _ => Err(Failure::local(format!("only root can set up a server that runs as {name:?}: use sudo"))),
    }
}
