//! Walks through all secrets below a folder in the order of their paths. Skips folders that the caller may not list.

use std::vec::IntoIter;

use coffer_sdk::{Call, EngineError, Operation, Page, Storage};

/// Number of names per read of a folder.
const PART: usize = 256;

/// Row and API prefixes of a version of the engine.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    /// Prefixes of rows with secrets.
    pub(super) rows: &'static [&'static str],
    /// API prefix for the permission to list.
    pub(super) lists: &'static str,
    /// API prefix for the permission to read.
    pub(super) reads: &'static str,
}

/// A result of a walk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum WalkItem {
    /// A secret at this path.
    Secret(String),
    /// A folder that the caller may not list.
    Closed(String),
}

/// A walk. Its memory is limited to one page per folder on the current path.
pub(super) struct Walk<'c> {
    call: &'c Call<'c>,
    layout: Layout,
    /// Folders on the current path, the innermost last.
    folders: Vec<Folder>,
}

struct Folder {
    path: String,
    names: IntoIter<String>,
    last: Option<String>,
    is_read: bool,
}

impl<'c> Walk<'c> {
    /// Starts in `folder`, which is empty or ends in `/`, after the path `after` below it: the last result of a previous walk.
    pub(super) fn begin(call: &'c Call<'c>, layout: Layout, folder: &str, after: &str) -> Self {
        let mut walk = Self { call, layout, folders: Vec::new() };
        let mut path = folder.to_owned();
        for name in after.split_inclusive('/') {
            if !walk.enter(path.clone(), Some(name.to_owned())) {
                return walk;
            }
            path.push_str(name);
        }
        if after.is_empty() {
            walk.enter(path, None);
        }
        walk
    }

    fn enter(&mut self, path: String, last: Option<String>) -> bool {
        let may = self.call.is_allowed(Operation::List, &[self.layout.lists, &path].concat());
        if may {
            self.folders.push(Folder { path, names: Vec::new().into_iter(), last, is_read: false });
        }
        may
    }

    /// Returns the next result; `None` at the end.
    pub(super) fn next(&mut self, storage: &mut Storage<'_>) -> Result<Option<WalkItem>, EngineError> {
        while let Some(folder) = self.folders.last_mut() {
            let Some(name) = folder.names.next() else {
                if folder.is_read {
                    self.folders.pop();
                    continue;
                }
                let page = Page { after: folder.last.clone(), limit: PART };
                let names = names(storage, self.layout.rows, &folder.path, &page)?;
                folder.is_read = names.len() < PART;
                folder.names = names.into_iter();
                continue;
            };
            let path = [folder.path.as_str(), &name].concat();
            folder.last = Some(name);
            if !path.ends_with('/') {
                return Ok(Some(WalkItem::Secret(path)));
            }
            if !self.enter(path.clone(), None) {
                return Ok(Some(WalkItem::Closed(path)));
            }
        }
        Ok(None)
    }
}

/// Returns the names in a folder, for all row prefixes.
pub(super) fn names(storage: &mut Storage<'_>, rows: &[&str], folder: &str, page: &Page) -> Result<Vec<String>, EngineError> {
    let mut names = Vec::new();
    for row in rows {
        names.extend(storage.list(&[row, folder].concat(), page)?);
    }
    if rows.len() > 1 {
        names.sort_unstable();
        names.dedup();
        names.truncate(page.limit);
    }
    Ok(names)
}
