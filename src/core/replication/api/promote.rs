//! `secondary/promote`, and its warnings.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::replication::controller::INTERRUPTED_REPAIR;
use crate::replication::peers::Survey;
use crate::replication::record::members;
use crate::replication::site::configured_addrs;
use crate::replication::{Replication, dry_run};
use coffer_barrier::Txn;
use coffer_replication::{RoleEvent, RoleWarning, SyncStatus};
use coffer_sdk::{Call, EngineError, Reply};
use coffer_types::{Generation, go_duration};

const PROMOTED: &str = "This cluster is being promoted to a replication primary. Vault will be unavailable for a brief period and \
                        will resume service shortly.";
const OTHERS_NEED_TOKENS: &str =
    "Other secondaries of this type need an activation token of this cluster. Pass it to their secondary/update-primary.";
const LOSSLESS: &str = "Durability is sync-strict: this cluster has every acknowledged write, unless an operator lowered the durability, or \
                        revoked or filtered this cluster, while it was cut off. It accepts writes once a secondary is in sync.";
const NOT_NOTIFIED: &str = "Could not notify the old primary. If it is running, it still accepts writes (split brain). Stop or demote it. \
                            This cluster keeps trying: see replaced_primaries in the status.";

impl Replication {
    /// Makes this secondary the primary. A DR secondary also takes over the role in performance replication.
    pub(crate) async fn promote(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let own_addrs = configured_addrs(call)?;
        let force = call.data().flag("force")?.unwrap_or(false);
        if self.gate.policy().config.is_strict() && !force {
            return self.promote_without_loss(&own_addrs, dry_run::is_requested(call)?).await;
        }
        let request = RoleEvent::RequestPromotion { force };
        self.controller.plan(&request, &self.streams.sync_status())?;
        let survey = self.peers.survey().await?;
        let status = SyncStatus { is_cut_off: survey.witness.is_some(), ..self.streams.sync_status() };
        let planned = self.controller.plan(&request, &status)?;
        if dry_run::is_requested(call)? {
            return self
                .warn_of_missing_resources(dry_run::instead_of(self.promotion_reply(&planned.warnings, &status, &survey, &own_addrs)))
                .await;
        }

        self.controller.catch_up(&survey).await?;
        let status = self.streams.sync_status();
        let generation = self.controller.plan(&request, &status)?.role.generation().max(Generation(survey.generation.0.saturating_add(1)));
        let announcement = self.controller.announce_promotion(generation, status.is_connected).await;
        // The old primary may be fenced now, so the promotion must not be rejected any more.
        let status = self.streams.sync_status();
        let mut warnings = self.controller.plan(&RoleEvent::RequestPromotion { force: true }, &status)?.warnings;
        warnings.retain(|warning| *warning != RoleWarning::MayLoseWrites || !announcement.has_all_records);
        let reply = self.promotion_reply(&warnings, &status, &survey, &own_addrs);

        self.controller
            .become_primary(&RoleEvent::BeginGeneration(announcement.generation), &status, &own_addrs, |txn| {
                self.controller.record_manual_promotion(txn, true)
            })
            .await?;
        Ok(if announcement.may_be_running { reply.warn(NOT_NOTIFIED) } else { reply })
    }

    /// The promotion at `sync-strict`. The in-sync list decides instead of the replication lag: see `sync::promotion`.
    async fn promote_without_loss(&self, own_addrs: &str, is_dry_run: bool) -> Result<Reply, EngineError> {
        let status = SyncStatus { is_lossless: true, ..self.streams.sync_status() };
        self.controller.plan(&RoleEvent::RequestPromotion { force: false }, &status)?;
        let quorum = self.controller.survey_quorum(is_dry_run, &BTreeSet::new()).await?;
        let reply = self.promotion_reply(&[], &status, &Survey::default(), own_addrs).warn(LOSSLESS);
        if is_dry_run {
            return self.warn_of_missing_resources(dry_run::instead_of(reply)).await;
        }
        let quorum = self.controller.fence_quorum(quorum).await?;
        let check = |txn: &mut Txn| {
            self.controller.check_fenced_quorum(txn, &quorum).and_then(|()| self.controller.record_manual_promotion(txn, true))
        };
        self.controller.become_primary(&RoleEvent::AcceptHandoff(quorum.generation), &status, own_addrs, check).await?;
        Ok(reply)
    }

    fn promotion_reply(&self, warnings: &[RoleWarning], status: &SyncStatus, survey: &Survey, own_addrs: &str) -> Reply {
        let mut reply = self.site.warn_of_single_address(Reply::empty().warn(PROMOTED).warn(self.followers_warning(status)), own_addrs);
        if let Some(addr) = survey.other_primary_addr() {
            reply = reply.warn(format!("Another cluster is the primary already: {addr}. This promotion replaces it."));
        }
        if let Some(source) = &survey.most_advanced {
            let (id, records) = (&source.id, source.records_ahead);
            reply =
                reply.warn(format!("The member {id:?} has records that this cluster lacks ({records}). The promotion fetches them first."));
        }
        if let Some(id) = &survey.witness {
            reply = reply.warn(format!("The old primary is running: the member {id:?} reaches it."));
        }
        warnings.iter().fold(reply, |reply, warning| match warning {
            RoleWarning::InterruptedRepair => reply.warn(INTERRUPTED_REPAIR),
            RoleWarning::Filtered => reply.warn(self.site.filter_warning()),
            RoleWarning::MayLoseWrites => reply.warn(self.loss_warning(status)),
        })
    }

    fn followers_warning(&self, status: &SyncStatus) -> String {
        let members = self.site.begin().and_then(|mut txn| members(&mut txn, self.log)).unwrap_or_default();
        if status.is_filtered || members.is_empty() {
            return OTHERS_NEED_TOKENS.to_owned();
        }
        let (ids, filters) =
            (Vec::from_iter(members.into_keys()).join(", "), if self.site.is_dr() { "" } else { ", with their paths filters" });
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
