//! Issues leaf certificates, for a generated key or for a certificate signing request.

use std::sync::Arc;

use serde_json::{Map, Value, json};
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::der::oid::db::rfc5280;
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::{BasicConstraints, CertificatePolicies, ExtendedKeyUsage};
use x509_cert::name::Name;
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use super::content::{add_others, alt_names, places, urls_of};
use super::format::{Format, private_fields};
use super::issuer_cache::LoadedIssuer;
use super::names::{CertificateNames, requested_names};
use super::references::{DEFAULT, ISSUERS};
use super::role::{self, Role};
use super::urls::Urls;
use super::validity::{LeafNotAfter, Validity, ValidityLimits};
use super::x509::certificate::Template;
use super::x509::extensions::{self, extension};
use super::x509::key_type::KeyType;
use super::x509::request::SigningRequest;
use super::x509::{pem, policies, serial, usages};
use super::{Pki, certs, fields, keys, portable};
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{Body, Call, EngineError, FieldData, LeaseSpec, Reply, Storage};
use coffer_types::Ttl;

/// The field of a lease with the certificate that is revoked with it.
pub(super) const SERIAL: &str = "serial_number";

/// A certificate to sign.
pub(super) struct IssueRequest {
    pub(super) role: Role,
    pub(super) names: CertificateNames,
    /// The subject of the certificate signing request; `None` for that of `names`.
    pub(super) subject: Option<Name>,
    pub(super) key: SubjectPublicKeyInfoOwned,
    /// Extensions of the certificate signing request that are copied.
    pub(super) others: Vec<Extension>,
    /// Response fields with the generated private key.
    pub(super) private: Map<String, Value>,
}

/// A signed certificate.
pub(super) struct IssuedCertificate {
    der: Vec<u8>,
    pub(super) serial: String,
    pub(super) validity: Validity,
    /// A warning for the client.
    warning: Option<String>,
}

/// `POST issue/:role` and `issuer/:ref/issue/:role`.
pub(super) async fn issue(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (data, role) = (call.data(), role::load(storage, call.captures.get("role"))?.of(call.caller.entity.as_deref()));
    let (key_type, format) = (role.made_type()?, Format::of(data)?);
    let names = requested_names(&role, data, None)?;
    let key = keys::make(key_type).await?;
    let private = private_fields(&key, key_type, format, data)?;
    let order = IssueRequest { role, names, subject: None, key: key.public()?, others: Vec::new(), private };
    certify(engine, call, storage, order).await
}

fn request(data: &FieldData) -> Result<SigningRequest, EngineError> {
    let csr = data.text("csr")?.filter(|text| !text.is_empty()).ok_or_else(|| EngineError::invalid("\"csr\" is empty"))?;
    SigningRequest::of_pem(&csr).map_err(EngineError::Invalid)
}

/// `POST sign/:role` and `issuer/:ref/sign/:role`.
pub(super) async fn sign(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (data, role) = (call.data(), role::load(storage, call.captures.get("role"))?.of(call.caller.entity.as_deref()));
    let request = request(data)?;
    role.check_key(KeyType::of(&request.key))?;
    let names = requested_names(&role, data, Some(&request))?;
    let order = IssueRequest { role, names, subject: None, key: request.key, others: Vec::new(), private: Map::new() };
    certify(engine, call, storage, order).await
}

/// `POST sign-verbatim`, also with an issuer and a role: copies names and extensions of the request, but never makes it an authority. Of a
/// role, only the settings for validity, storage and leases are used.
pub(super) async fn sign_verbatim(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let data = call.data();
    let mut role = with_fields(&Role::verbatim(), fields::OF_VERBATIM, data)?;
    if !call.captures.get("role").is_empty() {
        let named = role::load(storage, call.captures.get("role"))?;
        role = Role {
            generate_lease: named.generate_lease,
            issuer_ref: named.issuer_ref,
            max_ttl: named.max_ttl,
            no_store: named.no_store,
            not_after: named.not_after,
            not_after_bound: named.not_after_bound,
            not_before_duration: named.not_before_duration,
            ttl: named.ttl,
            ..role
        };
    }
    let request = request(data)?;
    role.check_key(KeyType::of(&request.key))?;
    // Adds no names to those of the request.
    let as_it_is = FieldData([("exclude_cn_from_sans".to_owned(), Value::Bool(true))].into_iter().collect());
    let mut names = requested_names(&role, &as_it_is, Some(&request))?;
    for field in fields::VERBATIM_NAMES.iter().filter(|field| !field.is_neutral(data)) {
        names.warnings.push(format!("{} has no effect: the names are those of the certificate signing request", field.name));
    }
    if extensions::find::<BasicConstraints>(&request.extensions).is_some() {
        names.warnings.push("specified CSR contained a Basic Constraints extension that was ignored during issuance".to_owned());
    }
    let order =
        IssueRequest { role, names, subject: Some(request.subject), key: request.key, others: request.extensions, private: Map::new() };
    certify(engine, call, storage, order).await
}

fn extended_usages(role: &Role) -> Result<Vec<ObjectIdentifier>, EngineError> {
    let flags = [
        (role.server_flag, rfc5280::ID_KP_SERVER_AUTH),
        (role.client_flag, rfc5280::ID_KP_CLIENT_AUTH),
        (role.code_signing_flag, rfc5280::ID_KP_CODE_SIGNING),
        (role.email_protection_flag, rfc5280::ID_KP_EMAIL_PROTECTION),
    ];
    let mut all: Vec<ObjectIdentifier> = flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, oid)| oid).collect();
    for oid in usages::extended(&role.ext_key_usage, &role.ext_key_usage_oids).map_err(EngineError::Invalid)? {
        if !all.contains(&oid) {
            all.push(oid);
        }
    }
    Ok(all)
}

/// Returns all extensions of the certificate. Copied ones take precedence.
fn all_extensions(order: &IssueRequest, signer: &LoadedIssuer, urls: &Urls) -> Result<Vec<Extension>, EngineError> {
    let role = &order.role;
    let mut all = Vec::new();
    add_others(&mut all, &order.others);
    let mut ours = Vec::new();
    if let Some(usage) = usages::key_usage(&role.key_usage).map_err(EngineError::Invalid)? {
        ours.push(extension(true, &usage)?);
    }
    let extended = extended_usages(role)?;
    if !extended.is_empty() {
        ours.push(extension(false, &ExtendedKeyUsage(extended))?);
    }
    if role.basic_constraints_valid_for_non_ca {
        ours.push(extension(true, &BasicConstraints { ca: false, path_len_constraint: None })?);
    }
    ours.push(extensions::subject_key(&extensions::key_identifier(&order.key))?);
    ours.push(extensions::authority_key(&signer.key_identifier)?);
    ours.extend(alt_names(&order.names)?);
    let policies = role.policy_identifiers.iter().map(|policy| policies::parse(policy)).collect::<Result<Vec<_>, _>>();
    let policies = policies.map_err(EngineError::Invalid)?;
    if !policies.is_empty() {
        ours.push(extension(false, &CertificatePolicies(policies))?);
    }
    ours.extend(places(urls)?);
    ours.retain(|extension| !all.iter().any(|known: &Extension| known.extn_id == extension.extn_id));
    all.extend(ours);
    Ok(all)
}

/// Signs the certificate, and stores it unless the role has `no_store`. `requested` has the fields for the validity. `beyond`: what happens if
/// the certificate would expire after its issuer.
///
/// # Errors
/// If the issuer may not sign, or the validity is too long.
pub(super) async fn sign_and_keep(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    order: &IssueRequest,
    signer: &Arc<LoadedIssuer>,
    requested: &FieldData,
    beyond: LeafNotAfter,
) -> Result<IssuedCertificate, EngineError> {
    let (role, end) = (&order.role, Some((signer.certificate.not_after(), beyond)));
    let (validity, warning) = ValidityLimits::of_role(role, call.mount).decide(requested, call.now, end)?;
    let urls = urls_of(storage, signer)?;
    let extensions = all_extensions(order, signer, &urls)?;
    let number = serial::generate(call.mount.entropy.as_ref())?;
    let serial = serial::text(&number);
    let subject = order.subject.clone().map_or_else(|| order.names.subject.name(), Ok)?;
    let Validity { not_before, not_after } = validity;
    let template = Template { serial: number, subject, key: order.key.clone(), not_before, not_after, extensions };
    let der = signer.sign(template, role.signature_bits, role.use_pss).await?;
    if !role.no_store {
        certs::store(storage, &serial, &der, not_after);
        portable::share(storage, &serial)?;
    }
    Ok(IssuedCertificate { der, serial, validity, warning })
}

/// Signs and stores the certificate, and builds the response.
async fn certify(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>, order: IssueRequest) -> Result<Reply, EngineError> {
    let (data, format) = (call.data(), Format::of(call.data())?);
    let reference = match call.captures.get("ref") {
        "" if order.role.issuer_ref.is_empty() => DEFAULT,
        "" => &order.role.issuer_ref,
        named => named,
    };
    let signer = engine.signers.open(storage, reference)?;
    let requested = data.text("issuer_ref")?.filter(|name| !name.is_empty() && name != DEFAULT);
    if requested.map(|name| ISSUERS.resolve(storage, &name)).transpose()?.is_some_and(|id| id != signer.issuer.issuer_id) {
        return Err(EngineError::invalid(
            "issuer_ref is not the issuer of the role or the path: use the path issuer/NAME/… for another one",
        ));
    }
    let certified = sign_and_keep(call, storage, &order, &signer, data, signer.issuer.leaf_not_after_behavior).await?;
    let IssuedCertificate { der, serial, validity: Validity { not_before, not_after }, warning } = certified;
    let IssueRequest { role, names, private, .. } = order;

    let without_roots = data.flag("remove_roots_from_chain")?.unwrap_or(false);
    let chain = signer.chain.iter().zip(&signer.is_root).filter(|(_, is_root)| !(without_roots && **is_root));
    let chain: Vec<String> = chain.map(|(der, _)| format.text(pem::CERTIFICATE, der)).collect();
    let certificate = format.text(pem::CERTIFICATE, &der);
    let bundle = || {
        let key = private.get("private_key").and_then(Value::as_str).map(str::to_owned);
        key.into_iter().chain([certificate.clone()]).chain(chain.iter().cloned()).collect::<Vec<_>>().join("\n")
    };
    let mut fields = Map::new();
    fields.insert("certificate".to_owned(), if format == Format::Bundle { bundle() } else { certificate }.into());
    fields.insert("issuing_ca".to_owned(), format.text(pem::CERTIFICATE, &signer.certificate.der).into());
    fields.insert("ca_chain".to_owned(), chain.into());
    let key_id: Vec<String> = signer.key_identifier.iter().map(|byte| format!("{byte:02x}")).collect();
    fields.insert("authority_key_id".to_owned(), key_id.join(":").into());
    fields.insert("expiration".to_owned(), not_after.into());
    fields.insert("not_before".to_owned(), not_before.into());
    fields.insert(SERIAL.to_owned(), serial.clone().into());
    fields.extend(private);
    let mut reply = match role.generate_lease {
        false => Reply::data(fields),
        true => {
            let ttl = Ttl(not_after.saturating_sub(call.now.secs()).max(1));
            let internal = [(SERIAL.to_owned(), json!(serial))].into_iter().collect();
            Body::Leased(fields, LeaseSpec { ttl, max_ttl: ttl, renewable: false, internal }).into()
        }
    };
    reply.warnings.extend(names.warnings.into_iter().chain(warning));
    Ok(reply)
}
