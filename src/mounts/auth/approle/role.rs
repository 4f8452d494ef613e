//! Roles: requirements of a login, and settings of the issued tokens.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::hashes::Hashes;
use super::secret_id::SecretIds;
use super::sweep;
use crate::cidr;
use crate::roles::{name_in_path, row};
use crate::token_fields::{self, TokenFields};
use coffer_crypto::Entropy;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::undo::{Undo, UndoOutcome};
use coffer_sdk::{BarrierError, Call, EngineError, FieldData, Mount, Page, Reply, Storage};
use coffer_types::{Timestamp, fields_of};

/// Stored role.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Role {
    /// Distinguishes the role from deleted roles of the same name, whose secret IDs must not work.
    pub(super) uid: String,
    pub(super) role_id: String,
    pub(super) bind_secret_id: bool,
    pub(super) secret_id_bound_cidrs: Vec<String>,
    pub(super) secret_id_num_uses: u32,
    pub(super) secret_id_ttl: u64,
    pub(super) local_secret_ids: bool,
    pub(super) token: TokenFields,
    /// Whether `period` was used instead of `token_period`. Responses then contain both.
    pub(super) has_older_period: bool,
    /// Key of the hashes of secret IDs from Vault or OpenBao; empty if there are none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) former_key: String,
}

pub(super) fn name(call: &Call<'_>) -> Result<String, EngineError> {
    name_in_path(call, "role_name", "role name")
}

pub(super) fn id_row(hashes: &Hashes, role_id: &str) -> String {
    format!("role-id/{}", hashes.role_id(role_id))
}

impl Role {
    pub(super) fn new(entropy: &dyn Entropy) -> Self {
        Self {
            uid: random_uuid(entropy),
            role_id: random_uuid(entropy),
            bind_secret_id: true,
            secret_id_bound_cidrs: Vec::new(),
            secret_id_num_uses: 0,
            secret_id_ttl: 0,
            local_secret_ids: false,
            token: TokenFields::default(),
            has_older_period: false,
            former_key: String::new(),
        }
    }

    /// Loads a role by name.
    pub(super) fn load(storage: &mut Storage<'_>, name: &str) -> Result<Option<Self>, BarrierError> {
        storage.get_json(&row(name))
    }

    /// Writes the role and the index of its role ID. `before` is the previous version.
    pub(super) fn save(&self, call: &Call<'_>, storage: &mut Storage<'_>, name: &str, before: Option<&Self>) -> Result<(), EngineError> {
        let is_bound = !self.secret_id_bound_cidrs.is_empty() || self.token.is_bound();
        if !self.bind_secret_id && !is_bound {
            return Err(EngineError::invalid("at least one constraint should be enabled on the role"));
        }
        if before.is_none_or(|before| before.role_id != self.role_id) {
            let hashes = Hashes::load_or_make(storage, call.mount.entropy.as_ref())?;
            let row = id_row(&hashes, &self.role_id);
            if storage.exists(&row)? {
                return Err(EngineError::invalid("role_id already in use"));
            }
            if let Some(before) = before {
                storage.delete(&id_row(&hashes, &before.role_id));
            }
            storage.put_json(&row, &name);
        }
        storage.put_json(&row(name), self);
        Ok(())
    }

    /// Updates the fields that `data` contains. Returns warnings for the client.
    pub(super) fn update(&mut self, data: &FieldData, mount: &Mount) -> Result<Vec<String>, EngineError> {
        let mut warnings = Vec::new();
        if let Some(id) = data.text("role_id")?.filter(|id| !id.is_empty()) {
            self.role_id = id;
        }
        self.bind_secret_id = data.flag("bind_secret_id")?.unwrap_or(self.bind_secret_id);
        self.secret_id_num_uses = uses(data, "secret_id_num_uses")?.unwrap_or(self.secret_id_num_uses);
        self.secret_id_ttl = seconds(data, "secret_id_ttl")?.unwrap_or(self.secret_id_ttl);
        if let Some(cidrs) = data.texts("secret_id_bound_cidrs")?.or(data.texts("bound_cidr_list")?) {
            cidr::check(&cidrs).map_err(|error| EngineError::Invalid(format!("invalid CIDR blocks: {error}")))?;
            self.secret_id_bound_cidrs = cidrs;
        }
        self.token.update(&self.of_token(data, &mut warnings))?;
        if data.get("token_period").or(data.get("period")).is_some() {
            self.has_older_period = data.get("period").is_some();
        }
        let grant = self.token.grant();
        if grant.period > mount.max_ttl {
            let (period, most) = (grant.period, mount.max_ttl);
            return Err(EngineError::Invalid(format!(
                "period of \"{period}\" is greater than the backend's maximum lease TTL of \"{most}\""
            )));
        }
        if grant.max_ttl > mount.max_ttl {
            let cut = "token_max_ttl is greater than the backend mount's maximum TTL value; issued tokens' max TTL value will be truncated";
            warnings.push(cut.to_owned());
        }
        Ok(warnings)
    }

    /// Returns the token fields of `data` under the names that all auth methods use.
    fn of_token(&self, data: &FieldData, warnings: &mut Vec<String>) -> FieldData {
        let names = token_fields::ALL.iter().chain([&token_fields::OLD_POLICIES]).map(|field| field.name);
        let mut fields: Map<String, Value> = names.filter_map(|name| Some((name.to_owned(), data.get(name)?.clone()))).collect();
        if let Some(period) = data.get("period") {
            fields.entry("token_period").or_insert_with(|| period.clone());
        }
        if let Some(Value::String(kind)) = fields.get_mut("token_type")
            && let Some(plain) = kind.strip_prefix("default-").map(str::to_owned)
        {
            warnings.push(format!("{kind} has no useful meaning; adjusting to {plain}"));
            *kind = plain;
        }
        FieldData(fields)
    }

    /// Returns the fields for a response.
    pub(super) fn show(&self) -> Map<String, Value> {
        let mut fields = self.token.to_response_data();
        if self.has_older_period {
            fields.insert("period".to_owned(), fields["token_period"].clone());
        }
        let cidrs = if self.secret_id_bound_cidrs.is_empty() { Value::Null } else { json!(self.secret_id_bound_cidrs) };
        let own = [
            ("bind_secret_id", json!(self.bind_secret_id)),
            ("local_secret_ids", json!(self.local_secret_ids)),
            ("secret_id_bound_cidrs", cidrs),
            ("secret_id_num_uses", json!(self.secret_id_num_uses)),
            ("secret_id_ttl", json!(self.secret_id_ttl)),
        ];
        fields.extend(own.into_iter().map(|(name, value)| (name.to_owned(), value)));
        fields
    }
}

/// Reads a number of uses.
pub(super) fn uses(data: &FieldData, field: &str) -> Result<Option<u32>, EngineError> {
    let failure = |uses: i64| EngineError::Invalid(format!("{field} {}", if uses < 0 { "cannot be negative" } else { "is too large" }));
    data.integer(field)?.map(|uses| u32::try_from(uses).map_err(|_| failure(uses))).transpose()
}

/// Reads a duration in seconds.
pub(super) fn seconds(data: &FieldData, field: &str) -> Result<Option<u64>, EngineError> {
    match data.is_negative(field) {
        true => Err(EngineError::Invalid(format!("{field} cannot be negative"))),
        false => Ok(data.ttl(field)?.map(|ttl| ttl.0)),
    }
}

pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let role = Role::load(storage, &name(call)?)?;
    Ok(role.map_or_else(Reply::not_found, |role| Reply::data(role.show())))
}

pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (name, data) = (name(call)?, call.data());
    let before = Role::load(storage, &name)?;
    let is_local = data.flag("local_secret_ids")?;
    if before.is_some() && is_local.is_some() {
        return Err(EngineError::invalid("local_secret_ids can only be modified during role creation"));
    }
    let mut role = before.clone().unwrap_or_else(|| Role::new(call.mount.entropy.as_ref()));
    role.local_secret_ids = is_local.unwrap_or(role.local_secret_ids);
    let warnings = role.update(data, call.mount)?;
    role.save(call, storage, &name, before.as_ref())?;
    Ok(Reply { warnings, ..Reply::empty() })
}

pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    if let Some(role) = Role::load(storage, &name)? {
        remove(storage, &name, &role, call.now)?;
    }
    Ok(Reply::empty())
}

/// The role's secret IDs are invalid at once and deleted later, because there can be many.
fn remove(storage: &mut Storage<'_>, name: &str, role: &Role, now: Timestamp) -> Result<(), EngineError> {
    if let Some(hashes) = Hashes::load(storage)? {
        storage.delete(&id_row(&hashes, &role.role_id));
    }
    storage.delete(&row(name));
    sweep::mark_role_deleted(storage, role, now);
    Ok(())
}

pub(super) fn undo(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let (mut role, current) = match undo.load::<Role>()? {
        (None, None) => return Ok(UndoOutcome::Unchanged),
        (None, Some(current)) => return remove(&mut undo.current, undo.name, &current, undo.call.now).map(|()| UndoOutcome::Deleted),
        (Some(former), current) => (former, current),
    };
    if let Some(latest) = Role::load(&mut undo.latest, undo.name)? {
        role.role_id = undo.credential("role ID", role.role_id, latest.role_id);
    }
    let has_same_uid = current.as_ref().is_some_and(|current| current.uid == role.uid);
    if !has_same_uid && !restore_secret_ids(undo, &role, current.as_ref())? {
        role.uid = current.as_ref().map_or_else(|| random_uuid(undo.mount.entropy.as_ref()), |current| current.uid.clone());
        role.former_key = current.as_ref().map(|current| current.former_key.clone()).unwrap_or_default();
        role.local_secret_ids = current.as_ref().unwrap_or(&role).local_secret_ids;
    }
    if current.as_ref().is_some_and(|current| fields_of(current) == fields_of(&role)) {
        return Ok(UndoOutcome::Unchanged);
    }
    role.save(undo.call, &mut undo.current, undo.name, current.as_ref())?;
    Ok(UndoOutcome::Restored)
}

/// Makes the secret IDs of the deleted role `former` valid again, if the operator has named it. Reports whether it did.
fn restore_secret_ids(undo: &mut Undo<'_>, former: &Role, current: Option<&Role>) -> Result<bool, EngineError> {
    // Only their own sites know whether there are local ones.
    let may_have_secret_ids = |role: &Role, storage: &mut Storage<'_>| -> Result<bool, BarrierError> {
        Ok(role.local_secret_ids || !SecretIds::of(role).list(storage, &Page { after: None, limit: 1 })?.is_empty())
    };
    let Some(deletion) = sweep::retained_deletion(&mut undo.current, former)? else {
        undo.note("its former secret IDs stay destroyed");
        return Ok(false);
    };
    if !may_have_secret_ids(former, &mut undo.current)? {
        return Ok(false);
    }
    if !undo.includes_credentials {
        undo.report.omit("its former secret IDs return only if include_credentials names this path");
        return Ok(false);
    }
    if let Some(current) = current {
        if may_have_secret_ids(current, &mut undo.current)? {
            undo.report.omit("its former secret IDs would replace the present ones: delete the role first");
            return Ok(false);
        }
        sweep::mark_role_deleted(&mut undo.current, current, undo.call.now);
    }
    undo.current.delete(&deletion);
    Ok(true)
}
