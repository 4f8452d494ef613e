//! The request that is explained, with the properties of its endpoint that authorization depends on.

use super::ExplanationsApi;
use crate::access::policy::{Acl, Explanation};
use crate::mounts::MountBackend;
use coffer_sdk::{Access, Call, EngineError, Operation};
use coffer_types::ApiPath;

const OPERATIONS: [Operation; 6] =
    [Operation::Read, Operation::List, Operation::Create, Operation::Update, Operation::Patch, Operation::Delete];

pub(super) struct Question {
    pub operation: Operation,
    /// Complete path.
    pub path: String,
    /// Complete path of the mount, or else of the namespace.
    pub mount_path: String,
    access: Option<Access>,
    /// The second path that policies must allow, if the endpoint ignores the case of names.
    lower_case_path: Option<String>,
    is_kv_2: bool,
}

impl Question {
    pub fn read(api: &ExplanationsApi, call: &Call<'_>) -> Result<Self, EngineError> {
        let name = call.data().text("operation")?.unwrap_or_else(|| "read".to_owned());
        let operation = OPERATIONS.into_iter().find(|operation| operation.name() == name);
        let operation = operation.ok_or_else(|| EngineError::invalid("operation must be read, list, create, update, patch or delete"))?;
        let mut path = [&call.mount.namespace.path, call.data().required_text("path")?.trim_start_matches('/')].concat();
        if operation == Operation::List && !path.ends_with('/') {
            path.push('/');
        }
        let path = ApiPath::parse(&path).map_err(|error| EngineError::Invalid(format!("path: {error}")))?.as_str().to_owned();

        let namespaces = api.mounts.namespaces()?;
        let namespace = namespaces.of_path(&path);
        let relative = namespace.relative(&path);
        let router = api.mounts.router()?;
        let mounted = router.find(&namespace.id, relative).map(|(mounted, below)| (mounted.clone(), below));
        let Some((mounted, below)) = mounted.or_else(|| api.mounts.built_in_at(namespace, relative)) else {
            return Ok(Self { operation, mount_path: namespace.path.clone(), path, access: None, lower_case_path: None, is_kv_2: false });
        };
        let routed = if operation == Operation::Create { Operation::Update } else { operation };
        let endpoint = match &mounted.opened {
            MountBackend::Engine(_, engine) => {
                engine.find(routed, below).ok().map(|(route, _)| (route.access, engine.has_case_insensitive_names()))
            }
            core => api.endpoints.upgrade().and_then(|endpoints| {
                endpoints.find(core, routed, below).ok().map(|(area, route, _)| (route.access, area.has_case_insensitive_names()))
            }),
        };
        let mount = &mounted.mount;
        Ok(Self {
            operation,
            mount_path: mount.path.clone(),
            access: endpoint.map(|(access, _)| access),
            lower_case_path: endpoint.filter(|(_, ignores_case)| *ignores_case).map(|_| mounted.lower_case_path(below)),
            is_kv_2: mount.options.get("version").is_some_and(|version| version == "2"),
            path,
        })
    }

    pub fn needs_no_token(&self) -> bool {
        self.access == Some(Access::Unauthenticated)
    }

    /// Returns the explanation for the path as it is, unless only the lower-case path is denied.
    pub fn decide(&self, acl: &Acl) -> Explanation {
        if self.needs_no_token() {
            return Explanation { is_allowed: true, ..Explanation::default() };
        }
        let explain = |acl: &Acl, path: &str| {
            let explanation = acl.explain(self.operation, path);
            Explanation { is_allowed: explanation.is_allowed && (explanation.is_sudo || self.access != Some(Access::Sudo)), ..explanation }
        };
        let first = explain(acl, &self.path);
        match self.lower_case_path.as_ref().map(|path| explain(acl.ignoring_case(), path)) {
            Some(second) if first.is_allowed && !second.is_allowed => second,
            Some(second) => Explanation { is_conditional: first.is_conditional || second.is_conditional, ..first },
            None => first,
        }
    }

    /// Returns one or two sentences about `decision`.
    pub fn reason(&self, acl: &Acl, decision: &Explanation) -> String {
        let operation = self.operation.name();
        let reason = match decision {
            _ if self.needs_no_token() => "The endpoint needs no token.".to_owned(),
            _ if acl.is_root() => "The policy root allows everything.".to_owned(),
            Explanation { is_allowed: true, is_conditional: true, .. } => {
                format!("The rule allows {operation}, but limits fields or wrapping, or demands approvals.")
            }
            Explanation { is_allowed: true, .. } => format!("The rule allows {operation}."),
            Explanation { rule, .. } if rule.is_empty() => "No rule matches the path.".to_owned(),
            Explanation { capabilities, .. } if capabilities.contains(&operation) => "The endpoint also requires sudo.".to_owned(),
            Explanation { capabilities, .. } if capabilities == &["deny"] => "The rule denies the path.".to_owned(),
            Explanation { .. } => format!("The most specific rule decides alone, and lacks {operation}."),
        };
        match self.missing_kv_folder(acl).filter(|_| !decision.is_allowed) {
            Some(folder) => format!("{reason} The mount is KV version 2, so the rule needs {folder}/ after the mount."),
            None => reason,
        }
    }

    /// Returns the first part below a KV mount of version 2, if policies allow the path without it.
    fn missing_kv_folder(&self, acl: &Acl) -> Option<&str> {
        let (folder, name) = self.path.strip_prefix(&self.mount_path).filter(|_| self.is_kv_2)?.split_once('/')?;
        acl.explain(self.operation, &[&self.mount_path, name].concat()).is_allowed.then_some(folder)
    }

    /// Reports whether any rule of `acl` may take part in the decision.
    pub fn concerns(&self, acl: &Acl) -> bool {
        let has_rule = |acl: &Acl, path: &str| !acl.explain(self.operation, path).rule.is_empty();
        has_rule(acl, &self.path) || self.lower_case_path.as_ref().is_some_and(|path| has_rule(acl.ignoring_case(), path))
    }
}
