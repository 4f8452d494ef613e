//! Tools that need no secrets engine: wrapping, hashes, random bytes.

use maud::html;

use super::actions;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};

/// Shows the tools that the user may use.
///
/// # Errors
/// Never.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    const TOOLS: [(&str, &str, &str); 7] = [
        ("wrap", "sys/wrapping/wrap", "Wrap data in a one-time token."),
        ("unwrap", "sys/wrapping/unwrap", "Unwrap data that someone has sent you."),
        ("look-up-wrapped", "sys/wrapping/lookup", "Show the origin of a wrapping token without using it."),
        ("rewrap", "sys/wrapping/rewrap", "Replace a wrapping token and renew its TTL."),
        ("random", "sys/tools/random", "Generate random bytes."),
        ("hash", "sys/tools/hash", "Hash a text."),
        ("capabilities", "sys/capabilities-self", "Check your token's capabilities on a path."),
    ];
    let rights = ctx.rights(&TOOLS.map(|(_, path, _)| path)).await;
    let mut tiles = Vec::new();
    for (id, path, text) in TOOLS {
        if let Some(act) = actions::find(id, ctx).await.filter(|_| rights.may_write(path)) {
            tiles.push(html! { li { a href=(format!("/ui/do/{id}")) { strong { (act.title) } span { (text) } } } });
        }
    }
    let body = html! { ul.tiles { @for tile in &tiles { (tile) } } };
    Ok(Screen::new(NavSection::Tools, "Tools", body).into())
}
