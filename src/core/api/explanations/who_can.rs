//! Finds the policies that concern a request, and then the groups, entities and roles that have any of them.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use serde_json::{Value, json};
use tokio::task::coop::consume_budget;

use super::question::Question;
use super::{ExplanationsApi, roles};
use crate::access::identity::members::members;
use crate::access::identity::rows::{EntityRow, GroupRow};
use crate::access::policy::builtin::DEFAULT;
use crate::access::policy::{Explanation, sanitize};
use crate::base::{identity_keys, keys};
use crate::mounts::all_paths;
use coffer_barrier::Txn;
use coffer_sdk::{Call, Caller, EngineError, MountClass, Reply};
use coffer_types::Namespace;

/// Most groups, entities and roles in a response, each.
const LISTED_MAX: usize = 1000;

const TOKENS: &str = "Tokens that were created with these policies, and root tokens.";
const ABOVE: &str = "Policies, groups and roles of the namespaces above this one.";
const FILTERED: &str = "Roles and namespaces that the paths filter of this site excludes: ask a site without one.";

#[derive(Default)]
struct Report {
    policies: Vec<Value>,
    groups: Vec<Value>,
    entities: Vec<Value>,
    roles: Vec<Value>,
    /// Callers that the lists may lack.
    unknown: BTreeSet<String>,
}

/// The search in one namespace.
struct Search<'a> {
    api: &'a ExplanationsApi,
    call: &'a Call<'a>,
    question: &'a Question,
    namespace: &'a Namespace,
    /// Policies with a rule for the path. The others don't change the decision.
    relevant: HashSet<String>,
    report: &'a mut Report,
}

pub(super) async fn list(api: &ExplanationsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let question = Question::read(api, call)?;
    let own = &call.mount.namespace;
    let mut report = Report::default();
    if question.needs_no_token() {
        report.unknown.insert("Any client: the endpoint needs no token.".to_owned());
    } else {
        report.unknown.insert(TOKENS.to_owned());
        report.unknown.extend((!own.is_root()).then(|| ABOVE.to_owned()));
        report.unknown.extend(txn.reader().positions().performance.is_filtered().then(|| FILTERED.to_owned()));
        let namespaces = api.mounts.namespaces()?;
        let below = Vec::from_iter(
            namespaces.along(&question.path).map(|entry| &entry.namespace).filter(|other| other.path.len() > own.path.len()),
        );
        for namespace in [own].into_iter().chain(below) {
            Search { api, call, question: &question, namespace, relevant: HashSet::new(), report: &mut report }.run(txn).await?;
        }
    }
    let Report { policies, groups, entities, roles, mut unknown } = report;
    for (kind, _) in [("groups", &groups), ("entities", &entities), ("roles", &roles)].iter().filter(|(_, list)| list.len() == LISTED_MAX) {
        unknown.insert(format!("Further {kind}: the list ends after {LISTED_MAX}."));
    }
    Ok(Reply::json(json!({ "policies": policies, "groups": groups, "entities": entities, "roles": roles, "unknown": unknown })))
}

impl Search<'_> {
    async fn run(mut self, txn: &Txn) -> Result<(), EngineError> {
        self.find_policies(txn).await?;
        if self.relevant.is_empty() {
            return Ok(());
        }
        let members = self.find_groups(txn).await?;
        self.find_entities(txn, &members).await?;
        self.find_roles(txn).await
    }

    fn relative(&self, path: &str) -> String {
        [self.call.mount.namespace.relative(&self.namespace.path), path].concat()
    }

    fn entry(&self, path: &str, decision: &Explanation) -> Value {
        let rule = self.call.mount.namespace.relative(&decision.rule);
        json!({ "path": self.relative(path), "rule": rule, "policies": decision.policies, "conditional": decision.is_conditional })
    }

    /// Returns the entry for an object with `policies`, if they allow the request.
    fn entry_if_allowed(&self, path: &str, mut policies: Vec<String>) -> Result<Option<Value>, EngineError> {
        policies = sanitize(policies);
        policies.retain(|name| self.relevant.contains(name));
        let decision = self.question.decide(&*self.api.policies.acl_for_policies(&self.namespace.id, &policies)?);
        Ok(decision.is_allowed.then(|| self.entry(path, &decision)))
    }

    async fn find_policies(&mut self, txn: &Txn) -> Result<(), EngineError> {
        let folder = keys::policies(&self.namespace.id);
        let stored = all_paths(txn, &folder)?;
        let names = BTreeSet::from_iter(stored.iter().map(|row| &row.path[folder.path.len()..]).chain([DEFAULT]));
        for name in names {
            consume_budget().await;
            let acl = self.api.policies.acl_for_policies(&self.namespace.id, &[name.to_owned()])?;
            let path = format!("sys/policies/acl/{name}");
            let has_template = acl.has_template_for(&self.question.path);
            if has_template {
                self.report
                    .unknown
                    .insert(format!("Logins that get {} from a role: its rules depend on the entity.", self.relative(&path)));
            }
            if has_template || self.question.concerns(&acl) {
                self.relevant.insert(name.to_owned());
                let entry = self.entry_if_allowed(&path, vec![name.to_owned()])?;
                self.report.policies.extend(entry);
            }
        }
        Ok(())
    }

    /// Returns the direct members of all groups that have or inherit a relevant policy.
    async fn find_groups(&mut self, txn: &Txn) -> Result<HashSet<String>, EngineError> {
        let mut groups = BTreeMap::new();
        for row in all_paths(txn, &identity_keys::groups(&self.namespace.id))? {
            consume_budget().await;
            groups.extend(txn.fork().get_json::<GroupRow>(&row)?.map(|group| (group.id.clone(), group)));
        }
        let mut candidates = HashSet::new();
        for group in groups.values() {
            consume_budget().await;
            let policies = inherited_policies(&groups, group);
            if !policies.iter().any(|name| self.relevant.contains(name)) {
                continue;
            }
            candidates.extend(members(&mut txn.fork(), &group.id)?);
            let path = format!("identity/group/name/{}", group.name);
            if self.report.groups.len() < LISTED_MAX
                && let Some(entry) = self.entry_if_allowed(&path, policies)?
            {
                self.report.groups.push(entry);
                let note =
                    || format!("Members of the external group {} who have not logged in since they joined it.", self.relative(&path));
                let note = group.is_external.then(note);
                self.report.unknown.extend(note);
            }
        }
        Ok(candidates)
    }

    async fn find_entities(&mut self, txn: &Txn, members: &HashSet<String>) -> Result<(), EngineError> {
        for row in all_paths(txn, &identity_keys::entities(&self.namespace.id))? {
            consume_budget().await;
            if self.report.entities.len() == LISTED_MAX {
                break;
            }
            let Some(entity) = txn.fork().get_json::<EntityRow>(&row)? else { continue };
            if !members.contains(&entity.id) && !entity.policies.iter().any(|name| self.relevant.contains(name)) {
                continue;
            }
            let caller = Caller { namespace: self.namespace.id.clone(), entity_id: entity.id, ..Caller::default() };
            let caller = match self.api.identities.resolve_caller(caller) {
                Err(EngineError::Denied) => continue,
                caller => caller?,
            };
            let decision = self.question.decide(&*self.api.policies.acl_for_caller(&caller)?);
            let entry = decision.is_allowed.then(|| self.entry(&format!("identity/entity/name/{}", entity.name), &decision));
            self.report.entities.extend(entry);
        }
        Ok(())
    }

    async fn find_roles(&mut self, txn: &Txn) -> Result<(), EngineError> {
        let router = self.api.mounts.router()?;
        let methods = Vec::from_iter(router.in_namespace(&self.namespace.id).filter(|mounted| mounted.class == MountClass::Auth));
        for mounted in methods {
            let mount_path = mounted.mount.local_path();
            if mounted.row.plugin.is_some() {
                self.report.unknown.insert(format!("Logins at the plugin {}.", self.relative(mount_path)));
            }
            for path in roles::paths(mounted, txn)? {
                consume_budget().await;
                if self.report.roles.len() < LISTED_MAX
                    && let Some(policies) = roles::policies(mounted, self.call, txn, &path).await?
                {
                    let entry = self.entry_if_allowed(&[mount_path, &path].concat(), policies)?;
                    self.report.roles.extend(entry);
                }
            }
        }
        Ok(())
    }
}

/// Returns the policies of `group`, and of all `groups` that contain it.
fn inherited_policies(groups: &BTreeMap<String, GroupRow>, group: &GroupRow) -> Vec<String> {
    let mut visited = HashSet::from([&group.id]);
    let mut next = vec![group];
    let mut policies = Vec::new();
    while let Some(group) = next.pop() {
        policies.extend(group.policies.iter().cloned());
        next.extend(group.parents.iter().filter(|id| visited.insert(*id)).filter_map(|id| groups.get(id)));
    }
    policies
}
