//! The primary's keys for a new secondary.

use super::Activation;
use super::adopt::raw_rows;
use crate::set::protocol::BootstrapPackage;
use coffer_state_machine::ReplicationRole;

impl Activation {
    /// Returns what a new secondary needs to open the primary's data.
    ///
    /// # Errors
    /// With a text for the secondary's operator.
    pub fn bootstrap(&self, secondary_id: &str) -> Result<BootstrapPackage, String> {
        let reader = self.ctx.store.reader();
        let ReplicationRole::Primary { set, generation, .. } = reader.role_in(self.log) else {
            return Err(format!("this cluster is no {} primary", self.site.name()));
        };
        let barrier_keys = self.ctx.keys().map_err(|error| error.to_string())?;
        let mut rows = Vec::new();
        for (name, key) in raw_rows() {
            let stored = reader.get(&key).map_err(|error| error.to_string())?.ok_or_else(|| format!("{name} is missing"))?;
            rows.push((name.to_owned(), stored.value));
        }
        tracing::info!(secondary = secondary_id, "a secondary requests this cluster's keys");
        Ok(BootstrapPackage {
            set,
            generation,
            root_key: barrier_keys.root.secret.clone(),
            raw_rows: rows,
            cluster_addrs: self.site.cluster_addrs(),
            dev_root_token: self.dev_root_token.get().cloned(),
        })
    }
}
