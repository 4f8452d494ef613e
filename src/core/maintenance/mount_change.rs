//! Jobs that disable or move a mount.

use super::Maintenance;
use crate::access::lease::OnFailure;
use crate::jobs::{JobKind, JobSpec, ProgressCounter};
use crate::mounts::{MountEntry, MountPath};
use coffer_barrier::Txn;
use coffer_rules::Action;
use coffer_sdk::EngineError;
use coffer_types::{NamespaceId, Scope};

/// The mount serves requests during its job. Each pass revokes the leases that were issued during the previous one.
const PASSES: usize = 3;

impl Maintenance {
    pub(super) async fn drain_mount(&self, id: &str, spec: &JobSpec, progress: &ProgressCounter) -> Result<(), EngineError> {
        let spares_secrets = matches!(spec.kind, JobKind::MoveMount { .. }) && self.secrets_survive_move(id)?;
        for _ in 0..PASSES {
            if matches!(spec.kind, JobKind::DisableMount { .. }) {
                MountPath::parse(&*self.ctx.namespaces()?, &spec.path).check_still_unprotected(&mut self.begin()?, id)?;
            }
            let revocation = self.leases.bulk(OnFailure::Stop, progress).spare_secrets(spares_secrets);
            revocation.revoke_selected(&spec.path, |lease| lease.origin().mount_id == id).await?;
        }
        Ok(())
    }

    /// Returns `false` for a mount that is disabled.
    pub(super) fn secrets_survive_move(&self, id: &str) -> Result<bool, EngineError> {
        Ok(self.mounts.router()?.by_id(id).and_then(|mounted| mounted.engine()).is_some_and(|(kind, _)| kind.secrets_survive_move))
    }

    pub(super) fn disable_mount(&self, txn: &mut Txn, id: &str, spec: &JobSpec) -> Result<(), EngineError> {
        if self.mounts.router()?.by_id(id).is_none() {
            return Ok(());
        }
        let namespaces = self.ctx.namespaces()?;
        let path = MountPath::parse(&namespaces, &spec.path);
        let (scope, row) = self.changeable_row(txn, &path, id)?;
        path.disable(txn, scope, row)
    }

    pub(super) fn move_mount(
        &self,
        txn: &mut Txn,
        id: &str,
        spec: &JobSpec,
        to_namespace: &NamespaceId,
        to: &str,
    ) -> Result<(), EngineError> {
        let namespaces = self.ctx.namespaces()?;
        let source = MountPath::parse(&namespaces, &spec.path);
        let target = MountPath::parse(&namespaces, to);
        let (scope, row) = self.changeable_row(txn, &source, id)?;
        let is_free = self.mounts.router()?.check_free(to_namespace, &target.full()).is_ok() && target.find_row(txn)?.is_none();
        if !is_free || namespaces.of_path(to).id != *to_namespace {
            return Err(EngineError::Invalid(format!("the path {:?} is no longer available", target.full())));
        }
        source.move_to(txn, &target, scope, &row)
    }

    fn changeable_row(&self, txn: &mut Txn, path: &MountPath<'_>, id: &str) -> Result<(Scope, MountEntry), EngineError> {
        let Some((scope, row)) = path.find_row(txn)?.filter(|(_, row)| row.uuid == id) else {
            return Err(EngineError::Invalid(format!("the mount is no longer at {:?}", path.full())));
        };
        match self.ctx.permits(Action::AcceptWrite, scope) {
            Ok(()) => Ok((scope, row)),
            Err(reason) => Err(EngineError::Unavailable(format!("the leases are revoked, but {reason}: repeat the request"))),
        }
    }
}
