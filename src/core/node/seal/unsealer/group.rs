//! Seals that can unseal in place of each other, as in `seal "awskms" { name = "main" priority = "1" }`.
//!
//! Each one encrypts the auto-unseal key, and any of them decrypts it. Members can be added and removed without a migration, as long as one
//! that the cluster is sealed with remains.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{Unsealer, WrappedKey};
use coffer_types::{Clock as _, Secret, SystemClock, Timestamp};

/// Type of the seal if there are several members.
const SEVERAL: &str = "multiseal";
const SEPARATOR: &str = ", ";

/// One of the seals, with the name of its stanza.
#[derive(Clone)]
pub struct GroupMember {
    /// Name that identifies the seal in the cluster.
    pub name: String,
    /// The seal.
    pub unsealer: Arc<dyn Unsealer>,
    failing_since: Arc<Mutex<Option<Timestamp>>>,
}

impl GroupMember {
    /// Creates a member that counts as healthy until a call fails.
    pub fn new(name: String, unsealer: Arc<dyn Unsealer>) -> Self {
        Self { name, unsealer, failing_since: Arc::default() }
    }

    async fn encrypt(&self, key: &Secret<Vec<u8>>) -> Result<Option<WrappedKey>, String> {
        self.record(self.unsealer.encrypt(key).await)
    }

    async fn decrypt(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        self.record(self.unsealer.decrypt(wrapped).await)
    }

    fn record<T>(&self, result: Result<T, String>) -> Result<T, String> {
        let mut since = self.failing_since.lock();
        *since = result.is_err().then(|| since.unwrap_or_else(|| SystemClock.now()));
        result
    }
}

/// Seals in the order in which they are tried. There is at least one.
#[derive(Clone)]
pub struct SealGroup(Vec<GroupMember>);

/// The auto-unseal key, encrypted by a member.
#[derive(Serialize, Deserialize)]
struct Entry {
    seal: String,
    #[serde(flatten)]
    wrapped: WrappedKey,
}

impl SealGroup {
    /// Creates a group. `None` without members.
    pub fn new(members: Vec<GroupMember>) -> Option<Self> {
        (!members.is_empty()).then_some(Self(members))
    }

    fn single(&self) -> Option<&dyn Unsealer> {
        if let [only] = self.0.as_slice() { Some(only.unsealer.as_ref()) } else { None }
    }

    /// Returns the members that can decrypt `wrapped`, each with its ciphertext.
    fn entries(&self, wrapped: &WrappedKey) -> Vec<(&GroupMember, WrappedKey)> {
        // A cluster with a single seal has stored the ciphertext of that seal.
        let Ok(entries) = serde_json::from_str::<Vec<Entry>>(&wrapped.ciphertext) else {
            return self.0.iter().map(|member| (member, wrapped.clone())).collect();
        };
        let of = |member: &GroupMember| entries.iter().find(|entry| entry.seal == member.name).map(|entry| entry.wrapped.clone());
        self.0.iter().filter_map(|member| Some((member, of(member)?))).collect()
    }

    /// Describes the seals that failed.
    fn failure(&self, errors: &[String]) -> String {
        let count = self.0.len();
        format!("{} of {count} seals failed: {}", errors.len(), errors.join("; "))
    }
}

#[async_trait]
impl Unsealer for SealGroup {
    fn kind(&self) -> &'static str {
        self.single().map_or(SEVERAL, Unsealer::kind)
    }

    fn name(&self) -> String {
        let names = || self.0.iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(SEPARATOR);
        self.single().map_or_else(names, Unsealer::name)
    }

    fn opens(&self, kind: &str, name: &str) -> bool {
        match kind {
            SEVERAL => name.split(SEPARATOR).any(|stored| self.0.iter().any(|member| member.name == stored)),
            _ => self.0.iter().any(|member| member.unsealer.opens(kind, name)),
        }
    }

    async fn encrypt(&self, key: &Secret<Vec<u8>>) -> Result<Option<WrappedKey>, String> {
        if let [only] = self.0.as_slice() {
            return only.encrypt(key).await;
        }
        let results = join_all(self.0.iter().map(|member| member.encrypt(key))).await;
        let (mut entries, mut errors) = (Vec::new(), Vec::new());
        for (member, result) in self.0.iter().zip(results) {
            match result {
                Ok(wrapped) => entries.extend(wrapped.map(|wrapped| Entry { seal: member.name.clone(), wrapped })),
                Err(error) => errors.push(format!("{}: {error}", member.name)),
            }
        }
        // Require all, so that a seal that is unreachable now is not missing when the others are.
        if !errors.is_empty() {
            return Err(self.failure(&errors));
        }
        let key_id = entries.iter().map(|entry| format!("{}:{}", entry.seal, entry.wrapped.key_id)).collect::<Vec<_>>().join(SEPARATOR);
        let ciphertext = serde_json::to_string(&entries).map_err(|error| error.to_string())?;
        Ok(Some(WrappedKey { key_id, ciphertext }))
    }

    async fn decrypt_upload(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        let mut errors = Vec::new();
        for (member, wrapped) in self.entries(wrapped) {
            match member.unsealer.decrypt_upload(&wrapped).await {
                Ok(key) => return Ok(key),
                Err(error) => errors.push(format!("{}: {error}", member.name)),
            }
        }
        Err(self.failure(&errors))
    }

    async fn decrypt(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        if self.single().is_some_and(|_| !wrapped.ciphertext.starts_with('[')) {
            return self.0[0].decrypt(wrapped).await;
        }
        let mut errors = Vec::new();
        for (member, wrapped) in self.entries(wrapped) {
            match member.decrypt(&wrapped).await {
                Ok(key) => return Ok(key),
                Err(error) => errors.push(format!("{}: {error}", member.name)),
            }
        }
        Err(self.failure(&errors))
    }

    async fn check(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        let is_of_group = wrapped.ciphertext.starts_with('[');
        if !is_of_group {
            return self.decrypt(wrapped).await;
        }
        let entries = self.entries(wrapped);
        let results = join_all(entries.iter().map(|(member, wrapped)| member.decrypt(wrapped))).await;
        let (mut key, mut errors) = (None, Vec::new());
        for ((member, _), result) in entries.iter().zip(results) {
            match result {
                Ok(decrypted) => key = decrypted,
                Err(error) => errors.push(format!("{}: {error}", member.name)),
            }
        }
        if errors.is_empty() { Ok(key) } else { Err(self.failure(&errors)) }
    }

    fn health(&self) -> Vec<(String, Option<Timestamp>)> {
        self.0.iter().map(|member| (member.name.clone(), *member.failing_since.lock())).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;
    use crate::node::seal::{NamedKey, StaticKey};

    struct Service(StaticKey, AtomicBool);

    #[async_trait]
    impl Unsealer for Service {
        fn kind(&self) -> &'static str {
            "static"
        }
        fn name(&self) -> String {
            self.0.name()
        }
        async fn encrypt(&self, key: &Secret<Vec<u8>>) -> Result<Option<WrappedKey>, String> {
            if self.1.load(Ordering::Relaxed) { Err("unreachable".to_owned()) } else { self.0.encrypt(key).await }
        }
        async fn decrypt(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
            if self.1.load(Ordering::Relaxed) { Err("unreachable".to_owned()) } else { self.0.decrypt(wrapped).await }
        }
    }

    fn service(name: &str, byte: u8) -> Arc<Service> {
        let current = NamedKey::new(name.to_owned(), &Secret::new(vec![byte; 32])).unwrap();
        Arc::new(Service(StaticKey { current, previous: None }, AtomicBool::new(false)))
    }

    fn group(services: &[&Arc<Service>]) -> SealGroup {
        let member = |service: &&Arc<Service>| GroupMember::new(service.name(), Arc::clone(*service) as Arc<dyn Unsealer>);
        SealGroup::new(services.iter().map(member).collect()).unwrap()
    }

    #[tokio::test]
    async fn any_seal_unseals_and_a_failing_one_is_reported() {
        let (a, b) = (service("a", 1), service("b", 2));
        let (both, key) = (group(&[&a, &b]), Secret::new(vec![7; 32]));
        let wrapped = both.encrypt(&key).await.unwrap().unwrap();
        assert_eq!((both.kind(), both.name().as_str(), wrapped.key_id.as_str()), ("multiseal", "a, b", "a:a, b:b"));
        a.1.store(true, Ordering::Relaxed);
        assert!(both.decrypt(&wrapped).await.unwrap().unwrap().ct_eq(key.expose()));
        assert_eq!(both.check(&wrapped).await.unwrap_err(), "1 of 2 seals failed: a: unreachable");
        assert_eq!(both.encrypt(&key).await.unwrap_err(), "1 of 2 seals failed: a: unreachable");
        let failing = || Vec::from_iter(both.health().into_iter().filter_map(|(name, since)| since.map(|_| name)));
        assert_eq!(failing(), ["a"]);
        a.1.store(false, Ordering::Relaxed);
        assert!(both.check(&wrapped).await.is_ok() && failing().is_empty());
        [&a, &b].iter().for_each(|service| service.1.store(true, Ordering::Relaxed));
        assert_eq!(both.decrypt(&wrapped).await.unwrap_err(), "2 of 2 seals failed: a: unreachable; b: unreachable");
    }

    #[tokio::test]
    async fn seals_are_added_and_removed_without_a_migration() {
        let (a, b, c) = (service("a", 1), service("b", 2), service("c", 3));
        let key = Secret::new(vec![7; 32]);
        let (only_a, both, only_b) = (group(&[&a]), group(&[&a, &b]), group(&[&b]));
        assert_eq!((only_a.kind(), only_a.name().as_str()), ("static", "a"));
        for (before, after) in [(&only_a, &both), (&both, &only_b), (&both, &both)] {
            let wrapped = before.encrypt(&key).await.unwrap().unwrap();
            assert!(after.opens(before.kind(), &before.name()));
            assert!(after.decrypt(&wrapped).await.unwrap().unwrap().ct_eq(key.expose()), "{} {}", before.name(), after.name());
            assert!(after.check(&wrapped).await.is_ok());
        }
        assert!(!group(&[&c]).opens(both.kind(), &both.name()));
    }
}
