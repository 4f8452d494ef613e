//! Caller whose permissions are tested: its policies, and the entity that templated rules refer to. All data comes from API requests of the
//! signed-in user.

use futures::future::join_all;
use serde_json::{Map, Value, json};

use crate::call::{ApiCall, ApiError};
use crate::page_context::{PageContext, data_of, texts};
use crate::screens::mounts::Mount;
use coffer_sdk::entity::{EntityAlias, EntityGroup, Metadata};
use coffer_sdk::{Entity, Operation};

/// The signed-in user.
const SELF: &str = "";
/// Token with an accessor.
pub const TOKEN: &str = "token";
/// Entity with a name.
pub const ENTITY: &str = "entity";

/// Policy that every login has, unless its role omits it.
const DEFAULT: &str = "default";

/// Caller with everything that decides on its requests.
#[derive(Debug, Default)]
pub struct Caller {
    /// Name for the result.
    pub name: String,
    /// Names of all policies, sorted.
    pub policies: Vec<String>,
    /// Entity, for templated rules.
    pub entity: Option<Entity>,
    /// Limitations of the test, for the user.
    pub notes: Vec<String>,
}

/// Folder of an auth method with users or roles that have policies: `users`, `role`.
fn folders(ctx: &PageContext<'_>, kind: &str) -> Vec<&'static str> {
    let lines = ctx.node.lines(kind, true, "");
    let has_policies = |fields: &coffer_sdk::Fields| fields.declared().any(|field| ["token_policies", "policies"].contains(&field.name));
    let of_objects = lines.iter().filter(|(route, fields)| route.operations.contains(&Operation::Update) && has_policies(fields));
    of_objects
        .filter_map(|(route, _)| route.pattern.split_once("/:"))
        .filter(|(_, name)| !name.contains('/'))
        .map(|(folder, _)| folder)
        .collect()
}

fn noun(folder: &str) -> &str {
    match folder {
        "users" => "user",
        "groups" => "group",
        "role" | "roles" => "role",
        "certs" => "certificate",
        other => other,
    }
}

/// Returns the callers to choose from: values of the form field with their labels.
pub fn choices(ctx: &PageContext<'_>, auth: &[Mount]) -> Vec<(String, String)> {
    let of_mount = |mount: &Mount| {
        let mount = mount.clone();
        folders(ctx, &mount.kind)
            .into_iter()
            .map(move |folder| (format!("{}{folder}", mount.path), format!("A {} of {}/", noun(folder), mount.name())))
    };
    let general = [(SELF, "Your own"), (TOKEN, "A token, by its accessor"), (ENTITY, "An entity, by its name")];
    general.iter().map(|(value, text)| ((*value).to_owned(), (*text).to_owned())).chain(auth.iter().flat_map(of_mount)).collect()
}

fn explain(what: &str, error: &ApiError) -> String {
    match error.status {
        403 => format!("you don't have permission to read {what}"),
        404 => format!("{what} does not exist"),
        _ => format!("{what}: {}", error.text()),
    }
}

fn text(data: &Map<String, Value>, name: &str) -> String {
    data.get(name).and_then(Value::as_str).unwrap_or_default().to_owned()
}

fn metadata(value: &Value) -> Metadata {
    value.as_object().into_iter().flatten().filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned()))).collect()
}

fn list(data: &Map<String, Value>, name: &str) -> Vec<String> {
    texts(data.get(name).unwrap_or(&Value::Null))
}

impl Caller {
    /// Reads the caller that the form describes.
    ///
    /// # Errors
    /// With a text for the user, if the caller does not exist or is unreadable.
    pub async fn read(ctx: &PageContext<'_>, auth: &[Mount], of: &str, name: &str) -> Result<Self, String> {
        if of != SELF && name.is_empty() {
            return Err("enter the name or the accessor".to_owned());
        }
        let mut caller = Self { name: name.to_owned(), ..Self::default() };
        match of {
            SELF | TOKEN => {
                let call = if of == SELF {
                    ApiCall::read("auth/token/lookup-self")
                } else {
                    ApiCall::write("auth/token/lookup-accessor", json!({ "accessor": name }))
                };
                let data = data_of(ctx.call_api(&call).await.map_err(|error| explain("the token", &error))?);
                caller.name = text(&data, "display_name");
                caller.policies = list(&data, "policies");
                let id = text(&data, "entity_id");
                if !id.is_empty() {
                    let entity =
                        ctx.data(&format!("identity/entity/id/{id}")).await.map_err(|error| explain("the token's entity", &error))?;
                    caller.add_entity(ctx, &entity).await?;
                }
            }
            ENTITY => {
                let entity = ctx
                    .data(&format!("identity/entity/name/{name}"))
                    .await
                    .map_err(|error| explain(&format!("the entity {name}"), &error))?;
                caller.policies.push(DEFAULT.to_owned());
                caller.notes.push("A login of the entity also has the policies of its user or role.".to_owned());
                caller.add_entity(ctx, &entity).await?;
            }
            _ => caller.read_login(ctx, auth, of).await?,
        }
        caller.policies.sort_unstable();
        caller.policies.dedup();
        Ok(caller)
    }

    /// Reads a user or a role at `folder`, such as `auth/userpass/users`.
    async fn read_login(&mut self, ctx: &PageContext<'_>, auth: &[Mount], folder: &str) -> Result<(), String> {
        let mount = auth.iter().filter(|mount| folder.starts_with(&mount.path)).max_by_key(|mount| mount.path.len());
        let mount = mount
            .filter(|mount| folders(ctx, &mount.kind).contains(&&folder[mount.path.len()..]))
            .ok_or("choose whose permissions to test")?;
        let what = format!("the {} {}", noun(&folder[mount.path.len()..]), self.name);
        let data = ctx.data(&format!("{folder}/{}", self.name)).await.map_err(|error| explain(&what, &error))?;
        self.policies = list(&data, if data.contains_key("token_policies") { "token_policies" } else { "policies" });
        if data.get("token_no_default_policy") != Some(&Value::Bool(true)) {
            self.policies.push(DEFAULT.to_owned());
        }
        // Users have their login name as alias. The aliases of a role's logins depend on who uses the role.
        if !folder.ends_with("/users") {
            self.notes.push("Policies of the entity that logs in apply in addition.".to_owned());
            return Ok(());
        }
        let lookup = ApiCall::write("identity/lookup/entity", json!({ "alias_name": self.name, "alias_mount_accessor": mount.accessor }));
        let entity = data_of(ctx.call_api(&lookup).await.map_err(|error| explain("the user's entity", &error))?);
        if entity.is_empty() { Ok(()) } else { self.add_entity(ctx, &entity).await }
    }

    /// Adds an entity with its groups, and their policies.
    async fn add_entity(&mut self, ctx: &PageContext<'_>, data: &Map<String, Value>) -> Result<(), String> {
        let ids = list(data, "group_ids");
        let read = join_all(ids.iter().map(|id| async move { ctx.data(&format!("identity/group/id/{id}")).await })).await;
        let groups = read.into_iter().collect::<Result<Vec<_>, _>>().map_err(|error| explain("the entity's groups", &error))?;
        self.policies.extend(groups.iter().chain([data]).flat_map(|object| list(object, "policies")));
        let aliases = data.get("aliases").and_then(Value::as_array).cloned().unwrap_or_default();
        let alias = |alias: &Value| {
            let text = |name: &str| alias[name].as_str().unwrap_or_default().to_owned();
            EntityAlias {
                id: text("id"),
                mount_accessor: text("mount_accessor"),
                name: text("name"),
                metadata: metadata(&alias["metadata"]),
                custom_metadata: metadata(&alias["custom_metadata"]),
            }
        };
        let group = |group: &Map<String, Value>| EntityGroup {
            id: text(group, "id"),
            name: text(group, "name"),
            metadata: metadata(group.get("metadata").unwrap_or(&Value::Null)),
        };
        self.entity = Some(Entity {
            id: text(data, "id"),
            name: text(data, "name"),
            metadata: metadata(data.get("metadata").unwrap_or(&Value::Null)),
            aliases: aliases.iter().map(alias).collect(),
            groups: groups.iter().map(group).collect(),
            policies: Vec::new(),
            external_policies: std::collections::BTreeMap::new(),
        });
        Ok(())
    }

    /// Reads the texts of all policies. Policies that don't exist are omitted.
    ///
    /// # Errors
    /// With a text for the user, if a policy is unreadable.
    pub async fn policy_texts(&self, ctx: &PageContext<'_>) -> Result<Vec<(String, String)>, String> {
        let read = async |name: &String| match ctx.data(&format!("sys/policies/acl/{name}")).await {
            Ok(data) => Ok(Some((name.clone(), text(&data, "policy")))),
            Err(error) if error.status == 404 => Ok(None),
            Err(error) => Err(explain(&format!("the policy {name}"), &error)),
        };
        let read = join_all(self.policies.iter().map(read)).await.into_iter().collect::<Result<Vec<_>, _>>()?;
        Ok(read.into_iter().flatten().collect())
    }
}
