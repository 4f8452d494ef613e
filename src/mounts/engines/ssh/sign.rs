//! Issues certificates for a client's key, or for a generated one.

use serde_json::{Value, json};
use ssh_key::HashAlg;
use ssh_key::certificate::Builder;
use ssh_key::encoding::Encode;
use ssh_key::public::KeyData;

use super::Ssh;
use super::authority::{Authority, make, parse_public};
use super::key::{KeyType, Kind};
use super::role::{CaRole, Role};
use super::rules::{KeyRejection, WITHOUT_ENTITY};
use coffer_crypto::entropy::random;
use coffer_crypto::mac::sha256;
use coffer_sdk::toolkit::name_in_path;
use coffer_sdk::{Body, Call, EngineError, Reply, Storage};
use coffer_types::Ttl;

/// `POST sign/:role`.
pub(super) async fn sign(engine: &Ssh, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let role = role(call, storage, ("Unknown role", "sign keys"))?;
    let text = call.data().text("public_key")?.unwrap_or_default();
    if text.trim().is_empty() {
        return Err(EngineError::invalid("missing public_key"));
    }
    let key = parse_public(&text).map_err(|why| EngineError::Invalid(format!("failed to parse public_key as SSH key: {why}")))?;
    role.check_key(Kind::from(&key)).map_err(|failure| {
        let why = match failure {
            KeyRejection::Kind(name) => format!("key of type {name} is not allowed"),
            KeyRejection::Length(bits) => format!("key is of an invalid size: {bits}"),
        };
        EngineError::Invalid(format!("public_key failed to meet the key requirements: {why}"))
    })?;
    certify(engine, call, storage, &role, key).await
}

/// `POST issue/:role`.
pub(super) async fn issue(engine: &Ssh, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let role = role(call, storage, ("unknown role", "issue key pairs"))?;
    let (named, bits) = (call.data().text("key_type")?, call.data().integer("key_bits")?.unwrap_or(0));
    let named = named.filter(|name| !name.is_empty()).unwrap_or_else(|| "rsa".to_owned());
    let key_type = KeyType::parse(&named, bits)?;
    role.check_key(key_type.into()).map_err(|failure| {
        EngineError::invalid(match failure {
            KeyRejection::Kind(_) => "provided key_type value not in allowed_user_key_types",
            KeyRejection::Length(_) => "provided key_bits value not in list of role's allowed_user_key_types",
        })
    })?;
    let key = make(call, key_type).await?;
    let mut reply = certify(engine, call, storage, &role, key.public()?).await?;
    if let Body::Data(data) = &mut reply.body {
        data.insert("private_key".to_owned(), Value::String(key.to_pem()?));
        data.insert("private_key_type".to_owned(), Value::String(named));
    }
    Ok(reply)
}

fn role(call: &Call<'_>, storage: &mut Storage<'_>, (unknown, purpose): (&str, &str)) -> Result<CaRole, EngineError> {
    let name = name_in_path(call, "role")?;
    match Role::load(storage, name)? {
        Some(Role::Ca(role)) => Ok(*role),
        Some(Role::Otp(_)) => Err(EngineError::Invalid(format!("role key type 'otp' not allowed to {purpose}"))),
        None => Err(EngineError::Invalid(format!("{unknown}: {name}"))),
    }
}

async fn certify(engine: &Ssh, call: &Call<'_>, storage: &mut Storage<'_>, role: &CaRole, key: KeyData) -> Result<Reply, EngineError> {
    let (data, mount, entropy) = (call.data(), call.mount, call.mount.entropy.as_ref());
    let broken = |error: ssh_key::Error| EngineError::Invalid(format!("failed to create the certificate: {error}"));
    let hash = hex::encode(sha256(&key.encode_vec().map_err(|error| broken(error.into()))?));
    let id = role.key_id(data, (call.captures.get("role"), &call.caller.display_name, &hash))?;
    let cert_type = role.cert_type(data)?;
    let entity = call.caller.entity.as_deref();
    let principals = role.principals(data, cert_type, entity)?;
    let ttl = Ttl(role.ttl(data, mount.default_ttl.0, mount.max_ttl.0)?);
    let critical_options = role.critical_options(data)?;
    let (extensions, lacks_some) = role.extensions(data, entity)?;
    let authority = Authority::open(engine, storage)?;
    authority.check_hash(&role.algorithm_signer)?;

    let (from, until) = (call.now.secs().saturating_sub(role.not_before_duration), call.now.plus(ttl).secs());
    let serial = u64::from_be_bytes(random(entropy));
    let nonce = random::<32>(entropy);
    let build = || {
        let mut certificate = Builder::new(nonce, key.clone(), from, until)?;
        certificate.serial(serial)?.cert_type(cert_type)?.key_id(&id)?;
        if principals.is_empty() {
            certificate.all_principals_valid()?;
        }
        for name in &principals {
            certificate.valid_principal(name)?;
        }
        for (name, value) in &critical_options {
            certificate.critical_option(name, value)?;
        }
        for (name, value) in &extensions {
            certificate.extension(name, value)?;
        }
        Ok(certificate)
    };
    let by = match role.algorithm_signer.as_str() {
        "ssh-rsa" => None,
        "rsa-sha2-512" => Some(HashAlg::Sha512),
        _ => Some(HashAlg::Sha256),
    };
    let signed = authority.sign(&mount.managed_keys, by, || build().map_err(broken)).await?;
    let text = signed.to_openssh().map_err(broken)? + "\n";
    let reply = Reply::json(json!({ "serial_number": format!("{serial:x}"), "signed_key": text }));
    Ok(if lacks_some { reply.warn(WITHOUT_ENTITY) } else { reply })
}
