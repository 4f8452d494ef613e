//! HMACs. Every version of every key has a separate HMAC key.

use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::batch::{Batch, Item, PartialFailureMode, no_fields, result_of};
use super::open_keys::{OpenKey, OpenVersion};
use super::payload_format::{self, PayloadKind};
use super::sign::{self, input_of, named_hash};
use super::transit_key::TransitKey;
use super::{Transit, key_name};
use coffer_crypto::hash::Hash;
use coffer_sdk::{Call, EngineError, Reply, Storage, base64};
use coffer_types::Secret;

const MISSING: &str = "missing input for HMAC";

/// An input with a version of a key.
struct Job {
    version: (u32, Arc<OpenVersion>),
    hash: Hash,
    input: Secret<Vec<u8>>,
    /// The HMAC to verify.
    given: Secret<Vec<u8>>,
}

impl Job {
    fn make(self) -> Result<Map<String, Value>, EngineError> {
        let (number, version) = &self.version;
        let code = self.hash.hmac(&version.material.hmac_key, self.input.expose());
        Ok(result_of([("hmac", payload_format::write(*number, &code).into())]))
    }

    fn check(self) -> Result<Map<String, Value>, EngineError> {
        let code = self.hash.hmac(&self.version.1.material.hmac_key, self.input.expose());
        Ok(result_of([("valid", self.given.ct_eq(&code).into())]))
    }
}

fn hash(call: &Call<'_>) -> Result<Hash, EngineError> {
    let name = named_hash(call)?;
    if name == "none" {
        return Err(EngineError::invalid("algorithm cannot be none"));
    }
    Hash::parse(&name).ok_or_else(|| EngineError::invalid(format!("unsupported algorithm \"{name}\"")))
}

fn open(engine: &Transit, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Arc<OpenKey>, EngineError> {
    let key = engine.keys.open(storage, key_name(call)?)?.ok_or_else(|| EngineError::invalid("encryption key not found"))?;
    super::managed::refuse(key.ring.key_type, "HMACs").map(|()| key)
}

/// Returns the version that generates an HMAC.
fn version_to_use(ring: &TransitKey, requested: i64) -> Result<u32, EngineError> {
    ring.version_to_use(requested).map_err(|_| {
        EngineError::invalid(match requested {
            ..0 => "key version does not exist (cannot be negative)".to_owned(),
            requested if requested > i64::from(ring.latest) => format!("key version does not exist; latest key version is {}", ring.latest),
            _ => "cannot generate HMAC: version is too old (disallowed by policy)".to_owned(),
        })
    })
}

/// `POST hmac/:name`.
pub(super) async fn make(engine: &Transit, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let key = open(engine, call, storage)?;
    let (hash, batch) = (hash(call)?, Batch::of(call.data())?);
    if !batch.is_single {
        version_to_use(&key.ring, Item::all(call.data()).key_version()?)?;
    }
    let job = |item: &Item<'_>| -> Result<Job, EngineError> {
        let input = input_of(*item, false, MISSING)?;
        let number = version_to_use(&key.ring, item.key_version_in(call.data())?)?;
        Ok(Job { version: (number, key.version(storage, number)?), hash, input, given: Secret::default() })
    };
    let jobs = batch.items.iter().map(job).collect();
    let done = batch.run(false, jobs, Job::make).await?;
    batch.reply(done, &no_fields(), PartialFailureMode::Keep)
}

/// `POST verify/:name`: verifies signatures or HMACs, but not both in one request.
pub(super) async fn verify(engine: &Transit, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let batch = Batch::of(call.data())?;
    let having = |field: &str| batch.items.iter().filter(|item| item.has(field)).count();
    let (signatures, codes, all) = (having("signature"), having("hmac"), batch.items.len());
    let refused = |text: &'static str| Err(EngineError::invalid(text));
    match (signatures, codes) {
        (0, 0) if batch.is_single => refused("neither a 'signature' nor an 'hmac' were given to verify"),
        (0, 0) => refused("no batch_input elements have 'signature' or 'hmac'"),
        (signatures, _) if signatures == all => sign::verify(engine, call, storage).await,
        (_, codes) if codes == all => check(engine, call, storage).await,
        (_, 0) => refused("some elements of batch_input are missing 'signature'"),
        (0, _) => refused("some elements of batch_input are missing 'hmac'"),
        _ => refused("elements of batch_input must all provide 'signature' or all provide 'hmac'"),
    }
}

async fn check(engine: &Transit, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let key = open(engine, call, storage)?;
    let (hash, batch) = (hash(call)?, Batch::of(call.data())?);
    let job = |item: &Item<'_>| -> Result<Job, EngineError> {
        let input = input_of(*item, false, MISSING)?;
        let text = item.text("hmac")?.unwrap_or_default();
        let (number, created) = payload_format::read(PayloadKind::Hmac, &text, &key.ring)?;
        let failure = |error| EngineError::invalid(format!("unable to decode verification HMAC as base64: {error}"));
        let given = Secret::new(base64::decode(created).map_err(failure)?);
        Ok(Job { version: (number, key.version(storage, number)?), hash, input, given })
    };
    let jobs = batch.items.iter().map(job).collect();
    let done = batch.run(false, jobs, Job::check).await?;
    batch.reply(done, &json!({ "valid": false }), PartialFailureMode::Keep)
}
