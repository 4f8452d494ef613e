//! Decides what follows the handler of a request. Almost always that is the commit.

use super::Stages;
use super::undo_job::starts_undo_job;
use crate::base::{Placement, RequestError, portable};
use crate::pipeline::prepare::{AuthorizedRequest, RequestOrigin};
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, Reply, WriteScope};
use coffer_state_machine::{ReplicationRole, SyncState};
use coffer_types::Scope;

const LIMITED_TOKEN: &str = "a job needs a token without a limit of uses: omit job";
const NEEDS_PRIMARY: &str = "this login needs a primary, and has spent nothing: try again";

/// The step after the handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Commit,
    /// Commit the job of an undo, with the approval of its request.
    CommitUndoJob,
    /// Drop the transaction, and let the primary run the request.
    Forward,
    /// Drop the transaction: its rows, such as the use of the token, belong to a state that the handler has replaced.
    Respond,
}

/// The properties of a handled request that decide its [`Step`].
#[derive(Default)]
struct Facts {
    /// Whether this cluster is a performance secondary.
    is_secondary: bool,
    /// Whether a secondary has forwarded the request.
    is_forwarded: bool,
    has_limited_token: bool,
    writes_local_rows: bool,
    /// Shared rows that are not portable, such as a secret or the use of a secret ID.
    writes_primary_rows: bool,
    /// Placement of the token, if the request is a login of this cluster's client.
    login: Option<Placement>,
    /// Whether the client may repeat that login.
    is_repeatable: bool,
    starts_undo_job: bool,
    has_replaced_state: bool,
}

fn decide(facts: &Facts) -> Result<Step, RequestError> {
    match facts {
        // The job would spend the uses, and its result would be unreadable.
        Facts { starts_undo_job: true, has_limited_token: true, .. } => Err(EngineError::invalid(LIMITED_TOKEN).into()),
        // The login would spend a secret ID on a local token, and its repetition would find neither.
        Facts { login: Some(Placement::Fallback), is_repeatable: true, writes_primary_rows: true, .. } => {
            Err(EngineError::Unavailable(NEEDS_PRIMARY.to_owned()).into())
        }
        // Local rows belong to the clients of this cluster.
        Facts { is_forwarded: true, writes_local_rows: true, .. } => Err(RequestError::Denied),
        // The primary commits the writes of a portable login together with its token.
        Facts { is_secondary: true, writes_primary_rows: true, login, .. } if *login != Some(Placement::Portable) => Ok(Step::Forward),
        Facts { has_replaced_state: true, .. } => Ok(Step::Respond),
        Facts { starts_undo_job: true, .. } => Ok(Step::CommitUndoJob),
        _ => Ok(Step::Commit),
    }
}

impl Stages {
    /// `txn` has the writes of the handler that has returned `reply`.
    pub(super) fn next_step(&self, request: &AuthorizedRequest<'_>, reply: &Reply, txn: &Txn) -> Result<Step, RequestError> {
        let is_forwarded = matches!(request.ctx.origin, RequestOrigin::Secondary { .. });
        // The secondary that has forwarded a login places its token.
        let login = if is_forwarded { None } else { self.logins.login_placement(request, reply, txn)? };
        decide(&Facts {
            is_secondary: txn.reader().role().is_secondary(),
            is_forwarded,
            has_limited_token: request.has_limited_token(),
            writes_local_rows: txn.writes(Scope::Local),
            writes_primary_rows: portable::writes_primary_rows(txn),
            login,
            is_repeatable: login.is_some() && self.logins.repeatable_login(request)?.is_some(),
            starts_undo_job: starts_undo_job(request),
            has_replaced_state: self.has_replaced_state(request, txn),
        })
    }

    /// Reports whether the request has replaced the state of the cluster, by the state of a primary or of a snapshot.
    fn has_replaced_state(&self, request: &AuthorizedRequest<'_>, txn: &Txn) -> bool {
        if request.target.route.writes != WriteScope::Cluster {
            return false;
        }
        let before = txn.reader();
        let store = &self.context.store;
        let is_filling = |before, now| before != now && matches!(now, ReplicationRole::Secondary { sync: SyncState::Initial, .. });
        request.ctx.request.upload.is_some() || is_filling(before.role(), store.role()) || is_filling(before.dr_role(), store.dr_role())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(words: &str) -> Facts {
        let mut facts = Facts::default();
        for word in words.split_whitespace() {
            match word {
                "secondary" => facts.is_secondary = true,
                "forwarded" => facts.is_forwarded = true,
                "limited" => facts.has_limited_token = true,
                "local-rows" => facts.writes_local_rows = true,
                "primary-rows" => facts.writes_primary_rows = true,
                "local-login" => facts.login = Some(Placement::Local),
                "fallback-login" => facts.login = Some(Placement::Fallback),
                "portable-login" => facts.login = Some(Placement::Portable),
                "repeatable" => facts.is_repeatable = true,
                "undo-job" => facts.starts_undo_job = true,
                "replaced" => facts.has_replaced_state = true,
                _ => panic!("unknown fact {word}"),
            }
        }
        facts
    }

    #[test]
    fn each_kind_of_request_has_its_step() {
        for (words, expected) in [
            ("", Ok(Step::Commit)),
            ("primary-rows limited local-rows", Ok(Step::Commit)),
            ("secondary local-rows", Ok(Step::Commit)),
            ("secondary primary-rows", Ok(Step::Forward)),
            ("secondary primary-rows limited local-rows", Ok(Step::Forward)),
            ("forwarded primary-rows", Ok(Step::Commit)),
            ("forwarded primary-rows local-rows", Err("permission denied")),
            ("secondary portable-login primary-rows repeatable", Ok(Step::Commit)),
            ("secondary local-login primary-rows repeatable", Ok(Step::Forward)),
            ("secondary fallback-login primary-rows", Ok(Step::Forward)),
            ("secondary fallback-login repeatable", Ok(Step::Commit)),
            ("secondary fallback-login primary-rows repeatable", Err(NEEDS_PRIMARY)),
            ("fallback-login primary-rows repeatable", Err(NEEDS_PRIMARY)),
            ("secondary undo-job local-rows", Ok(Step::CommitUndoJob)),
            ("undo-job local-rows limited", Err(LIMITED_TOKEN)),
            ("forwarded undo-job local-rows", Err("permission denied")),
            ("replaced limited local-rows", Ok(Step::Respond)),
        ] {
            assert_eq!(decide(&facts(words)).map_err(|error| error.to_string()), expected.map_err(str::to_owned), "{words}");
        }
    }
}
