//! Reports of nodes about the binaries of plugins.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The response of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileReport {
    /// For each file: why the node can't run it, or an empty text.
    Problems(Vec<String>),
    /// Why there is no response.
    Unknown(String),
}

impl FileReport {
    /// Returns the problem with the file at `index`.
    pub fn problem(&self, index: usize) -> Option<String> {
        match self {
            Self::Problems(problems) => Some(problems.get(index).map_or("not checked", String::as_str).to_owned()),
            Self::Unknown(reason) => Some(format!("not checked: {reason}")),
        }
        .filter(|problem| !problem.is_empty())
    }
}

/// Reports by the name of a node.
pub type FileReports = BTreeMap<String, FileReport>;
