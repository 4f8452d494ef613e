//! Conformance suite for engines: endpoint declarations, and the behaviour of handlers with example requests.
//!
//! [`conforms`] checks an engine kind, [`check_endpoint`] an endpoint of the core. The [`Harness`] runs each request as the contract allows it:
//! twice, and on a secondary. [`check_updates`] checks how updates change stored fields.

mod samples;
mod update_notes;
mod updates;

use std::fmt::Display;

use serde_json::{Map, Value, json};

use super::harness::Harness;
use super::task_page::{Block, TaskPage};
use super::{
    Access, Body, Captures, EngineError, EngineKind, Field, FieldData, FieldType, Fields, MountClass, Operation, Route, RouteError,
    WriteScope,
};
pub use updates::{Servers, UpdateReport, check_updates};

/// Order of the example requests: objects must exist before other requests use them.
const ORDER: [Operation; 5] = [Operation::Update, Operation::Patch, Operation::Read, Operation::List, Operation::Delete];

/// Returns a path that `pattern` matches.
pub fn example_path(pattern: &str) -> String {
    let part = |part: &str| match part.as_bytes().first() {
        Some(b':') => "x1".to_owned(),
        Some(b'*') => "x1/x2".to_owned(),
        _ => part.to_owned(),
    };
    pattern.split('/').map(part).collect::<Vec<_>>().join("/")
}

/// Returns a valid value for the field's type.
fn example_value(field: &Field) -> Value {
    match field.field_type {
        _ if !field.default.is_empty() => json!(field.default),
        _ if field.is_refused => Value::Null,
        FieldType::Text => json!("x1"),
        FieldType::Integer => json!(1),
        FieldType::Flag => json!(false),
        FieldType::Duration => json!(3600),
        FieldType::List => json!(["x1"]),
        FieldType::Map | FieldType::Json => json!({ "x1": "x1" }),
    }
}

/// Returns a value that is invalid for fields of this type.
fn invalid_value(of: FieldType) -> Option<Value> {
    match of {
        FieldType::Text => Some(json!(["a"])),
        FieldType::Integer | FieldType::Flag | FieldType::Duration => Some(json!("wrong")),
        FieldType::List | FieldType::Map => Some(json!(5)),
        FieldType::Json => None,
    }
}

/// Checks every endpoint of the engine kind.
pub async fn conforms(kind: &EngineKind, options: &[(&str, &str)]) {
    let harness = Harness::new(kind, options);
    let routes = harness.engine.routes();
    assert!(!routes.is_empty(), "{} has no endpoints", kind.name);
    if let Some(page) = kind.page {
        check_task_page(kind.name, page, |operation, path| harness.engine.find(operation, path).ok().map(|(route, _)| route));
    }
    for route in &routes {
        let is_harmless = kind.class == MountClass::Auth || matches!(route.writes, WriteScope::Nothing | WriteScope::Local);
        assert!(
            route.access != Access::Unauthenticated || is_harmless,
            "{} {}: unauthenticated clients must not change shared rows",
            kind.name,
            route.pattern
        );
        let send = async |operation, path: &str, data| harness.run(operation, path, data).await.map(drop);
        check_endpoint(kind.name, route, |operation, path| harness.engine.find(operation, path), send).await;
    }
    let mut harness = Harness::new(kind, options);
    harness.caller.token_key = Some("token".to_owned());
    for operation in ORDER {
        for route in routes.iter().filter(|route| route.operations.contains(&operation)) {
            check_example_requests(kind, &mut harness, operation, route).await;
        }
    }
}

/// Returns the placeholders of a task page's template, and the template with a value for each.
fn example_of(template: &str) -> (Vec<&str>, String) {
    let (mut names, mut filled, mut rest) = (Vec::new(), String::new(), template);
    while let Some((before, after)) = rest.split_once('{') {
        let (name, left) = after.split_once('}').expect("a placeholder ends with a brace");
        filled.push_str(before);
        if let Some(name) = name.strip_prefix('{') {
            // Template of the engine, such as `{{username}}`.
            filled.push_str(name);
            rest = left.strip_prefix('}').expect("the template ends with two braces");
        } else {
            names.push(name);
            filled.push_str("x1");
            rest = left;
        }
    }
    (names, filled + rest)
}

/// Checks that a task page refers only to tasks, endpoints and fields that exist.
fn check_task_page(kind: &str, page: &TaskPage, find: impl Fn(Operation, &str) -> Option<&'static Route>) {
    let has_task = |id: &str| assert!(page.tasks.iter().any(|task| task.id == id), "{kind}: there is no task {id}");
    if let Some(start) = &page.start {
        [start.task].iter().chain(start.others).for_each(|id| has_task(id));
    }
    for tab in page.tabs {
        tab.tasks.iter().for_each(|id| has_task(id));
        for block in tab.blocks {
            match block {
                Block::List(list) | Block::Excerpt { list, .. } => {
                    list.tasks.iter().for_each(|id| has_task(id));
                    assert!(find(Operation::List, list.path).is_some(), "{kind}: {} cannot be listed", list.path);
                    assert!(find(Operation::Read, &example_of(list.item).1).is_some(), "{kind}: {} cannot be read", list.item);
                }
                Block::Settings { path, task, .. } => {
                    has_task(task);
                    assert!(find(Operation::Read, path).is_some(), "{kind}: {path} cannot be read");
                }
                Block::Address { .. } => {}
            }
        }
    }
    for task in page.tasks {
        task.choices.iter().for_each(|id| has_task(id));
        for call in task.calls.iter().filter(|call| !call.path.starts_with('/')) {
            let (captured, path) = example_of(call.path);
            let route = find(call.operation, &path).unwrap_or_else(|| panic!("{kind}: {:?} {} does not exist", call.operation, call.path));
            let Some(fields) = route.fields.names() else { continue };
            let templates: Vec<&str> = call.extra.iter().flat_map(|(_, text)| example_of(text).0).chain(captured).collect();
            let inputs = task.inputs.iter().map(|input| input.name).filter(|name| call.body.is_empty() && !templates.contains(name));
            for name in inputs.chain(call.body.iter().chain(call.extra).map(|(name, _)| *name)) {
                assert!(fields.contains(&name), "{kind}: {} has no field {name}", call.path);
            }
        }
    }
}

/// Sends a request without fields and one with all fields. The handler may reject them, but must not fail internally.
async fn check_example_requests(kind: &EngineKind, harness: &mut Harness, operation: Operation, route: &Route) {
    let path = example_path(route.pattern);
    let all = route.fields.declared().map(|field| (field.name.to_owned(), example_value(field))).collect::<Map<_, _>>();
    for data in [Map::new(), all] {
        match harness.call(operation, &path, Value::Object(data)).await.map(|reply| reply.body) {
            Ok(Body::Leased(_, lease)) => harness.revoke(&lease).await.expect("the lease can be revoked"),
            Err(EngineError::Internal(error)) => panic!("{} {operation:?} {path}: {error}", kind.name),
            Err(EngineError::Barrier(error)) => panic!("{} {operation:?} {path}: {error}", kind.name),
            _ => {}
        }
    }
}

/// Checks one endpoint of the table `name`. `find` looks up routes there; `send` sends a request that must be rejected for its fields.
pub async fn check_endpoint<E: Display>(
    name: &str,
    route: &'static Route,
    find: impl for<'p> Fn(Operation, &'p str) -> Result<(&'static Route, Captures<'p>), RouteError>,
    send: impl AsyncFn(Operation, &str, Value) -> Result<(), E>,
) {
    let endpoint = format!("{name} {} {:?}", route.pattern, route.operations);
    let is_sentence = |help: &str| help.ends_with('.') && help.len() > 8;
    assert!(is_sentence(route.help), "{endpoint}: the help text must be a sentence");
    assert!(!route.operations.is_empty() && !route.operations.contains(&Operation::Create), "{endpoint}: `Update` includes `Create`");
    assert!(route.id.is_empty() || route.operations.len() == 1, "{endpoint}: an operation id is for one operation");
    let writes = route.operations.iter().any(|operation| operation.is_write());
    // `Dynamic`: the first read may create the object.
    assert!(
        writes || matches!(route.writes, WriteScope::Nothing | WriteScope::Local | WriteScope::Dynamic),
        "{endpoint}: a read must not write shared rows"
    );
    for (n, field) in route.fields.declared().enumerate() {
        assert!(is_sentence(field.help), "{endpoint}: the help text of {} must be a sentence", field.name);
        assert!(!field.is_refused || field.help.starts_with("Not supported"), "{endpoint}: {} is refused without a reason", field.name);
        assert!(!route.fields.declared().take(n).any(|other| other.name == field.name), "{endpoint}: {} is declared twice", field.name);
        let default = FieldData([(field.name.to_owned(), json!(field.default))].into_iter().collect());
        let is_valid = field.default.is_empty() || route.fields.check(&default).is_ok();
        assert!(is_valid, "{endpoint}: the default {} of {} is invalid", field.default, field.name);
    }
    let path = example_path(route.pattern);
    for operation in route.operations {
        let (matched, captures) = find(*operation, &path).unwrap_or_else(|_| panic!("{endpoint}: no request reaches the endpoint"));
        assert!(std::ptr::eq(matched, route), "{endpoint}: the endpoint {} before it matches too", matched.pattern);
        for name in route.pattern.split('/').filter_map(|part| part.strip_prefix([':', '*'])) {
            assert!(captures.has(name), "{endpoint}: {name} is not captured");
        }
        let Fields::Typed(_) = route.fields else { continue };
        for field in route.fields.declared() {
            let Some(invalid) = invalid_value(field.field_type) else { continue };
            let result = send(*operation, &path, json!({ (field.name): invalid })).await;
            let error = result.err().unwrap_or_else(|| panic!("{endpoint}: {} accepts {invalid}", field.name)).to_string();
            assert!(error.contains(field.name), "{endpoint}: {error:?} does not name {}", field.name);
        }
    }
}
