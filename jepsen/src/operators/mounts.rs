//! Actions on mounts, namespaces and paths filters.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::Sites;
use super::api::PERFORMANCE;
use super::broker;
use super::ledger::{Filter, Mount};
use crate::core::Rng;

/// Mounts that no filter denies and no action changes. The first one is the first of the ledger.
pub const FIXED_MOUNTS: [&str; 3] = ["kv/", "transit/", "auth/up/"];

/// Returns the endpoint of the mount at a complete path.
fn mount_endpoint(path: &str) -> String {
    let (namespace, name) = path.trim_end_matches('/').rsplit_once('/').unwrap_or(("", path));
    format!("{namespace}/sys/mounts/{name}").trim_matches('/').to_owned()
}

impl Sites {
    /// Enables a KV mount at a complete path. Returns its number.
    pub async fn enable_at(&self, site: usize, path: &str, is_local: bool) -> Option<usize> {
        let response = self.post(site, &mount_endpoint(path), json!({ "type": "kv", "local": is_local })).await;
        let mount = Mount {
            paths: vec![path.to_owned()],
            path: path.to_owned(),
            local_to: is_local.then(|| self.lineage(site)),
            ..Mount::default()
        };
        let mut ledger = self.ledger();
        response.is_ok().then(|| ledger.mounts.push(mount)).map(|()| ledger.mounts.len() - 1)
    }

    pub async fn enable_mount(&self, rng: &mut Rng, is_local: bool) -> Option<()> {
        let site = if is_local {
            self.pick(rng, |site| self.is_in_service(site) && self.role(site).is_member())
        } else {
            self.pick_for_client(rng)
        }?;
        let path = {
            let mut ledger = self.ledger();
            // A local mount at the path of the namespace would store the request as a secret.
            let is_clear = |namespace: &&String| !ledger.mounts.iter().any(|mount| mount.paths.contains(namespace));
            let namespace = ledger.namespaces.last().filter(|_| rng.chance(0.5)).filter(is_clear).cloned().unwrap_or_default();
            if is_local && rng.chance(0.3) {
                // The path of the next namespace.
                format!("team{}/", ledger.namespaces.len())
            } else {
                format!("{namespace}{}/", ledger.new_name("m"))
            }
        };
        let mount = self.enable_at(site, &path, is_local).await?;
        self.write_to(site, mount).await;
        Some(())
    }

    /// Picks a mount that may be moved or disabled.
    fn pick_mount(&self, rng: &mut Rng) -> Option<(usize, Mount)> {
        let mounts: Vec<_> = self.ledger().mounts.iter().cloned().enumerate().skip(1).filter(|(_, mount)| !mount.is_disabled).collect();
        rng.pick(&mounts).cloned()
    }

    /// Picks a site that has the mount.
    pub fn pick_for_mount(&self, rng: &mut Rng, mount: &Mount) -> Option<usize> {
        match mount.local_to {
            Some(lineage) => {
                self.pick(rng, |site| self.lineage(site) == lineage && self.is_in_service(site) && self.role(site).is_member())
            }
            None => self.pick_for_client(rng),
        }
    }

    pub async fn move_mount(&self, rng: &mut Rng) -> Option<()> {
        let (number, mount) = self.pick_mount(rng)?;
        let (site, to) = (self.pick_for_mount(rng, &mount)?, format!("{}/", self.ledger().new_name("moved")));
        self.ledger().mounts[number].paths.push(to.clone());
        let response = self.post(site, "sys/remount", json!({ "from": mount.path, "to": to })).await;
        response.is_ok().then(|| self.ledger().mounts[number].path = to)
    }

    pub async fn disable_mount(&self, rng: &mut Rng) -> Option<()> {
        let (site, path) = if rng.chance(0.4) {
            self.ledger().may_lack_broker_mount = true;
            (self.pick_for_client(rng)?, broker::MOUNT.to_owned())
        } else {
            let (number, mount) = self.pick_mount(rng)?;
            self.ledger().mounts[number].is_disabled = true;
            (self.pick_for_mount(rng, &mount)?, mount.path)
        };
        self.call(site, "DELETE", &mount_endpoint(&path), Value::Null).await.is_ok().then_some(())
    }

    pub async fn create_namespace(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_for_client(rng)?;
        let namespace = format!("team{}/", self.ledger().namespaces.len());
        self.ledger().namespaces.push(namespace.clone());
        self.post(site, &format!("sys/namespaces/{}", namespace.trim_end_matches('/')), json!({})).await.is_ok().then_some(())?;
        if let Some(mount) = self.enable_at(site, &format!("{namespace}kv/"), false).await {
            self.write_to(site, mount).await;
        }
        Some(())
    }

    pub async fn delete_namespace(&self, rng: &mut Rng) -> Option<()> {
        let (site, namespace) = (self.pick_for_client(rng)?, rng.pick(&self.ledger().namespaces)?.clone());
        let response = self.call(site, "DELETE", &format!("sys/namespaces/{namespace}"), Value::Null).await;
        if response.may_be_done() {
            self.ledger().deleted_namespaces.push(namespace);
        }
        response.is_ok().then_some(())
    }

    pub async fn set_filter(self: &Arc<Self>, rng: &mut Rng) -> Option<()> {
        let (primary, site) = (self.pick_primary(rng)?, self.pick(rng, |site| self.role(site).is_secondary() && self.is_in_service(site))?);
        let mut paths: Vec<String> = {
            let ledger = self.ledger();
            let shared = ledger.mounts.iter().skip(1).filter(|mount| mount.local_to.is_none()).map(|mount| mount.path.clone());
            shared.chain(ledger.namespaces.clone()).chain([broker::MOUNT.to_owned()]).filter(|_| rng.chance(0.4)).collect()
        };
        let endpoint = format!("{PERFORMANCE}/primary/paths-filter/{}", self.secondary_id(site).await);
        // Without `mode`, a filter keeps the mode that it has.
        let keeps_mode = self.get(primary, &endpoint).await.body["data"]["mode"] == "deny" && rng.chance(0.3);
        let is_deny = keeps_mode || rng.chance(0.7);
        paths.extend(FIXED_MOUNTS.iter().filter(|_| !is_deny).map(|path| (*path).to_owned()));
        let mut body = json!({ "paths": paths, "force": rng.chance(0.7) });
        if !keeps_mode {
            body["mode"] = json!(if is_deny { "deny" } else { "allow" });
        }
        let filter = Filter { is_deny, paths };
        self.ledger().may_lack_broker_mount |= !filter.allows(broker::MOUNT);
        self.ledger().filters.entry(self.lineage(site)).or_insert_with(|| vec![Filter::NONE]).push(filter);
        let response =
            if rng.chance(0.3) { self.after_dry_run(primary, &endpoint, body).await } else { self.post(primary, &endpoint, body).await };
        response.is_ok().then(|| self.confirm_filter(primary, site))
    }

    pub async fn remove_filter(self: &Arc<Self>, rng: &mut Rng) -> Option<()> {
        let (primary, site) = (self.pick_primary(rng)?, self.pick(rng, |site| self.is_filtered(site) && self.is_in_service(site))?);
        let endpoint = format!("{PERFORMANCE}/primary/paths-filter/{}", self.secondary_id(site).await);
        self.ledger().filters.entry(self.lineage(site)).or_default().push(Filter::NONE);
        self.call(primary, "DELETE", &endpoint, Value::Null).await.is_ok().then(|| self.confirm_filter(primary, site))
    }

    /// Forgets the earlier filters of a site once all sites have passed the call that set the last one. Until then, a failover may lose
    /// that call.
    fn confirm_filter(self: &Arc<Self>, primary: usize, site: usize) {
        // Through the API, a site may be seen to serve what it has received before.
        if !self.can_inspect_rows {
            return;
        }
        let (sites, lineage) = (self.clone(), self.lineage(site));
        let (filters, role) = (self.ledger().filters[&lineage].clone(), self.role(primary));
        let wal = self.position(primary).wal;
        tokio::spawn(async move {
            let has_passed = |other: usize| {
                let is_follower = other == primary
                    || !sites.is_in_service(other)
                    || sites.role(other).is_secondary() && sites.role(other).generation == role.generation;
                is_follower && sites.position(other).wal > wal
            };
            let is_confirmed = || sites.role(primary) == role && sites.all().all(has_passed);
            if sites.wait("the filter is in force", Duration::from_secs(5), is_confirmed).await.is_ok() {
                let mut ledger = sites.ledger();
                if ledger.filters[&lineage] == filters && !ledger.strangers.contains(&lineage) {
                    ledger.filters.insert(lineage, filters[filters.len() - 1..].to_vec());
                }
            }
        });
    }
}
