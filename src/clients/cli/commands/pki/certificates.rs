//! Checks of issuers, revocation lists and issued certificates.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

use super::mount::PkiMount;
use super::{CheckConfig, Finding, Findings, Severity};
use coffer_types::Timestamp;

pub(super) fn ca_validity_parameters() -> Value {
    json!({
        "root_expiry_critical": "180d", "root_expiry_warning": "365d", "root_expiry_informational": "730d",
        "intermediate_expiry_critical": "30d", "intermediate_expiry_warning": "60d", "intermediate_expiry_informational": "180d",
    })
}

pub(super) fn crl_validity_parameters() -> Value {
    json!({ "crl_expiry_pct_critical": "95", "delta_crl_expiry_pct_critical": "95" })
}

fn now() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| i64::try_from(now.as_secs()).unwrap_or(i64::MAX))
}

fn day(secs: i64) -> String {
    Timestamp::from_secs(secs.try_into().unwrap_or_default()).rfc3339().chars().take(10).collect()
}

fn unreadable(endpoint: String) -> Finding {
    Finding::new(Severity::InvalidVersion, endpoint, "The response contains no valid certificate or revocation list.")
}

fn parse<'d>(der: &'d [u8], endpoint: &str) -> Result<X509Certificate<'d>, Finding> {
    X509Certificate::from_der(der).map(|(_, certificate)| certificate).map_err(|_| unreadable(endpoint.to_owned()))
}

fn is_root(certificate: &X509Certificate<'_>) -> bool {
    certificate.subject().as_raw() == certificate.issuer().as_raw()
}

pub(super) fn ca_validity_period(mount: &PkiMount, config: &CheckConfig) -> Findings {
    let issuers = mount.issuers.as_ref().map_err(Clone::clone)?;
    if issuers.is_empty() {
        return Ok(vec![Finding::new(
            Severity::Critical,
            mount.endpoint("issuers"),
            "The mount has no issuer: it cannot issue certificates.",
        )]);
    }
    issuers
        .iter()
        .map(|(id, der)| {
            let endpoint = mount.endpoint(&format!("issuer/{id}"));
            let certificate = parse(der, &endpoint)?;
            let kind = if is_root(&certificate) { "root" } else { "intermediate" };
            let end = certificate.validity().not_after.timestamp();
            let left = Duration::from_secs(u64::try_from(end.saturating_sub(now())).unwrap_or_default());
            let severities = [("critical", Severity::Critical), ("warning", Severity::Warning), ("informational", Severity::Informational)];
            let severity = severities.iter().find(|(name, _)| left < config.period(&format!("{kind}_expiry_{name}")));
            Ok(match severity {
                Some((_, severity)) => {
                    let text =
                        format!("The {kind} issuer expires on {}. Create its successor and distribute it to clients before.", day(end));
                    Finding::new(*severity, endpoint, text)
                }
                None => Finding::new(Severity::Ok, endpoint, format!("The {kind} issuer is valid until {}.", day(end))),
            })
        })
        .collect()
}

pub(super) fn crl_validity_period(mount: &PkiMount, config: &CheckConfig) -> Findings {
    let mut findings = Vec::new();
    for (id, _) in mount.issuers.as_ref().map_err(Clone::clone)? {
        for (name, parameter) in [("crl", "crl_expiry_pct_critical"), ("crl/delta", "delta_crl_expiry_pct_critical")] {
            let path = format!("issuer/{id}/{name}");
            let response = mount.read(&path)?;
            // Without delta lists, there is none to check.
            let Some(text) = response.get("crl").and_then(Value::as_str).filter(|text| !text.is_empty()) else { continue };
            let der = mount.der(&path, text)?;
            let endpoint = mount.endpoint(&path);
            let (_, list) = CertificateRevocationList::from_der(&der).map_err(|_| unreadable(endpoint.clone()))?;
            let begin = list.last_update().timestamp();
            let end = list.next_update().map_or(i64::MAX, |end| end.timestamp());
            let used = now().saturating_sub(begin).saturating_mul(100) / end.saturating_sub(begin).max(1);
            let limit = i64::try_from(config.number(parameter)).unwrap_or(i64::MAX);
            findings.push(if used >= limit {
                let text =
                    format!("{used} % of the list's validity has passed, it ends on {}. Rotate it, or enable auto_rebuild.", day(end));
                Finding::new(Severity::Critical, endpoint, text)
            } else {
                Finding::new(Severity::Ok, endpoint, format!("The list is valid from {} to {}.", day(begin), day(end)))
            });
        }
    }
    Ok(findings)
}

pub(super) fn root_issued_leaves(mount: &PkiMount, config: &CheckConfig) -> Findings {
    let mut roots = Vec::new();
    for (id, der) in mount.issuers.as_ref().map_err(Clone::clone)? {
        let endpoint = mount.endpoint(&format!("issuer/{id}"));
        let certificate = parse(der, &endpoint)?;
        if is_root(&certificate) {
            roots.push((endpoint, certificate.subject().as_raw().to_vec()));
        }
    }
    if roots.is_empty() {
        return Ok(vec![Finding::new(Severity::NotApplicable, mount.endpoint("issuers"), "The mount has no root issuer.")]);
    }
    let limit = usize::try_from(config.number("certs_to_fetch")).unwrap_or(usize::MAX);
    for serial in mount.list("certs")?.into_iter().take(limit) {
        let path = format!("cert/{serial}");
        let text = mount.read(&path)?.get("certificate").and_then(Value::as_str).unwrap_or_default().to_owned();
        let der = mount.der(&path, &text)?;
        let certificate = parse(&der, &mount.endpoint(&path))?;
        let issuer = roots.iter().find(|(_, subject)| subject == certificate.issuer().as_raw());
        if let Some((endpoint, _)) = issuer.filter(|_| !certificate.is_ca()) {
            let text = format!(
                "The root issuer issued the leaf certificate {serial}. Use an intermediate: then the root can be replaced without new leaves."
            );
            return Ok(vec![Finding::new(Severity::Warning, endpoint.clone(), text)]);
        }
    }
    Ok(vec![Finding::new(Severity::Ok, mount.endpoint("certs"), "No root issuer has issued leaf certificates.")])
}
