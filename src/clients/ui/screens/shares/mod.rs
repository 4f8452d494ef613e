//! Operations that require key shares. Each holder submits a share from their own computer, and all see the progress.

mod rekey;
mod root;
mod unseal;

use maud::{Html, html};

pub use self::rekey::{keys, show as rekey};
pub use self::root::show as generate_root;
pub use self::unseal::show as unseal;
use super::go;
use crate::call::{ApiCall, ApiError};
use crate::input::{self, Input, InputKind};
use crate::page_context::{NavSection, PageContext, Screen, ScreenOutcome};
use crate::parts::{self, StatusStyle};

/// Breadcrumb of the page that starts these operations.
const SERVER: (&str, &str) = ("Server", "/ui/cluster");

/// Renders the number of submitted and required shares.
pub fn progress(provided: u64, needed: u64) -> Html {
    html! { p.progress { progress max=(needed) value=(provided) aria-label="Key shares submitted" {} " " (provided) "/" (needed) " keys provided" } }
}

/// Operation in progress that requires key shares.
struct ShareProgress<'c> {
    title: &'c str,
    about: &'c str,
    /// Address of the operation's screen.
    at: &'c str,
    provided: u64,
    needed: u64,
    /// Nonce of the operation: shares for another operation are rejected.
    nonce: &'c str,
    error: Option<&'c ApiError>,
}

impl ShareProgress<'_> {
    /// Renders the form for one share. The progress updates while others submit theirs.
    fn show(&self, call: ApiCall) -> ScreenOutcome {
        let body = html! {
            section.card.form {
                p.lead { (self.about) }
                @if let Some(error) = self.error { (parts::notice(StatusStyle::Bad, html! { (error.text()) })) }
                (parts::live(self.at, 3, progress(self.provided, self.needed)))
                form method="post" {
                    input type="hidden" name="nonce" value=(self.nonce);
                    (input::show(&Input::new("key", "Key share", InputKind::Secret).required(), None))
                    div.actions { button.button.main type="submit" { "Submit key share" } }
                }
                form method="post" { input type="hidden" name="nonce" value=(self.nonce); button.quiet type="submit" name="cancel" value="yes" { "Cancel for all key holders" } }
            }
        };
        Screen::new(NavSection::Status, self.title, body).breadcrumb(SERVER.0, SERVER.1).call(call).into()
    }
}

/// Renders the form that starts an operation, unless the screen belongs to one that has ended since.
fn begin(ctx: &PageContext<'_>, title: &str, about: &str, inputs: &[Input], (error, call): (Option<&ApiError>, ApiCall)) -> ScreenOutcome {
    if ctx.is_refresh() {
        return go(&format!("/ui/{}", ctx.path));
    }
    let body = html! {
        section.card.form {
            p.lead { (about) }
            @if let Some(error) = error { (parts::notice(StatusStyle::Bad, html! { (error.text()) })) }
            form method="post" {
                (input::show_all(inputs, ctx.is_sent().then_some(&ctx.form)))
                div.actions { button.button.main type="submit" name="begin" value="yes" { "Start" } a.button href=(SERVER.1) { "Cancel" } }
            }
        }
    };
    let mut screen = Screen::new(NavSection::Status, title, body).breadcrumb(SERVER.0, SERVER.1).call(call);
    screen.status = if error.is_some() { 422 } else { 200 };
    screen.into()
}
