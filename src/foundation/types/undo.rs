//! The requests of an undo: a dry run of all pages, and then their writes. A job sends them, or a client if the server refuses the job.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Endpoint for shared data.
pub const SHARED_PATH: &str = "sys/history/undo";
/// Endpoint for the local mounts and the settings of one cluster.
pub const LOCAL_PATH: &str = "sys/history/local/undo";
/// Beginning of the error of an undo whose plan has failed.
pub const UNCHANGED: &str = "Nothing was changed: ";

/// An option names a path that no selected change has.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnmatchedPath {
    /// An entry of `include_credentials`.
    #[error("-include-credentials names {0}, which has no selected change. Correct that flag, or omit it")]
    Credential(String),
    /// A former path in `mount_paths`.
    #[error("-mount-paths names {0}, which no selected change has left disabled. Correct that flag, or omit it")]
    Mount(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Step {
    Plan,
    Write,
    Done,
}

/// Progress of an undo through its pages.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UndoPager {
    fields: Map<String, Value>,
    is_local_only: bool,
    step: Step,
    is_at_local: bool,
    after: Option<String>,
    unmatched_credentials: Vec<String>,
    unmatched_mounts: Vec<String>,
    /// Objects that the plan has found so far.
    pub planned: usize,
    /// Objects in the pages of the result so far.
    pub done: usize,
}

fn texts(list: Option<&Value>) -> impl Iterator<Item = &str> {
    list.and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str)
}

fn count_objects(page: &Value) -> usize {
    let unchanged = page["unchanged"].as_u64().and_then(|count| usize::try_from(count).ok());
    page["objects"].as_array().map_or(0, Vec::len).saturating_add(unchanged.unwrap_or(0))
}

impl UndoPager {
    /// Starts the plan. `fields` are those of the endpoint, in their declared types.
    pub fn new(fields: Map<String, Value>, is_local_only: bool) -> Self {
        let former_paths = fields.get("mount_paths").and_then(Value::as_object).into_iter().flat_map(Map::keys);
        Self {
            unmatched_credentials: texts(fields.get("include_credentials")).map(str::to_owned).collect(),
            unmatched_mounts: former_paths.cloned().collect(),
            fields,
            is_local_only,
            step: Step::Plan,
            is_at_local: is_local_only,
            after: None,
            planned: 0,
            done: 0,
        }
    }

    /// Returns the fields of all requests. From the first page on, their times are exact.
    pub fn fields(&self) -> &Map<String, Value> {
        &self.fields
    }

    /// Reports whether no request has written anything.
    pub fn is_planning(&self) -> bool {
        self.step == Step::Plan
    }

    fn is_dry_run(&self) -> bool {
        self.fields.get("dry_run") == Some(&Value::Bool(true))
    }

    /// Returns the path and the fields of the next request; `None` at the end.
    pub fn next_request(&self) -> Option<(&'static str, Map<String, Value>)> {
        let mut fields = self.fields.clone();
        fields.insert("dry_run".to_owned(), self.is_planning().into());
        fields.extend(self.after.clone().map(|after| ("after".to_owned(), after.into())));
        (self.step != Step::Done).then_some((if self.is_at_local { LOCAL_PATH } else { SHARED_PATH }, fields))
    }

    /// Takes the response to the last request. Returns whether it belongs to the result: the plan does only in a dry run.
    ///
    /// # Errors
    /// At the end of a plan that must not be carried out.
    pub fn record(&mut self, page: &Value) -> Result<bool, UnmatchedPath> {
        let is_result = self.is_dry_run() || !self.is_planning();
        if self.is_planning() {
            self.record_plan(page);
        }
        if is_result {
            self.done += count_objects(page);
        }
        self.after = page["next"].as_str().map(str::to_owned);
        if self.after.is_none() {
            self.end_scope()?;
        }
        Ok(is_result)
    }

    /// Repeats the writes from the first page on, because a new primary may lack some. Restored objects are skipped.
    pub fn repeat_writes(&mut self) {
        if !self.is_planning() && !self.is_dry_run() {
            self.begin(Step::Write);
            self.done = 0;
        }
    }

    fn record_plan(&mut self, page: &Value) {
        // An age such as `-1h` would move.
        self.fields.extend(["from", "to"].into_iter().filter_map(|name| Some((name.to_owned(), page.get(name)?.clone()))));
        let is_matched = |field: &str, path: &str| texts(page.get(field)).any(|matched| matched == path.trim_matches('/'));
        self.unmatched_credentials.retain(|path| !is_matched("matched_credentials", path));
        self.unmatched_mounts.retain(|path| !is_matched("matched_mounts", path));
        self.planned += count_objects(page);
    }

    fn end_scope(&mut self) -> Result<(), UnmatchedPath> {
        if !self.is_at_local {
            self.is_at_local = true;
            return Ok(());
        }
        if let Some(path) = self.unmatched_credentials.first() {
            return Err(UnmatchedPath::Credential(path.clone()));
        }
        if let Some(path) = self.unmatched_mounts.first() {
            return Err(UnmatchedPath::Mount(path.clone()));
        }
        self.begin(if self.is_planning() && !self.is_dry_run() { Step::Write } else { Step::Done });
        Ok(())
    }

    fn begin(&mut self, step: Step) {
        self.step = step;
        self.is_at_local = self.is_local_only;
        self.after = None;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::object;

    /// Sends all requests to a server with two shared pages. Returns each as `PATH DRY_RUN AFTER IS_RESULT`.
    fn run(pager: &mut UndoPager) -> Result<Vec<String>, UnmatchedPath> {
        let mut requests = Vec::new();
        while let Some((path, fields)) = pager.next_request() {
            let after = fields.get("after").and_then(Value::as_str).unwrap_or("-");
            let next = (path == SHARED_PATH && after == "-").then_some("second");
            let page = json!({"from": "exact", "objects": [{}], "unchanged": 1, "matched_mounts": ["pki"], "next": next});
            requests.push(format!("{path} {} {after} {}", fields["dry_run"], pager.record(&page)?));
        }
        Ok(requests)
    }

    #[test]
    fn all_pages_are_planned_before_the_first_write() {
        let mut pager = UndoPager::new(object(json!({"from": "-1h", "mount_paths": {"pki/": "new"}})), false);
        let plan = ["sys/history/undo true - false", "sys/history/undo true second false", "sys/history/local/undo true - false"];
        let writes = ["sys/history/undo false - true", "sys/history/undo false second true", "sys/history/local/undo false - true"];
        assert_eq!(run(&mut pager).unwrap(), [plan, writes].concat());
        assert_eq!((pager.fields()["from"].as_str(), pager.planned, pager.done), (Some("exact"), 6, 6));
        pager.repeat_writes();
        assert_eq!(run(&mut pager).unwrap(), writes);
    }

    #[test]
    fn a_dry_run_ends_with_its_plan() {
        let mut pager = UndoPager::new(object(json!({"dry_run": true})), true);
        assert_eq!(run(&mut pager).unwrap(), ["sys/history/local/undo true - true"]);
        pager.repeat_writes();
        assert!(pager.next_request().is_none());
    }

    #[test]
    fn a_path_without_a_change_stops_the_undo_before_its_writes() {
        let mut pager = UndoPager::new(object(json!({"include_credentials": ["typo"]})), false);
        assert_eq!(run(&mut pager), Err(UnmatchedPath::Credential("typo".to_owned())));
        assert!(pager.is_planning());
    }
}
