//! Builds and signs one revocation list from the stored revocations.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use x509_cert::crl::RevokedCert;

use super::super::issuer_cache::LoadedIssuer;
use super::super::issuers::Usage;
use super::super::revoke::{self, LISTED, RevocationEntry};
use super::super::x509::certificate::time;
use super::super::x509::revocation_list::RevocationList;
use super::super::x509::serial;
use super::super::{certs, unified};
use super::config::{Config, length};
use super::published::CrlVersion;
use coffer_pool::run_blocking_in_place;
use coffer_sdk::{EngineError, Page, Storage};

/// Delta lists repeat revocations from shortly before their base: a request may have stored a revocation after the base was created, with the
/// time at which the request began.
const OVERLAP_MS: u64 = 60_000;

/// Builds the lists of one authority.
pub(super) struct CrlBuilder {
    pub(super) config: Config,
    pub(super) signer: Arc<LoadedIssuer>,
    pub(super) authority: String,
    /// Whether the lists include the revocations of all clusters.
    pub(super) is_unified: bool,
}

/// The revocations that a list includes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Content {
    /// All revocations.
    Complete,
    /// Revocations of a published list: after a restart, the list is signed again with the same number.
    Republished,
    /// Revocations since this complete list.
    Delta(CrlVersion),
}

impl CrlBuilder {
    /// Returns the signed list in DER.
    ///
    /// # Errors
    /// If the issuer's key may not sign lists.
    pub(super) async fn build(&self, storage: &mut Storage<'_>, version: CrlVersion, content: Content) -> Result<Bytes, EngineError> {
        let (key, algorithm) = self.signer.revocation_signer(Usage::CrlSigning)?;
        let created = version.created().secs();
        let is_empty = self.config.disable || matches!(content, Content::Delta(_)) && !self.config.enable_delta;
        let list = RevocationList {
            issuer: self.signer.certificate.subject().clone(),
            key_identifier: self.signer.key_identifier.clone(),
            number: version.number,
            base: if let Content::Delta(base) = content { Some(base.number) } else { None },
            created,
            next: created + length(&self.config.expiry),
            revoked: if is_empty { Vec::new() } else { run_blocking_in_place(|| self.revoked(storage, version, content))? },
            extensions: Vec::new(),
        };
        match key.sign(algorithm, &run_blocking_in_place(|| list.into_tbs(algorithm))?).await {
            // A managed key that refuses to sign must not look like an issuer without a list.
            Err(EngineError::Invalid(text)) => Err(EngineError::Unavailable(text)),
            signed => signed.map(Bytes::from),
        }
    }

    fn revoked(&self, storage: &mut Storage<'_>, version: CrlVersion, content: Content) -> Result<Vec<RevokedCert>, EngineError> {
        let has_copies = storage.portable().exists(super::CHANGED)?;
        let mut all = RevokedCerts { entries: Vec::new(), serials: (self.is_unified || has_copies).then(HashSet::new) };
        for serial in storage.list_all(revoke::ISSUERS)? {
            let revoked: Option<RevocationEntry> = storage.get_json(&[revoke::ISSUERS, &serial].concat())?;
            if let Some(revoked) = revoked.filter(|revoked| revoked.authority == self.authority) {
                all.add(&serial, revoked.at_ms);
            }
        }
        let of_deleted_issuers = format!("{LISTED}{}/", revoke::DELETED_ISSUER);
        for name in [storage.list_all(&of_deleted_issuers)?, storage.portable().list_all(&of_deleted_issuers)?].concat() {
            let Some((Ok(at_ms), serial)) = name.split_once('.').map(|(at_ms, serial)| (at_ms.parse(), serial)) else { continue };
            if certs::parsed(storage, serial)?.is_some_and(|certificate| certificate.is_issued_by(&self.signer.certificate)) {
                all.add(serial, at_ms);
            }
        }
        let (since_ms, since_report) = match content {
            Content::Delta(base) => (base.made_ms.saturating_sub(OVERLAP_MS), base.reports),
            Content::Complete | Content::Republished => (0, 0),
        };
        let (until_ms, until_report) = match content {
            Content::Republished => (version.made_ms, version.reports),
            Content::Complete | Content::Delta(_) => (u64::MAX, u64::MAX),
        };
        // The cluster's own revocations are included before they are reported.
        let listed = format!("{LISTED}{}/", self.authority);
        all.add_listed(storage, &listed, format!("{since_ms:015}"), |at_ms, _| at_ms <= until_ms)?;
        all.add_listed(&mut storage.portable(), &listed, format!("{since_ms:015}"), |at_ms, _| at_ms <= until_ms)?;
        if self.is_unified {
            let (folder, after) = unified::told_of(&self.authority, since_report);
            all.add_listed(storage, &folder, after, |_, report| report <= until_report)?;
        }
        Ok(all.entries)
    }
}

/// Entries of a list.
struct RevokedCerts {
    entries: Vec<RevokedCert>,
    /// Serial numbers of the entries, where several rows may have the same certificate.
    serials: Option<HashSet<Vec<u8>>>,
}

impl RevokedCerts {
    fn add(&mut self, serial: &str, at_ms: u64) {
        let Some((serial_number, revocation_date)) = serial::number(serial).zip(time(at_ms / 1000).ok()) else { return };
        if self.serials.as_mut().is_none_or(|serials| serials.insert(serial_number.as_bytes().to_vec())) {
            self.entries.push(RevokedCert { serial_number, revocation_date, crl_entry_extensions: None });
        }
    }

    /// Adds the revocations in `folder` whose names come after `after` and whose time and report `is_included` accepts. Names are
    /// `[REPORT.]MILLISECONDS.SERIAL`.
    fn add_listed(
        &mut self,
        storage: &mut Storage<'_>,
        folder: &str,
        after: String,
        is_included: impl Fn(u64, u64) -> bool,
    ) -> Result<(), EngineError> {
        let mut after = Some(after);
        loop {
            let page = Page { after: after.take(), ..Page::default() };
            let names = storage.list(folder, &page)?;
            for name in &names {
                let mut parts = name.rsplit('.');
                let (Some(serial), Some(Ok(at_ms))) = (parts.next(), parts.next().map(str::parse)) else { continue };
                let report = parts.next().and_then(|report| report.parse().ok()).unwrap_or(0);
                if is_included(at_ms, report) {
                    self.add(serial, at_ms);
                }
            }
            if names.len() < page.limit {
                return Ok(());
            }
            after = names.last().cloned();
        }
    }
}
