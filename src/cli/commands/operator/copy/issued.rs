//! Counts tokens, leases, secret IDs and certificates. Of these, only revocations of certificates are carried.

use std::collections::BTreeSet;

use jiff::Timestamp;
use serde_json::json;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::super::migrate::report::quantity;
use super::super::parallel::in_parallel;
use super::report::NoteKind;
use super::scope::Scope;
use super::server::Step;
use crate::fields::text;
use coffer_types::pem;

/// Reports how many of the `plural` only one server has. `consequences` are for those of the cluster and those of the target.
fn note_counts(scope: &Scope<'_>, path: &str, plural: &str, counts: [usize; 2], consequences: [&str; 2]) {
    for ((count, server), consequence) in
        counts.into_iter().zip(["cluster", "target"]).zip(consequences).filter(|((count, _), _)| *count > 0)
    {
        scope.note(NoteKind::Credential, path, &format!("{} only in the {server}: {consequence}", quantity(count as u64, plural)));
    }
}

fn counts(source: &BTreeSet<String>, target: &BTreeSet<String>) -> [usize; 2] {
    [source.difference(target).count(), target.difference(source).count()]
}

pub(super) fn compare_tokens_and_leases(scope: &Scope<'_>) -> Step {
    let (mut source, mut target) = scope.list_both("auth/token/accessors")?;
    if scope.namespace.is_empty() {
        for own in [scope.source.own_accessor()?, scope.target.own_accessor()?] {
            source.remove(&own);
            target.remove(&own);
        }
    }
    let consequences = [
        "their holders log in again, and lose cubbyholes and wrapped responses",
        "they are valid there, even if the cluster has revoked them",
    ];
    note_counts(scope, "auth/token/accessors/", "tokens", counts(&source, &target), consequences);

    let (mut leases, mut folders) = (0, vec![String::new()]);
    while let Some(folder) = folders.pop() {
        let (source, target) = scope.list_both(&format!("sys/leases/lookup/{folder}"))?;
        leases += source.difference(&target).filter(|name| !name.ends_with('/')).count();
        // The leases below `auth/` are those of tokens.
        folders.extend(source.iter().map(|name| [folder.as_str(), name].concat()).filter(|path| path.ends_with('/') && path != "auth/"));
    }
    let consequence = "the target neither renews nor revokes their credentials; revoke them before the cluster is stopped";
    note_counts(scope, "sys/leases/lookup/", "leases", [leases, 0], [consequence, ""]);
    Ok(())
}

pub(super) fn compare_secret_ids(scope: &Scope<'_>, mount: &str) -> Step {
    let (roles, existing) = scope.list_both(&format!("{mount}role"))?;
    in_parallel(roles.iter(), |role| {
        let path = format!("{mount}role/{role}/secret-id");
        let lists = || Ok((scope.source.list(&path)?, if existing.contains(role) { scope.target.list(&path)? } else { BTreeSet::new() }));
        let (source, target) = scope.attempt(&path, lists)?.unwrap_or_default();
        let consequences =
            ["no API returns them, so their holders need new ones", "they are valid there, even if used up or destroyed since"];
        note_counts(scope, &path, "secret IDs", counts(&source, &target), consequences);
        Ok(())
    })
}

/// `has_issuers`: whether the target has all CAs of the mount.
pub(super) fn copy_revocations(scope: &Scope<'_>, mount: &str, has_issuers: bool) -> Step {
    let missing = |list: &str| -> Step<Vec<String>> {
        let (source, target) = scope.list_both(&format!("{mount}{list}"))?;
        let with_colons = |serials: BTreeSet<String>| serials.iter().map(|serial| serial.replace('-', ":")).collect::<BTreeSet<_>>();
        Ok(with_colons(source).difference(&with_colons(target)).cloned().collect())
    };
    let consequence = "they stay valid, but the target doesn't list them, and can't revoke them by serial number";
    let revoked = missing("certs/revoked")?;
    // One at a time, because each revocation rebuilds the list.
    for serial in &revoked {
        let path = format!("{mount}cert/{serial}");
        scope.object(&path, || {
            let stored = scope.source.read(&path)?.unwrap_or_default();
            let certificate = text(&stored, "certificate");
            if is_expired(certificate) {
                return Ok(());
            }
            if !has_issuers {
                scope.note(
                    NoteKind::Loss,
                    &format!("{mount}certs/revoked"),
                    "not carried: the target lacks a CA, so it doesn't list revocations",
                );
                return Ok(());
            }
            scope.change(&path, Some("revoke"), || {
                scope.target.write(&format!("{mount}revoke"), json!({ "certificate": certificate })).map(drop)
            })
        })?;
    }
    note_counts(scope, &format!("{mount}certs/"), "certificates", [missing("certs")?.len(), 0], [consequence, ""]);
    Ok(())
}

/// A server doesn't revoke expired certificates.
fn is_expired(certificate: &str) -> bool {
    let chain = pem::certificates(certificate.as_bytes()).unwrap_or_default();
    let parsed = chain.first().and_then(|der| X509Certificate::from_der(der).ok());
    parsed.is_some_and(|(_, parsed)| parsed.validity().not_after.timestamp() < Timestamp::now().as_second())
}
