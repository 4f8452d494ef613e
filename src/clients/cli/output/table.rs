//! Tables: columns padded to the widest cell, four blanks between columns, `n/a` for empty cells.
//!
//! Not here: formatting of values (`value`).

use std::borrow::Cow;

use serde_json::{Map, Value};

use super::screen;
use super::value::cell;

/// Aligns rows as columns.
pub fn columns(rows: &[Vec<String>]) -> String {
    let displayed: Vec<Vec<Cow<'_, str>>> = rows.iter().map(|row| row.iter().map(|text| displayed(text)).collect()).collect();
    let count = displayed.iter().map(Vec::len).max().unwrap_or(0);
    let widths: Vec<usize> =
        (0..count).map(|at| displayed.iter().filter_map(|row| row.get(at)).map(|text| text.chars().count()).max().unwrap_or(0)).collect();
    let mut lines = Vec::with_capacity(displayed.len());
    for row in &displayed {
        let mut line = String::new();
        for (at, text) in row.iter().enumerate() {
            line.push_str(text);
            if at + 1 < row.len() {
                let pad = widths.get(at).copied().unwrap_or(0).saturating_sub(text.chars().count()) + 4;
                line.extend(std::iter::repeat_n(' ', pad));
            }
        }
        lines.push(line);
    }
    lines.join("\n")
}

fn displayed(text: &str) -> Cow<'_, str> {
    if text.is_empty() { Cow::Borrowed("n/a") } else { screen::cell(text) }
}

/// Aligns rows under a heading, with a rule below each name.
pub fn with_heading(names: &[&str], rows: Vec<Vec<String>>) -> String {
    let mut table_rows = vec![names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>()];
    table_rows.push(names.iter().map(|name| "-".repeat(name.chars().count())).collect());
    table_rows.extend(rows);
    // Scripts read values with several lines, such as certificates, as Vault prints them.
    if names != ["Key", "Value"] {
        table_rows = table_rows.into_iter().flat_map(one_row_per_line).collect();
    }
    columns(&table_rows)
}

/// Moves the later lines of cells to rows of their own, so that none looks like an entry.
fn one_row_per_line(row: Vec<String>) -> Vec<Vec<String>> {
    let cells = Vec::from_iter(row.iter().map(|text| screen::cell(text)));
    let height = cells.iter().map(|text| text.lines().count()).max().unwrap_or(0);
    if height <= 1 || row.len() == 1 {
        return vec![row];
    }
    let filler = |at: usize| if at == 0 { "" } else { " " };
    let line = |at: usize| {
        cells.iter().map(|text| text.lines().nth(at).filter(|line| !line.is_empty()).unwrap_or(filler(at)).to_owned()).collect()
    };
    (0..height).map(line).collect()
}

/// Returns a table with the columns `Key` and `Value`.
pub fn key_value(rows: Vec<(String, String)>) -> String {
    with_heading(&["Key", "Value"], rows.into_iter().map(|(name, text)| vec![name, text]).collect())
}

/// Returns the members of an object as rows, sorted by name.
pub fn rows_of(members: &Map<String, Value>) -> Vec<(String, String)> {
    let mut rows: Vec<(String, String)> = members.iter().map(|(name, value)| (name.clone(), cell(name, value))).collect();
    rows.sort();
    rows
}

/// Returns a list with a heading.
pub fn list(name: &str, items: &[String]) -> String {
    with_heading(&[name], items.iter().map(|item| vec![item.clone()]).collect())
}

/// Frames a title with `=`. `width` is the width of the longest name or the only line below.
pub fn frame(title: &str, width: usize) -> String {
    let mut equals = width.saturating_sub(title.len() + 2);
    if equals == 0 {
        equals = 4;
    }
    let side = "=".repeat(equals.div_ceil(2));
    format!("{side} {title} {side}")
}

/// Returns a table of members with a framed title.
pub fn framed_members(title: &str, members: &Map<String, Value>) -> String {
    let longest = members.keys().map(|name| name.chars().count()).max().unwrap_or(0);
    format!("{}\n{}", frame(title, longest + 9), key_value(rows_of(members)))
}

/// Returns a line with a framed title.
pub fn framed_path(title: &str, path: &str) -> String {
    format!("{}\n{path}", frame(title, path.len()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(value: Value) -> Map<String, Value> {
        value.as_object().unwrap().clone()
    }

    #[test]
    fn tables_have_aligned_columns_and_rules() {
        let text = key_value(vec![("refresh_interval".into(), "768h".into()), ("password".into(), String::new())]);
        assert_eq!(text, "Key                 Value\n---                 -----\nrefresh_interval    768h\npassword            n/a");
        assert_eq!(list("Keys", &["app/".to_owned(), "db".to_owned()]), "Keys\n----\napp/\ndb");
    }

    #[test]
    fn frames_have_the_width_of_the_content() {
        assert_eq!(framed_path("Secret Path", "secret/data/app"), "= Secret Path =\nsecret/data/app");
        assert_eq!(framed_path("Secret Path", "secret/data/a"), "== Secret Path ==\nsecret/data/a");
        assert_eq!(framed_path("Metadata Path", "secret/metadata/a"), "= Metadata Path =\nsecret/metadata/a");
        let metadata = object(json!({"custom_metadata": null, "version": 3, "deletion_time": ""}));
        assert_eq!(
            framed_members("Metadata", &metadata),
            "======= Metadata =======\nKey                Value\n---                -----\ncustom_metadata    <nil>\ndeletion_time      n/a\nversion            3"
        );
        assert_eq!(framed_members("Data", &object(json!({"b": "c"}))), "== Data ==\nKey    Value\n---    -----\nb      c");
        assert_eq!(
            framed_members("Data", &object(json!({"pool": "8", "dsn": "x"}))),
            "==== Data ====\nKey     Value\n---     -----\ndsn     x\npool    8"
        );
    }
}
