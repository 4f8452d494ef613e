//! Issuers: certificates of authorities with their settings.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::references::{DEFAULT, Defaults, ISSUERS, KEYS};
use super::urls::Urls;
use super::validity::LeafNotAfter;
use super::x509::algorithm::Algorithm;
use super::x509::certificate::ParsedCertificate;
use super::x509::pem;
use super::{chain, fields, keys};
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{BarrierError, Call, EngineError, Field, FieldData, Reply, Storage};
use coffer_types::Timestamp;

/// The name of the root that `root/rotate` generates, and that `root/replace` selects.
pub(super) const NEXT: &str = "next";

/// A permitted use of an issuer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Usage {
    CrlSigning,
    IssuingCertificates,
    OcspSigning,
    ReadOnly,
}

const USAGES: [(&str, Usage); 4] = [
    ("crl-signing", Usage::CrlSigning),
    ("issuing-certificates", Usage::IssuingCertificates),
    ("ocsp-signing", Usage::OcspSigning),
    ("read-only", Usage::ReadOnly),
];

fn said(usage: &BTreeSet<Usage>) -> String {
    USAGES.iter().filter(|(_, one)| usage.contains(one)).map(|(name, _)| *name).collect::<Vec<_>>().join(",")
}

/// A stored issuer.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Issuer {
    pub(super) issuer_id: String,
    pub(super) issuer_name: String,
    /// Empty if the private key is not in this mount.
    pub(super) key_id: String,
    /// The certificate in PEM.
    pub(super) certificate: String,
    /// The ids of itself and those above it.
    pub(super) chain: Vec<String>,
    /// The chain that an operator has configured; empty if there is none.
    pub(super) manual_chain: Vec<String>,
    pub(super) leaf_not_after_behavior: LeafNotAfter,
    pub(super) usage: BTreeSet<Usage>,
    /// Empty for the algorithm that signs certificates.
    pub(super) revocation_signature_algorithm: String,
    /// Time of revocation; zero if the issuer is not revoked.
    pub(super) revoked_ms: u64,
    /// URLs that take the place of the mount's; may be empty.
    pub(super) urls: Urls,
}

impl Issuer {
    /// Parses the certificate.
    ///
    /// # Errors
    /// If the row is damaged.
    pub(super) fn parsed(&self) -> Result<ParsedCertificate, EngineError> {
        let der = pem::find(pem::CERTIFICATE, &self.certificate).unwrap_or_default();
        Ok(ParsedCertificate::new(der)?)
    }

    /// Returns the ids of itself and those above it.
    pub(super) fn chain(&self) -> &[String] {
        if self.manual_chain.is_empty() { &self.chain } else { &self.manual_chain }
    }

    /// Returns the stored usages that `certificate`, the issuer's own, permits.
    pub(super) fn effective_usage(&self, certificate: &ParsedCertificate) -> BTreeSet<Usage> {
        self.usage.iter().copied().filter(|usage| *usage != Usage::CrlSigning || certificate.may_sign_lists()).collect()
    }

    /// # Errors
    /// If the issuer may not be used for that.
    pub(super) fn allow(&self, usage: Usage) -> Result<(), EngineError> {
        if self.usage.contains(&usage) {
            return Ok(());
        }
        Err(EngineError::invalid(format!(
            "requested usage {} for issuer [id:{} / name:{}] but only had usage {}",
            said(&BTreeSet::from([usage])),
            self.issuer_id,
            self.issuer_name,
            said(&self.usage)
        )))
    }

    fn described(&self, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        let Urls { issuing_certificates, crl_distribution_points, delta_crl_distribution_points, ocsp_servers, enable_templating } =
            &self.urls;
        let mut fields = json!({
            "ca_chain": certificates(storage, self.chain())?.iter().map(|pem| format!("{pem}\n")).collect::<Vec<_>>(),
            "certificate": format!("{}\n", self.certificate),
            "crl_distribution_points": crl_distribution_points,
            "delta_crl_distribution_points": delta_crl_distribution_points,
            "enable_aia_url_templating": enable_templating,
            "issuer_id": self.issuer_id,
            "issuer_name": self.issuer_name,
            "issuing_certificates": issuing_certificates,
            "key_id": self.key_id,
            "leaf_not_after_behavior": self.leaf_not_after_behavior,
            "manual_chain": (!self.manual_chain.is_empty()).then_some(&self.manual_chain),
            "ocsp_servers": ocsp_servers,
            "revocation_signature_algorithm": self.revocation_signature_algorithm,
            "revoked": self.revoked_ms > 0,
            "usage": said(&self.effective_usage(&self.parsed()?)),
        });
        if self.revoked_ms > 0 {
            let at = Timestamp(self.revoked_ms);
            fields["revocation_time"] = json!(at.secs());
            fields["revocation_time_rfc3339"] = json!(at.rfc3339());
        }
        Ok(Reply::json(fields))
    }
}

/// Returns the certificates of these issuers, in PEM.
pub(super) fn certificates(storage: &mut Storage<'_>, ids: &[String]) -> Result<Vec<String>, BarrierError> {
    let mut all = Vec::new();
    for id in ids {
        all.extend(load(storage, id)?.map(|issuer| issuer.certificate));
    }
    Ok(all)
}

pub(super) fn load(storage: &mut Storage<'_>, id: &str) -> Result<Option<Issuer>, BarrierError> {
    storage.get_json(&[ISSUERS.rows, id].concat())
}

pub(super) fn save(storage: &mut Storage<'_>, issuer: &Issuer) {
    storage.put_json(&[ISSUERS.rows, &issuer.issuer_id].concat(), issuer);
    storage.mark_critical();
}

/// Returns all issuers. There are few.
pub(super) fn all(storage: &mut Storage<'_>) -> Result<Vec<Issuer>, BarrierError> {
    let mut all = Vec::new();
    for id in storage.list_all(ISSUERS.rows)? {
        all.extend(load(storage, &id)?);
    }
    Ok(all)
}

pub(super) fn default_expiry(storage: &mut Storage<'_>) -> Result<Option<coffer_types::Timestamp>, EngineError> {
    let id = ISSUERS.defaults(storage)?.default;
    if id.is_empty() {
        return Ok(None);
    }
    let Some(issuer) = load(storage, &id)? else { return Ok(None) };
    Ok(Some(coffer_types::Timestamp::from_secs(issuer.parsed()?.not_after())))
}

/// Reports whether an issuer with the subject and key of `authority` can sign revocation lists.
pub(super) fn has_list_signer(all: &[Issuer], authority: &ParsedCertificate) -> Result<bool, EngineError> {
    for issuer in all.iter().filter(|issuer| !issuer.key_id.is_empty()) {
        let certificate = issuer.parsed()?;
        let is_same = certificate.subject() == authority.subject() && certificate.key() == authority.key();
        if is_same && issuer.effective_usage(&certificate).contains(&Usage::CrlSigning) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Finds an issuer by its id or name.
///
/// # Errors
/// If there is none.
pub(super) fn find(storage: &mut Storage<'_>, reference: &str) -> Result<Issuer, EngineError> {
    let id = ISSUERS.resolve(storage, reference)?;
    load(storage, &id)?.ok_or_else(|| EngineError::invalid(format!("unable to find PKI issuer for reference: {reference}")))
}

/// Adds an issuer, and returns its id. The caller updates the chains and the default. `algorithm` signs its revocation lists.
///
/// # Errors
/// If its name is taken.
pub(super) fn add(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    name: &str,
    key_id: &str,
    certificate: &ParsedCertificate,
    algorithm: Option<Algorithm>,
) -> Result<String, EngineError> {
    let id = random_uuid(call.mount.entropy.as_ref());
    ISSUERS.rename(storage, &id, "", name)?;
    let issuer = Issuer {
        issuer_id: id.clone(),
        issuer_name: name.to_owned(),
        key_id: key_id.to_owned(),
        certificate: pem::encode(pem::CERTIFICATE, &certificate.der),
        chain: Vec::new(),
        manual_chain: Vec::new(),
        leaf_not_after_behavior: LeafNotAfter::default(),
        usage: USAGES.into_iter().map(|(_, usage)| usage).collect(),
        revocation_signature_algorithm: algorithm.map_or("", Algorithm::name).to_owned(),
        revoked_ms: 0,
        urls: Urls::default(),
    };
    save(storage, &issuer);
    Ok(id)
}

/// Rebuilds the chains after an issuer was added or deleted.
pub(super) fn rechain(storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let all = all(storage)?;
    let certificates = all.iter().map(Issuer::parsed).collect::<Result<Vec<_>, _>>()?;
    let chains = chain::chains(&certificates);
    for (issuer, chain) in all.iter().zip(chains) {
        let chain: Vec<String> = chain.into_iter().map(|at| all[at].issuer_id.clone()).collect();
        if issuer.chain != chain {
            save(storage, &Issuer { chain, ..issuer.clone() });
        }
    }
    Ok(())
}

/// Binds issuers without a private key to the imported key `key_id`. The first becomes the default if there is none.
///
/// # Errors
/// If a row is damaged.
pub(super) fn bind(storage: &mut Storage<'_>, key_id: &str, key: &x509_cert::spki::SubjectPublicKeyInfoOwned) -> Result<(), EngineError> {
    for issuer in all(storage)?.into_iter().filter(|issuer| issuer.key_id.is_empty()) {
        if issuer.parsed()?.key() == key {
            ISSUERS.set_if_unset(storage, &issuer.issuer_id)?;
            save(storage, &Issuer { key_id: key_id.to_owned(), ..issuer });
        }
    }
    Ok(())
}

/// `LIST issuers`.
pub(super) fn list(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (default, all) = (ISSUERS.defaults(storage)?.default, all(storage)?);
    let mut infos = Map::new();
    for issuer in &all {
        let info = json!({
            "is_default": issuer.issuer_id == default,
            "issuer_name": issuer.issuer_name,
            "key_id": issuer.key_id,
            "serial_number": issuer.parsed()?.serial(),
        });
        infos.insert(issuer.issuer_id.clone(), info);
    }
    let ids: Vec<String> = all.into_iter().map(|issuer| issuer.issuer_id).collect();
    Ok(if ids.is_empty() { Reply::not_found() } else { Reply::json(json!({ "keys": ids, "key_info": infos })) })
}

/// `GET issuer/:ref`.
pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    find(storage, call.captures.get("ref"))?.described(storage)
}

/// `GET issuer/:ref/json`, which is unauthenticated.
pub(super) fn read_public(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let issuer = find(storage, call.captures.get("ref"))?;
    let Reply { body, .. } = issuer.described(storage)?;
    let coffer_sdk::Body::Data(mut fields) = body else { return Ok(Reply::not_found()) };
    fields.retain(|name, _| ["ca_chain", "certificate", "issuer_id", "issuer_name"].contains(&name.as_str()));
    Ok(Reply::data(fields))
}

/// `POST issuer/:ref`: fields that are left out get their defaults.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let issuer = find(storage, call.captures.get("ref"))?;
    let blank = Issuer {
        issuer_name: String::new(),
        manual_chain: Vec::new(),
        leaf_not_after_behavior: LeafNotAfter::default(),
        usage: USAGES.into_iter().map(|(_, usage)| usage).filter(|usage| issuer.may_get(*usage)).collect(),
        revocation_signature_algorithm: String::new(),
        urls: Urls::default(),
        ..issuer.clone()
    };
    change(call, storage, &issuer, blank)
}

/// `PATCH issuer/:ref`: fields that are left out stay the same.
pub(super) fn patch(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let issuer = find(storage, call.captures.get("ref"))?;
    change(call, storage, &issuer, issuer.clone())
}

impl Issuer {
    /// Reports whether the issuer may have this usage. A revoked issuer cannot issue certificates.
    fn may_get(&self, usage: Usage) -> bool {
        self.revoked_ms == 0 || usage != Usage::IssuingCertificates
    }
}

fn change(call: &Call<'_>, storage: &mut Storage<'_>, before: &Issuer, mut issuer: Issuer) -> Result<Reply, EngineError> {
    let data = call.data();
    if let Some(name) = data.text("issuer_name")? {
        issuer.issuer_name = name;
    }
    if let Some(behavior) = data.text("leaf_not_after_behavior")? {
        let unknown =
            "Unknown value for field `leaf_not_after_behavior`. Possible values are `always_enforce_err`, `err`, `truncate`, and `permit`.";
        issuer.leaf_not_after_behavior = serde_json::from_value(Value::from(behavior)).map_err(|_| EngineError::invalid(unknown))?;
    }
    if let Some(names) = data.texts("usage")? {
        issuer.usage = usages(&names)?;
        if let Some(usage) = issuer.usage.iter().find(|usage| !issuer.may_get(**usage)) {
            return Err(EngineError::invalid(format!(
                "an issuer that was revoked cannot have the usage {}",
                said(&BTreeSet::from([*usage]))
            )));
        }
        if issuer.usage != issuer.effective_usage(&issuer.parsed()?) {
            return Err(EngineError::invalid("an issuer whose key usage lacks cRLSign cannot have the usage crl-signing"));
        }
    }
    if let Some(name) = data.text("revocation_signature_algorithm")? {
        issuer.revocation_signature_algorithm = algorithm(&name, &issuer)?;
    }
    if let Some(references) = data.texts("manual_chain")? {
        let id = |reference: &String| if reference == "self" { Ok(before.issuer_id.clone()) } else { ISSUERS.resolve(storage, reference) };
        issuer.manual_chain = references.iter().map(id).collect::<Result<_, _>>()?;
        if !issuer.manual_chain.is_empty() && issuer.manual_chain.first() != Some(&issuer.issuer_id) {
            return Err(EngineError::invalid("the first issuer of manual_chain must be the issuer itself"));
        }
    }
    issuer.urls = own_urls(&issuer.urls, data)?;
    ISSUERS.rename(storage, &issuer.issuer_id, &before.issuer_name, &issuer.issuer_name)?;
    save(storage, &issuer);
    issuer.described(storage)
}

fn usages(names: &[String]) -> Result<BTreeSet<Usage>, EngineError> {
    let find = |name: &String| USAGES.iter().find(|(known, _)| known == name).map(|(_, usage)| *usage);
    let valid = said(&USAGES.into_iter().map(|(_, usage)| usage).collect());
    let unknown = || EngineError::invalid(format!("Unable to parse specified usages: [{}] - valid values are {valid}", names.join(" ")));
    let mut usages: BTreeSet<Usage> = names.iter().map(find).collect::<Option<_>>().ok_or_else(unknown)?;
    // All other usages include reading.
    usages.insert(Usage::ReadOnly);
    Ok(usages)
}

fn algorithm(name: &str, issuer: &Issuer) -> Result<String, EngineError> {
    if name.is_empty() {
        return Ok(String::new());
    }
    let key = super::x509::key_type::KeyType::of(issuer.parsed()?.key());
    let fitting = Algorithm::parse(name).filter(|algorithm| key.is_some_and(|key| algorithm.is_of(key)));
    let error = || EngineError::invalid(format!("the issuer's key cannot sign with the revocation_signature_algorithm {name:?}"));
    Ok(fitting.ok_or_else(error)?.name().to_owned())
}

/// Returns the issuer's own URLs. One field has another name than in `config/urls`.
fn own_urls(before: &Urls, data: &FieldData) -> Result<Urls, EngineError> {
    let of_lists: Vec<Field> = fields::OF_URLS.iter().copied().filter(|field| field.name != "enable_templating").collect();
    let mut urls = with_fields(before, &of_lists, data)?;
    urls.enable_templating = data.flag("enable_aia_url_templating")?.unwrap_or(before.enable_templating);
    urls.check()?;
    Ok(urls)
}

/// `DELETE issuer/:ref`.
pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let reference = call.captures.get("ref");
    let Ok(issuer) = find(storage, reference) else { return Ok(Reply::empty()) };
    let was_default = remove(storage, &issuer)?;
    let text = format!(
        "Deleted issuer {} (via issuer_ref {reference}); this was configured as the default issuer. Operations without an explicit issuer will \
         not work until a new default is configured.",
        issuer.issuer_id
    );
    Ok(if was_default { Reply::empty().warn(text) } else { Reply::empty() })
}

/// Deletes an issuer. Returns whether it was the default.
pub(super) fn remove(storage: &mut Storage<'_>, issuer: &Issuer) -> Result<bool, EngineError> {
    let was_default = ISSUERS.removed(storage, &issuer.issuer_id, &issuer.issuer_name)?;
    rechain(storage)?;
    Ok(was_default)
}

/// `DELETE root`: all issuers and keys.
pub(super) fn delete_all(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    for issuer in all(storage)? {
        ISSUERS.removed(storage, &issuer.issuer_id, &issuer.issuer_name)?;
    }
    for id in storage.list_all(KEYS.rows)? {
        let name = keys::load(storage, &id)?.map(|key| key.name).unwrap_or_default();
        keys::remove(storage, &id, &name)?;
    }
    Ok(Reply::empty().warn(
        "DELETE /root deletes all keys and issuers; prefer the new DELETE /key/:key_ref and DELETE /issuer/:issuer_ref for finer granularity, \
         unless removal of all keys and issuers is desired.",
    ))
}

/// `GET config/issuers`.
pub(super) fn read_default(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Defaults { default, default_follows_latest_issuer } = ISSUERS.defaults(storage)?;
    Ok(Reply::json(json!({ "default": default, "default_follows_latest_issuer": default_follows_latest_issuer })))
}

/// `POST config/issuers`, and `root/replace`, where the default is the issuer called `next`.
pub(super) fn write_default(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (data, before) = (call.data(), ISSUERS.defaults(storage)?);
    let follows = data.flag("default_follows_latest_issuer")?;
    let next = (call.path == "root/replace").then(|| NEXT.to_owned());
    let reference = data.text("default")?.filter(|reference| !reference.is_empty()).or(next);
    let default = match reference.as_deref() {
        None if follows.is_some() => before.default,
        None | Some(DEFAULT) => {
            return Err(EngineError::invalid("Invalid issuer specification; must be non-empty and can't be 'default'."));
        }
        Some(reference) => ISSUERS.resolve(storage, reference)?,
    };
    let default_follows_latest_issuer = follows.unwrap_or(before.default_follows_latest_issuer);
    let lacks_key = load(storage, &default)?.is_some_and(|issuer| issuer.key_id.is_empty());
    ISSUERS.set_defaults(storage, &Defaults { default, default_follows_latest_issuer });
    let reply = read_default(storage)?;
    Ok(if lacks_key {
        reply.warn("The default issuer has no key in this mount, so it signs neither certificates nor lists.")
    } else {
        reply
    })
}
