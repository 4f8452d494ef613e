//! Export of keys, in plaintext or wrapped with another key (`byok-export`).

use serde_json::{Map, Value, json};

use super::key_type::KeyType;
use super::transit_key::{self, TransitKey, Version};
use super::{ecdsa, import, key_name, rsa};
use coffer_sdk::toolkit::{der, run_cpu_bound};
use coffer_sdk::{Call, EngineError, Reply, Storage, base64};
use coffer_types::Secret;

/// `GET export/:kind/:name` and `GET export/:kind/:name/:version`.
pub(super) fn export(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (kind, name) = (call.captures.get("kind"), key_name(call)?);
    let refused = |text: &'static str| Err(EngineError::invalid(text));
    if !["encryption-key", "signing-key", "hmac-key", "public-key", "certificate-chain"].contains(&kind) {
        return Err(EngineError::invalid(format!("invalid export type: {kind}")));
    }
    let Some(ring) = transit_key::load(storage, name)? else { return Ok(Reply::not_found()) };
    if !ring.exportable && !["public-key", "certificate-chain"].contains(&kind) {
        return refused("private key material is not exportable");
    }
    match kind {
        "encryption-key" if !ring.key_type.encrypts() => return refused("encryption not supported for the key"),
        "signing-key" if !ring.key_type.signs() => return refused("signing not supported for the key"),
        _ => {}
    }
    let mut keys = Map::new();
    for (number, version) in versions(call, storage, name, &ring)? {
        keys.insert(number.to_string(), shown(kind, &ring, &version)?.into());
    }
    Ok(Reply::json(json!({ "name": name, "type": ring.key_type.name(), "keys": keys })))
}

/// Returns the versions in a request: one, the newest, or all.
fn versions(call: &Call<'_>, storage: &mut Storage<'_>, name: &str, ring: &TransitKey) -> Result<Vec<(u32, Version)>, EngineError> {
    let first = ring.first_usable();
    let numbers = match call.captures.get("version") {
        "" => first..=ring.latest,
        "latest" => ring.latest..=ring.latest,
        text => {
            let number: i64 = text.strip_prefix('v').unwrap_or(text).parse().map_err(|_| EngineError::invalid("invalid key version"))?;
            if number < i64::from(first) {
                return Err(EngineError::invalid("version for export is below minimum decryption version"));
            }
            let number = u32::try_from(number).ok().filter(|number| *number <= ring.latest);
            let number = number.ok_or_else(|| EngineError::invalid("version does not exist or cannot be found"))?;
            number..=number
        }
    };
    numbers.map(|number| Ok((number, transit_key::version(storage, name, number)?))).collect()
}

fn shown(kind: &str, ring: &TransitKey, version: &Version) -> Result<String, EngineError> {
    if kind == "certificate-chain" {
        let none = || EngineError::invalid_as_failure("selected key version does not have a certificate chain imported");
        return Some(version.chain_pem()).filter(|chain| !chain.is_empty()).ok_or_else(none);
    }
    let material = &version.material;
    let broken = || EngineError::Internal("a key cannot be exported".to_owned());
    let is_curve = matches!(ring.key_type, KeyType::P256 | KeyType::P384 | KeyType::P521);
    let pem = |label, der: &[u8]| {
        let text = der::pem(label, der);
        // Other servers return these keys without a final line end.
        if is_curve { text.trim_end().to_owned() } else { text }
    };
    if kind == "hmac-key" {
        return Ok(base64::encode(material.hmac_key.expose()));
    }
    if kind == "public-key" {
        if !ring.key_type.signs() {
            return Err(EngineError::invalid_as_failure(format!("unknown key type {} for export type public-key", ring.key_type.name())));
        }
        return Ok(if ring.key_type == KeyType::Ed25519 { base64::encode(&material.public) } else { pem("PUBLIC KEY", &material.public) });
    }
    if !material.has_private() {
        return Ok(String::new());
    }
    let private = material.private.expose();
    Ok(match ring.key_type {
        key_type if is_curve => pem("EC PRIVATE KEY", ecdsa::sec1(key_type, private).ok_or_else(broken)?.expose()),
        key_type if key_type.is_rsa() => pem("RSA PRIVATE KEY", der::inner_key(private).ok_or_else(broken)?.expose()),
        _ => base64::encode(private),
    })
}

/// `GET byok-export/:destination/:source`: each version of `source`, wrapped with the newest version of `destination`, in the format of
/// `import`.
pub(super) async fn wrapped(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (destination, source) = (call.captures.get("destination"), call.captures.get("source"));
    let none = |text: &'static str| EngineError::invalid_as_failure(text);
    let receiver = transit_key::load(storage, destination)?.ok_or_else(|| none("no such destination key to export to"))?;
    let ring = transit_key::load(storage, source)?.ok_or_else(|| none("no such source key for export"))?;
    if !ring.exportable {
        return Err(EngineError::invalid("key is not exportable"));
    }
    if !receiver.key_type.is_rsa() {
        let name = receiver.key_type.name();
        return Err(EngineError::invalid_as_failure(format!(
            "key wrapping (requiring message encryption) is not supported for key type {name}"
        )));
    }
    let public = transit_key::version(storage, destination, receiver.latest)?.material.public;
    let versions = versions(call, storage, source, &ring)?;
    let (key_type, entropy) = (ring.key_type, call.mount.entropy.clone());
    let wrap = move || -> Result<Map<String, Value>, EngineError> {
        let receiver = rsa::RsaKey::open(&Secret::default(), &public)?;
        let mut keys = Map::new();
        for (number, version) in versions.iter().filter(|(_, version)| version.material.has_private()) {
            let key = import::as_imported(key_type, &version.material)?;
            keys.insert(number.to_string(), base64::encode(&import::wrap(&receiver, &key, entropy.as_ref())?).into());
        }
        Ok(keys)
    };
    let keys = run_cpu_bound(true, wrap).await??;
    Ok(Reply::json(json!({ "name": source, "type": ring.key_type.name(), "keys": keys })))
}
