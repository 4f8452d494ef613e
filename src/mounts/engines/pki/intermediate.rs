//! Intermediate authorities: certificate signing requests for own ones, and certificates for those of others.

use serde_json::{Map, Value, json};
use x509_cert::der::oid::AssociatedOid;
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, BasicConstraints};

use super::authority::{NO_URLS, authority_extensions, existing_key_warning, free_role, key_of, path_length, requested_usage};
use super::content::{add_others, alt_names, places, urls_of};
use super::format::Format;
use super::issuer_cache::LoadedIssuer;
use super::names::requested_names;
use super::validity::{LeafNotAfter, Validity, ValidityLimits};
use super::x509::alt_names::{AltNames, Utf8OtherName};
use super::x509::certificate::{ParsedCertificate, Template};
use super::x509::extensions::{self, extension};
use super::x509::key_type::KeyType;
use super::x509::request::{self, SigningRequest};
use super::x509::{pem, serial};
use super::{Pki, certs, portable, urls};
use coffer_sdk::{Call, EngineError, FieldData, Reply, Storage};

/// `POST intermediate/generate/:exported`, `intermediate/cross-sign` and `issuers/generate/intermediate/:exported`: a certificate signing
/// request for another authority.
pub(super) async fn generate_intermediate(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (data, format) = (call.data(), Format::of(call.data())?);
    let names = requested_names(&free_role(data)?, data, None)?;
    let (key, key_id, private) = key_of(call, storage).await?;
    let public = key.public()?;
    let key_type = KeyType::of(&public).ok_or_else(|| EngineError::invalid("the type of the key is not supported for authorities"))?;
    let mut extensions: Vec<Extension> = alt_names(&names)?.into_iter().collect();
    if data.flag("add_basic_constraints")?.unwrap_or(false) {
        extensions.push(extension(true, &BasicConstraints { ca: true, path_len_constraint: None })?);
    }
    extensions.extend(requested_usage(data)?.map(|usage| extension(true, &usage)).transpose()?);
    let algorithm = key.algorithm(key_type, data.integer("signature_bits")?.unwrap_or(0), data.flag("use_pss")?.unwrap_or(false));
    let subject = names.subject.name()?;
    let der = key.sign(algorithm, &request::tbs(subject, public, extensions)?).await?;
    let text = format.text(pem::REQUEST, &der);
    let bundle = private.get("private_key").and_then(Value::as_str).filter(|_| format == Format::Bundle);
    let mut fields = Map::new();
    fields.insert("csr".to_owned(), bundle.map_or_else(|| text.clone(), |key| format!("{key}\n{text}")).into());
    fields.insert("key_id".to_owned(), key_id.into());
    fields.extend(private);
    let mut reply = Reply::data(fields);
    reply.warnings.extend(existing_key_warning(call));
    let and = "Since this certificate is an intermediate, it might be useful to regenerate this certificate after fixing this problem for the root \
               mount.";
    Ok(if urls::load(storage)?.is_empty() { reply.warn(format!("{NO_URLS} {and}")) } else { reply })
}

/// Returns the issuer that signs: the one in the path, or in the field `issuer_ref`.
fn issuer_ref(call: &Call<'_>) -> Result<String, EngineError> {
    match call.captures.get("ref") {
        "" => Ok(call.data().text("issuer_ref")?.unwrap_or_default()),
        named => Ok(named.to_owned()),
    }
}

/// Returns the path length constraint of an authority that `signer` certifies.
fn constraint_below(signer: &LoadedIssuer, requested: Option<u8>) -> Result<Option<u8>, EngineError> {
    let of_signer =
        extensions::find::<BasicConstraints>(signer.certificate.extensions()).and_then(|constraints| constraints.path_len_constraint);
    match (of_signer, requested) {
        (Some(0), _) => {
            Err(EngineError::invalid("signing certificate has a max path length of zero, and cannot issue further CA certificates"))
        }
        (Some(most), None) => Ok(Some(most - 1)),
        (Some(most), Some(requested)) if requested >= most => {
            Err(EngineError::invalid(format!("max_path_length of {requested} is more than the signing certificate allows: {}", most - 1)))
        }
        (_, requested) => Ok(requested),
    }
}

/// Returns the alternative names of `request`, whose other names are replaced by `other_sans`. `None` without that field.
fn with_other_sans(data: &FieldData, request: &SigningRequest) -> Result<Option<Extension>, EngineError> {
    let texts = data.texts("other_sans")?.unwrap_or_default();
    if texts.is_empty() {
        return Ok(None);
    }
    let others = texts.iter().map(|text| Utf8OtherName::parse(text)).collect::<Result<Vec<_>, _>>().map_err(EngineError::Invalid)?;
    let names = AltNames { others, ..AltNames::of(&request.extensions) };
    Ok(Some(extension(false, &names.encoded()?)?))
}

/// `POST root/sign-intermediate` and `issuer/:ref/sign-intermediate`.
pub(super) async fn sign_intermediate(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (data, format) = (call.data(), Format::of(call.data())?);
    let csr = data.text("csr")?.filter(|text| !text.is_empty()).ok_or_else(|| EngineError::invalid("\"csr\" is empty"))?;
    let request = SigningRequest::of_pem(&csr).map_err(EngineError::Invalid)?;
    let uses_request = data.flag("use_csr_values")?.unwrap_or(false);
    let mut role = free_role(data)?;
    role.use_csr_common_name = uses_request || data.text("common_name")?.is_none_or(|name| name.is_empty());
    role.use_csr_sans = uses_request;
    role.check_key(KeyType::of(&request.key))?;
    let names = requested_names(&role, data, Some(&request))?;
    let signer = engine.signers.open(storage, &issuer_ref(call)?)?;
    let beyond = match signer.issuer.leaf_not_after_behavior {
        behavior if behavior == LeafNotAfter::AlwaysErr || data.flag("enforce_leaf_not_after_behavior")? == Some(true) => behavior,
        _ => LeafNotAfter::Truncate,
    };
    let end = Some((signer.certificate.not_after(), beyond));
    let (Validity { not_before, not_after }, warning) = ValidityLimits::of_authority(call.mount).decide(data, call.now, end)?;
    let constraint = constraint_below(&signer, path_length(data)?)?;
    let urls = urls_of(storage, &signer)?;
    let mut extensions = authority_extensions(data, &request.key, Some(&signer.key_identifier), constraint, &urls)?;
    if uses_request {
        extensions.extend(with_other_sans(data, &request)?);
        add_others(&mut extensions, &request.extensions);
    } else {
        extensions.extend(alt_names(&names)?);
    }
    let serial = serial::generate(call.mount.entropy.as_ref())?;
    let serial_text = serial::text(&serial);
    let subject = if uses_request { request.subject } else { names.subject.name()? };
    if subject.is_empty() {
        return Err(EngineError::invalid("an authority needs a subject: set common_name"));
    }
    let template = Template { serial, subject, key: request.key, not_before, not_after, extensions };
    let (bits, pss) = (data.integer("signature_bits")?.unwrap_or(0), data.flag("use_pss")?.unwrap_or(false));
    let der = signer.sign(template, bits, pss).await?;
    certs::store(storage, &serial_text, &der, not_after);
    portable::share(storage, &serial_text)?;

    let text = |der: &[u8]| format.text(pem::CERTIFICATE, der);
    let chain: Vec<String> = std::iter::once(&der).chain(&signer.chain).map(|der| text(der)).collect();
    let mut reply = Reply::json(json!({
        "ca_chain": chain,
        "certificate": if format == Format::Bundle { chain.join("\n") } else { text(&der) },
        "expiration": not_after,
        "issuing_ca": text(&signer.certificate.der),
        "serial_number": serial_text,
    }));
    reply.warnings.extend(names.warnings.into_iter().chain(warning));
    if constraint == Some(0) {
        reply = reply.warn(
            "Max path length of the signed certificate is zero. This certificate cannot be used to issue intermediate CA certificates.",
        );
    }
    if not_after > signer.certificate.not_after() {
        reply = reply.warn("The certificate expires after its issuer, and is not trusted from then on.");
    }
    Ok(if urls.is_empty() { reply.warn(NO_URLS) } else { reply })
}

/// `POST root/sign-self-issued`: cross-signs the certificate of another root, so that clients which trust this root trust the other one.
pub(super) async fn sign_self_issued(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let data = call.data();
    let input = data.text("certificate")?.unwrap_or_default();
    let der = pem::find(pem::CERTIFICATE, &input).ok_or_else(|| EngineError::invalid("certificate could not be PEM-decoded"))?;
    let input = ParsedCertificate::new(der).map_err(|error| EngineError::invalid(format!("error parsing certificate: {error}")))?;
    if !input.is_ca() {
        return Err(EngineError::invalid("given certificate is not a CA certificate"));
    }
    if !input.is_issued_by(&input) {
        return Err(EngineError::invalid("given certificate is not self-issued"));
    }
    let signer = engine.signers.open(storage, &issuer_ref(call)?)?;
    let key_type = |certificate: &ParsedCertificate| KeyType::of(certificate.key()).map(KeyType::name);
    if data.flag("require_matching_certificate_algorithms")? == Some(true) && key_type(&input) != key_type(&signer.certificate) {
        return Err(EngineError::invalid("the keys of the certificate and of the issuer have different types"));
    }
    let mut extensions = input.extensions().to_vec();
    extensions.retain(|extension| extension.extn_id != AuthorityKeyIdentifier::OID);
    extensions.push(extensions::authority_key(&signer.key_identifier)?);
    for place in places(&urls_of(storage, &signer)?)? {
        extensions.retain(|extension| extension.extn_id != place.extn_id);
        extensions.push(place);
    }
    let serial = serial::generate(call.mount.entropy.as_ref())?;
    let serial_text = serial::text(&serial);
    let not_after = input.not_after();
    let template = Template {
        serial,
        subject: input.subject().clone(),
        key: input.key().clone(),
        not_before: input.not_before(),
        not_after,
        extensions,
    };
    let der = signer.sign(template, data.integer("signature_bits")?.unwrap_or(0), data.flag("use_pss")?.unwrap_or(false)).await?;
    certs::store(storage, &serial_text, &der, not_after);
    portable::share(storage, &serial_text)?;
    Ok(Reply::json(json!({
        "certificate": pem::encode(pem::CERTIFICATE, &der),
        "issuing_ca": pem::encode(pem::CERTIFICATE, &signer.certificate.der),
    })))
}
