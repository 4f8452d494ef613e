//! Generates roots. Shared with intermediate authorities: keys, roles and extensions.

use serde_json::{Map, Value, json};
use x509_cert::der::flagset::FlagSet;
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::{BasicConstraints, KeyUsage, KeyUsages};
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use super::content::{alt_names, places};
use super::format::{Format, private_fields};
use super::name_constraints::name_constraints;
use super::names::requested_names;
use super::references::{ISSUERS, KEYS};
use super::role::Role;
use super::signer::Signer;
use super::urls::Urls;
use super::validity::{Validity, ValidityLimits};
use super::x509::certificate::{ParsedCertificate, Template};
use super::x509::extensions::{self, extension};
use super::x509::key_type::KeyType;
use super::x509::subject::Subject;
use super::x509::{pem, serial, usages};
use super::{certs, fields, issuers, keys, urls};
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{Call, EngineError, FieldData, Reply, Storage};

/// Warning for certificates without URLs: clients cannot check their revocation.
pub(super) const NO_URLS: &str = "This mount hasn't configured any authority information access (AIA) fields; this may make it harder for \
                                  systems to find missing certificates in the chain or to validate revocation status of certificates. \
                                  Consider updating /config/urls or the newly generated issuer with this information.";

/// The key of a new authority.
enum KeySource {
    New {
        exported: bool,
    },
    /// The id of an existing key.
    Existing(String),
}

fn key_source(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<KeySource, EngineError> {
    match call.captures.get("exported") {
        "internal" => Ok(KeySource::New { exported: false }),
        "exported" => Ok(KeySource::New { exported: true }),
        // `intermediate/cross-sign` has no such segment, and uses an existing key.
        "existing" | "" => {
            let reference = call.data().text("key_ref")?.unwrap_or_default();
            let unknown = |error| EngineError::Invalid(format!("failed to lookup public key from existing key: {error}"));
            KEYS.resolve(storage, &reference).map(KeySource::Existing).map_err(unknown)
        }
        _ => Err(EngineError::invalid("the \"exported\" path parameter must be \"internal\", \"existing\", \"exported\" or \"kms\"")),
    }
}

/// Returns the key of a new authority with its id, and the response fields with the private key if it is exported.
pub(super) async fn key_of(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<(Signer, String, Map<String, Value>), EngineError> {
    let data = call.data();
    let managed = keys::add_managed(call, storage).await?;
    match managed.map_or_else(|| key_source(call, storage), |id| Ok(KeySource::Existing(id)))? {
        KeySource::Existing(id) => Ok((keys::open(storage, &id, &call.mount.managed_keys)?, id, Map::new())),
        KeySource::New { exported } => {
            let (key_type, name) = (keys::requested_type(data)?, data.text("key_name")?.unwrap_or_default());
            KEYS.check_free(storage, &name)?;
            let key = keys::make(key_type).await?;
            let id = keys::add(call, storage, &name, &key)?;
            let fields = if exported { private_fields(&key, key_type, Format::of(data)?, data)? } else { Map::new() };
            Ok((Signer::Stored(key.into()), id, fields))
        }
    }
}

/// Returns a warning if the request describes a new key, although the authority gets an existing one.
pub(super) fn existing_key_warning(call: &Call<'_>) -> Option<String> {
    let is_existing = matches!(call.captures.get("exported"), "existing" | "");
    let describes_key = ["key_type", "key_bits"].into_iter().any(|field| call.data().get(field).is_some());
    (is_existing && describes_key).then(|| "key_type and key_bits are ignored, because key_ref selects an existing key.".to_owned())
}

/// Returns a role that allows all names, with the subject attributes of `data`.
pub(super) fn free_role(data: &FieldData) -> Result<Role, EngineError> {
    with_fields(&Role::verbatim(), fields::OF_SUBJECT, data)
}

/// Parses `key_usage` of an authority; `None` if it is empty.
pub(super) fn requested_usage(data: &FieldData) -> Result<Option<KeyUsage>, EngineError> {
    let usage = usages::key_usage(&data.texts("key_usage")?.unwrap_or_default()).map_err(EngineError::Invalid)?;
    match usage.is_none_or(|usage| (KeyUsages::KeyCertSign | KeyUsages::CRLSign | KeyUsages::DigitalSignature).contains(usage.0)) {
        true => Ok(usage),
        false => Err(EngineError::invalid("key_usage of an authority can only have CertSign, CRLSign and DigitalSignature")),
    }
}

/// Extensions of an authority's certificate. `constraint`: the maximum number of authorities in a chain below it. `signer`: `None` for a root.
pub(super) fn authority_extensions(
    data: &FieldData,
    key: &SubjectPublicKeyInfoOwned,
    signer: Option<&[u8]>,
    constraint: Option<u8>,
    urls: &Urls,
) -> Result<Vec<Extension>, EngineError> {
    let mut usage = KeyUsage(FlagSet::from(KeyUsages::KeyCertSign) | KeyUsages::CRLSign);
    usage.0 |= requested_usage(data)?.map(|requested| requested.0).unwrap_or_default();
    let identifier = match data.text("skid")?.unwrap_or_default().replace(':', "") {
        skid if skid.is_empty() => extensions::key_identifier(key),
        skid => hex::decode(skid).map_err(|_| EngineError::invalid("skid must be hexadecimal, as 0a:1b"))?,
    };
    let mut all = vec![
        extension(true, &usage)?,
        extension(true, &BasicConstraints { ca: true, path_len_constraint: constraint })?,
        extensions::subject_key(&identifier)?,
        extensions::authority_key(signer.unwrap_or(&identifier))?,
    ];
    all.extend(name_constraints(data)?);
    all.extend(places(urls)?);
    Ok(all)
}

/// `max_path_length`; `None` if it is left out.
pub(super) fn path_length(data: &FieldData) -> Result<Option<u8>, EngineError> {
    match data.integer("max_path_length")?.unwrap_or(-1) {
        -1 => Ok(None),
        length => u8::try_from(length).map(Some).map_err(|_| EngineError::invalid("max_path_length must be between -1 and 255")),
    }
}

/// A rotation names its root `next` if that is free, because `root/replace` then makes it the default.
fn root_name(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<String, EngineError> {
    let name = call.data().text("issuer_name")?.unwrap_or_default();
    ISSUERS.check_free(storage, &name)?;
    if !name.is_empty() || !call.path.starts_with("root/rotate/") {
        return Ok(name);
    }
    match ISSUERS.check_free(storage, issuers::NEXT) {
        Ok(()) => Ok(issuers::NEXT.to_owned()),
        Err(EngineError::Invalid(_)) => Ok(name),
        Err(error) => Err(error),
    }
}

/// `POST root/generate/:exported`, `root/rotate/:exported` and `issuers/generate/root/:exported`.
pub(super) async fn generate_root(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (data, format) = (call.data(), Format::of(call.data())?);
    let names = requested_names(&free_role(data)?, data, None)?;
    let (Validity { not_before, not_after }, warning) = ValidityLimits::of_authority(call.mount).decide(data, call.now, None)?;
    let constraint = path_length(data)?;
    let issuer_name = root_name(call, storage)?;
    let (key, key_id, private) = key_of(call, storage).await?;
    let public = key.public()?;
    let key_type = KeyType::of(&public).ok_or_else(|| EngineError::invalid("the type of the key is not supported for authorities"))?;
    let urls = urls::load(storage)?;
    // Templates cannot be filled in before there is an issuer.
    let urls = if urls.enable_templating { Urls::default() } else { urls };
    let mut extensions = authority_extensions(data, &public, None, constraint, &urls)?;
    extensions.extend(alt_names(&names)?);
    let subject = names.subject.name()?;
    let serial = serial::generate(call.mount.entropy.as_ref())?;
    let serial_text = serial::text(&serial);
    let template = Template { serial, subject: subject.clone(), key: public, not_before, not_after, extensions };
    let algorithm = key.algorithm(key_type, data.integer("signature_bits")?.unwrap_or(0), data.flag("use_pss")?.unwrap_or(false));
    let der = key.sign(algorithm, &template.into_tbs(subject, algorithm)?).await?;
    let issuer_id = issuers::add(call, storage, &issuer_name, &key_id, &ParsedCertificate::new(der.clone())?, Some(algorithm))?;
    issuers::rechain(storage)?;
    ISSUERS.added(storage, &issuer_id)?;
    certs::store_root(storage, &serial_text, &der);

    let text = format.text(pem::CERTIFICATE, &der);
    let bundle = private.get("private_key").and_then(Value::as_str).filter(|_| format == Format::Bundle);
    let mut reply = json!({
        "certificate": bundle.map_or_else(|| text.clone(), |key| format!("{key}\n{text}")),
        "expiration": not_after,
        "issuer_id": issuer_id,
        "issuer_name": issuer_name,
        "issuing_ca": text,
        "key_id": key_id,
        "key_name": keys::load(storage, &key_id)?.map(|key| key.name).unwrap_or_default(),
        "serial_number": serial_text,
    });
    if let Value::Object(fields) = &mut reply {
        fields.extend(private);
    }
    let mut reply = Reply::json(reply);
    reply.warnings.extend(names.warnings.into_iter().chain(warning).chain(existing_key_warning(call)));
    if constraint == Some(0) {
        reply = reply.warn(
            "Max path length of the generated certificate is zero. This certificate cannot be used to issue intermediate CA certificates.",
        );
    }
    if names.subject == Subject::default() {
        reply = reply.warn(
            "This issuer certificate was generated without a Subject; this makes it likely that issuing leaf certs with this certificate will \
             cause TLS validation libraries to reject this certificate.",
        );
    }
    Ok(if urls.is_empty() { reply.warn(NO_URLS) } else { reply })
}
