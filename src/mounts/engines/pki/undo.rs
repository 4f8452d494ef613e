//! Undo of keys, issuers and roles. It removes no key or issuer, because certificates may depend on them, and lifts no revocation.

use super::issuers::{self, Issuer};
use super::keys::{Key, PRIVATE};
use super::references::{ISSUERS, KEYS, References};
use super::{acme, certs, crl, revoke, role, urls};
use coffer_sdk::EngineError;
use coffer_sdk::Operation::Update;
use coffer_sdk::undo::{Exception, HistoryRows, PLAIN_ROLE, Phase, RowKind, SETTINGS, Undo, UndoOutcome};

pub(super) const HISTORY: HistoryRows = &[
    (role::ROWS, PLAIN_ROLE),
    (KEYS.rows, RowKind::Object(Phase::Keys, restore_key)),
    (KEYS.names, RowKind::Part),
    (KEYS.defaults, RowKind::Object(Phase::Defaults, |undo| restore_default(undo, &KEYS))),
    (PRIVATE, RowKind::Part),
    (ISSUERS.rows, RowKind::Object(Phase::Data, restore_issuer)),
    (ISSUERS.names, RowKind::Part),
    (ISSUERS.defaults, RowKind::Object(Phase::Defaults, |undo| restore_default(undo, &ISSUERS))),
    (crl::CONFIG_ROW, RowKind::Object(Phase::Settings, crl::restore_config)),
    ("config/", SETTINGS),
    (urls::CLUSTER, SETTINGS),
    (certs::CERTS, ISSUED),
    (certs::ROOTS, ISSUED),
    (revoke::REVOKED, ISSUED),
    (revoke::ISSUERS, ISSUED),
    (acme::ROWS, ISSUED),
    ("unified/", ISSUED),
    ("revocation-queue/", ISSUED),
    (certs::EXPIRES, DERIVED),
    (revoke::LISTED, DERIVED),
    ("cluster/", DERIVED),
];

const ISSUED: RowKind = RowKind::Exempt(Exception::Issued);
const DERIVED: RowKind = RowKind::Exempt(Exception::Derived);

fn restore_key(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let (mut key, current) = match undo.load::<Key>()? {
        (None, None) => return Ok(UndoOutcome::Unchanged),
        (None, Some(_)) => return Ok(UndoOutcome::Kept("an undo removes no key".to_owned())),
        (Some(former), current) => (former, current),
    };
    key.name = restore_name(undo, &KEYS, current.as_ref().map_or("", |current| &current.name), &key.name)?;
    if current.as_ref() == Some(&key) {
        return Ok(UndoOutcome::Unchanged);
    }
    if current.is_none() {
        undo.require(Update, "keys/import");
        let private_row = [PRIVATE, undo.name].concat();
        if let Some(private) = undo.former.get(&private_row)? {
            undo.current.put(&private_row, private);
        }
    }
    undo.current.put_json(undo.row, &key);
    undo.current.mark_critical();
    Ok(UndoOutcome::Restored)
}

fn restore_issuer(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let (mut issuer, current) = match undo.load::<Issuer>()? {
        (None, None) => return Ok(UndoOutcome::Unchanged),
        (None, Some(_)) => return Ok(UndoOutcome::Kept("an undo removes no issuer".to_owned())),
        (Some(former), current) => (former, current),
    };
    if let Some(latest) = issuers::load(&mut undo.latest, undo.name)? {
        issuer.key_id = latest.key_id;
        issuer.chain = latest.chain;
        if latest.revoked_ms > issuer.revoked_ms {
            undo.note("it stays revoked");
            issuer.revoked_ms = latest.revoked_ms;
            issuer.usage = latest.usage;
        }
    }
    if !issuer.key_id.is_empty() && !undo.current.exists(&[KEYS.rows, &issuer.key_id].concat())? {
        return Ok(UndoOutcome::Blocked("its key is deleted".to_owned()));
    }
    issuer.issuer_name = restore_name(undo, &ISSUERS, current.as_ref().map_or("", |current| &current.issuer_name), &issuer.issuer_name)?;
    match current {
        Some(current) if current == issuer => return Ok(UndoOutcome::Unchanged),
        Some(_) => {}
        None => undo.require(Update, "issuers/import/cert"),
    }
    issuers::save(&mut undo.current, &issuer);
    issuers::rechain(&mut undo.current)?;
    // Chains depend on all issuers. Writing a common row restores each issuer in a transaction of its own.
    let defaults = ISSUERS.defaults(&mut undo.current)?;
    ISSUERS.set_defaults(&mut undo.current, &defaults);
    Ok(UndoOutcome::Restored)
}

/// Returns the name of the restored key or issuer.
fn restore_name(undo: &mut Undo<'_>, references: &References, current: &str, former: &str) -> Result<String, EngineError> {
    match references.rename(&mut undo.current, undo.name, current, former) {
        Ok(()) => Ok(former.to_owned()),
        Err(EngineError::Invalid(_)) => {
            undo.report.omit(format!("its name {former:?} is taken"));
            Ok(current.to_owned())
        }
        Err(error) => Err(error),
    }
}

fn restore_default(undo: &mut Undo<'_>, references: &References) -> Result<UndoOutcome, EngineError> {
    let former = references.defaults(&mut undo.former)?;
    if former.default.is_empty() || former == references.defaults(&mut undo.current)? {
        return Ok(UndoOutcome::Unchanged);
    }
    if !undo.current.exists(&[references.rows, &former.default].concat())? {
        return Ok(UndoOutcome::Blocked("the former default is deleted".to_owned()));
    }
    references.set_defaults(&mut undo.current, &former);
    Ok(UndoOutcome::Restored)
}
