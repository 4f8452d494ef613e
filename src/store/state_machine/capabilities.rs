//! What a cluster may do now, given its roles in performance and DR replication.

use coffer_types::Scope;

use super::{ReplicationRole, SyncState};

/// The permissions of a cluster. Services check these instead of the roles.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent permissions")]
pub struct Capabilities {
    /// May write shared rows.
    pub shared_writes: bool,
    /// May write local rows: tokens, leases and local mounts.
    pub local_writes: bool,
    /// May serve requests of clients.
    pub serves_clients: bool,
    /// Load balancers should send clients here.
    pub is_ready: bool,
    /// May change external systems for its own leases and mounts.
    pub external_changes: bool,
    /// May change external systems for shared mounts, as in the rotation of a password.
    pub shared_external_changes: bool,
}

impl Capabilities {
    /// Returns the capabilities of a cluster with these roles.
    pub fn of(performance: &ReplicationRole, dr: &ReplicationRole) -> Self {
        // After a DR promotion, tokens and leases belong to the promoted cluster.
        let owns_local_data = *dr == ReplicationRole::Alone || dr.is_active_primary();
        let serves_clients = !dr.is_secondary() && dr.fenced_by().is_none() && performance.sync() != Some(SyncState::Initial);
        let local_writes = owns_local_data && performance.may_write(Scope::Local);
        Self {
            shared_writes: owns_local_data && performance.may_write(Scope::Shared),
            local_writes,
            serves_clients,
            is_ready: serves_clients && performance.fenced_by().is_none(),
            external_changes: local_writes,
            shared_external_changes: local_writes && performance.rejects_writes_for().is_none(),
        }
    }

    /// Reports whether the cluster may write rows of `scope`.
    pub fn may_write(self, scope: Scope) -> bool {
        match scope {
            Scope::Shared => self.shared_writes,
            Scope::Local => self.local_writes,
            Scope::Node => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use coffer_types::{Generation, SetId};

    use super::*;
    use crate::PrimaryState::{Active, Demoting, Fenced};
    use crate::ReplicationRole::Alone;

    #[test]
    fn each_pair_of_roles_has_its_capabilities() {
        let primary = |state| ReplicationRole::Primary { set: SetId::new("s"), generation: Generation(1), state };
        let secondary = |sync| ReplicationRole::Secondary { set: SetId::new("s"), generation: Generation(1), sync };
        let fenced = || primary(Fenced(Generation(2)));
        for (performance, dr, expected) in [
            (Alone, Alone, "shared local clients ready external rotation"),
            (primary(Active), primary(Active), "shared local clients ready external rotation"),
            (primary(Demoting), Alone, "local clients ready external"),
            (fenced(), Alone, "local clients external"),
            (secondary(SyncState::Streaming), Alone, "local clients ready external rotation"),
            (secondary(SyncState::Initial), Alone, ""),
            (primary(Active), primary(Demoting), "clients ready"),
            (primary(Active), fenced(), ""),
            (Alone, secondary(SyncState::Streaming), ""),
        ] {
            let may = Capabilities::of(&performance, &dr);
            let names = [
                (may.shared_writes, "shared"),
                (may.local_writes, "local"),
                (may.serves_clients, "clients"),
                (may.is_ready, "ready"),
                (may.external_changes, "external"),
                (may.shared_external_changes, "rotation"),
            ];
            let actual: Vec<&str> = names.into_iter().filter_map(|(is_allowed, name)| is_allowed.then_some(name)).collect();
            assert_eq!(actual.join(" "), expected, "{performance:?} {dr:?}");
        }
    }
}
