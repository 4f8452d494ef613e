//! Table of records that users can filter, sort and page. The state is in the page's address, so it survives a reload and can be shared.

use std::cmp::Ordering;

use maud::{Html, html};

use super::browser::{FormData, url};
use super::parts;

/// Number of rows in one page.
const ROWS: usize = 50;

/// Maximum number of objects to read for one page. Each read is an API request with an audit record.
pub const READS_MAX: usize = 200;

/// Cell of a record.
pub struct Cell {
    /// Text for filtering and sorting.
    pub text: String,
    /// Content to show.
    pub content: Html,
}

impl Cell {
    /// Creates a cell with plain text.
    pub fn text(text: impl Into<String>) -> Self {
        let text = text.into();
        Self { content: html! { (text) }, text }
    }
    /// Creates a cell with a timestamp of the API.
    pub fn moment(text: &str) -> Self {
        Self { text: text.to_owned(), content: parts::moment(text) }
    }
}

/// Row of the table.
pub struct Record {
    /// Cells, as many as there are headings.
    pub cells: Vec<Cell>,
    /// Links and buttons for the record.
    pub actions: Html,
}

/// Compares numbers by value, and other texts without regard to case.
fn compare(one: &str, other: &str) -> Ordering {
    match (one.parse::<f64>(), other.parse::<f64>()) {
        (Ok(one), Ok(other)) => one.total_cmp(&other),
        // Numbers come first. Comparing them with texts as texts would not be a total order, which sorting requires.
        (Ok(_), Err(_)) => Ordering::Less,
        (Err(_), Ok(_)) => Ordering::Greater,
        (Err(_), Err(_)) => one.to_lowercase().cmp(&other.to_lowercase()),
    }
}

/// Selects the records for a page: filters by `find`, sorts by the column `sort`, and returns the records of the page with the number of all
/// matches.
fn select(mut records: Vec<Record>, query: &FormData) -> (Vec<Record>, usize) {
    let needle = query.text("find").to_lowercase();
    records.retain(|record| needle.is_empty() || record.cells.iter().any(|cell| cell.text.to_lowercase().contains(&needle)));
    let column = sort_column(query);
    let text = |record: &Record| record.cells.get(column).map(|cell| cell.text.clone()).unwrap_or_default();
    records.sort_by(|one, other| compare(&text(one), &text(other)));
    if query.has("down") {
        records.reverse();
    }
    let matches = records.len();
    (records.into_iter().skip(page(query) * ROWS).take(ROWS).collect(), matches)
}

/// Returns the column to sort by. The default is the first: the API lists tokens and certificates in the order of random ids.
fn sort_column(query: &FormData) -> usize {
    query.text("sort").parse().unwrap_or(0)
}

fn page(query: &FormData) -> usize {
    query.text("page").parse().unwrap_or(0).min(usize::MAX / ROWS)
}

/// Returns the address `to` with the query of the current page, except for these parameters.
fn with(to: &str, query: &FormData, changed: &[(&str, &str)]) -> String {
    let is_changed = |name: &str| name == "page" || changed.iter().any(|(other, _)| *other == name);
    let same = query.iter().filter(|(name, _)| !is_changed(name));
    let all: Vec<_> = same.chain(changed.iter().copied()).collect();
    url(to, &all)
}

/// Names of a list whose objects must be read for a page: all of a short list, and only the visible ones of a long list.
pub struct Window {
    /// Names to read.
    pub names: Vec<String>,
    /// Number of names that match the filter; `None` for a short list.
    matches: Option<usize>,
}

impl Window {
    /// Selects the names. In a long list, the filter applies to the names only.
    pub fn new(mut names: Vec<String>, query: &FormData) -> Self {
        if names.len() <= READS_MAX {
            return Self { names, matches: None };
        }
        let needle = query.text("find").to_lowercase();
        names.retain(|name| name.to_lowercase().contains(&needle));
        Self { matches: Some(names.len()), names: names.into_iter().skip(page(query) * ROWS).take(ROWS).collect() }
    }

    /// Renders the table with the records of [`Self::names`].
    pub fn show(&self, to: &str, query: &FormData, caption: &str, headings: &[&str], records: Vec<Record>) -> Html {
        let Some(matches) = self.matches else { return show(to, query, caption, headings, records) };
        let titles = headings.iter().map(|text| (*text, html! { (text) })).collect();
        html! {
            (filter(to, query, caption))
            p.help { "This list has more than " (READS_MAX) " entries, so it cannot be sorted. The filter matches only the name, serial number or accessor that identifies an entry." }
            (rows(to, query, caption, titles, records, matches))
        }
    }
}

/// Renders the table. `to` is the address of the page without its query.
pub fn show(to: &str, query: &FormData, caption: &str, headings: &[&str], records: Vec<Record>) -> Html {
    let total = records.len();
    let (records, matches) = select(records, query);
    let is_down = query.has("down");
    let current = sort_column(query);
    let heading = |at: usize, text: &str| {
        let is_current = current == at;
        let down = if is_current && !is_down { "yes" } else { "" };
        html! {
            a.sort href=(with(to, query, &[("sort", &at.to_string()), ("down", down)])) {
                (text) @if is_current { span aria-hidden="true" { (if is_down { " ↓" } else { " ↑" }) } span.unseen { (if is_down { " (descending)" } else { " (ascending)" }) } }
            }
        }
    };
    let titles = headings.iter().enumerate().map(|(at, text)| (*text, heading(at, text))).collect();
    html! {
        @if total > 5 || query.has("find") { (filter(to, query, caption)) }
        (rows(to, query, caption, titles, records, matches))
    }
}

fn filter(to: &str, query: &FormData, caption: &str) -> Html {
    html! {
        form.find.filter method="get" action=(to) role="search" aria-label=(caption) {
            @for (name, value) in query.iter().filter(|(name, _)| !["find", "page"].contains(name)) { input type="hidden" name=(name) value=(value); }
            label.unseen for="find" { "Filter " (caption) }
            input type="search" id="find" name="find" value=(query.text("find")) placeholder="Filter" autocomplete="off" spellcheck="false";
            button.button type="submit" { "Filter" }
        }
    }
}

/// Renders the records of one page, and the links to the pages beside it.
fn rows(to: &str, query: &FormData, caption: &str, mut titles: Vec<(&str, Html)>, records: Vec<Record>, matches: usize) -> Html {
    let has_actions = records.iter().any(|record| !parts::is_empty(&record.actions));
    if has_actions {
        titles.push(("Actions", html! { "Actions" }));
    }
    let rows: Vec<Vec<Html>> = records
        .into_iter()
        .map(|record| {
            let actions = has_actions.then(|| html! { span.row-actions { (record.actions) } });
            record.cells.into_iter().map(|cell| cell.content).chain(actions).collect()
        })
        .collect();
    let (first, last) = (page(query) * ROWS, page(query) * ROWS + rows.len());
    html! {
        @if rows.is_empty() { p.faint { "Nothing matches the filter." } } @else { (parts::table_with(caption, &titles, &rows)) }
        @if matches > ROWS {
            nav.pages aria-label="Pages" {
                @if first > 0 { a.button href=(with(to, query, &[("page", &(page(query) - 1).to_string())])) { "Previous" } }
                span.faint { (first + 1) "–" (last) " of " (matches) " entries" }
                @if last < matches { a.button href=(with(to, query, &[("page", &(page(query) + 1).to_string())])) { "Next" } }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(query: &str) -> (String, usize) {
        let record = |(name, size): (&str, &str)| Record { cells: vec![Cell::text(name), Cell::text(size)], actions: html! {} };
        let records = [("b", "10"), ("C", "9"), ("a", "100")].map(record).into();
        let (records, matches) = select(records, &FormData::parse(query));
        (records.iter().map(|record| record.cells[0].text.as_str()).collect(), matches)
    }

    #[test]
    fn records_are_filtered_sorted_and_paged() {
        for (query, expected) in [
            ("", ("abC", 3)),
            ("sort=0", ("abC", 3)),
            ("sort=0&down=yes", ("Cba", 3)),
            ("sort=1", ("Cba", 3)),
            ("find=10", ("ab", 2)),
            ("find=c", ("C", 1)),
            ("page=1", ("", 3)),
            ("page=99999999999999999999&sort=x", ("abC", 3)),
            ("sort=7", ("bCa", 3)),
        ] {
            let (names, matches) = names(query);
            assert_eq!((names.as_str(), matches), expected, "{query}");
        }
    }

    #[test]
    fn numbers_and_texts_have_a_total_order() {
        let sorted = ["9", "10", "1a", "B"];
        for (at, one) in sorted.iter().enumerate() {
            assert!(sorted[at + 1..].iter().all(|other| compare(one, other).is_lt() && compare(other, one).is_gt()), "{one}");
        }
    }

    #[test]
    fn only_the_visible_objects_of_a_long_list_are_read() {
        for (count, query, expected) in [
            (READS_MAX, "page=1&find=n19", ("n0", READS_MAX, None)),
            (READS_MAX + 1, "", ("n0", ROWS, Some(201))),
            (READS_MAX + 1, "page=4", ("n200", 1, Some(201))),
            (READS_MAX + 1, "find=N19", ("n19", 11, Some(11))),
        ] {
            let window = Window::new((0..count).map(|at| format!("n{at}")).collect(), &FormData::parse(query));
            assert_eq!((window.names[0].as_str(), window.names.len(), window.matches), expected, "{count} {query}");
        }
    }

    #[test]
    fn links_keep_the_rest_of_the_address() {
        let query = FormData::parse("tab=roles&sort=1&down=yes&page=3");
        assert_eq!(with("/ui/a/", &query, &[("sort", "0"), ("down", "")]), "/ui/a/?tab=roles&sort=0");
        assert_eq!(with("/ui/a/", &query, &[("page", "4")]), "/ui/a/?tab=roles&sort=1&down=yes&page=4");
    }
}
