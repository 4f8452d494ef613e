//! Secret browser for KV version 1, KV version 2, and the cubbyhole, which behaves like version 1.

mod edit;
mod find;
mod list;
mod remove;
mod remove_folder;
mod search;
mod secret;
mod versions;

use maud::{Html, html};

pub use self::search::show as search;

use super::history;
use super::mounts::Mount;
use crate::page_context::{NavSection, PageContext, PathCapabilities, Screen, ScreenError, ScreenOutcome};
use crate::parts;

/// Mount of a key-value engine.
pub struct Kv {
    mount: Mount,
    /// Whether the engine is KV version 2.
    is_versioned: bool,
}

impl Kv {
    /// Returns the API path for an operation on a secret: `data`, `metadata`, `delete`, …. In version 1 all are the same.
    fn api(&self, section: &str, path: &str) -> String {
        if self.is_versioned { format!("{}{section}/{path}", self.mount.path) } else { format!("{}{path}", self.mount.path) }
    }

    /// Returns the address of a screen for `path`; `view` is its query.
    fn at(&self, path: &str, view: &str) -> String {
        let to = self.mount.at(path);
        if view.is_empty() { to } else { format!("{to}?{view}") }
    }

    /// Creates a screen for `path`, with its folders as breadcrumbs.
    fn screen(&self, path: &str, body: Html) -> Screen {
        let inner = path.strip_suffix('/').unwrap_or(path);
        let title = inner.rsplit('/').next().filter(|name| !name.is_empty()).unwrap_or(self.mount.name());
        let is_folder = inner.is_empty() || path.ends_with('/');
        let mut screen = Screen::new(NavSection::Secrets, format!("{title}{}", if is_folder { "/" } else { "" }), body)
            .breadcrumb("Secrets engines", "/ui/secrets/");
        if !inner.is_empty() {
            screen = screen.breadcrumb(self.mount.name(), self.mount.at(""));
        }
        for (end, _) in inner.match_indices('/') {
            screen = screen.breadcrumb(inner[..end].rsplit('/').next().unwrap_or_default(), self.mount.at(&format!("{}/", &inner[..end])));
        }
        screen
    }

    /// Creates a screen below the one for `path`.
    fn step(&self, path: &str, title: impl Into<String>, body: Html) -> Screen {
        let screen = self.screen(path, body);
        let name = screen.title.trim_end_matches('/').to_owned();
        Screen { title: title.into(), ..screen.breadcrumb(name, self.mount.at(path)) }
    }

    /// Renders the link to the history of a secret or a folder. A cubbyhole has none.
    fn history(&self, rights: &PathCapabilities, path: &str) -> Html {
        html! { @if self.mount.kind != "cubbyhole" { (history::button(rights, &format!("{}{path}", self.mount.path))) } }
    }

    /// Renders links to the other screens of a secret, as far as the user may read its metadata.
    fn tabs(&self, path: &str, current: &str, may_see_metadata: bool) -> Html {
        let items = [("Secret", ""), ("Versions", "versions"), ("Metadata", "metadata")];
        let items = items.map(|(text, view)| (text, self.at(path, view), text == current));
        html! { @if self.is_versioned && may_see_metadata { (parts::tabs("Secret", &items)) } }
    }
}

/// Shows the secret at `path`, or a folder if `path` ends with a slash.
///
/// # Errors
/// If there is nothing at `path`, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>, mount: Mount, path: &str) -> Result<ScreenOutcome, ScreenError> {
    let kv = Kv { is_versioned: mount.kind == "kv" && mount.version == "2", mount };
    let is = |view: &str| ctx.query.has(view);
    if path.is_empty() || path.ends_with('/') {
        return match () {
            () if is("new") => edit::new(ctx, &kv, path).await,
            () if is("delete") && !path.is_empty() => remove_folder::show(ctx, &kv, path).await,
            () if is("below") => find::show(ctx, &kv, path).await,
            () => list::show(ctx, &kv, path).await,
        };
    }
    match () {
        () if is("edit") => edit::change(ctx, &kv, path).await,
        () if is("delete") => remove::show(ctx, &kv, path).await,
        () if is("versions") && kv.is_versioned => versions::show(ctx, &kv, path).await,
        () if is("compare") && kv.is_versioned => versions::compare(ctx, &kv, path).await,
        () if is("metadata") && kv.is_versioned => versions::metadata(ctx, &kv, path).await,
        () => secret::show(ctx, &kv, path).await,
    }
}
