//! Index of an engine's endpoint table: finds the lists, objects and actions at a path. Pure.

use std::collections::BTreeSet;

use crate::action_form::fill;
use coffer_sdk::{Access, Fields, Operation, Route, WriteScope};

/// Names of placeholders with their values.
pub type Captures = Vec<(String, String)>;

/// Returns the placeholders of `pattern`.
pub fn names(pattern: &str) -> impl Iterator<Item = &str> {
    pattern.split('/').filter_map(|part| part.strip_prefix([':', '*']))
}

/// Returns the placeholder values if `pattern` matches `path`.
pub fn matched(pattern: &str, path: &str) -> Option<Captures> {
    let mut results = Vec::new();
    let mut parts = path.split('/');
    for segment in pattern.split('/') {
        if let Some(name) = segment.strip_prefix('*') {
            let rest = parts.collect::<Vec<_>>().join("/");
            if rest.is_empty() {
                return None;
            }
            results.push((name.to_owned(), rest));
            return Some(results);
        }
        let part = parts.next().filter(|part| !part.is_empty())?;
        match segment.strip_prefix(':') {
            Some(name) => results.push((name.to_owned(), part.to_owned())),
            None if segment == part => {}
            None => return None,
        }
    }
    parts.next().is_none().then_some(results)
}

/// Reports whether `path` is an object that matches `pattern`, or is below one.
fn is_within(pattern: &str, path: &str) -> bool {
    let length = pattern.split('/').count();
    matched(pattern, &path.split('/').take(length).collect::<Vec<_>>().join("/")).is_some()
}

/// Returns an example path for an endpoint, to query capabilities before all placeholders are known.
pub fn example(pattern: &str, captures: &Captures) -> String {
    let mut values = captures.clone();
    values.extend(names(pattern).map(|name| (name.to_owned(), "x".to_owned())));
    fill(pattern, &values).unwrap_or_default()
}

/// Action of an endpoint.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct EndpointAction {
    /// Path pattern below the mount.
    pub pattern: &'static str,
    /// Operation of the action.
    pub operation: Operation,
    /// Help text of the endpoint.
    pub help: &'static str,
}

impl EndpointAction {
    /// Reports whether `other` has the same effect, for example with a field in the path instead of the form.
    fn is_another_way_to(&self, other: &Self) -> bool {
        let rest = self.pattern.strip_prefix(other.pattern);
        self.help == other.help && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

/// Endpoints of an engine with their declared fields.
pub struct EndpointIndex(pub Vec<(&'static Route, Fields)>);

impl EndpointIndex {
    fn routes(&self) -> impl Iterator<Item = &'static Route> {
        self.0.iter().map(|(route, _)| *route)
    }

    /// Reports whether an endpoint matches `path`.
    pub fn has(&self, path: &str) -> bool {
        self.routes().any(|route| matched(route.pattern, path).is_some())
    }

    /// Reports whether `pattern` has a page. Reads that create an object have none: they require a button.
    pub fn reads(&self, pattern: &str) -> bool {
        self.routes()
            .any(|route| route.pattern == pattern && route.operations.contains(&Operation::Read) && route.writes == WriteScope::Nothing)
    }

    /// Returns the pattern of the items in a folder; `None` if the items have no page.
    pub fn items(&self, folder: &Route) -> Option<&'static str> {
        let is_item = |pattern: &str| {
            let below = pattern.strip_prefix(folder.pattern).and_then(|rest| rest.strip_prefix('/'));
            below.is_some_and(|rest| rest.starts_with([':', '*']) && !rest.contains('/'))
        };
        self.routes().map(|route| route.pattern).find(|pattern| is_item(pattern)).filter(|_| folder.operations.contains(&Operation::List))
    }

    /// Returns the patterns and paths of the folders at `path` and below whose placeholders are all known.
    pub fn folders(&self, path: &str, captures: &Captures) -> Vec<(&'static str, String)> {
        let mut results: Vec<(&'static str, String)> = Vec::new();
        for route in self.routes().filter(|route| route.operations.contains(&Operation::List)) {
            let takes_all = captures.iter().all(|(name, _)| names(route.pattern).any(|other| other == name));
            let Some(at) = fill(route.pattern, captures).filter(|_| takes_all) else { continue };
            let is_here = path.is_empty() || at == path || at.starts_with(&format!("{path}/"));
            if is_here && !results.iter().any(|(_, other)| *other == at) {
                results.push((route.pattern, at));
            }
        }
        results
    }

    /// Returns the patterns of the engine's objects: the items of its lists, and others that can be deleted by name.
    fn objects(&self) -> BTreeSet<&'static str> {
        let deletable = self.routes().filter(|route| route.operations.contains(&Operation::Delete)).map(|route| route.pattern);
        let deletable = deletable.filter(|pattern| pattern.find([':', '*']) > pattern.rfind('/'));
        self.routes().filter_map(|route| self.items(route)).chain(deletable).collect()
    }

    /// Returns the actions for an object: the endpoints that use all `captures` placeholders. Without placeholders, returns the endpoints that
    /// belong to no object, or whose object is ambiguous.
    pub fn actions(&self, path: &str, captures: &Captures) -> Vec<EndpointAction> {
        // Placeholders that identify the items of lists.
        let opened: Vec<&str> = self.routes().filter_map(|route| names(self.items(route)?).last()).collect();
        // Objects can share the name of a placeholder: `roles/:name` is another object than `config/:name`.
        let objects = self.objects();
        let is_of_other_object = |pattern| objects.iter().any(|object| is_within(object, pattern) && !is_within(object, path));
        // Then `creds/:name` may refer to either of them.
        let is_shared = |name: &str| objects.iter().filter(|object| names(object).last() == Some(name)).count() > 1;
        let is_ambiguous = |pattern: &str| names(pattern).any(is_shared) && !objects.iter().any(|object| is_within(object, pattern));
        let belongs = |route: &&Route| match captures.is_empty() {
            true if path.is_empty() => is_ambiguous(route.pattern) || !names(route.pattern).any(|name| opened.contains(&name)),
            true => route.pattern == path,
            false if matched(route.pattern, path).is_some() => true,
            false => {
                captures.iter().all(|(name, _)| names(route.pattern).any(|other| other == name))
                    && !is_of_other_object(route.pattern)
                    && !is_ambiguous(route.pattern)
            }
        };
        let mut results: Vec<EndpointAction> = Vec::new();
        // Skip login endpoints: the user is already signed in.
        for route in self.routes().filter(|route| route.access != Access::Unauthenticated).filter(belongs) {
            for operation in route.operations.iter().filter(|operation| !matches!(operation, Operation::List | Operation::Help)) {
                let action = EndpointAction { pattern: route.pattern, operation: *operation, help: route.help };
                if !results.iter().any(|other| action.is_another_way_to(other)) {
                    results.push(action);
                }
            }
        }
        results
    }

    /// Returns the actions that create an object, for each folder that supports it.
    pub fn makes(&self) -> Vec<EndpointAction> {
        let is_made =
            |pattern: &&str| self.routes().any(|route| route.pattern == *pattern && route.operations.contains(&Operation::Update));
        let items = self.routes().filter_map(|route| self.items(route)).filter(is_made);
        items.map(|pattern| EndpointAction { pattern, operation: Operation::Update, help: "" }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    static ROUTES: &[Route] = &[
        Route::new("keys", &[Operation::List], "Lists."),
        Route::new("keys/:name", &[Operation::Read], "Reads."),
        Route::new("keys/:name", &[Operation::Update], "Makes."),
        Route::new("keys/:name", &[Operation::Delete], "Deletes."),
        Route::new("keys/:name/rotate", &[Operation::Update], "Rotates."),
        Route::new("logs", &[Operation::List], "Lists."),
        Route::new("logs/:day", &[Operation::Read], "Reads."),
        Route::new("encrypt/:name", &[Operation::Update], "Encrypts."),
        Route::new("encrypt/:name/:version", &[Operation::Update], "Encrypts."),
        Route::new("export/:kind/:name", &[Operation::Read], "Gives out."),
        Route::new("random", &[Operation::Update], "Makes bytes."),
        Route::new("random/:bytes", &[Operation::Update], "Makes bytes."),
        Route::new("hash/:algorithm", &[Operation::Update], "Hashes."),
    ];

    #[test]
    fn actions_follow_from_the_endpoints() {
        let table = EndpointIndex(ROUTES.iter().map(|route| (route, Fields::NONE)).collect());
        let labels = |path: &str, captures: &Captures| {
            table.actions(path, captures).iter().map(|action| format!("{} {}", action.operation.name(), action.pattern)).collect::<Vec<_>>()
        };
        assert_eq!(labels("", &Vec::new()), ["update random", "update hash/:algorithm"]);
        let captures = vec![("name".to_owned(), "a".to_owned())];
        let all = [
            "read keys/:name",
            "update keys/:name",
            "delete keys/:name",
            "update keys/:name/rotate",
            "update encrypt/:name",
            "read export/:kind/:name",
        ];
        assert_eq!(labels("keys/a", &captures), all);
        assert_eq!(table.folders("", &Vec::new()), ["keys", "logs"].map(|name| (name, name.to_owned())));
        assert_eq!(table.makes().iter().map(|action| action.pattern).collect::<Vec<_>>(), ["keys/:name"], "nobody makes a log");
        assert_eq!(table.items(&ROUTES[0]), Some("keys/:name"));
    }

    #[test]
    fn an_object_has_no_actions_of_other_objects_with_its_name() {
        static ROUTES: &[Route] = &[
            Route::new("roles", &[Operation::List], "Lists."),
            Route::new("roles/:name", &[Operation::Read], "Reads."),
            Route::new("policies", &[Operation::List], "Lists."),
            Route::new("policies/*name", &[Operation::Read], "Reads."),
            Route::new("key/:name", &[Operation::Delete], "Deletes."),
            Route::new("creds/:name", &[Operation::Read], "Generates."),
        ];
        let table = EndpointIndex(ROUTES.iter().map(|route| (route, Fields::NONE)).collect());
        let captures = vec![("name".to_owned(), "a".to_owned())];
        let patterns =
            |path: &str, captures: &Captures| table.actions(path, captures).iter().map(|action| action.pattern).collect::<Vec<_>>();
        assert_eq!(patterns("roles/a", &captures), ["roles/:name"]);
        assert_eq!(patterns("policies/a", &captures), ["policies/*name"]);
        assert_eq!(patterns("creds/a", &captures), ["creds/:name"], "a path offers its own endpoint");
        assert_eq!(patterns("key/a", &captures), ["key/:name"]);
        assert_eq!(patterns("", &Captures::new()), ["creds/:name"], "the form of the engine has a field for the name");
    }

    #[test]
    fn captures_are_taken_from_the_path() {
        let one = |name: &str, value: &str| vec![(name.to_owned(), value.to_owned())];
        for (pattern, path, expected) in [
            ("keys/:name", "keys/a", Some(one("name", "a"))),
            ("keys/:name", "keys/a/b", None),
            ("keys/:name", "keys", None),
            ("data/*path", "data/a/b", Some(one("path", "a/b"))),
            ("data/*path", "data", None),
            ("config", "config", Some(Vec::new())),
        ] {
            assert_eq!(matched(pattern, path), expected, "{pattern} {path}");
        }
    }
}
