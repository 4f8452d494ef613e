//! Endpoints and fields of every engine, auth method and system API, from the OpenAPI document of a server with all of them.

use std::fmt::Write as _;
use std::sync::{Arc, LazyLock};

use serde_json::{Map, Value, json};

use super::documented;
use coffer_core::testing::{NoPrimary, TestCore, TestNode};
use coffer_sdk::{EngineKind, MountClass, Operation};

static KINDS: LazyLock<Vec<&'static EngineKind>> = LazyLock::new(|| [coffer_engines::ALL, coffer_auth::ALL].concat());

/// Returns the API of a server with a mount of every kind.
async fn document() -> Value {
    let node = TestNode { node_routes: coffer_http::node_routes(), ..TestNode::new() };
    let test = TestCore::on(node, &KINDS, Arc::new(NoPrimary)).await;
    let names = KINDS.iter().filter(|kind| kind.mountable).map(|kind| (kind.name, kind.class)).chain([("kv-v2", MountClass::Secret)]);
    for (name, class) in names {
        let table = if class == MountClass::Auth { "auth" } else { "mounts" };
        test.call(Operation::Update, &format!("sys/{table}/{name}"), json!({ "type": name })).await.unwrap();
    }
    let response = test.call(Operation::Read, "sys/internal/specs/openapi", Value::Null).await.unwrap();
    serde_json::from_slice(&response.raw.unwrap().bytes).unwrap()
}

/// Returns name, title and text of each page.
pub async fn pages() -> Vec<(String, String, String)> {
    let document = document().await;
    let mut pages = Vec::new();
    let mut add = |file: String, title: String, mounts: &[&str]| {
        let text = mounts.iter().map(|mount| endpoints(&document, mount)).collect();
        pages.push((file, title, text));
    };
    for kind in documented(&KINDS) {
        let name = kind.name;
        match (kind.class, name) {
            (MountClass::Secret, "kv") => add("secrets/kv.md".to_owned(), "API of the secrets engine kv".to_owned(), &["kv-v2", "kv"]),
            (MountClass::Secret, _) => add(format!("secrets/{name}.md"), format!("API of the secrets engine {name}"), &[name]),
            (MountClass::Auth, _) => add(format!("auth/{name}.md"), format!("API of the auth method {name}"), &[&format!("auth/{name}")]),
        }
    }
    add("auth/token.md".to_owned(), "API of the auth method token".to_owned(), &["auth/token"]);
    add("identity.md".to_owned(), "API of identities".to_owned(), &["identity"]);
    add("system.md".to_owned(), "System API".to_owned(), &["sys"]);
    pages
}

/// Field of an operation: name, type, default and description.
type FieldRow = (String, String, String, String);

struct Operations {
    path: String,
    rows: Vec<(&'static str, String, Vec<FieldRow>)>,
    notes: String,
}

fn endpoints(document: &Value, mount: &str) -> String {
    let prefix = format!("/{mount}/");
    let paths = document["paths"].as_object().expect("a document has paths");
    let paths: Vec<Operations> =
        paths.iter().filter_map(|(path, item)| Some(operations(document, path.strip_prefix(&prefix)?, item))).collect();
    let mut text = format!("\n## `{mount}/`\n\nFields of paths are in braces.\n");
    let mut described: Vec<(&Vec<FieldRow>, &str)> = Vec::new();
    for Operations { path, rows, notes } in &paths {
        let _ = write!(text, "\n### `{path}`\n\n{notes}");
        for (method, summary, _) in rows {
            let _ = writeln!(text, "- **{method}** {summary}");
        }
        let mut tables: Vec<(&str, &Vec<FieldRow>)> = rows.iter().map(|(method, _, fields)| (*method, fields)).collect();
        tables.retain(|(_, fields)| !fields.is_empty());
        tables.dedup_by_key(|(_, fields)| *fields);
        for (method, fields) in &tables {
            let of = if tables.len() == 1 { String::new() } else { format!(" of {method}") };
            if let Some((_, known)) = described.iter().find(|(known, _)| known == fields) {
                let _ = write!(text, "\nFields{of}: those of `{known}`.\n");
                continue;
            }
            let _ = write!(text, "\n| Field{of} | Type | Default | Description |\n| --- | --- | --- | --- |\n");
            for (name, kind, default, help) in *fields {
                let _ = writeln!(text, "| `{name}` | {kind} | {default} | {help} |");
            }
            described.push((fields, path));
        }
    }
    text
}

fn operations(document: &Value, path: &str, item: &Value) -> Operations {
    let mut rows = Vec::new();
    for (method, name) in [("get", "GET"), ("post", "POST"), ("patch", "PATCH"), ("delete", "DELETE")] {
        let Some(operation) = item.get(method) else { continue };
        let summary = cell(&operation["summary"]);
        let parameters = operation["parameters"].as_array().cloned().unwrap_or_default();
        let list = parameters.iter().find(|parameter| parameter["name"] == "list");
        let name = match list.map(|list| list["required"] == true) {
            Some(true) => "LIST",
            Some(false) => "GET, LIST",
            None => name,
        };
        let query = parameters.iter().filter(|parameter| parameter["name"] != "list");
        let query = query.map(|parameter| row(&parameter["name"], &parameter["schema"], &parameter["description"]));
        let schema = operation.pointer("/requestBody/content/application~1json/schema/$ref").and_then(Value::as_str);
        let schema = schema.and_then(|schema| document.pointer(schema.trim_start_matches('#')));
        let body = schema.and_then(|schema| schema["properties"].as_object()).into_iter().flat_map(Map::iter);
        let body = body.map(|(name, schema)| row(&json!(name), schema, &schema["description"]));
        rows.push((name, summary, query.chain(body).collect()));
    }
    let notes = [("x-vault-sudo", "Requires the capability `sudo`."), ("x-vault-unauthenticated", "Requires no token.")];
    let notes: Vec<&str> = notes.iter().filter(|(mark, _)| item[*mark] == true).map(|(_, note)| *note).collect();
    let notes = if notes.is_empty() { String::new() } else { format!("{}\n\n", notes.join(" ")) };
    Operations { path: path.to_owned(), rows, notes }
}

fn row(name: &Value, schema: &Value, description: &Value) -> FieldRow {
    let kind = match (schema["type"].as_str(), schema["format"].as_str()) {
        (_, Some("duration")) => "duration",
        (_, Some("kvpairs")) => "map",
        (Some("array"), _) => "list",
        (Some(kind), _) => kind,
        (None, _) => "any",
    };
    let default = match &schema["default"] {
        Value::Null => String::new(),
        Value::Array(values) => format!("`{}`", values.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",")),
        Value::String(text) => format!("`{text}`"),
        value => format!("`{value}`"),
    };
    (cell(name), kind.to_owned(), default, cell(description))
}

/// Escapes the text of a table's cell.
fn cell(value: &Value) -> String {
    value.as_str().unwrap_or_default().replace('|', "\\|").replace('\n', " ").replace('<', "&lt;")
}
