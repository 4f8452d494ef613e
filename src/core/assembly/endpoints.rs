//! Endpoints of the core, each with the services that it calls.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use super::Services;
use crate::api;
use crate::api::CoreEndpoints;
use crate::api::identity::oidc::OidcApi;
use crate::base::SystemBackend;
use crate::health::HealthReporter;
use crate::set::DivergenceApi;
use coffer_audit::AuditDeviceKind;
use coffer_sdk::{MountClass, Route};

impl Services {
    pub(super) fn endpoints(
        &self,
        audit_kinds: &'static [&'static AuditDeviceKind],
        node_routes: Vec<&'static Route>,
        health_reporter: Arc<HealthReporter>,
    ) -> Arc<CoreEndpoints> {
        let secret_mounts =
            api::MountsApi::new(MountClass::Secret, self.context.clone(), self.mounts.clone(), self.leases.clone(), self.jobs.clone());
        let auth_mounts =
            api::MountsApi::new(MountClass::Auth, self.context.clone(), self.mounts.clone(), self.leases.clone(), self.jobs.clone());
        let share_operations = (
            self.seal.clone(),
            self.tokens.clone(),
            [self.replication.clone(), self.dr_replication.clone()],
            self.unauthenticated_access.clone(),
        );
        let system: Vec<Arc<dyn SystemBackend>> = vec![
            Arc::new(api::InternalUiApi { mounts: self.mounts.clone(), policies: self.policies.clone() }),
            Arc::new(api::NamespacesApi { context: self.context.clone(), mounts: self.mounts.clone() }),
            Arc::new(api::RemountApi(secret_mounts.clone(), self.secrets_sync.clone())),
            Arc::new(secret_mounts),
            Arc::new(auth_mounts),
            Arc::new(api::AuditApi {
                entropy: self.context.entropy.clone(),
                trials: self.audit_trials.clone(),
                plugin_directory: self.options.plugins.directory.clone(),
            }),
            Arc::new(api::PoliciesApi),
            Arc::new(api::ControlGroupApi { context: self.context.clone(), tokens: self.tokens.clone() }),
            Arc::new(api::PasswordPoliciesApi(self.mounts.passwords().clone())),
            Arc::new(api::LockedUsersApi(self.mounts.clone())),
            Arc::new(api::ManagedKeysApi { context: self.context.clone(), mounts: self.mounts.clone(), upstream: self.upstream.clone() }),
            Arc::new(api::SyncApi {
                context: self.context.clone(),
                mounts: self.mounts.clone(),
                policies: self.policies.clone(),
                sync: self.secrets_sync.clone(),
            }),
            Arc::new(api::CountersApi),
            Arc::new(api::ActivityApi { log: self.tokens.activity().clone(), mounts: self.mounts.clone() }),
            Arc::new(api::QuotasApi { quotas: self.quotas.clone(), mounts: self.mounts.clone() }),
            Arc::new(api::CapabilitiesApi::new(self.tokens.clone(), self.policies.clone(), self.identities.clone())),
            Arc::new(api::LeasesApi::new(self.leases.clone(), self.jobs.clone())),
            Arc::new(api::LeaseOwnersApi { context: self.context.clone(), leases: self.leases.clone() }),
            Arc::new(api::JobsApi { context: self.context.clone(), jobs: self.jobs.clone() }),
            Arc::new(api::HistoryApi {
                context: self.context.clone(),
                history: self.history.clone(),
                jobs: self.jobs.clone(),
                policies: self.policies.clone(),
                replication: self.replication.clone(),
            }),
            Arc::new(api::RemovalPreviewApi { context: self.context.clone(), mounts: self.mounts.clone(), history: self.history.clone() }),
            Arc::new(api::WrappingApi::new(self.wrapping.clone(), self.policies.clone())),
            Arc::new(api::SealApi(self.seal.clone())),
            Arc::new(api::KeyShareApi::generate_root(share_operations.clone())),
            Arc::new(api::KeyShareApi::rekey(share_operations.clone())),
            Arc::new(api::FirstSharesApi(self.seal.clone())),
            Arc::new(api::KeyringApi(self.context.clone())),
            Arc::new(api::HaApi { context: self.context.clone(), lifecycle: self.lifecycle.clone(), reporter: health_reporter.clone() }),
            Arc::new(api::HealthApi { reporter: health_reporter, replication: self.replication.clone() }),
            Arc::new(api::HoldApi { context: self.context.clone(), mounts: self.mounts.clone(), changed: AtomicU64::new(0) }),
            Arc::new(api::UpgradeApi(self.context.clone())),
            Arc::new(api::RaftApi {
                context: self.context.clone(),
                joins: self.joins.clone(),
                autopilot: self.autopilot.clone(),
                snapshots: self.snapshots.clone(),
                loaded: self.loaded_snapshots.clone(),
            }),
            Arc::new(DivergenceApi(self.divergence.clone(), self.snapshots.clone())),
            Arc::new(api::SnapshotAutoApi(self.auto_snapshots.clone())),
            Arc::new(api::ReplicationApi {
                replication: self.replication.clone(),
                dr: self.dr_replication.clone(),
                audit: self.audit.clone(),
                seal: self.seal.clone(),
            }),
            Arc::new(api::SitesApi(self.replication.clone())),
            Arc::new(api::DrReplicationApi {
                replication: self.dr_replication.clone(),
                seal: self.seal.clone(),
                tokens: self.dr_tokens.clone(),
            }),
            Arc::new(api::KeyShareApi::dr_operation_token(share_operations)),
            Arc::new(api::ToolsApi(self.context.entropy.clone())),
            Arc::new(api::MetricsApi),
            Arc::new(api::MfaApi {
                mfa: self.mfa.clone(),
                tokens: self.tokens.clone(),
                mounts: self.mounts.clone(),
                identities: self.identities.clone(),
            }),
            Arc::new(api::ConfigApi(self.options.clone())),
            Arc::new(self.in_flight.clone()),
            Arc::new(self.events.clone()),
            Arc::new(api::ServerInfoApi),
            Arc::new(api::PluginsApi {
                context: self.context.clone(),
                replication: self.replication.clone(),
                mounts: self.mounts.clone(),
                audit_kinds,
            }),
        ];
        let (tokens, policies, identities) = (self.tokens.clone(), self.policies.clone(), self.identities.clone());
        let token = api::TokenApi::new(tokens.clone(), self.leases.clone(), policies.clone(), self.mounts.clone(), identities.clone());
        let oidc = self.mounts.oidc.clone();
        let identity = api::identity::areas(OidcApi { oidc, tokens, identities }, &self.mounts, &self.mfa);
        let explanations = api::ExplanationsApi {
            mounts: self.mounts.clone(),
            policies,
            tokens: self.tokens.clone(),
            identities: self.identities.clone(),
            endpoints: std::sync::Weak::new(),
        };
        CoreEndpoints::new(system, vec![Arc::new(token)], identity, node_routes, explanations)
    }
}
