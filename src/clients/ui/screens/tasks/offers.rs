//! Tasks and tabs to offer: those that the user's policies allow, and that the object supports.

use std::collections::BTreeSet;

use super::{TaskScreen, Values, template};
use crate::page_context::PathCapabilities;
use crate::policy_paths::{ANY_NAME, PolicyNames};
use crate::screens::engine::may;
use coffer_sdk::Operation;
use coffer_sdk::task_page::{Block, List, Tab, Task};

/// Returns the lists of a tab.
pub(super) fn lists_of(tab: &Tab) -> impl Iterator<Item = &List> {
    tab.blocks.iter().filter_map(|block| if let Block::List(list) = block { Some(list) } else { None })
}

impl TaskScreen<'_> {
    /// Returns the tasks with these ids, each followed by its choices.
    fn with_choices(&self, ids: &[&str]) -> Vec<&'static Task> {
        let tasks = ids.iter().filter_map(|id| self.task(id));
        tasks.flat_map(|task| [task].into_iter().chain(task.choices.iter().filter_map(|id| self.task(id)))).collect()
    }

    /// Returns the operations and API paths whose capabilities a task needs for the object `name`.
    fn needs(&self, task: &Task, name: &str) -> Vec<(Operation, String)> {
        let values =
            Values::from_iter([("name".to_owned(), name.into()), ("mount".to_owned(), self.mount.path.trim_end_matches('/').into())]);
        // Logins and the leader's address need no token. Optional calls and paths with other values depend on the form.
        let calls =
            task.calls.iter().filter(|call| call.requires.is_empty() && !call.path.starts_with("login") && call.path != "/sys/leader");
        calls.filter_map(|call| Some((call.operation, template::path(call.path, &self.mount.path, &values)?))).collect()
    }

    /// Returns the names that the user's policies have in the paths of the tasks.
    pub(super) fn policy_names(&self, ids: &[&str]) -> PolicyNames {
        let calls = self.with_choices(ids).into_iter().flat_map(|task| task.calls);
        self.policy_paths.names(&calls.map(|call| format!("{}{}", self.mount.path, call.path)).collect::<Vec<_>>())
    }

    /// Returns the names to query for a task. An empty `name` stands for any object.
    fn candidates(&self, task: &Task, name: &str) -> BTreeSet<String> {
        if !name.is_empty() {
            return BTreeSet::from([name.to_owned()]);
        }
        let PolicyNames { complete, examples } = self.policy_names(&[task.id]);
        &complete | &examples
    }

    /// Returns the paths whose capabilities decide on the tasks, with each of `names`.
    fn paths(&self, ids: &[&str], names: &[&str]) -> BTreeSet<String> {
        let mut paths = BTreeSet::new();
        for task in self.with_choices(ids) {
            let names = names.iter().flat_map(|name| self.candidates(task, name));
            paths.extend(names.flat_map(|name| self.needs(task, &name)).map(|(_, path)| path));
        }
        paths
    }

    /// Reads the capabilities for the tasks, with each of `names`.
    pub(super) async fn rights(&self, ids: &[&str], names: &[&str]) -> PathCapabilities {
        self.ctx.rights(&self.paths(ids, names).iter().map(String::as_str).collect::<Vec<_>>()).await
    }

    /// Reads the capabilities for all tabs of the page.
    pub(super) async fn page_rights(&self) -> PathCapabilities {
        let mut paths = self.paths(&self.page.tasks.iter().map(|task| task.id).collect::<Vec<_>>(), &[""]);
        paths.extend(self.page.tabs.iter().flat_map(|tab| tab.blocks).flat_map(|block| self.reads(block)).map(|(_, path)| path));
        self.ctx.rights(&paths.iter().map(String::as_str).collect::<Vec<_>>()).await
    }

    /// Returns the requests that read the content of a block, or a part of it.
    fn reads(&self, block: &Block) -> Vec<(Operation, String)> {
        match block {
            Block::List(list) => {
                let item = format!("{}{}", self.mount.path, list.item);
                let PolicyNames { complete, .. } = self.policy_paths.names(std::slice::from_ref(&item));
                let items =
                    complete.iter().map(String::as_str).chain([ANY_NAME]).map(|name| (Operation::Read, item.replace("{name}", name)));
                // Policies name a listing with or without its final slash.
                items.chain(["", "/"].map(|end| (Operation::List, format!("{}{}{end}", self.mount.path, list.path)))).collect()
            }
            Block::Settings { path, .. } => vec![(Operation::Read, format!("{}{path}", self.mount.path))],
            Block::Address { .. } | Block::Excerpt { .. } => Vec::new(),
        }
    }

    /// Reports whether the user may run a task for the object `name`, or for any object if `name` is empty.
    pub(super) fn is_allowed(&self, task: &Task, name: &str, rights: &PathCapabilities) -> bool {
        if !task.choices.is_empty() {
            return task.choices.iter().filter_map(|id| self.task(id)).any(|choice| self.is_allowed(choice, name, rights));
        }
        self.candidates(task, name).iter().any(|name| self.needs(task, name).iter().all(|(operation, path)| may(rights, *operation, path)))
    }

    /// Returns those of the tasks that the user may run.
    pub(super) fn allowed(&self, ids: &[&str], name: &str, rights: &PathCapabilities) -> Vec<&'static Task> {
        ids.iter().filter_map(|id| self.task(id)).filter(|task| self.is_allowed(task, name, rights)).collect()
    }

    /// Returns the ids of the tasks of `list` that `object` supports.
    pub(super) fn supported(&self, list: &List, name: &str, object: &Values) -> Vec<&'static str> {
        let mut object = object.clone();
        object.insert("name".to_owned(), name.into());
        list.tasks.iter().copied().filter(|id| self.task(id).is_some_and(|task| (task.applies_to)(&object))).collect()
    }

    /// Returns the tabs in which the user may read or do something. A task of several tabs counts for the first.
    pub(super) fn usable_tabs(&self, rights: &PathCapabilities) -> Vec<&'static Tab> {
        let mut offered = BTreeSet::new();
        let is_usable = |tab: &&Tab| {
            let is_public = tab.blocks.iter().all(|block| matches!(block, Block::Address { .. } | Block::Excerpt { .. }));
            let may_read = tab.blocks.iter().flat_map(|block| self.reads(block)).any(|(operation, path)| may(rights, operation, &path));
            let ids: Vec<&str> = super::tasks_of(tab).filter(|id| offered.insert(*id)).collect();
            is_public || may_read || !self.allowed(&ids, "", rights).is_empty()
        };
        self.page.tabs.iter().filter(is_usable).collect()
    }
}
