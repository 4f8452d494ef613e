//! Screen for mounts of external plugins, which have no endpoint table to generate forms from.

use maud::html;

use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, Screen};
use crate::parts::{self, StatusStyle};
use crate::screens::mounts::Mount;

/// Shows the plugin's own help text, or why it is unavailable.
pub async fn help(ctx: &PageContext<'_>, mount: &Mount) -> Screen {
    let call = ApiCall::read(&mount.path).with("help", "1");
    let response = ctx.call_api(&call).await;
    let body = html! {
        p { "The external plugin " code { (mount.kind) } " serves this mount. Use its paths with the CLI or the API." }
        @match &response {
            Ok(response) => section.card { pre.text tabindex="0" { (response["help"].as_str().unwrap_or_default()) } },
            Err(error) => (parts::notice(StatusStyle::Plain, html! { (error.text()) })),
        }
    };
    let section = if mount.is_auth { NavSection::Access } else { NavSection::Secrets };
    Screen::new(section, format!("{}/", mount.name()), body).call(call)
}
