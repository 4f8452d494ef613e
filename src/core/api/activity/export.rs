//! `sys/internal/counters/activity/export`: one record for each client of a period. Pure.

use std::collections::HashSet;

use serde_json::{Map, Value};

use super::origin::Origin;
use crate::access::token::activity::ActiveClient;
use coffer_sdk::{Body, EngineError, RawBody, Reply};

const COLUMNS: [&str; 8] =
    ["client_id", "client_type", "namespace_id", "namespace_path", "mount_accessor", "mount_path", "mount_type", "timestamp"];

/// Records as lines of JSON, or as CSV.
pub(super) struct Export {
    is_csv: bool,
    seen: HashSet<String>,
    text: String,
}

impl Export {
    pub(super) fn new(format: &str) -> Result<Self, EngineError> {
        let text = match format {
            "" | "json" => String::new(),
            "csv" => COLUMNS.join(",") + "\n",
            _ => return Err(EngineError::invalid("format must be json or csv")),
        };
        Ok(Self { is_csv: format == "csv", seen: HashSet::new(), text })
    }

    /// Adds a client with the first month in which it was active.
    pub(super) fn add(&mut self, client: ActiveClient<'_>, origin: Origin) {
        let Some((kind, id)) = client.id.split_once('/').filter(|_| self.seen.insert(client.id.to_owned())) else { return };
        let kind = if kind == "entity" { kind } else { "non-entity-token" };
        let Origin { namespace_id, namespace_path, mount_path, mount_type, mount_accessor } = origin;
        let month = client.month.first_second();
        let values =
            [id.to_owned(), kind.to_owned(), namespace_id.to_string(), namespace_path, mount_accessor, mount_path, mount_type, month];
        self.text += &match self.is_csv {
            true => {
                values.map(|value| if value.contains([',', '"']) { format!("\"{}\"", value.replace('"', "\"\"")) } else { value }).join(",")
            }
            false => {
                Value::Object(COLUMNS.into_iter().map(str::to_owned).zip(values.map(Value::String)).collect::<Map<_, _>>()).to_string()
            }
        };
        self.text.push('\n');
    }

    pub(super) fn into_reply(self) -> Reply {
        if self.seen.is_empty() {
            return Reply::empty();
        }
        let content_type = if self.is_csv { "text/csv" } else { "application/json" };
        Body::Raw(RawBody { content_type, bytes: self.text.into(), is_missing: false }).into()
    }
}
