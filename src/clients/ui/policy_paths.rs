//! Paths in the user's policies. They name the objects of a user who may use them but not list them. Only the API decides what is allowed.

use std::collections::BTreeSet;

use super::call::{ApiCall, ApiError};
use super::page_context::{PageContext, data_of};

/// Maximum number of names of each sort that policies contribute to one page.
const NAMES_MAX: usize = 100;

/// Stands for the part of a name that a wildcard matches.
pub const ANY_NAME: &str = "x";

/// Paths of the user's policy rules, relative to the namespace of the page.
#[derive(Debug, Default)]
pub struct PolicyPaths {
    /// Paths without wildcards.
    pub exact: Vec<String>,
    /// Paths with wildcards, without the final `*`.
    patterns: Vec<String>,
}

/// Names that policies have at one place of a path.
#[derive(Debug, Default, PartialEq)]
pub struct PolicyNames {
    /// Complete names.
    pub complete: BTreeSet<String>,
    /// One example for each wildcard, to query capabilities.
    pub examples: BTreeSet<String>,
}

impl PolicyPaths {
    /// Reads the paths of the user's token.
    ///
    /// # Errors
    /// If the API returns an error.
    pub async fn read(ctx: &PageContext<'_>) -> Result<Self, ApiError> {
        // Most tokens may ask in their own namespace only. The paths in the response begin at the root namespace.
        let own = ctx.session.as_ref().map(|session| session.namespace.clone()).unwrap_or_default();
        let acl = data_of(ctx.call_api(&ApiCall { namespace: Some(own), ..ApiCall::read("sys/internal/ui/resultant-acl") }).await?);
        let paths = |kind: &str| {
            let rules = acl.get(kind).and_then(|rules| rules.as_object()).into_iter().flatten();
            rules.filter_map(|(path, _)| Some(path.strip_prefix(&ctx.namespace)?.to_owned())).collect()
        };
        Ok(Self { exact: paths("exact_paths"), patterns: paths("glob_paths") })
    }

    /// Returns all paths.
    pub fn all(&self) -> impl Iterator<Item = &str> {
        self.exact.iter().chain(&self.patterns).map(String::as_str)
    }

    /// Returns the names that rules have in place of `{name}` in `templates`.
    pub fn names(&self, templates: &[String]) -> PolicyNames {
        let mut names = PolicyNames { examples: BTreeSet::from([ANY_NAME.to_owned()]), ..PolicyNames::default() };
        let rules = self.exact.iter().map(|path| (path, false)).chain(self.patterns.iter().map(|path| (path, true)));
        for (path, is_pattern) in rules {
            for (folder, _) in templates.iter().filter_map(|template| template.split_once("{name}")) {
                let mut segments = path.split('/');
                let is_below = folder.split_terminator('/').all(|part| segments.next().is_some_and(|own| own == part || own == "+"));
                let Some(name) = segments.next().filter(|name| is_below && !["", "+"].contains(name)) else { continue };
                let (sort, name) = match is_pattern && segments.next().is_none() {
                    true => (&mut names.examples, format!("{name}{ANY_NAME}")),
                    false => (&mut names.complete, name.to_owned()),
                };
                if sort.len() < NAMES_MAX {
                    sort.insert(name);
                }
            }
        }
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_name_objects_or_have_an_example() {
        let paths = PolicyPaths {
            exact: ["db/creds/ro", "db/creds/", "db/roles/other", "db2/creds/other"].map(str::to_owned).into(),
            patterns: ["db/creds/dev-", "db/creds/+", "+/creds/all/", "db/"].map(str::to_owned).into(),
        };
        let names = paths.names(&["db/creds/{name}".to_owned(), "db/config".to_owned()]);
        assert_eq!(Vec::from_iter(names.complete), ["all", "ro"]);
        assert_eq!(Vec::from_iter(names.examples), ["dev-x", "x"]);
    }
}
