//! Copies secrets engines and auth methods with their tuning, and then their contents.

use serde_json::{Value, json};

use super::kinds::{self, Kind};
use super::report::NoteKind;
use super::scope::Scope;
use super::server::{Fields, Server, Step, select};
use super::{fields, issued, kv, objects, transit};
use crate::fields::text;

/// Types of the secrets engines that a server has by itself.
const BUILT_IN: [&str; 4] = ["agent_registry", "cubbyhole", "identity", "system"];
/// Settings that can't be tuned.
const FIXED: [&str; 2] = ["local", "seal_wrap"];

/// A mount whose contents are copied.
pub(super) struct Mount<'p> {
    scope: Scope<'p>,
    /// Path with the final slash. That of an auth method begins with `auth/`.
    path: String,
    engine: String,
    kinds: Vec<Kind>,
}

pub(super) fn copy_tables<'p>(scope: &Scope<'p>) -> Step<Vec<Mount<'p>>> {
    let mut mounts = Vec::new();
    for (table, before) in [("sys/mounts", ""), ("sys/auth", "auth/")] {
        let tables = || Ok((read_table(&scope.source, table)?, read_table(&scope.target, table)?));
        let Some((source, target)) = scope.attempt(table, tables)? else { continue };
        for (name, entry) in &target {
            let path = [before, name].concat();
            let source_type = source.get(name).map(|entry| &entry["type"]);
            if source_type.is_none() {
                scope.only_in_target(&path)?;
            }
            if source_type != Some(&entry["type"]) {
                revoke_secret_ids(scope, &path, entry)?;
            }
        }
        for (name, entry) in source.iter().filter_map(|(name, entry)| Some((name, entry.as_object()?))) {
            let path = [before, name].concat();
            scope.object(&path, || {
                mounts.extend(copy(scope, table, name, &path, entry, target.get(name).and_then(Value::as_object))?);
                Ok(())
            })?;
        }
    }
    Ok(mounts)
}

/// Revokes the secret IDs of a mount that only the target has.
pub(super) fn revoke_secret_ids(scope: &Scope<'_>, path: &str, entry: &Value) -> Step {
    if entry["type"] != "approle" {
        return Ok(());
    }
    scope.revoke_below(path, |scope| issued::compare_secret_ids(&scope, path))
}

pub(super) fn read_table(server: &Server, table: &str) -> Step<Fields> {
    let mut entries = server.read(table)?.unwrap_or_default();
    entries.retain(|_, entry| entry["type"].as_str().is_some_and(|engine| !BUILT_IN.contains(&engine.trim_start_matches("ns_"))));
    Ok(entries)
}

/// Returns the type of a mount. Both versions of KV are different types, and aliases of a type are not.
fn engine_of(entry: &Fields) -> &str {
    match text(entry, "type") {
        "kv" | "generic" if entry.get("options").is_some_and(|options| options["version"] == "2") => "kv-v2",
        "generic" => "kv",
        "openldap" => "ldap",
        "oidc" => "jwt",
        "ns_token" => "token",
        engine => engine,
    }
}

fn copy<'p>(scope: &Scope<'p>, table: &str, name: &str, path: &str, source: &Fields, target: Option<&Fields>) -> Step<Option<Mount<'p>>> {
    let engine = engine_of(source);
    let Some(kinds) = (if table == "sys/auth" { kinds::of_auth_method(engine) } else { kinds::of_engine(engine) }) else {
        scope.note(NoteKind::Loss, path, &format!("not carried: the command doesn't know the objects of the type {engine}"));
        return Ok(None);
    };
    if let Some(other) = target.map(engine_of).filter(|other| *other != engine) {
        scope.note(NoteKind::Loss, path, &format!("not carried: the mount has the type {engine}, but {other} in the target"));
        return Ok(None);
    }
    let api_path = format!("{table}/{}", name.trim_end_matches('/'));
    let read_back = || -> Step<Option<Fields>> { Ok(read_table(&scope.target, table)?.get(name).and_then(Value::as_object).cloned()) };
    let mut target = target.cloned();
    if target.is_none() {
        scope.change(path, None, || {
            let mut body = fields::body(&select(source, &["type", "description", "local", "seal_wrap", "options"]), None);
            body.insert("config".into(), select(&tuning(source), &["force_no_cache"]).into());
            scope.target.write(&api_path, body)?;
            target = read_back()?;
            Ok(())
        })?;
    }
    if let Some(target) = &target {
        scope.map_id(text(source, "accessor"), text(target, "accessor"));
        objects::note_unkept(scope, path, &select(source, &FIXED), &select(target, &FIXED));
        let (wanted, actual) = (tuning(source), tuning(target));
        let different = fields::differences(&wanted, &actual);
        if !different.is_empty() {
            // The contents are copied even if the target rejects the tuning.
            scope.attempt(path, || {
                scope.change(path, Some(&format!("different: {}", different.join(", "))), || {
                    scope.target.write(&format!("{api_path}/tune"), tune_body(&wanted, &different))?;
                    objects::note_unkept(scope, path, &wanted, &tuning(&read_back()?.unwrap_or_default()));
                    Ok(())
                })
            })?;
        }
    }
    let scope = Scope { target: scope.target.clone().absent_if(target.is_none()), ..scope.clone() };
    Ok(Some(Mount { scope, path: path.to_owned(), engine: engine.to_owned(), kinds }))
}

/// Returns the settings of a mount that can be tuned. Either server omits some that are empty.
fn tuning(entry: &Fields) -> Fields {
    let mut tuning = entry.get("config").and_then(Value::as_object).cloned().unwrap_or_default();
    // The type of the token store's tokens can't be tuned, and OpenBao reports another name for it in namespaces.
    if engine_of(entry) == "token" {
        tuning.remove("token_type");
    }
    tuning.insert("description".into(), text(entry, "description").into());
    if text(&tuning, "listing_visibility").is_empty() {
        tuning.insert("listing_visibility".into(), "hidden".into());
    }
    let mut lockout = tuning.get("user_lockout_config").and_then(Value::as_object).cloned().unwrap_or_default();
    lockout.retain(|_, value| *value != 0 && *value != false);
    tuning.insert("user_lockout_config".into(), lockout.into());
    tuning
}

fn tune_body(wanted: &Fields, different: &[String]) -> Fields {
    let as_text = |value: &Value| if value.is_number() { value.to_string().into() } else { value.clone() };
    let setting = |name: &String| match wanted.get(name) {
        Some(Value::Number(ttl)) if ttl.as_u64() == Some(0) => json!("system"),
        Some(Value::Object(lockout)) => lockout.iter().map(|(name, value)| (name.trim_start_matches("user_"), as_text(value))).collect(),
        // A list with an empty text clears the setting.
        None => json!([""]),
        Some(value) => as_text(value),
    };
    different.iter().map(|name| (name.clone(), setting(name))).collect()
}

pub(super) fn copy_contents(mount: &Mount<'_>) -> Step {
    let Mount { scope, path, engine, kinds } = mount;
    let has_keys = objects::copy_mount(scope, path, kinds)?;
    match engine.as_str() {
        "kv" | "kv-v2" => kv::copy_mount(scope, path, engine == "kv-v2"),
        "transit" => transit::copy_mount(scope, path),
        "pki" => issued::copy_revocations(scope, path, has_keys),
        "approle" => issued::compare_secret_ids(scope, path),
        "rabbitmq" => scope.object(&format!("{path}config/connection"), || {
            let text = "no API returns the connection: write it in the target, unless that has the current one";
            scope.note(NoteKind::Credential, &format!("{path}config/connection"), text);
            Ok(())
        }),
        _ => Ok(()),
    }
}
