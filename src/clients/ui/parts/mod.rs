//! Components of screens: tables, facts, buttons, notices. `assets/style.css` defines their style.
//!
//! The templates escape all text. Not here: forms (`input`), page layout (`frame`).

mod icon;
mod pem;
mod value;

use maud::{Html, html};

pub use icon::{Icon, icon};
pub use pem::download;
pub use value::{copyable, has_secret, masked, value};

use super::call::ApiCall;

/// Status of an object, which decides its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusStyle {
    /// Healthy.
    Good,
    /// In progress.
    Busy,
    /// Requires attention.
    Bad,
    /// Neutral.
    Plain,
}

impl StatusStyle {
    /// Returns the CSS class.
    pub fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Busy => "busy",
            Self::Bad => "bad",
            Self::Plain => "plain",
        }
    }
}

/// Renders a status label. Its marks differ in shape too, for people who cannot distinguish the colours.
pub fn badge(tone: StatusStyle, text: &str) -> Html {
    html! { span.badge.(tone.class()) { span.mark aria-hidden="true" {} (text) } }
}

/// Renders a highlighted message.
pub fn notice(tone: StatusStyle, content: Html) -> Html {
    html! { div.notice.(tone.class()) role=(if tone == StatusStyle::Bad { "alert" } else { "status" }) { (content) } }
}

/// Renders a note that the user's policies don't allow `action`, such as `list namespaces`.
pub fn denied(action: &str) -> Html {
    notice(StatusStyle::Plain, html! { "You don't have permission to " (action) "." })
}

/// Renders names with their values.
pub fn facts(rows: &[(&str, Html)]) -> Html {
    html! { dl.facts { @for (name, content) in rows { div { dt { (name) } dd { (content) } } } } }
}

/// Renders a table. `caption` describes it for screen readers.
pub fn table(caption: &str, headings: &[&str], rows: &[Vec<Html>]) -> Html {
    let headings: Vec<_> = headings.iter().map(|text| (*text, html! { (text) })).collect();
    table_with(caption, &headings, rows)
}

/// Renders a table whose headings have a text and content, such as a link.
pub fn table_with(caption: &str, headings: &[(&str, Html)], rows: &[Vec<Html>]) -> Html {
    html! {
        div.scroll tabindex="0" role="region" aria-label=(caption) {
            table {
                caption.unseen { (caption) }
                thead { tr { @for (_, heading) in headings { th scope="col" { (heading) } } } }
                tbody {
                    @for row in rows {
                        tr { @for (at, cell) in row.iter().enumerate() { @if at == 0 { th scope="row" { (cell) } } @else { td data-label=(headings.get(at).map(|(text, _)| *text).unwrap_or_default()) { div { (cell) } } } } }
                    }
                }
            }
        }
    }
}

/// Renders a link as a button.
pub fn button(to: &str, text: &str) -> Html {
    html! { a.button href=(to) { (text) } }
}

/// Renders the link to the next page of the listing at `to`, if `names` fill their page.
pub fn next_page<'n>(to: &str, names: impl ExactSizeIterator<Item = &'n String>, limit: usize) -> Html {
    let is_full = names.len() >= limit;
    html! { @if let Some(last) = names.max().filter(|_| is_full) { div.below { (button(&crate::browser::url(to, &[("after", last)]), "Next page")) } } }
}

/// Renders a link as the primary button of a screen.
pub fn main_button(to: &str, text: &str) -> Html {
    html! { a.button.main href=(to) { (text) } }
}

/// Renders the button that leaves a response which may contain secrets.
pub fn done(to: &str) -> Html {
    html! { a.button.main href=(to) data-leaves { "Done" } }
}

/// Renders the next step after values that are shown only once. It is enabled by a tick, or by a download.
pub fn stored(to: &str, text: &str) -> Html {
    html! {
        form.stored method="get" action=(to) {
            label.check { input type="checkbox" required data-saved; " I have stored them" }
            button.button.main type="submit" { (text) }
        }
    }
}

/// Renders a link as a button for an action that cannot be undone.
pub fn danger_button(to: &str, text: &str) -> Html {
    html! { a.button.danger href=(to) { (text) } }
}

/// Renders the placeholder of an empty list, with an action that adds the first item.
pub fn empty(title: &str, text: &str, action: Option<Html>) -> Html {
    html! {
        div.empty { (icon(Icon::Box)) h2 { (title) } p { (text) } @if let Some(action) = action { div { (action) } } }
    }
}

/// Renders a section of a screen, with a heading.
pub fn card(title: &str, content: Html) -> Html {
    html! { section.card { h2 { (title) } (content) } }
}

/// Renders a part of the screen at `address` that the page's script refreshes, together with the heading and the status.
pub fn live(address: &str, seconds: u32, content: Html) -> Html {
    html! { div data-region="body" data-live=(refresh_address(address)) data-every=(seconds) { (content) } }
}

/// Returns the address from which the page's script refreshes the screen at `address`. It names the version of that script.
pub fn refresh_address(address: &str) -> String {
    format!("{address}?part={}", *crate::assets::VERSION)
}

/// Renders a button that copies the text beside it. Hidden without scripts.
pub fn copy_button(label: &str) -> Html {
    html! { button.copy type="button" data-copy hidden aria-label=(label) title=(label) { (icon(Icon::Copy)) } }
}

/// Renders links to related screens.
pub fn tabs(label: &str, items: &[(&str, String, bool)]) -> Html {
    html! {
        nav.tabs aria-label=(label) {
            @for (text, to, is_current) in items { a href=(to) aria-current=[is_current.then_some("page")] { (text) } }
        }
    }
}

/// Renders the commands that are equivalent to a screen's API calls.
pub fn commands(calls: &[ApiCall]) -> Html {
    html! {
        @if !calls.is_empty() {
            details.commands {
                summary { (icon(Icon::Terminal)) "Copy as command" }
                @for call in calls {
                    @for (name, text) in [("Command line", call.as_cli()), ("curl", call.as_curl())] {
                        div.command data-value { span { (name) } pre data-text tabindex="0" { "\n" (text) } (copy_button(&format!("Copy for {name}"))) }
                    }
                }
            }
        }
    }
}

/// Returns a count with its noun: `3 nodes`, `1 node`.
pub fn count(number: usize, one: &str) -> String {
    if number == 1 { format!("1 {one}") } else { format!("{number} {one}s") }
}

/// Formats a duration in seconds: `3 s`, `5 min`, `2 h`, `4 days`.
pub fn span(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// Formats a configured duration, which is often a round number of hours or days: `1 h`, not `60 min`.
pub fn duration(seconds: u64) -> String {
    match seconds {
        _ if seconds.is_multiple_of(86_400) => count(usize::try_from(seconds / 86_400).unwrap_or(usize::MAX), "day"),
        _ if seconds.is_multiple_of(3600) => format!("{} h", seconds / 3600),
        _ if seconds.is_multiple_of(60) => format!("{} min", seconds / 60),
        _ => span(seconds),
    }
}

/// Formats a timestamp of the API, to the second.
pub fn moment(text: &str) -> Html {
    let short = text.split('.').next().unwrap_or_default().trim_end_matches('Z');
    let shown = short.replace('T', " ");
    html! { @if text.is_empty() || text.starts_with("0001") { span.faint { "never" } } @else { time datetime=(text) { (shown) " UTC" } } }
}

/// Reports whether `html` shows nothing.
pub fn is_empty(html: &Html) -> bool {
    html.clone().into_string().is_empty()
}
