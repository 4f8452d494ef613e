//! Promises that are checked while the steps run. Their numbers are those of jepsen/README.md.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::Sites;
use super::api::PERFORMANCE;
use super::ledger::{secret_in, secret_name};
use super::testbed::{Mode, Request, Response, Role, Scope};

/// Time for a replaced primary to learn of its successor, once both reach each other.
pub const NOTICE_TIMEOUT: Duration = Duration::from_secs(20);

impl Sites {
    /// Records a broken promise. The run continues, so that one fault doesn't hide the next.
    pub fn violate(&self, promise: &'static str, example: String) {
        self.testbed.trace(format_args!("VIOLATED {promise}: {example}"));
        self.ledger().violations.entry(promise).or_insert(example);
    }

    /// Reports whether both sites know each other as members of the set.
    pub fn are_members(&self, one: usize, other: usize) -> bool {
        let ledger = self.ledger();
        !ledger.strangers.contains(&self.lineage(one)) && !ledger.strangers.contains(&self.lineage(other))
    }

    /// As [`Self::are_members`], for two sites of one DR set.
    pub fn are_dr_members(&self, one: usize, other: usize) -> bool {
        let ledger = self.ledger();
        self.lineage(one) == self.lineage(other) && !ledger.dr_strangers.contains(&one) && !ledger.dr_strangers.contains(&other)
    }

    /// Receives each row that a node of `site` stores.
    pub fn check_row(&self, site: usize, is_received: bool, scope: Scope, path: &str) {
        if let Some(number) = secret_in(path).filter(|_| scope != Scope::Node) {
            self.ledger().secrets[number].holders.insert(site);
            if is_received && scope == Scope::Shared {
                self.check_filter(site, number);
            }
        }
    }

    /// Promise 3: the secondary `site` has received a shared secret.
    fn check_filter(&self, site: usize, number: usize) {
        let (secret, paths, filters) = {
            let ledger = self.ledger();
            let Some(filters) = ledger.filters.get(&self.lineage(site)).cloned() else { return };
            let secret = ledger.secrets[number].clone();
            let paths = ledger.mounts[secret.mount].paths.clone();
            (secret, paths, filters)
        };
        let is_allowed_at = |paths: &[String]| filters.iter().any(|filter| paths.iter().any(|path| filter.allows(path)));
        // A failover or a restore may have undone the deletion, or a move.
        let may_have = |other| self.stored_secrets(other, &[Scope::Shared]).is_none_or(|stored| stored.contains(&number));
        let still_exists = || self.all().any(|other| self.role(other).is_primary() && may_have(other));
        let while_it_existed = &paths[secret.first_path..=secret.last_path.unwrap_or(paths.len() - 1).max(secret.first_path)];
        let example = || format!("site {site} received {} of {paths:?}, its filter is one of {filters:?}", secret_name(number));
        if !is_allowed_at(&paths) {
            self.violate("3: a site never receives what its filter denies", example());
        } else if !is_allowed_at(while_it_existed) && self.can_inspect_rows && !still_exists() {
            self.violate("3: a moved mount doesn't reveal what was deleted before", example());
        }
    }

    /// Promise 5: `site` deletes a user of the broker.
    pub fn check_external_revocation(&self, site: usize, username: &str) {
        let ledger = self.ledger();
        let credential = ledger.credentials.iter().find(|credential| credential.username == username && !credential.is_revoked);
        let Some((renewer, renewed_at)) = credential.and_then(|credential| credential.renewal) else { return };
        if renewer == site || ledger.may_lack_broker_mount || self.dr_role(renewer).generation <= self.dr_role(site).generation {
            return;
        }
        // Without a failover group, a site that is cut off can't know that it was replaced. One that returns can ask.
        let started = ledger.started[site];
        let could_ask = started > renewed_at
            && !ledger.cut_links.contains(&(site, renewer))
            && ledger.reachable_since[renewer].is_some_and(|since| since < started);
        drop(ledger);
        if self.script.is_unattended() || could_ask || !self.is_in_service(site) {
            let example = format!("site {site} deleted {username}, whose lease site {renewer} has renewed");
            self.violate("5: no credential is revoked while its lease is valid", example);
        }
    }

    /// Promise 6. Runs until the task is aborted.
    pub async fn watch_primaries(self: Arc<Self>) {
        let (mut writable_since, mut serving_since) = (vec![None; self.script.sites.len()], vec![None; self.script.sites.len()]);
        loop {
            tokio::time::sleep(Duration::from_millis(500)).await;
            for site in self.all() {
                writable_since[site] = self.accepts_shared_writes(site).then(|| writable_since[site].unwrap_or_else(|| self.now()));
                serving_since[site] = self.is_in_service(site).then(|| serving_since[site].unwrap_or_else(|| self.now()));
                for other in 0..site {
                    let is_overdue = |since: &[Option<Duration>]| {
                        let times = [since[site], since[other], self.ledger().connected_since(site, other)];
                        times.iter().all(|since| since.is_some_and(|since| self.now() > since + NOTICE_TIMEOUT))
                    };
                    // Sites of a DR set are one member in performance replication.
                    if self.lineage(site) != self.lineage(other) && self.are_members(site, other) && is_overdue(&writable_since) {
                        self.violate("6: sites that reach each other never both accept shared writes", format!("sites {other} and {site}"));
                    }
                    let have_joined = self.dr_role(site).is_member() && self.dr_role(other).is_member();
                    if have_joined && self.are_dr_members(site, other) && is_overdue(&serving_since) {
                        self.violate(
                            "6: sites of a DR set that reach each other never both serve clients",
                            format!("sites {other} and {site}"),
                        );
                    }
                }
            }
        }
    }

    /// Promises 4 and 7: what each site reports about itself is true.
    pub async fn check_readiness(&self) {
        for site in self.all().filter(|site| self.is_up(*site)) {
            let roles = || (self.role(site), self.dr_role(site));
            let before = roles();
            let ready = self.testbed.send(site, Request::new("GET", "sys/ready", "", Value::Null)).await;
            let read = self.get(site, &format!("kv/{}", secret_name(0))).await;
            let status = self.status(site, PERFORMANCE).await;
            if roles() != before {
                continue;
            }
            let is_replaced = |role: &Role| role.latest() > role.generation;
            if ready.is_ok() && read.status == 500 {
                self.violate("7: a node that is ready serves requests", format!("site {site}: {}", read.body));
            }
            if ready.is_ok() && (is_replaced(&before.0) || is_replaced(&before.1)) {
                self.violate("7: a replaced cluster is not ready", format!("site {site}: {before:?}"));
            }
            if read.is_ok() && is_replaced(&before.1) {
                self.violate("4: a cluster that its DR secondary replaced serves no clients", format!("site {site}: {before:?}"));
            }
            if read.is_ok() && before.1.is_secondary() {
                self.violate("6: a DR secondary serves no clients", format!("site {site}: {before:?}"));
            }
            let is_unnamed = !status["fenced_by_generation"].is_null() && status["successor_api_addr"].as_str().is_none_or(str::is_empty);
            self.check_successor_is_named(site, is_unnamed);
            if !self.can_inspect_rows && before.0.is_secondary() {
                self.secrets(site, &[Scope::Shared]).await.into_iter().for_each(|number| self.check_filter(site, number));
            }
        }
    }

    /// Promise 9: the runbook of a fenced primary begins with the address of its successor.
    fn check_successor_is_named(&self, site: usize, is_unnamed: bool) {
        let successor = self.primary().filter(|primary| is_unnamed && self.is_in_service(site) && self.are_members(site, *primary));
        let mut ledger = self.ledger();
        let Some(connected) = successor.and_then(|successor| ledger.connected_since(site, successor)) else {
            ledger.unnamed_since.remove(&site);
            return;
        };
        let since = connected.max(*ledger.unnamed_since.entry(site).or_insert_with(|| self.now()));
        drop(ledger);
        if self.now() > since + NOTICE_TIMEOUT {
            self.violate("9: a fenced primary names its successor", format!("site {site}"));
        }
    }

    /// Promise 1: a request with the index of a write sees that write, or fails.
    pub fn check_own_write(&self, site: usize, number: usize, response: &Response) {
        let is_excused = self.ledger().has_discarded || self.ledger().has_promoted_filtered;
        if response.status == 404 && !is_excused {
            self.violate("1: a request with the index of a write sees that write", format!("site {site} lacks {}", secret_name(number)));
        }
    }

    /// Promise 8: sends a request as a dry run, then for real.
    pub async fn after_dry_run(&self, site: usize, path: &str, body: Value) -> Response {
        let state = async || {
            let filter = if path.contains("paths-filter") { self.get(site, path).await } else { Response::default() };
            (self.role(site).mode, self.dr_role(site).mode, filter.status, filter.body["data"].clone())
        };
        let (before, mut dry_body) = (state().await, body.clone());
        dry_body["dry_run"] = json!(true);
        let dry_run = self.post(site, path, dry_body).await;
        let after = state().await;
        // Automatic failover changes roles at any time.
        let is_comparable = !self.script.has_auto_failover
            && before.0 != Mode::Bootstrapping
            && before.1 != Mode::Bootstrapping
            && [before.2, after.2].iter().all(|status| [0, 200, 404].contains(status));
        // A secondary that connects may bring its former filter.
        let paths = |filter: &Value| filter["paths"].as_array().map(|paths| BTreeSet::from_iter(paths.iter().map(Value::to_string)));
        let is_adopted = after.2 == 200 && (before.0, before.1) == (after.0, after.1) && paths(&after.3) != paths(&body);
        if dry_run.is_ok() && is_comparable && after != before && !is_adopted {
            self.violate("8: a dry run changes nothing", format!("{path} at site {site}: {before:?} became {after:?}"));
        }
        let roles = (self.role(site), self.dr_role(site), self.is_filtered(site));
        let response = self.post(site, path, body).await;
        let is_unchanged = roles == (self.role(site), self.dr_role(site), self.is_filtered(site));
        if is_comparable && (dry_run.is_ok() && response.status == 400 && is_unchanged || dry_run.status == 400 && response.is_ok()) {
            self.violate("8: a dry run predicts the call", format!("{path} at site {site}: {dry_run:?}, then {response:?}"));
        }
        response
    }
}
