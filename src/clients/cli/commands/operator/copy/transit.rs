//! Copies transit keys with their backups. Key material is compared by HMACs, which each version of each type has a key for.

use serde_json::json;

use super::super::parallel::in_parallel;
use super::fields::{self, is_set};
use super::objects::note_unkept;
use super::report::NoteKind;
use super::scope::Scope;
use super::server::{CopyError, Fields, Server, Step, select};
use crate::call::ApiCall;
use crate::fields::{number, text};

const SETTINGS: [&str; 6] =
    ["allow_plaintext_backup", "auto_rotate_period", "deletion_allowed", "exportable", "min_decryption_version", "min_encryption_version"];
/// Text whose HMACs are compared, in base64.
const INPUT: &str = "Y29mZmVyIG9wZXJhdG9yIGNvcHk=";

pub(super) fn copy_mount(scope: &Scope<'_>, mount: &str) -> Step {
    let (source, target) = scope.list_both(&format!("{mount}keys"))?;
    target.difference(&source).try_for_each(|name| scope.only_in_target(&format!("{mount}keys/{name}")))?;
    in_parallel(source.iter(), |name| scope.object(&format!("{mount}keys/{name}"), || copy_key(scope, mount, name)))
}

fn copy_key(scope: &Scope<'_>, mount: &str, name: &str) -> Step {
    let path = format!("{mount}keys/{name}");
    let Some(source) = scope.source.read(&path)? else { return Ok(()) };
    let target = scope.target.read(&path)?;
    let latest = number(&source, "latest_version");
    let shares = |version: u64| -> Step<bool> {
        let ours = hmac(&scope.source, mount, name, version)?;
        Ok(ours.is_some() && ours == hmac(&scope.target, mount, name, version)?)
    };
    let theirs = target.as_ref().map_or(0, |target| number(target, "latest_version"));
    let is_ancestor = (1..=latest).contains(&theirs) && shares(theirs)?;
    if let Some(target) = target.as_ref().filter(|_| is_ancestor && theirs == latest) {
        return copy_settings(scope, &path, &source, target);
    }
    let lacking = if is_ancestor { format!("versions {} to {latest}", theirs + 1) } else { "this key".to_owned() };
    let obstacle = if !is_set(&source, "exportable") || !is_set(&source, "allow_plaintext_backup") {
        Some("a backup requires exportable=true and allow_plaintext_backup=true, which can't be undone")
    } else {
        // Vault would restore the key as one of another type.
        (target.is_none() && text(&source, "type") == "xchacha20-poly1305").then_some("Vault doesn't have its type")
    };
    if let Some(obstacle) = obstacle {
        scope.note(NoteKind::Loss, &path, &format!("not carried: the target can't decrypt or verify data of {lacking}; {obstacle}"));
        return Ok(());
    }
    let diverged = "diverged: the key of the target may have other versions; it is replaced, and their ciphertexts become unreadable";
    if target.is_some() && !is_ancestor && !scope.decide(&path, diverged) {
        return Ok(());
    }
    scope.change(&path, target.as_ref().map(|_| format!("restore {lacking}")).as_deref(), || {
        let backup = scope.source.read(&format!("{mount}backup/{name}"))?.unwrap_or_default();
        scope.target.write(&format!("{mount}restore/{name}"), json!({ "backup": backup.get("backup"), "force": target.is_some() }))?;
        let restored = scope.target.read(&path)?.unwrap_or_default();
        if text(&restored, "type") != text(&source, "type") || !shares(latest)? {
            return Err(CopyError::Rejected("the target has another key after the restore".into()));
        }
        copy_settings(scope, &path, &source, &restored)
    })
}

/// Returns `None` if the server doesn't use this version any more.
fn hmac(server: &Server, mount: &str, name: &str, version: u64) -> Step<Option<String>> {
    let key = server.read(&format!("{mount}keys/{name}"))?.unwrap_or_default();
    if version < number(&key, "min_encryption_version").max(number(&key, "min_decryption_version")) {
        return Ok(None);
    }
    let call = ApiCall::post(format!("{mount}hmac/{name}"), json!({ "input": INPUT, "key_version": version }));
    Ok(server.find(call)?.map(|data| text(&data, "hmac").to_owned()))
}

fn copy_settings(scope: &Scope<'_>, path: &str, source: &Fields, target: &Fields) -> Step {
    let settings = select(source, &SETTINGS);
    let different = fields::differences(&settings, &select(target, &SETTINGS));
    if different.is_empty() {
        return Ok(());
    }
    scope.change(path, Some(&format!("different: {}", different.join(", "))), || {
        scope.target.write(&format!("{path}/config"), settings.clone())?;
        note_unkept(scope, path, &settings, &select(&scope.target.read(path)?.unwrap_or_default(), &SETTINGS));
        Ok(())
    })
}
