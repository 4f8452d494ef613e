//! Roles: identities and resources that can log in, and settings of the issued tokens.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::identity::ManagedIdentity;
use crate::roles::StoredRole;
use crate::token_fields::TokenFields;
use coffer_sdk::{Call, EngineError, Field, FieldType};
use coffer_types::object;

pub(super) const FIELDS: &[Field] = &[
    Field::new("bound_service_principal_ids", FieldType::List, "Object ids of service principals that can log in. *: all."),
    Field::new("bound_group_ids", FieldType::List, "Ids of groups. The service principal must be a member of one. *: all."),
    Field::new("bound_subscription_ids", FieldType::List, "Subscription ids. The resource that logs in must be in one of them."),
    Field::new("bound_resource_groups", FieldType::List, "Resource groups. The resource that logs in must be in one of them."),
    Field::new("bound_locations", FieldType::List, "Locations, such as westeurope. The resource that logs in must be in one of them."),
    Field::new("bound_scale_sets", FieldType::List, "Names of scale sets. The virtual machine that logs in must belong to one of them."),
];

/// Stored role.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Role {
    service_principals: Vec<String>,
    groups: Vec<String>,
    subscriptions: Vec<String>,
    resource_groups: Vec<String>,
    locations: Vec<String>,
    scale_sets: Vec<String>,
    token: TokenFields,
}

/// Reports whether a value is in a role's list, or the list is empty. Azure's names are case-insensitive.
fn admits(bound: &[String], result: &str) -> bool {
    bound.is_empty() || bound.iter().any(|one| one.to_lowercase() == result.to_lowercase())
}

/// Reports whether a list is the wildcard `*`.
fn is_any(bound: &[String]) -> bool {
    bound == ["*"]
}

impl Role {
    /// Checks service principal and groups.
    ///
    /// # Errors
    /// Names what is not authorized, with Vault's texts.
    pub(super) fn check_identity(&self, identity: &ManagedIdentity) -> Result<(), &'static str> {
        if !is_any(&self.service_principals) && !admits(&self.service_principals, &identity.object_id) {
            return Err("service principal not authorized");
        }
        let is_free = self.groups.is_empty() || is_any(&self.groups);
        if is_free || identity.groups.iter().any(|group| admits(&self.groups, group)) { Ok(()) } else { Err("groups not authorized") }
    }

    /// Reports whether a login must name a resource.
    pub(super) fn is_bound_to_resources(&self) -> bool {
        [&self.subscriptions, &self.resource_groups, &self.locations, &self.scale_sets].iter().any(|bound| !bound.is_empty())
    }

    /// Checks subscription, resource group and scale set.
    ///
    /// # Errors
    /// Names what is not authorized, with Vault's texts.
    pub(super) fn check_place(&self, subscription: &str, group: &str, scale_set: Option<&str>) -> Result<(), &'static str> {
        let is_of_set = self.scale_sets.is_empty() || scale_set.is_some_and(|name| admits(&self.scale_sets, name));
        match (admits(&self.subscriptions, subscription), admits(&self.resource_groups, group), is_of_set) {
            (false, _, _) => Err("subscription not authorized"),
            (_, false, _) => Err("resource group not authorized"),
            (_, _, false) => Err("scale set not authorized"),
            _ => Ok(()),
        }
    }

    /// Checks the location.
    ///
    /// # Errors
    /// If the location is not authorized, with Vault's text.
    pub(super) fn check_location(&self, location: &str) -> Result<(), &'static str> {
        if admits(&self.locations, location) { Ok(()) } else { Err("location not authorized") }
    }
}

impl StoredRole for Role {
    fn update(&mut self, call: &Call<'_>) -> Result<(), EngineError> {
        let data = call.data();
        self.token.update_by_all_names(data)?;
        for (name, target) in [
            ("bound_service_principal_ids", &mut self.service_principals),
            ("bound_group_ids", &mut self.groups),
            ("bound_subscription_ids", &mut self.subscriptions),
            ("bound_resource_groups", &mut self.resource_groups),
            ("bound_locations", &mut self.locations),
            ("bound_scale_sets", &mut self.scale_sets),
        ] {
            if let Some(given) = data.texts(name)? {
                *target = given;
            }
        }
        let is_bound = !self.service_principals.is_empty() || !self.groups.is_empty() || self.is_bound_to_resources();
        match is_bound {
            true => Ok(()),
            false => Err(EngineError::invalid("must have at least one bound constraint when creating/updating a role")),
        }
    }

    fn token(&self) -> &TokenFields {
        &self.token
    }

    fn show(&self) -> Map<String, Value> {
        object(json!({
            "bound_group_ids": self.groups,
            "bound_locations": self.locations,
            "bound_resource_groups": self.resource_groups,
            "bound_scale_sets": self.scale_sets,
            "bound_service_principal_ids": self.service_principals,
            "bound_subscription_ids": self.subscriptions,
        }))
    }
}
