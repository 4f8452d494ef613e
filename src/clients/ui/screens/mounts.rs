//! Mounts of secrets engines and auth methods, and the mount that a path belongs to.

use serde_json::Value;

use crate::action_form::at;
use crate::call::{ApiCall, ApiError};
use crate::page_context::PageContext;

/// Mount, as far as the user may see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mount {
    /// Path in the API, with the final slash: `secret/`, `auth/userpass/`.
    pub path: String,
    /// Accessor, which identifies the mount in identity aliases. Empty if the user may not see it.
    pub accessor: String,
    /// Kind of the engine.
    pub kind: String,
    /// Mount option `version`.
    pub version: String,
    /// Description that operators set.
    pub description: String,
    /// Whether the mount stays in its cluster instead of being replicated.
    pub is_local: bool,
    /// Whether the engine is an auth method.
    pub is_auth: bool,
}

impl Mount {
    /// Reports whether every namespace has this mount.
    pub fn is_built_in(&self) -> bool {
        ["token", "cubbyhole", "system", "identity"].contains(&self.kind.as_str())
    }
    /// Returns the path without `auth/` and the final slash.
    pub fn name(&self) -> &str {
        let path = if self.is_auth { self.path.strip_prefix("auth/").unwrap_or(&self.path) } else { &self.path };
        path.trim_end_matches('/')
    }
    /// Returns the address of the mount's screen, or of a screen below it.
    pub fn at(&self, below: &str) -> String {
        at(&format!("{}/{}/{below}", if self.is_auth { "access" } else { "secrets" }, self.name()))
    }
    /// Returns the label of the engine kind.
    pub fn kind_shown(&self) -> String {
        match (self.kind.as_str(), self.version.as_str()) {
            ("kv", "2") => "KV version 2".to_owned(),
            ("kv", _) => "KV version 1".to_owned(),
            (kind, _) => kind.to_owned(),
        }
    }
}

/// Returns all mounts that the user may see, by path.
///
/// # Errors
/// If the API returns an error.
pub async fn all(ctx: &PageContext<'_>, is_auth: bool) -> Result<Vec<Mount>, ApiError> {
    Ok(of_class(&ctx.call_api(&ApiCall::read("sys/internal/ui/mounts")).await?, is_auth))
}

/// Returns the mounts in a response of `sys/internal/ui/mounts`, by path.
pub fn of_class(response: &Value, is_auth: bool) -> Vec<Mount> {
    let of_class = &response["data"][if is_auth { "auth" } else { "secret" }];
    let text = |of: &Value| of.as_str().unwrap_or_default().to_owned();
    let mounts = of_class.as_object().into_iter().flatten().map(|(path, mount)| Mount {
        path: if is_auth { format!("auth/{path}") } else { path.clone() },
        accessor: text(&mount["accessor"]),
        // Built-in engines of a namespace have this prefix.
        kind: text(&mount["type"]).trim_start_matches("ns_").to_owned(),
        version: text(&mount["options"]["version"]),
        description: text(&mount["description"]),
        is_local: mount["local"] == true,
        is_auth,
    });
    let mut mounts: Vec<_> = mounts.collect();
    mounts.sort_by(|a, b| a.path.cmp(&b.path));
    mounts
}

/// Finds the mount of `path`, and returns the rest of the path.
pub fn find(mounts: &[Mount], path: &str) -> Option<(Mount, String)> {
    let full_path = format!("{path}/");
    let holds = |mount: &&Mount| full_path.starts_with(&format!("{}/", mount.name()));
    let mount = mounts.iter().filter(holds).max_by_key(|mount| mount.path.len())?;
    Some((mount.clone(), path.get(mount.name().len() + 1..).unwrap_or_default().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_belongs_to_the_longest_matching_mount() {
        let mounts = ["a/", "a/b/", "ab/"].map(|path| Mount { path: path.to_owned(), ..Mount::default() });
        for (path, expected) in [
            ("a", Some(("a/", ""))),
            ("a/", Some(("a/", ""))),
            ("a/c/d/", Some(("a/", "c/d/"))),
            ("a/b", Some(("a/b/", ""))),
            ("a/b/c", Some(("a/b/", "c"))),
            ("ab/c", Some(("ab/", "c"))),
            ("b", None),
        ] {
            let result = find(&mounts, path);
            assert_eq!(result.as_ref().map(|(mount, rest)| (mount.path.as_str(), rest.as_str())), expected, "{path}");
        }
    }
}
