//! Path help: the text of `?help=1`, which `vault path-help` prints.
//!
//! Pure. Not here: how routes are matched.

use serde_json::{Value, json};

use super::openapi::{Document, RouteBase};
use super::{Field, FieldType, Route};

/// Returns the response for `path`, which is relative to `place`. `routes` are all routes with the pattern that the path matches.
pub fn answer(path: &str, place: &RouteBase, routes: &[&'static Route]) -> Value {
    let mut document = Document::default();
    document.add(place, routes);
    let pattern = routes.first().map_or("", |route| route.pattern);
    let help = format!("Request:        {path}\nMatching Route: {pattern}\n{}", described(routes));
    json!({ "help": help, "see_also": null, "openapi": document.finish("") })
}

/// Describes all paths of a mount.
pub fn describe_mount(place: &RouteBase, routes: &[&'static Route]) -> Value {
    let mut document = Document::default();
    document.add(place, routes);
    let mut paths: Vec<(&str, Vec<&str>)> = Vec::new();
    for route in routes {
        match paths.iter_mut().find(|(pattern, _)| *pattern == route.pattern) {
            Some((_, helps)) if helps.contains(&route.help) => {}
            Some((_, helps)) => helps.push(route.help),
            None => paths.push((route.pattern, vec![route.help])),
        }
    }
    paths.sort_unstable();
    let paths: String = paths.iter().map(|(pattern, helps)| format!("    {pattern}\n        {}\n\n", helps.join(" "))).collect();
    let help = format!("Mount: {} ({} backend)\n\n## PATHS\n\n{paths}For help on one of them, add its path.\n", place.prefix, place.kind);
    json!({ "help": help, "see_also": null, "openapi": document.finish("") })
}

/// Describes the operations and fields of one path.
fn described(routes: &[&Route]) -> String {
    let operations: Vec<&str> = routes.iter().flat_map(|route| route.operations).map(|operation| operation.name()).collect();
    let mut helps: Vec<&str> = routes.iter().map(|route| route.help).collect();
    helps.dedup();
    let mut fields: Vec<&Field> = Vec::new();
    for field in routes.iter().flat_map(|route| route.fields.declared()) {
        if !fields.iter().any(|known| known.name == field.name) {
            fields.push(field);
        }
    }
    let fields: String = fields.into_iter().map(parameter).collect();
    let fields = if fields.is_empty() { fields } else { format!("\n## PARAMETERS\n\n{fields}") };
    format!("Operations:     {}\n\n{}\n{fields}", operations.join(", "), helps.join("\n"))
}

fn parameter(field: &Field) -> String {
    let default = if field.default.is_empty() { String::new() } else { format!(" Default: {}.", field.default) };
    format!("    {} ({})\n        {}{default}\n", field.name, type_name(field.field_type), field.help)
}

/// Returns the type's name in Vault's help texts.
fn type_name(of: FieldType) -> &'static str {
    match of {
        FieldType::Text => "string",
        FieldType::Integer => "int",
        FieldType::Flag => "bool",
        FieldType::Duration => "duration (sec)",
        FieldType::List => "slice",
        FieldType::Map | FieldType::Json => "map",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Fields, Operation};

    #[test]
    fn the_help_of_a_path_includes_all_its_endpoints() {
        const LIMIT: Field = Field::new("limit", FieldType::Integer, "How many.").with_default("5");
        static ROUTES: [Route; 2] = [
            Route::new("a/:name", &[Operation::Read], "Reads it."),
            Route { fields: Fields::Typed(&[&[LIMIT]]), ..Route::new("a/:name", &[Operation::Update, Operation::Delete], "Changes it.") },
        ];
        let parameters = "\n## PARAMETERS\n\n    limit (int)\n        How many. Default: 5.\n";
        let text = format!("Operations:     read, update, delete\n\nReads it.\nChanges it.\n{parameters}");
        assert_eq!(described(&[&ROUTES[0], &ROUTES[1]]), text);
        assert_eq!(described(&[&ROUTES[0]]), "Operations:     read\n\nReads it.\n");
    }
}
