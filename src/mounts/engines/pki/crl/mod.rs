//! Certificate revocation lists: built on request and cached in memory.
//!
//! The lists themselves are not stored: every node builds the same ones from the revocations. So a revocation writes a few rows however long
//! the list is, and no list is too long for a row. Only the number and time of the last complete list are stored, if there are delta lists
//! ([`published`]).

mod builder;
mod config;
mod published;
mod signed;

use std::collections::HashMap;
use std::sync::Arc;

use builder::{Content, CrlBuilder};
use bytes::Bytes;
use config::length;
pub(super) use config::{Config, ROW as CONFIG_ROW, read_config, restore_config, write_config};
use parking_lot::Mutex;
use published::{CrlVersion, PublishedCrl};
pub(super) use signed::{resign, sign_entries};

use super::Pki;
use super::issuer_cache::LoadedIssuer;
use super::issuers;
use super::references::ISSUERS;
use super::revoke;
use super::unified;
use coffer_sdk::{BarrierError, Call, EngineError, Reply, Storage};
use coffer_types::{Revision, Timestamp};

/// Row that is written to have all lists built again.
pub(super) const CHANGED: &str = "cluster/lists";

/// A certificate was revoked, or a revocation was deleted. Invalidates the lists, unless they are rebuilt at intervals.
pub(super) fn changed(storage: &mut Storage<'_>, now: Timestamp) -> Result<(), BarrierError> {
    if !Config::load(storage)?.auto_rebuild {
        storage.put_json(CHANGED, &now.0);
    }
    Ok(())
}

/// `GET crl/rotate` and `crl/rotate-delta`.
pub(super) fn rotate(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let is_needless = call.path == "crl/rotate-delta" && !Config::load(storage)?.enable_delta;
    let reply = Reply::json(serde_json::json!({ "success": true }));
    if is_needless {
        return Ok(reply.warn("requested rebuild of delta CRL when delta CRL is not enabled; this is a no-op"));
    }
    storage.put_json(CHANGED, &call.now.0);
    Ok(reply)
}

/// Selects a list of an issuer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct CrlSelector {
    /// The revocations since the last complete list only.
    pub(super) is_delta: bool,
    /// The revocations of all clusters.
    pub(super) is_unified: bool,
}

/// The rows that a list is built from, besides revocations of certificates. A cached list is valid as long as they stay the same.
#[derive(Clone, PartialEq, Debug)]
struct CrlInputs {
    revisions: [Option<Revision>; 5],
    revoked_issuers: Vec<(String, Option<Revision>)>,
}

impl CrlInputs {
    fn load(storage: &mut Storage<'_>, issuer_id: &str) -> Result<Self, BarrierError> {
        let issuer = [ISSUERS.rows, issuer_id].concat();
        let revisions = [
            storage.revision(&issuer)?,
            storage.revision(config::ROW)?,
            storage.revision(CHANGED)?,
            storage.portable().revision(CHANGED)?,
            storage.revision(unified::BACKLOG)?,
        ];
        let mut revoked_issuers = Vec::new();
        for serial in storage.list_all(revoke::ISSUERS)? {
            let revision = storage.revision(&[revoke::ISSUERS, &serial].concat())?;
            revoked_issuers.push((serial, revision));
        }
        Ok(Self { revisions, revoked_issuers })
    }

    /// Reports whether a row was written after the list was published.
    fn are_newer_than(&self, published: &PublishedCrl) -> bool {
        let issuers = self.revoked_issuers.iter().map(|(_, revision)| revision);
        self.revisions.iter().chain(issuers).any(|revision| *revision > published.revision)
    }
}

/// Returns the list that `selector` names of the issuer `reference`, in DER, and the time of its creation; `None` if the issuer has no such list.
///
/// # Errors
/// If the issuer does not exist.
pub(super) async fn get(
    engine: &Pki,
    storage: &mut Storage<'_>,
    reference: &str,
    selector: CrlSelector,
    now: Timestamp,
) -> Result<Option<(Bytes, Timestamp)>, EngineError> {
    let config = Config::load(storage)?;
    if selector.is_unified && !config.unified_crl {
        return Ok(None);
    }
    let is_unified = selector.is_unified || config.unifies_existing_paths();
    let named = engine.signers.open(storage, reference)?;
    let authority = revoke::authority(&named.certificate)?;
    let Some(signer) = with_key(engine, storage, named, &authority)? else { return Ok(None) };
    let inputs = CrlInputs::load(storage, &signer.issuer.issuer_id)?;
    let builder = CrlBuilder { config, signer, authority, is_unified };
    let cache = &engine.lists;
    let list = match selector.is_delta {
        true => cache.delta(storage, &builder, &inputs, now).await,
        false => cache.complete(storage, &builder, &inputs, now).await,
    };
    list.map(|list| Some((list.der, list.version.created())))
}

/// Returns an issuer of the same authority whose key is here and may sign lists.
fn with_key(
    engine: &Pki,
    storage: &mut Storage<'_>,
    named: Arc<LoadedIssuer>,
    authority: &str,
) -> Result<Option<Arc<LoadedIssuer>>, EngineError> {
    if named.signs_lists() {
        return Ok(Some(named));
    }
    for issuer in issuers::all(storage)? {
        let other = engine.signers.open(storage, &issuer.issuer_id)?;
        if other.signs_lists() && revoke::authority(&other.certificate)? == authority {
            return Ok(Some(other));
        }
    }
    Ok(None)
}

/// A cached list.
#[derive(Clone)]
struct CachedCrl {
    inputs: CrlInputs,
    version: CrlVersion,
    content: Content,
    der: Bytes,
}

impl CachedCrl {
    fn is_valid(&self, inputs: &CrlInputs, now: Timestamp, longest_secs: u64) -> bool {
        self.inputs == *inputs && now.since(self.version.created()).as_secs() < longest_secs
    }
}

/// The key of a cached list: the authority, and whether the list is that of all clusters, and a delta.
type CacheKey = (String, bool, bool);

/// Single flight: the lock is held while a list is built.
type CacheSlot = Arc<tokio::sync::Mutex<Option<CachedCrl>>>;

/// The lists of one mount.
#[derive(Default)]
pub(super) struct CrlCache(Mutex<HashMap<CacheKey, CacheSlot>>);

impl CrlCache {
    fn slot(&self, key: CacheKey) -> CacheSlot {
        self.0.lock().entry(key).or_default().clone()
    }

    /// Returns the complete list. With delta lists, a new one is published with the transaction of `storage`.
    async fn complete(
        &self,
        storage: &mut Storage<'_>,
        builder: &CrlBuilder,
        inputs: &CrlInputs,
        now: Timestamp,
    ) -> Result<CachedCrl, EngineError> {
        let CrlBuilder { config, authority, is_unified, .. } = builder;
        let published = if config.enable_delta { published::load(storage, authority, *is_unified)? } else { None };
        let mut cache = self.slot((authority.clone(), *is_unified, false)).lock_owned().await;
        let longest_secs = config.renewed_after();
        // The cached list may be newer than the published one: then the transaction that built it has not been committed yet.
        let is_last = |list: &&CachedCrl| published.is_none_or(|published| list.version.number >= published.version.number);
        let cached = cache.as_ref().filter(|list| list.is_valid(inputs, now, longest_secs)).filter(is_last).cloned();
        let list = match cached {
            Some(list) => list,
            None => {
                let is_current = |published: &PublishedCrl| {
                    !inputs.are_newer_than(published) && now.since(published.version.created()).as_secs() < longest_secs
                };
                let (version, content) = match published.filter(is_current) {
                    Some(published) => (published.version, Content::Republished),
                    None => (CrlVersion::new(storage, now, published.map(|published| published.version))?, Content::Complete),
                };
                CachedCrl { inputs: inputs.clone(), version, content, der: builder.build(storage, version, content).await? }
            }
        };
        if config.enable_delta && published.is_none_or(|published| published.version != list.version) {
            published::save(storage, authority, *is_unified, list.version);
        }
        *cache = Some(list.clone());
        Ok(list)
    }

    /// Returns the revocations since the complete list that was published last.
    async fn delta(
        &self,
        storage: &mut Storage<'_>,
        builder: &CrlBuilder,
        inputs: &CrlInputs,
        now: Timestamp,
    ) -> Result<CachedCrl, EngineError> {
        let CrlBuilder { config, authority, is_unified, .. } = builder;
        let base = match published::load(storage, authority, *is_unified)?.filter(|_| config.enable_delta) {
            Some(published) => published.version,
            None => self.complete(storage, builder, inputs, now).await?.version,
        };
        let mut cache = self.slot((authority.clone(), *is_unified, true)).lock_owned().await;
        let longest_secs = length(&config.delta_rebuild_interval);
        let is_valid = |list: &&CachedCrl| list.content == Content::Delta(base) && list.is_valid(inputs, now, longest_secs);
        if let Some(list) = cache.as_ref().filter(is_valid) {
            return Ok(list.clone());
        }
        let (version, content) = (CrlVersion::new(storage, now, Some(base))?, Content::Delta(base));
        let list = CachedCrl { inputs: inputs.clone(), version, content, der: builder.build(storage, version, content).await? };
        *cache = Some(list.clone());
        Ok(list)
    }
}
