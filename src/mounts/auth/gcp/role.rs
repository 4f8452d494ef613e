//! Roles: service accounts or instances that can log in, and settings of the issued tokens.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::identity::{Account, Instance};
use crate::roles::StoredRole;
use crate::token_fields::TokenFields;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::{Call, EngineError, Field, FieldData, FieldType, Operation};
use coffer_types::object;

pub(super) const FIELDS: &[Field] = &[
    Field::new(
        "type",
        FieldType::Text,
        "Type of the login: iam for service accounts, gce for Compute Engine instances. Required when the role is created.",
    ),
    Field::new(
        "bound_service_accounts",
        FieldType::List,
        "Email addresses or unique ids of service accounts. *: all of the bound projects. Required for type iam.",
    ),
    Field::new(
        "bound_projects",
        FieldType::List,
        "Project ids. The service account or instance must belong to one of them. Empty: all projects.",
    ),
    Field::new("add_group_aliases", FieldType::Flag, "Reports the project and the parent folders as groups of the user.")
        .with_default("false"),
    Field::new("max_jwt_exp", FieldType::Duration, "Type iam: maximum time until the login's JWT expires.").with_default("15m"),
    Field::new("allow_gce_inference", FieldType::Flag, "Type iam: allows instances to log in as their service account.")
        .with_default("true"),
    Field::new("bound_zones", FieldType::List, "Type gce: zones. The instance must be in one of them. Empty: all."),
    Field::new("bound_regions", FieldType::List, "Type gce: regions. The instance must be in one of them. Ignored if bound_zones is set."),
    Field::new(
        "bound_instance_groups",
        FieldType::List,
        "Type gce: instance groups. The instance must be in one of them. Requires bound_zones or bound_regions.",
    ),
    Field::new("bound_labels", FieldType::List, "Type gce: labels that the instance must have, as name:value."),
];

/// Deprecated names of fields.
pub(super) const OLD_FIELDS: &[Field] = &[
    Field::new("service_accounts", FieldType::List, "Deprecated name of bound_service_accounts."),
    Field::new("project_id", FieldType::List, "Deprecated name of bound_projects."),
    Field::new("bound_zone", FieldType::List, "Deprecated name of bound_zones."),
    Field::new("bound_region", FieldType::List, "Deprecated name of bound_regions."),
    Field::new("bound_instance_group", FieldType::List, "Deprecated name of bound_instance_groups."),
];

/// Fields that only one type has.
pub(super) const OF_IAM: [&str; 2] = ["max_jwt_exp", "allow_gce_inference"];
const OF_GCE: [&str; 7] =
    ["bound_zones", "bound_regions", "bound_instance_groups", "bound_labels", "bound_zone", "bound_region", "bound_instance_group"];

/// Maximum of `max_jwt_exp` in seconds.
const EXP_MAX: u64 = 60 * 60;

/// Type of the login.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum RoleType {
    #[default]
    Iam,
    Gce,
}

/// Stored role.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Role {
    pub(super) kind: RoleType,
    /// Default name of the entity alias.
    pub(super) role_id: String,
    service_accounts: Vec<String>,
    projects: Vec<String>,
    pub(super) adds_groups: bool,
    /// In seconds.
    pub(super) max_jwt_exp: u64,
    pub(super) refuses_instances: bool,
    pub(super) zones: Vec<String>,
    regions: Vec<String>,
    pub(super) instance_groups: Vec<String>,
    pub(super) labels: BTreeMap<String, String>,
    token: TokenFields,
}

fn labels(given: &[String]) -> Result<BTreeMap<String, String>, EngineError> {
    let pair = |text: &String| text.split_once(':').map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned()));
    let error = || EngineError::Invalid(format!("invalid labels given: {given:?}, not name:value"));
    given.iter().map(|text| pair(text).filter(|(name, _)| !name.is_empty()).ok_or_else(error)).collect()
}

impl Role {
    fn takes_any(&self) -> bool {
        self.service_accounts == ["*"]
    }

    /// Reports whether the role might accept a service account. Called before the token is verified.
    pub(super) fn may_be_for(&self, name: &str) -> bool {
        // The token can contain the email address and the role the unique id, or the other way round.
        let is_other_kind = |bound: &String| bound.contains('@') != name.contains('@');
        self.kind == RoleType::Iam && self.service_accounts.iter().any(|bound| bound == "*" || bound == name || is_other_kind(bound))
    }

    /// Checks the service account and the project.
    ///
    /// # Errors
    /// Names what is not authorized.
    pub(super) fn check_account(&self, account: &Account) -> Result<(), String> {
        let name = account.name();
        if self.kind == RoleType::Iam && !self.projects.is_empty() && !self.projects.contains(&account.project_id) {
            return Err(format!("service account {name:?} not in bound projects"));
        }
        let is_free = self.takes_any() || (self.kind == RoleType::Gce && self.service_accounts.is_empty());
        match is_free || self.service_accounts.iter().any(|bound| account.is(bound)) {
            true => Ok(()),
            false => Err(format!("service account {name:?} is not authorized for role")),
        }
    }

    /// Checks project, zone and region of an instance.
    ///
    /// # Errors
    /// Names what is not authorized.
    pub(super) fn check_place(&self, instance: &Instance) -> Result<(), String> {
        let (id, has) = (&instance.instance_id, |bound: &[String], result: &str| bound.is_empty() || bound.iter().any(|one| one == result));
        if !has(&self.projects, &instance.project_id) {
            return Err(format!("instance {id:?} not in bound projects"));
        }
        match (has(&self.zones, &instance.zone), !self.zones.is_empty() || has(&self.regions, instance.region())) {
            (false, _) => Err(format!("instance {id:?} not in bound zones")),
            (_, false) => Err(format!("instance {id:?} not in bound regions")),
            _ => Ok(()),
        }
    }

    /// Adds and removes service accounts or labels.
    ///
    /// # Errors
    /// If the role has another type, or the result is invalid.
    pub(super) fn edit(&mut self, kind: RoleType, data: &FieldData) -> Result<(), EngineError> {
        let [add, remove] = [data.texts("add")?.unwrap_or_default(), data.texts("remove")?.unwrap_or_default()];
        if add.is_empty() && remove.is_empty() {
            return Err(EngineError::invalid("must provide at least one value to add or remove"));
        }
        if self.kind != kind {
            return Err(EngineError::invalid(format!("the role has type {}, which does not have these values", json!(self.kind))));
        }
        if kind == RoleType::Gce {
            self.labels.extend(labels(&add)?);
            self.labels.retain(|name, _| !remove.contains(name));
        } else {
            self.service_accounts.extend(add);
            self.service_accounts.sort_unstable();
            self.service_accounts.dedup();
            self.service_accounts.retain(|account| !remove.contains(account));
        }
        self.check().map_err(EngineError::Invalid)
    }

    /// Validates the role. It must be bound to accounts or projects, because everybody can create an account or instance.
    fn check(&self) -> Result<(), String> {
        if self.kind == RoleType::Iam && self.service_accounts.is_empty() {
            return Err("IAM role type must have at least one service account (bound_service_accounts)".to_owned());
        }
        if self.service_accounts.len() > 1 && self.service_accounts.iter().any(|account| account == "*") {
            return Err("cannot provide IAM service account wildcard '*' (for all service accounts) with other service accounts".to_owned());
        }
        if self.projects.is_empty() && (self.service_accounts.is_empty() || self.takes_any()) {
            return Err("bound_projects is required: without it, everybody with a Google Cloud project could log in".to_owned());
        }
        if self.max_jwt_exp > EXP_MAX {
            return Err("max_jwt_exp cannot be more than 60 minutes".to_owned());
        }
        if !self.instance_groups.is_empty() && self.zones.is_empty() && self.regions.is_empty() {
            return Err("region or zone information must be specified if an instance group is given".to_owned());
        }
        Ok(())
    }
}

impl StoredRole for Role {
    fn update(&mut self, call: &Call<'_>) -> Result<(), EngineError> {
        let data = call.data();
        let is_new = call.operation == Operation::Create;
        match data.text("type")?.filter(|kind| !kind.is_empty()) {
            None if is_new => return Err(EngineError::invalid("role type cannot be empty")),
            None => {}
            Some(given) => {
                let error = |_| EngineError::Invalid(format!("role type '{given}' is invalid"));
                let kind: RoleType = serde_json::from_value(given.as_str().into()).map_err(error)?;
                if !is_new && kind != self.kind {
                    return Err(EngineError::invalid("role type cannot be changed for an existing role"));
                }
                self.kind = kind;
            }
        }
        let others = if self.kind == RoleType::Iam { &OF_GCE[..] } else { &OF_IAM };
        if let Some(error) = others.iter().find(|name| data.get(name).is_some()) {
            return Err(EngineError::invalid(format!("a role of type {} has no {error}", json!(self.kind))));
        }
        if is_new {
            self.role_id = random_uuid(call.mount.entropy.as_ref());
            self.max_jwt_exp = 15 * 60;
        }
        self.token.update_by_all_names(data)?;
        for (name, older, target) in [
            ("bound_service_accounts", "service_accounts", &mut self.service_accounts),
            ("bound_projects", "project_id", &mut self.projects),
            ("bound_zones", "bound_zone", &mut self.zones),
            ("bound_regions", "bound_region", &mut self.regions),
            ("bound_instance_groups", "bound_instance_group", &mut self.instance_groups),
        ] {
            if let Some(given) = data.texts(name)?.or(data.texts(older)?) {
                *target = given;
            }
        }
        if let Some(given) = data.texts("bound_labels")? {
            self.labels = labels(&given)?;
        }
        self.adds_groups = data.flag("add_group_aliases")?.unwrap_or(self.adds_groups);
        self.refuses_instances = data.flag("allow_gce_inference")?.map_or(self.refuses_instances, |allows| !allows);
        self.max_jwt_exp = data.ttl("max_jwt_exp")?.map_or(self.max_jwt_exp, |ttl| ttl.0);
        self.check().map_err(EngineError::Invalid)
    }

    fn token(&self) -> &TokenFields {
        &self.token
    }

    fn show(&self) -> Map<String, Value> {
        let mut fields = json!({ "type": self.kind, "role_id": self.role_id, "add_group_aliases": self.adds_groups });
        for (name, bound) in [("bound_service_accounts", &self.service_accounts), ("bound_projects", &self.projects)] {
            if !bound.is_empty() {
                fields[name] = json!(bound);
            }
        }
        if self.kind == RoleType::Iam {
            fields["max_jwt_exp"] = self.max_jwt_exp.into();
            fields["allow_gce_inference"] = (!self.refuses_instances).into();
        }
        let lists = [("bound_zones", &self.zones), ("bound_regions", &self.regions), ("bound_instance_groups", &self.instance_groups)];
        for (name, bound) in lists.into_iter().filter(|(_, bound)| !bound.is_empty()) {
            fields[name] = json!(bound);
        }
        if !self.labels.is_empty() {
            fields["bound_labels"] = json!(self.labels);
        }
        object(fields)
    }
}
