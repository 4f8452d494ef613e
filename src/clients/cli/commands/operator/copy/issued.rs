//! Counts tokens, leases, secret IDs and certificates. Of these, only revocations are carried.

use std::collections::BTreeSet;

use jiff::Timestamp;
use serde_json::json;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::super::migrate::report::quantity;
use super::super::parallel::in_parallel;
use super::report::NoteKind;
use super::scope::Scope;
use super::server::{Server, Step};
use crate::fields::text;
use coffer_types::pem;

const OTHER_SITE: &str = "this site has none of the target's tokens, so -revoke revokes them all. If the site that you moved into still \
                          runs, make it the primary, and copy from there";

/// Reports that `count` of the `plural` exist only in `server`.
fn note_count(scope: &Scope<'_>, path: &str, count: usize, plural: &str, server: &str, consequence: &str) {
    if count > 0 {
        scope.note(NoteKind::Credential, path, &format!("{} only in the {server}: {consequence}", quantity(count as u64, plural)));
    }
}

/// Calls `revoke` with the accessors that only the target has. Without `-revoke`, they need a decision instead.
fn revoke_in_target(scope: &Scope<'_>, path: &str, plural: &str, accessors: &BTreeSet<String>, revoke: impl Fn(&str) -> Step) -> Step {
    if accessors.is_empty() {
        return Ok(());
    }
    if !scope.pass.options.may_revoke {
        scope.pass.leave_credentials();
        let consequence = "they are valid there, even if the cluster has revoked them. -revoke revokes them";
        note_count(scope, path, accessors.len(), plural, "target", consequence);
        return Ok(());
    }
    let revoke_all = || {
        for accessor in accessors {
            scope.object(path, || revoke(accessor))?;
        }
        Ok(())
    };
    scope.change(path, Some(&format!("revoke {}", quantity(accessors.len() as u64, plural))), revoke_all)
}

pub(super) fn compare_tokens(scope: &Scope<'_>) -> Step {
    let (mut source, mut target) = scope.list_both("auth/token/accessors")?;
    if scope.namespace.is_empty() {
        // Moved tokens are local, so the primary lacks them after a failover.
        if scope.pass.options.may_revoke && source.is_disjoint(&target) && scope.source.replication_mode()? == "primary" {
            scope.note(NoteKind::Credential, "sys/replication/", OTHER_SITE);
        }
        for own in [scope.source.own_accessor()?, scope.target.own_accessor()?] {
            source.remove(&own);
            target.remove(&own);
        }
    }
    let path = "auth/token/accessors/";
    let consequence = "their holders log in again, and lose cubbyholes and wrapped responses";
    note_count(scope, path, source.difference(&target).count(), "tokens", "cluster", consequence);
    let revoke = |accessor: &str| scope.target.write("auth/token/revoke-accessor", json!({ "accessor": accessor })).map(drop);
    revoke_in_target(scope, path, "tokens", &(&target - &source), revoke)
}

pub(super) fn compare_leases(scope: &Scope<'_>) -> Step {
    let (mut leases, mut folders) = (0, vec![String::new()]);
    while let Some(folder) = folders.pop() {
        let (source, target) = scope.list_both(&format!("sys/leases/lookup/{folder}"))?;
        leases += source.difference(&target).filter(|name| !name.ends_with('/')).count();
        // The leases below `auth/` are those of tokens.
        folders.extend(source.iter().map(|name| [folder.as_str(), name].concat()).filter(|path| path.ends_with('/') && path != "auth/"));
    }
    let consequence = "the target neither renews nor revokes their credentials; revoke them before the cluster is stopped";
    note_count(scope, "sys/leases/lookup/", leases, "leases", "cluster", consequence);
    Ok(())
}

pub(super) fn compare_secret_ids(scope: &Scope<'_>, mount: &str) -> Step {
    let (source_roles, target_roles) = scope.list_both(&format!("{mount}role"))?;
    in_parallel(source_roles.union(&target_roles), |role| {
        // A role that only the target has is reported as such.
        if !source_roles.contains(role) && !scope.pass.options.may_revoke {
            return Ok(());
        }
        let path = format!("{mount}role/{role}/secret-id");
        let list = |server: &Server, roles: &BTreeSet<String>| if roles.contains(role) { server.list(&path) } else { Ok(BTreeSet::new()) };
        let lists = || Ok((list(&scope.source, &source_roles)?, list(&scope.target, &target_roles)?));
        let (source, target) = scope.attempt(&path, lists)?.unwrap_or_default();
        let consequence = "no API returns them, so their holders need new ones";
        note_count(scope, &path, source.difference(&target).count(), "secret IDs", "cluster", consequence);
        let destroy =
            |accessor: &str| scope.target.write(&format!("{path}-accessor/destroy"), json!({ "secret_id_accessor": accessor })).map(drop);
        revoke_in_target(scope, &path, "secret IDs", &(&target - &source), destroy)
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
    note_count(scope, &format!("{mount}certs/"), missing("certs")?.len(), "certificates", "cluster", consequence);
    Ok(())
}

/// A server doesn't revoke expired certificates.
fn is_expired(certificate: &str) -> bool {
    let chain = pem::certificates(certificate.as_bytes()).unwrap_or_default();
    let parsed = chain.first().and_then(|der| X509Certificate::from_der(der).ok());
    parsed.is_some_and(|(_, parsed)| parsed.validity().not_after.timestamp() < Timestamp::now().as_second())
}
