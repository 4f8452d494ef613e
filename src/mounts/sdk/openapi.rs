//! OpenAPI 3.0 description of endpoint tables, in the form that Vault's client generators expect.
//!
//! Pure. Not here: which mounts exist and which the caller may list (`core::api::specs`).

use std::collections::HashMap;

use serde_json::{Map, Value, json};

use super::{Access, Field, FieldType, Operation, Route};
use coffer_types::API_VERSION;

/// Base path of a table's routes.
#[derive(Clone, Debug)]
pub struct RouteBase {
    /// Path prefix with both slashes: `/sys/`, `/{secret_mount_path}/`.
    pub prefix: String,
    /// Prefix of the operation ids: the engine kind.
    pub kind: String,
    /// `system`, `secrets` or `auth`.
    pub tag: &'static str,
    /// Placeholder for the mount's path in `prefix`, and its default value.
    pub mount: Option<(String, String)>,
}

impl RouteBase {
    /// Returns the base of the core's own endpoints at `sys/`.
    pub fn system() -> Self {
        Self { prefix: "/sys/".to_owned(), kind: "system".to_owned(), tag: "system", mount: None }
    }
}

/// Builder for an OpenAPI document.
#[derive(Debug, Default)]
pub struct Document {
    paths: Map<String, Value>,
    schemas: Map<String, Value>,
    /// Number of uses of each operation id.
    ids: HashMap<String, usize>,
}

impl Document {
    /// Describes `routes`. Routes with the same pattern share a path item.
    pub fn add(&mut self, place: &RouteBase, routes: &[&'static Route]) {
        // A list operation is merged into the read of the same path, if there is one.
        for is_list in [false, true] {
            for route in routes {
                for operation in route.operations.iter().filter(|operation| (**operation == Operation::List) == is_list) {
                    self.describe(place, route, *operation);
                }
            }
        }
    }

    /// Adds the document of an external plugin, whose paths are relative to its mount.
    pub fn merge(&mut self, place: &RouteBase, document: &Value) {
        for (path, item) in document["paths"].as_object().into_iter().flatten() {
            let Some(mut item) = item.as_object().cloned() else { continue };
            for operation in item.values_mut() {
                let Some(id) = operation["operationId"].as_str() else { continue };
                operation["operationId"] = self.unique(id).into();
                operation["tags"] = json!([place.tag]);
            }
            if let Some(mount) = mount_parameter(place)
                && let Value::Array(parameters) = item.entry("parameters").or_insert_with(|| json!([]))
            {
                parameters.push(mount);
            }
            self.paths.insert([place.prefix.as_str(), path.trim_start_matches('/')].concat(), item.into());
        }
        for (name, schema) in document["components"]["schemas"].as_object().into_iter().flatten() {
            self.schemas.entry(name).or_insert_with(|| schema.clone());
        }
    }

    /// Returns the complete document. `note` is added to its description.
    pub fn finish(self, note: &str) -> Value {
        json!({
            "openapi": "3.0.2",
            "info": {
                "title": "Coffer API",
                "description": format!("The HTTP API of Coffer, which is that of HashiCorp Vault. All paths begin with `/v1/`.{note}"),
                "version": API_VERSION,
                "license": { "name": "Apache-2.0", "url": "https://www.apache.org/licenses/LICENSE-2.0" },
            },
            "paths": self.paths,
            "components": { "schemas": self.schemas },
        })
    }

    fn describe(&mut self, place: &RouteBase, route: &'static Route, operation: Operation) {
        let method = match operation {
            Operation::Read | Operation::List => "get",
            Operation::Create | Operation::Update => "post",
            Operation::Patch => "patch",
            Operation::Delete => "delete",
            Operation::Help => return,
        };
        let path = format!("{}{}", place.prefix, template(route.pattern));
        let described = self.paths.get_mut(&path).and_then(|item| item.get_mut(method));
        if let Some(described) = described {
            if operation == Operation::List
                && let Some(Value::Array(parameters)) = described.get_mut("parameters")
            {
                parameters.push(list_parameter(false));
            }
            return;
        }
        let id = operation_id(place, route, operation);
        let mut said = Map::new();
        said.insert("summary".to_owned(), json!(route.help));
        said.insert("operationId".to_owned(), json!(self.unique(&id)));
        said.insert("tags".to_owned(), json!([place.tag]));
        let is_captured = |field: &&Field| captured(route.pattern).any(|name| name == field.name);
        let fields: Vec<&Field> = route.fields.declared().filter(|field| !is_captured(field)).collect();
        if matches!(method, "post" | "patch") {
            if route.takes_snapshot {
                let body = json!({ "schema": { "type": "string", "format": "binary" } });
                said.insert("requestBody".to_owned(), json!({ "required": true, "content": { "application/gzip": body } }));
            } else if !fields.is_empty() {
                let name = format!("{}Request", pascal(&id));
                let properties: Map<String, Value> = fields.iter().map(|field| (field.name.to_owned(), schema(field))).collect();
                self.schemas.entry(&name).or_insert_with(|| json!({ "type": "object", "properties": properties }));
                let body = json!({ "schema": { "$ref": format!("#/components/schemas/{name}") } });
                said.insert("requestBody".to_owned(), json!({ "required": true, "content": { "application/json": body } }));
            }
        } else {
            let list = (operation == Operation::List).then(|| list_parameter(true));
            let parameters: Vec<Value> = fields.iter().copied().map(query_parameter).chain(list).collect();
            said.insert("parameters".to_owned(), Value::Array(parameters));
        }
        let answer =
            if method == "delete" { json!({ "204": { "description": "empty body" } }) } else { json!({ "200": { "description": "OK" } }) };
        said.insert("responses".to_owned(), answer);
        let item = self.paths.entry(path).or_insert_with(|| path_item(place, route));
        item[method] = Value::Object(said);
        for (mark, is_so) in [
            ("x-vault-sudo", route.access == Access::Sudo),
            ("x-vault-unauthenticated", route.access == Access::Unauthenticated),
            ("x-vault-createSupported", route.has_existence_check),
        ] {
            if is_so {
                item[mark] = json!(true);
            }
        }
    }

    /// Returns `id`, with a number if it is already in use.
    fn unique(&mut self, id: &str) -> String {
        let count = self.ids.entry(id.to_owned()).or_insert(0);
        *count += 1;
        if *count == 1 { id.to_owned() } else { format!("{id}{count}") }
    }
}

fn path_parameter(name: &str, description: &str, schema: &Value) -> Value {
    json!({ "name": name, "description": description, "in": "path", "schema": schema, "required": true })
}

fn mount_parameter(place: &RouteBase) -> Option<Value> {
    let (name, path) = place.mount.as_ref()?;
    Some(path_parameter(name, "Where it is mounted.", &json!({ "type": "string", "default": path })))
}

/// Describes the properties that all operations of a path share.
fn path_item(place: &RouteBase, route: &'static Route) -> Value {
    let captured = captured(route.pattern).map(|name| {
        let field = route.fields.declared().find(|field| field.name == name);
        path_parameter(name, field.map_or("Part of the path.", |field| field.help), &json!({ "type": "string" }))
    });
    let parameters: Vec<Value> = captured.chain(mount_parameter(place)).collect();
    let mut item = Map::new();
    if !parameters.is_empty() {
        item.insert("parameters".to_owned(), Value::Array(parameters));
    }
    Value::Object(item)
}

/// Returns the placeholder names of `pattern`.
fn captured(pattern: &'static str) -> impl Iterator<Item = &'static str> {
    pattern.split('/').filter_map(|part| part.strip_prefix([':', '*']))
}

/// Converts `data/*path` to `data/{path}`.
fn template(pattern: &str) -> String {
    let part = |part: &str| part.strip_prefix([':', '*']).map_or_else(|| part.to_owned(), |name| format!("{{{name}}}"));
    pattern.split('/').map(part).collect::<Vec<_>>().join("/")
}

/// Returns the route's own id, or one such as `kv-read-data-path` for a read of `data/*path`.
fn operation_id(place: &RouteBase, route: &Route, operation: Operation) -> String {
    if !route.id.is_empty() {
        return route.id.to_owned();
    }
    let verb = if matches!(operation, Operation::Create | Operation::Update) { "write" } else { operation.name() };
    let parts = route.pattern.split(['/', '_', '-']).map(|part| part.trim_start_matches([':', '*'])).filter(|part| !part.is_empty());
    [place.kind.as_str(), verb].into_iter().chain(parts).collect::<Vec<_>>().join("-")
}

/// Converts `kv-read-data` to `KvReadData`.
fn pascal(id: &str) -> String {
    let word = |word: &str| word.chars().take(1).flat_map(char::to_uppercase).chain(word.chars().skip(1)).collect::<String>();
    id.split('-').map(word).collect()
}

fn list_parameter(is_required: bool) -> Value {
    let (description, schema) = match is_required {
        true => ("Must be `true`.", json!({ "type": "string", "enum": ["true"] })),
        false => ("`true` lists what is below the path.", json!({ "type": "string" })),
    };
    json!({ "name": "list", "description": description, "in": "query", "schema": schema, "required": is_required })
}

fn query_parameter(field: &Field) -> Value {
    let mut schema = schema(field);
    let description = schema.as_object_mut().and_then(|schema| schema.remove("description"));
    json!({ "name": field.name, "description": description, "in": "query", "schema": schema })
}

fn schema(field: &Field) -> Value {
    let mut schema = match field.field_type {
        FieldType::Text => json!({ "type": "string" }),
        FieldType::Integer => json!({ "type": "integer" }),
        FieldType::Flag => json!({ "type": "boolean" }),
        FieldType::Duration => json!({ "type": "string", "format": "duration" }),
        FieldType::List => json!({ "type": "array", "items": { "type": "string" } }),
        FieldType::Map => json!({ "type": "object", "format": "kvpairs" }),
        FieldType::Json => json!({}),
    };
    schema["description"] = json!(field.help);
    if !field.default.is_empty() {
        schema["default"] = match field.field_type {
            FieldType::Integer | FieldType::Flag => serde_json::from_str(field.default).unwrap_or_default(),
            FieldType::List => field.default.split(',').collect(),
            _ => json!(field.default),
        };
    }
    schema
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Fields;

    static ROUTES: [Route; 4] = [
        Route::new("data/*path", &[Operation::Read], "Reads."),
        Route {
            fields: Fields::Typed(&[&[
                Field::new("count", FieldType::Integer, "How many.").with_default("2"),
                Field::new("path", FieldType::Text, "Which one."),
            ]]),
            ..Route::new("data/*path", &[Operation::Update, Operation::Delete], "Writes or deletes.")
        },
        Route::new("data/*path", &[Operation::List], "Lists."),
        Route { access: Access::Unauthenticated, id: "enter", ..Route::new("login/:name", &[Operation::Update], "Logs in.") },
    ];

    fn place(mount: &str) -> RouteBase {
        RouteBase { prefix: format!("/{mount}/"), kind: "kv".to_owned(), tag: "secrets", mount: None }
    }

    #[test]
    fn endpoints_with_the_same_pattern_share_a_path() {
        let mut document = Document::default();
        document.add(&place("a"), &ROUTES.iter().collect::<Vec<_>>());
        let document = document.finish("");
        let data = &document["paths"]["/a/data/{path}"];
        assert_eq!(data["parameters"][0]["name"], "path");
        assert_eq!(data["get"]["operationId"], "kv-read-data-path");
        assert_eq!(data["get"]["parameters"][0], list_parameter(false));
        assert_eq!(
            data["post"]["requestBody"]["content"]["application/json"]["schema"]["$ref"],
            "#/components/schemas/KvWriteDataPathRequest"
        );
        assert_eq!(data["delete"]["operationId"], "kv-delete-data-path");
        assert_eq!(data["delete"]["parameters"][0]["schema"], json!({ "type": "integer", "default": 2 }));
        let request =
            json!({ "type": "object", "properties": { "count": { "type": "integer", "description": "How many.", "default": 2 } } });
        assert_eq!(document["components"]["schemas"], json!({ "KvWriteDataPathRequest": request }));
        let login = &document["paths"]["/a/login/{name}"];
        assert_eq!((&login["x-vault-unauthenticated"], &login["post"]["operationId"]), (&json!(true), &json!("enter")));
    }

    #[test]
    fn two_mounts_of_a_kind_share_schemas_and_no_names() {
        let mut document = Document::default();
        for mount in ["a", "b", "c"] {
            document.add(&place(mount), &ROUTES.iter().collect::<Vec<_>>());
        }
        let document = document.finish("");
        assert_eq!(document["paths"]["/c/login/{name}"]["post"]["operationId"], "enter3");
        assert_eq!(document["components"]["schemas"].as_object().map(Map::len), Some(1));
    }
}
