//! Walks the secrets of a KV mount, and copies those of version 1.

use super::super::migrate::verify::secret_text::different_names;
use super::super::parallel::in_parallel;
use super::scope::Scope;
use super::server::{CopyError, Step};
use super::{kv_versions, raw_json};
use crate::call::ApiCall;

/// Number of names that are collected before they are copied, so that small folders are copied concurrently too.
const BATCH_NAMES: usize = 1000;

pub(super) fn copy_mount(scope: &Scope<'_>, mount: &str, is_version_2: bool) -> Step {
    let list = if is_version_2 { "metadata/" } else { "" };
    let (mut folders, mut batch) = (vec![String::new()], Vec::new());
    while let Some(folder) = folders.pop() {
        let path = [mount, list, &folder].concat();
        let lists = || Ok((scope.source.list(&path)?, scope.target.list(&path)?));
        let (source, target) = scope.attempt(&[mount, &folder].concat(), lists)?.unwrap_or_default();
        target.difference(&source).try_for_each(|name| scope.only_in_target(&[mount, &folder, name].concat()))?;
        for name in source {
            if name.ends_with('/') { &mut folders } else { &mut batch }.push([folder.as_str(), &name].concat());
        }
        if batch.len() >= BATCH_NAMES || folders.is_empty() {
            in_parallel(batch.drain(..), |name| {
                let path = [mount, &name].concat();
                scope.object(&path, || if is_version_2 { kv_versions::copy(scope, mount, &name) } else { copy_unversioned(scope, &path) })
            })?;
        }
    }
    Ok(())
}

fn copy_unversioned(scope: &Scope<'_>, path: &str) -> Step {
    let Some(body) = scope.source.find_body(ApiCall::get(path))? else { return Ok(()) };
    let source = scope.source.secret_of(&body)?;
    let target = scope.target.find_body(ApiCall::get(path))?.map(|body| scope.target.secret_of(&body)).transpose()?;
    if target.as_ref().is_some_and(|target| different_names(target, &source, false).is_empty()) {
        return Ok(());
    }
    // Without versions, an older value is indistinguishable from a diverged one.
    if target.is_some() && !scope.decide(path, "the target has another value, which is overwritten") {
        return Ok(());
    }
    scope.change(path, target.map(|_| "different value"), || scope.target.write_raw(path, data(&body)?))
}

/// Returns the text of the member `data`.
pub(super) fn data(json: &[u8]) -> Step<&[u8]> {
    raw_json::member(json, "data").ok_or_else(|| CopyError::Rejected("the cluster returns a secret without data".into()))
}
