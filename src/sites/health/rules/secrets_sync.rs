//! Rules for secrets sync.

use super::{Findings, Subject, command_at};
use crate::Severity::{Notice, Warning};
use crate::{Kind, Set, SyncFault};

pub(super) fn check(set: &Set, findings: &mut Findings) {
    for site in &set.sites {
        for SyncFault { namespace, kind, name, is_refusal, reason } in &site.work.sync_faults {
            // A tenant's destination is not the operator's fault.
            let (severity, flag) =
                if namespace.is_empty() { (Warning, String::new()) } else { (Notice, format!("-namespace={namespace} ")) };
            let command = command_at(site, "sync check", &format!("{flag}-type={kind} {name}"));
            let (kind, state, advice) = match is_refusal {
                true => (Kind::SecretsSyncRefused, "needs an operator", format!("Repair the cause, and run {command}.")),
                false => {
                    (Kind::SecretsSyncBehind, "is behind", format!("Repair the cause. Transfers are retried, and at once by {command}."))
                }
            };
            findings.add(kind, severity, Subject::Site(site), format!("The destination {namespace}{name} {state}: {reason:?}."), advice);
        }
    }
}
