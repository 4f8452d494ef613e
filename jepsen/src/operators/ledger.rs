//! The ledger: everything that clients were promised, and the explicit calls that have released the sites from a promise.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::testbed::SealConfig;

/// Start of the names of secrets, which are followed by their numbers.
const SECRET: &str = "secret-";

pub fn secret_name(number: usize) -> String {
    format!("{SECRET}{number:04}")
}

/// Returns the number of the secret that a path names.
pub fn secret_in(path: &str) -> Option<usize> {
    path.split_once(SECRET)?.1.get(..4)?.parse().ok()
}

#[derive(Clone, Debug, Default)]
pub struct Mount {
    /// Complete paths that the mount may have had, in order.
    pub paths: Vec<String>,
    /// The last path that was acknowledged.
    pub path: String,
    /// Of a local mount: the lineage that has it.
    pub local_to: Option<usize>,
    /// An operator may have disabled the mount.
    pub is_disabled: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Secret {
    pub mount: usize,
    /// Range of the mount's paths while the secret existed. It ends with an acknowledged deletion.
    pub first_path: usize,
    pub last_path: Option<usize>,
    /// `X-Vault-Index` of the acknowledged write.
    pub index: Option<String>,
    pub is_acknowledged: bool,
    /// A client may have deleted the secret, or an operator discarded it.
    pub is_released: bool,
    /// Sites that have ever stored the secret; all sites if rows can't be inspected.
    pub holders: BTreeSet<usize>,
}

/// A user of the message broker.
#[derive(Clone, Debug)]
pub struct Credential {
    pub lease_id: String,
    pub username: String,
    pub lineage: usize,
    /// The site that has renewed the lease for an hour, and when.
    pub renewal: Option<(usize, Duration)>,
    pub is_revoked: bool,
}

/// A token with a single use.
#[derive(Clone, Debug)]
pub struct Token {
    pub id: String,
    pub lineage: usize,
    pub is_revoked: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    pub is_deny: bool,
    pub paths: Vec<String>,
}

impl Filter {
    /// A filter that denies nothing.
    pub const NONE: Self = Self { is_deny: true, paths: Vec::new() };

    pub fn allows(&self, mount: &str) -> bool {
        self.paths.iter().any(|path| mount.starts_with(path)) != self.is_deny
    }
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub site: usize,
    pub bytes: Vec<u8>,
    pub secrets: BTreeSet<usize>,
}

#[derive(Debug, Default)]
pub struct Ledger {
    /// Until when the clients that write all the time rest.
    pub rest_until: Duration,
    /// Size of the large secrets that were written during partial faults.
    pub backlog_bytes: u64,
    pub root_tokens: Vec<String>,
    /// The mounts that an acknowledged accident has damaged, each with the accessor of its script.
    pub accidents: Vec<(String, String)>,
    pub mounts: Vec<Mount>,
    /// Paths of the namespaces that may exist.
    pub namespaces: Vec<String>,
    pub deleted_namespaces: Vec<String>,
    pub secrets: Vec<Secret>,
    /// Ciphertexts of the transit key, with their plaintexts.
    pub ciphertexts: Vec<(String, String)>,
    /// The key share of the last rekey that was acknowledged, and those of later ones with an unknown outcome.
    pub key_shares: Vec<String>,
    pub credentials: Vec<Credential>,
    /// Users of applications, with the time until which both their portable lease and its token are promised to be valid.
    pub portable_users: BTreeMap<String, Duration>,
    /// Users that exist in the message broker.
    pub broker_users: BTreeSet<String>,
    /// An operator may have disabled the mount of the message broker, or hidden it by a filter.
    pub may_lack_broker_mount: bool,
    /// The password that the external system accepts now.
    pub root_password: String,
    pub deleted_users: BTreeSet<String>,
    pub tokens: Vec<Token>,
    /// Filters that may be in force, by lineage. The last one was set last.
    pub filters: BTreeMap<usize, Vec<Filter>>,
    pub snapshots: Vec<Snapshot>,
    /// An operator has discarded history, so an index may name a write that is gone.
    pub has_discarded: bool,
    /// An operator may have changed `sys/replication/config`.
    pub has_settings: bool,
    /// Whether all faults have ended, and an operator follows the runbooks.
    pub is_recovering: bool,
    /// An operator has promoted a filtered secondary by force: the set loses what that one lacks.
    pub has_promoted_filtered: bool,
    /// Lineages that other sites may not know as members: they were revoked, or activated again.
    pub strangers: BTreeSet<usize>,
    /// Sites that others of their DR set may not know as members: they were activated again.
    pub dr_strangers: BTreeSet<usize>,
    /// Sites that are stopped.
    pub lost: BTreeSet<usize>,
    /// The configured seals, by site.
    pub seals: BTreeMap<usize, SealConfig>,
    /// Pairs of sites whose links are cut.
    pub cut_links: BTreeSet<(usize, usize)>,
    /// When each site last became reachable; `None` during a fault.
    pub reachable_since: Vec<Option<Duration>>,
    /// When each site was last started.
    pub started: Vec<Duration>,
    /// Since when the status of a fenced primary has lacked its successor, by site.
    pub unnamed_since: BTreeMap<usize, Duration>,
    /// Number of names that were used.
    pub names: usize,
    /// Broken promises, each with its first example.
    pub violations: BTreeMap<&'static str, String>,
}

impl Ledger {
    /// Returns a name that was never used.
    pub fn new_name(&mut self, prefix: &str) -> String {
        self.names += 1;
        format!("{prefix}{}", self.names)
    }

    /// Records an explicit call that discards history. Only the secrets that it `spares` are still promised.
    pub fn discard(&mut self, spares: impl Fn(usize, &Secret) -> bool) {
        for (number, secret) in self.secrets.iter_mut().enumerate() {
            secret.is_released |= !spares(number, secret);
        }
        self.has_discarded = true;
        self.ciphertexts.clear();
        self.credentials.clear();
        self.deleted_users.clear();
        self.tokens.retain(|token| !token.is_revoked);
    }

    /// Reports whether the sites must still have the secret, or list it.
    pub fn is_promised(&self, secret: &Secret) -> bool {
        secret.is_acknowledged && !secret.is_released && !self.is_mount_deleted(secret)
    }

    /// Reports whether an operator may have deleted the secret's mount or namespace. A job then deletes its rows at any time.
    pub fn is_mount_deleted(&self, secret: &Secret) -> bool {
        let mount = &self.mounts[secret.mount];
        let is_in_deleted =
            |path: &String| self.deleted_namespaces.iter().any(|namespace| path.starts_with(namespace) && path != namespace);
        mount.is_disabled || mount.paths.iter().any(is_in_deleted)
    }

    /// Returns the time since which two sites have run and reached each other.
    pub fn connected_since(&self, one: usize, other: usize) -> Option<Duration> {
        let since = self.reachable_since[one]?.max(self.reachable_since[other]?);
        (!self.cut_links.contains(&(one, other))).then_some(since)
    }
}
