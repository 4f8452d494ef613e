//! `operator diagnose`: checks the requirements of a server without starting it.
//!
//! Not here: the command and its output (`cli`).

use std::io;
use std::net::{TcpListener, TcpStream, ToSocketAddrs};
use std::time::Duration;

use super::config::{Config, Listener, StorageConfig, StorageKind};
use super::connector::CONNECT_MAX;
use super::data_folder::{DataFolder, FolderError, LOCK_FILE};
use super::join_client;
use super::node::load_tls;
use coffer_cli::{CheckReport, CheckStatus, DiagnoseRequest};
use coffer_core::node::seal::UnsealerSet;
use coffer_core::node::seal::join::JoinTarget;
use coffer_telemetry::FileSystemUsage;
use coffer_types::{Clock as _, Secret, SystemClock};

/// Minimum remaining validity of a listener's certificate without a warning.
const CERTIFICATE_LEFT_MIN: Duration = Duration::from_secs(14 * 24 * 3600);

/// Minimum free space without a warning. Below 128 MiB, a node rejects writes.
const FREE_BYTES_MIN: u64 = 1 << 30;

/// Timeout for the external seal.
const UNSEAL_WAIT: Duration = Duration::from_secs(15);

fn report(name: impl Into<String>, status: CheckStatus, message: impl Into<String>) -> CheckReport {
    CheckReport { name: name.into(), status, message: message.into() }
}

/// Runs all checks.
pub fn diagnose(request: &DiagnoseRequest) -> Vec<CheckReport> {
    let env = |name: &str| super::variable(&|name| std::env::var(name).ok(), name);
    let config =
        match Config::load(&request.config, &env).and_then(|config| config.check().and_then(|()| config.check_keys()).map(|()| config)) {
            Ok(config) => config,
            Err(error) => return vec![report("configuration", CheckStatus::Failure, error.to_string())],
        };
    let mut reports = vec![report("configuration", CheckStatus::Success, "")];
    reports.extend(config.warnings.iter().map(|warning| report("configuration", CheckStatus::Warning, warning.clone())));
    let skips = |name: &str| request.skip.iter().any(|skipped| skipped == name);
    for listener in &config.listeners {
        reports.push(if skips("listener") { skipped(&format!("listener {}", listener.address)) } else { check_address(listener) });
        reports.extend(check_certificate(listener));
    }
    reports.push(match &config.storage {
        _ if skips("storage") => skipped("storage"),
        Some(storage) => check_storage(storage),
        None => skipped("storage"),
    });
    // This node need not be running, and doesn't join itself.
    let targets = config.storage.iter().flat_map(|storage| &storage.retry_join);
    let others = targets.filter(|target| Some(target.leader_api_addr.as_str()) != config.api_addr.as_deref());
    reports.extend(others.map(|target| check_join(target, skips("join"))));
    reports.push(if skips("autounseal") { skipped("autounseal") } else { check_unsealer(&config.seals) });
    reports
}

fn skipped(name: &str) -> CheckReport {
    report(name, CheckStatus::Skipped, "")
}

fn check_address(listener: &Listener) -> CheckReport {
    let name = format!("listener {}", listener.address);
    let bound = match &listener.socket {
        Some(socket) => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
            runtime.and_then(|runtime| runtime.block_on(async { socket.bind().map(drop) }))
        }
        None => TcpListener::bind(&listener.address).map(drop),
    };
    match bound {
        Ok(()) => report(name, CheckStatus::Success, ""),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            report(name, CheckStatus::Failure, "the address is in use: if the server is running, add -skip=listener")
        }
        Err(error) => report(name, CheckStatus::Failure, format!("cannot listen: {error}")),
    }
}

fn check_certificate(listener: &Listener) -> Option<CheckReport> {
    let tls = listener.tls.as_ref()?;
    let name = format!("certificate {}", tls.cert_file.display());
    let identity = match load_tls(listener) {
        Ok(identity) => identity?,
        Err(error) => return Some(report(name, CheckStatus::Failure, format!("{error:#}"))),
    };
    let Some(end) = identity.good_until() else { return Some(report(name, CheckStatus::Success, "")) };
    let left = end.since(SystemClock.now());
    Some(if left.is_zero() {
        report(name, CheckStatus::Failure, format!("expired on {}", end.rfc3339()))
    } else if left < CERTIFICATE_LEFT_MIN {
        report(name, CheckStatus::Warning, format!("expires on {}: renew it", end.rfc3339()))
    } else {
        report(name, CheckStatus::Success, format!("valid until {}", end.rfc3339()))
    })
}

fn check_storage(storage: &StorageConfig) -> CheckReport {
    if storage.kind == StorageKind::InMemory {
        return report("storage", CheckStatus::Warning, "inmem: all data is lost when the server stops");
    }
    let name = format!("storage {}", storage.path.display());
    if let Ok(Some(reason)) = super::self_init::failure(&storage.path) {
        return report(name, CheckStatus::Warning, format!("self-initialization is incomplete, and the next start repeats it: {reason}"));
    }
    // Don't create the folder or the lock file: they would belong to the user of this command and not to the server's.
    if !storage.path.exists() {
        return report(name, CheckStatus::Success, "the server creates the folder");
    }
    let lock = storage.path.join(LOCK_FILE).exists().then(|| DataFolder::take(&storage.path));
    match lock.transpose() {
        Ok(_) => {}
        Err(error @ FolderError::InUse(_)) => {
            return report(name, CheckStatus::Failure, format!("{error}: if the server is running, add -skip=storage"));
        }
        Err(FolderError::Io { action, path, source }) => {
            return report(name, CheckStatus::Failure, format!("cannot {action} {}: {source}", path.display()));
        }
        Err(error) => return report(name, CheckStatus::Failure, error.to_string()),
    }
    match FileSystemUsage::read(&storage.path).map(|usage| usage.writable()) {
        Ok(free) if free < FREE_BYTES_MIN => {
            report(name, CheckStatus::Warning, format!("only {} MiB are free: a node with a full disk rejects writes", free >> 20))
        }
        Ok(free) => report(name, CheckStatus::Success, format!("{} GiB free", free >> 30)),
        Err(error) => report(name, CheckStatus::Warning, format!("cannot read the free space: {error}")),
    }
}

/// A node that is not started yet is no fault: scripts check each node before they start the cluster.
fn check_join(target: &JoinTarget, is_skipped: bool) -> CheckReport {
    let name = format!("join {}", target.name());
    if is_skipped || target.leader_api_addr.is_empty() {
        return skipped(&name);
    }
    match block_on(join_client::seal_status(target)) {
        Ok(_) => report(name, CheckStatus::Success, ""),
        Err(reason) if is_listening(target) => report(name, CheckStatus::Warning, reason),
        Err(reason) => report(name, CheckStatus::Skipped, reason),
    }
}

fn is_listening(target: &JoinTarget) -> bool {
    let addresses = join_client::api_host(target).and_then(|host| host.to_socket_addrs().ok());
    addresses.into_iter().flatten().any(|address| TcpStream::connect_timeout(&address, CONNECT_MAX).is_ok())
}

/// Encrypts and decrypts a value with the external seal.
fn check_unsealer(seals: &UnsealerSet) -> CheckReport {
    let unsealer = seals.current.clone();
    if !unsealer.is_auto() {
        return report("autounseal", CheckStatus::Skipped, "not configured: operators unseal this node");
    }
    let name = format!("autounseal {}", unsealer.kind());
    let probe = async move {
        let key = Secret::new(vec![7; 32]);
        let wrapped = unsealer.encrypt(&key).await?.ok_or("the service returned no ciphertext")?;
        let decrypted = unsealer.decrypt(&wrapped).await?.ok_or("the service returned no plaintext")?;
        if decrypted.expose() == key.expose() { Ok(()) } else { Err("the service returned a wrong plaintext".to_owned()) }
    };
    let late = |_| Err(format!("no response within {} seconds", UNSEAL_WAIT.as_secs()));
    match block_on(async { tokio::time::timeout(UNSEAL_WAIT, probe).await.unwrap_or_else(late) }) {
        Ok(()) => report(name, CheckStatus::Success, ""),
        Err(error) => report(name, CheckStatus::Failure, error),
    }
}

fn block_on<T>(call: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| error.to_string())?.block_on(call)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statuses(text: &str, skip: &[&str]) -> Vec<(String, CheckStatus)> {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("coffer.hcl");
        let text = text.replace("FOLDER", folder.path().to_str().unwrap());
        std::fs::write(&file, text).unwrap();
        let request = DiagnoseRequest { config: vec![file], skip: skip.iter().map(|&name| name.to_owned()).collect() };
        let first_word = |report: CheckReport| (report.name.split(' ').next().unwrap_or_default().to_owned(), report.status);
        diagnose(&request).into_iter().map(first_word).collect()
    }

    #[test]
    fn checks_all_parts() {
        use CheckStatus::{Failure, Skipped, Success};
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = taken.local_addr().unwrap();
        let listener = format!("listener \"tcp\" {{\n address = \"{address}\"\n tls_disable = true\n}}\n");
        let named =
            |statuses: &[(&str, CheckStatus)]| statuses.iter().map(|(name, status)| ((*name).to_owned(), *status)).collect::<Vec<_>>();
        assert_eq!(statuses(&listener, &[]), named(&[("configuration", Failure)]));
        let whole = format!("{listener}storage \"raft\" {{\n path = \"FOLDER/data\"\n}}\n");
        let expected = [("configuration", Success), ("listener", Failure), ("storage", Success), ("autounseal", Skipped)];
        assert_eq!(statuses(&whole, &[]), named(&expected));
        assert_eq!(statuses(&whole, &["listener", "storage"])[1..3], named(&[("listener", Skipped), ("storage", Skipped)]));
        let tls = whole.replace("tls_disable = true", "tls_cert_file = \"FOLDER/none\"\n tls_key_file = \"FOLDER/none\"");
        assert_eq!(statuses(&tls, &["listener"])[2], named(&[("certificate", Failure)])[0]);
    }
}
