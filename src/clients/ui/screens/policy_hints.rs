//! Hints about policy rules that can never match. Pure.

use super::mounts::Mount;

/// First segments of the API paths of KV version 2.
const SECTIONS: [&str; 7] = ["data", "metadata", "delete", "undelete", "destroy", "subkeys", "config"];

/// Returns the paths of the rules in `policy`: the texts in quotes after `path`.
fn paths(policy: &str) -> impl Iterator<Item = &str> {
    let rules = policy.lines().map(str::trim_start).filter(|line| !line.starts_with(['#', '/']));
    rules.filter_map(|line| line.strip_prefix("path")?.trim_start().strip_prefix('"')?.split('"').next())
}

/// Returns the path that was probably meant, if `path` can never match an endpoint of KV version 2.
pub fn reachable(path: &str, mounts: &[Mount]) -> Option<String> {
    let mount = mounts.iter().find(|mount| mount.kind == "kv" && mount.version == "2" && path.starts_with(&mount.path))?;
    let below = &path[mount.path.len()..];
    let first = below.split('/').next().unwrap_or_default();
    let is_whole = below.contains('/');
    let may_match = first.is_empty()
        || first == "+"
        || SECTIONS.iter().any(|section| match first.strip_suffix('*') {
            Some(start) if !is_whole => section.starts_with(start),
            _ => *section == first,
        });
    (!may_match).then(|| format!("{}data/{below}", mount.path))
}

/// Returns the rules of `policy` that can never match, each with the path that was probably meant.
pub fn unreachable(policy: &str, mounts: &[Mount]) -> Vec<(String, String)> {
    paths(policy).filter_map(|path| Some((path.to_owned(), reachable(path, mounts)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_beside_the_data_of_kv_version_2_get_a_hint() {
        let mount = |path: &str, version: &str| Mount {
            path: path.to_owned(),
            kind: "kv".to_owned(),
            version: version.to_owned(),
            ..Mount::default()
        };
        let mounts = [mount("secret/", "2"), mount("old/", "1")];
        for (path, expected) in [
            ("secret/teams/*", Some("secret/data/teams/*")),
            ("secret/app", Some("secret/data/app")),
            ("secret/data/teams/*", None),
            ("secret/metadata/", None),
            ("secret/*", None),
            ("secret/+/teams", None),
            ("secret/da*", None),
            ("secret/te*", Some("secret/data/te*")),
            ("old/teams/*", None),
            ("sys/*", None),
        ] {
            let policy = format!("# path \"secret/x\" {{}}\npath \"{path}\" {{\n  capabilities = [\"read\"]\n}}\n");
            let hints = unreachable(&policy, &mounts);
            assert_eq!(hints.first().map(|(_, better)| better.as_str()), expected, "{path}");
        }
    }
}
