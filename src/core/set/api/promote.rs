//! `secondary/promote`, and its warnings.

use std::time::Duration;

use crate::set::controller::{Cause, INTERRUPTED_REPAIR, PromotionOutcome};
use crate::set::peers::Backlog;
use crate::set::record::members;
use crate::set::site::configured_addrs;
use crate::set::{Replication, dry_run};
use coffer_rules::{PromotionWarning, SyncStatus};
use coffer_sdk::{Call, EngineError, Reply};
use coffer_types::go_duration;

const PROMOTED: &str = "This cluster is being promoted to a replication primary. Vault will be unavailable for a brief period and \
                        will resume service shortly.";
const OTHERS_NEED_TOKENS: &str =
    "Other secondaries of this type need an activation token of this cluster. Pass it to their secondary/update-primary.";
const LOSSLESS: &str = "Durability is sync-strict: this cluster has every acknowledged write, unless an operator lowered the durability while \
                        it was cut off, or revoked or filtered it by force. It accepts writes once a secondary is in sync.";
const NOT_NOTIFIED: &str = "Could not notify the old primary. If it is running, it still accepts writes (split brain). Stop or demote it. \
                            This cluster keeps trying: see replaced_primaries in the status.";

impl Replication {
    pub(crate) async fn promote(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let own_addrs = configured_addrs(call)?;
        let cause = Cause::Operator { force: call.data().flag("force")?.unwrap_or(false) };
        // The promotion deletes the stored filter.
        let filter_warning = self.site.filter_warning();
        if dry_run::is_requested(call)? {
            let outcome = self.controller.preview_promotion(cause).await?;
            let reply = self.promotion_reply(&outcome, &own_addrs, &filter_warning);
            return self.warn_of_missing_resources(dry_run::instead_of(reply)).await;
        }
        let outcome = self.controller.promote(cause, &own_addrs).await?;
        Ok(self.promotion_reply(&outcome, &own_addrs, &filter_warning))
    }

    fn promotion_reply(&self, outcome: &PromotionOutcome, own_addrs: &str, filter_warning: &str) -> Reply {
        let reply = Reply::empty().warn(PROMOTED).warn(self.followers_warning(&outcome.status));
        let mut reply = self.site.warn_of_single_address(reply, own_addrs);
        if outcome.mandate.is_lossless() {
            return reply.warn(LOSSLESS);
        }
        reply.warnings.extend(outcome.surveyed.backlogs.iter().filter_map(backlog_warning));
        reply.warnings.extend(outcome.surveyed.silent.iter().map(|(id, reason)| {
            format!("The member {id:?} has not responded ({reason}). It may reach the old primary, or have writes that this cluster lacks.")
        }));
        if let Some(id) = &outcome.surveyed.survey.reached_by {
            reply = reply.warn(format!("The old primary is running: the member {id:?} reaches it."));
        }
        for warning in &outcome.warnings {
            reply = match warning {
                PromotionWarning::InterruptedRepair => reply.warn(INTERRUPTED_REPAIR),
                PromotionWarning::Filtered => reply.warn(filter_warning),
                PromotionWarning::MayLoseWrites => reply.warn(self.loss_warning(&outcome.status)),
            };
        }
        if outcome.may_split_brain { reply.warn(NOT_NOTIFIED) } else { reply }
    }

    fn followers_warning(&self, status: &SyncStatus) -> String {
        let members = self.site.begin().and_then(|mut txn| members(&mut txn, self.log)).unwrap_or_default();
        if status.is_filtered || members.is_empty() {
            return OTHERS_NEED_TOKENS.to_owned();
        }
        let ids = Vec::from_iter(members.into_keys()).join(", ");
        let filters = if self.site.is_dr() { "" } else { ", with their paths filters" };
        format!("This cluster admits the members of the set: {ids}. Secondaries among them follow it by themselves{filters}.")
    }

    fn loss_warning(&self, status: &SyncStatus) -> String {
        let cause = if status.is_connected { "This cluster was still catching up." } else { "The primary was unreachable." };
        let records = match status.records_behind {
            0 => String::new(),
            records => format!(" At least {records} records were missing."),
        };
        let age = match status.behind_ms {
            Some(ms) => {
                format!("This cluster was last in sync {} before the promotion.", go_duration(Duration::from_millis(ms / 100 * 100)))
            }
            None => "The time of the last sync is unknown.".to_owned(),
        };
        let effect = if self.site.is_dr() {
            " Tokens, secret IDs and certificates that were revoked or spent since then are valid again."
        } else {
            ""
        };
        format!(
            "{cause}{records} {age} Later writes are missing here, unless the primary was demoted first.{effect} The old primary sets \
             these writes aside when it follows this cluster. Hand them over then."
        )
    }
}

fn backlog_warning(backlog: &Backlog) -> Option<String> {
    match backlog {
        Backlog::OtherPrimary(state) => {
            Some(format!("Another cluster is the primary already: {}. This promotion replaces it.", state.claim.as_ref()?.site.api_addr))
        }
        Backlog::Member { id, records, .. } => {
            Some(format!("The member {id:?} has records that this cluster lacks ({records}). The promotion fetches them first."))
        }
        Backlog::Stream(_) | Backlog::Announced => None,
    }
}
