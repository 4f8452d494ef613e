//! Menu with the namespaces that the user may choose from.

use maud::{Html, html};

use crate::browser::url;
use crate::namespace::{PARAMETER, name};
use crate::page_context::PageContext;

/// Maximum number of namespaces in the menu. The list of namespaces has all.
const CHILDREN_MAX: usize = 20;

/// Returns the namespace of the token, and those between it and the one of the page.
fn along<'p>(token_namespace: &str, path: &'p str) -> Vec<&'p str> {
    let ends = path.match_indices('/').map(|(slash, _)| slash + 1);
    [0].into_iter().chain(ends).filter(|end| *end >= token_namespace.len()).map(|end| &path[..end]).collect()
}

/// Renders the menu, unless there is only one namespace. `children` are below the one of the page. Links lead to `to`.
pub fn draw(ctx: &PageContext<'_>, children: &[String], to: &str) -> Html {
    let own = ctx.session.as_ref().map(|session| session.namespace.as_str()).unwrap_or_default();
    let link = |path: &str, text: &str| html! { a href=(url(to, &[(PARAMETER, name(path))])) aria-current=[(path == ctx.namespace).then_some("true")] { (text) } };
    html! {
        @if !ctx.namespace.is_empty() || !children.is_empty() {
            details.menu.namespace {
                summary { span.unseen { "Namespace " } span.name { (name(&ctx.namespace)) } }
                div.panel {
                    h2 { "Namespace" }
                    @for path in along(own, &ctx.namespace) { (link(path, name(path))) }
                    @for child in children.iter().take(CHILDREN_MAX) { @let path = format!("{}{child}", ctx.namespace); (link(&path, name(&path))) }
                    a.all href="/ui/namespaces/" { "All namespaces" }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::along;

    #[test]
    fn a_token_is_valid_in_its_namespace_and_below() {
        for (own, path, expected) in [
            ("", "", &[""][..]),
            ("", "team/dev/", &["", "team/", "team/dev/"]),
            ("team/", "team/dev/", &["team/", "team/dev/"]),
            ("team/dev/", "team/dev/", &["team/dev/"]),
        ] {
            assert_eq!(along(own, path), expected, "{own} {path}");
        }
    }
}
