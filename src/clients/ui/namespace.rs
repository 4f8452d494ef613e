//! Namespace of a page: the query parameter `namespace`, as in Vault's web interface.
//!
//! Screens don't handle it. [`take`] removes the parameter from the request, and [`in_page`] adds it to all links and forms of the response, so no
//! link leaves the namespace by accident.

use super::browser::{FormData, Request, in_query};

/// Name of the query parameter, and of the field in the sign-in form.
pub const PARAMETER: &str = "namespace";
/// Name of the outermost namespace. An empty name would be the one that the user signed in to.
pub const ROOT: &str = "root";

/// Start of an address in an attribute. Templates escape quotes, so text cannot contain it.
const ADDRESS: &str = "=\"/ui/";
const GET_FORM: &str = " method=\"get\"";

/// Returns the path of a namespace with the final slash; empty for the root namespace.
pub fn complete(name: &str) -> String {
    match name.trim().trim_matches('/') {
        "" | ROOT => String::new(),
        path => format!("{path}/"),
    }
}

/// Returns the name of a namespace in addresses and for people.
pub fn name(path: &str) -> &str {
    if path.is_empty() { ROOT } else { path.trim_end_matches('/') }
}

/// Removes the namespace from a request, and returns its path. `None` if the request names none.
pub fn take(request: &Request) -> (Option<String>, Request) {
    let (path, query) = request.uri.split_once('?').unwrap_or((&request.uri, ""));
    let (named, rest): (Vec<_>, Vec<_>) = query.split('&').partition(|pair| pair.split('=').next() == Some(PARAMETER));
    let named = named.first().map(|pair| complete(FormData::parse(pair).text(PARAMETER)));
    let rest = rest.join("&");
    let mark = if rest.is_empty() { "" } else { "?" };
    (named, Request { uri: format!("{path}{mark}{rest}"), ..request.clone() })
}

/// Returns the namespace in the `state` of an OIDC login, to which the auth method has appended it.
pub fn in_state(state: &str) -> Option<String> {
    state.split_once(",ns=").map(|(_, path)| complete(path))
}

/// Adds the namespace at `path` to an address of the web interface, unless the address names one.
pub fn in_address(address: &str, path: &str) -> String {
    with_parameter(address, path, "&")
}

fn with_parameter(address: &str, path: &str, separator: &str) -> String {
    let (before, fragment) = address.find('#').map_or((address, ""), |at| address.split_at(at));
    let query = before.split_once('?').map_or("", |(_, query)| query);
    let is_named = query.split('&').any(|pair| pair.trim_start_matches("amp;").starts_with("namespace="));
    if path.is_empty() || is_named || !before.starts_with("/ui/") || before.starts_with("/ui/assets/") {
        return address.to_owned();
    }
    let separator = if before.contains('?') { separator } else { "?" };
    format!("{before}{separator}{PARAMETER}={}{fragment}", in_query(name(path)))
}

/// Adds the namespace at `path` to all links and forms of a page.
pub fn in_page(page: String, path: &str) -> String {
    if path.is_empty() {
        return page;
    }
    let mut parts = page.split(ADDRESS);
    let mut linked = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (address, rest) = part.split_at(part.find('"').unwrap_or(part.len()));
        linked.push_str("=\"");
        linked.push_str(&with_parameter(&format!("/ui/{address}"), path, "&amp;"));
        linked.push_str(rest);
    }
    // Browsers replace the query of the address by the fields of such a form.
    let field = format!("<input type=\"hidden\" name=\"{PARAMETER}\" value=\"{}\">", maud::html! { (name(path)) }.into_string());
    let mut parts = linked.split(GET_FORM);
    let mut page = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (attributes, rest) = part.split_at(part.find('>').map_or(part.len(), |end| end + 1));
        page.extend([GET_FORM, attributes, &field, rest]);
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_namespace_is_removed_from_requests() {
        for (uri, expected, rest) in [
            ("/ui/a", None, "/ui/a"),
            ("/ui/a?namespace=team%2Fdev&b=1", Some("team/dev/"), "/ui/a?b=1"),
            ("/ui/a?b&namespace=/team/", Some("team/"), "/ui/a?b"),
            ("/ui/a?namespace=root", Some(""), "/ui/a"),
            ("/ui/a?namespace", Some(""), "/ui/a"),
            ("/ui/a?namespaces=b", None, "/ui/a?namespaces=b"),
        ] {
            let (path, request) = take(&Request { uri: uri.to_owned(), ..Request::default() });
            assert_eq!((path.as_deref(), request.uri.as_str()), (expected, rest), "{uri}");
        }
    }

    #[test]
    fn addresses_of_the_web_interface_get_the_namespace() {
        for (address, expected) in [
            ("/ui/a", "/ui/a?namespace=team%2Fdev"),
            ("/ui/a?b=1#c", "/ui/a?b=1&namespace=team%2Fdev#c"),
            ("/ui/a?b=1&namespace=root", "/ui/a?b=1&namespace=root"),
            ("/ui/assets/style.css", "/ui/assets/style.css"),
            ("https://other/ui/a", "https://other/ui/a"),
        ] {
            assert_eq!(in_address(address, "team/dev/"), expected);
            assert_eq!(in_address(address, ""), address);
        }
    }

    #[test]
    fn links_and_forms_of_a_page_get_the_namespace() {
        let page = r#"<a href="/ui/a?b=1&amp;c=2">="/ui/</a><a href="/ui/b?c&amp;namespace=root"></a><form class="x" method="get" action="/ui/c"><p>"#;
        let page = page.replace(">=\"/ui/<", ">=&quot;/ui/<");
        let expected = r#"<a href="/ui/a?b=1&amp;c=2&amp;namespace=a%22b">=&quot;/ui/</a><a href="/ui/b?c&amp;namespace=root"></a><form class="x" method="get" action="/ui/c?namespace=a%22b"><input type="hidden" name="namespace" value="a&quot;b"><p>"#;
        assert_eq!(in_page(page.clone(), "a\"b/"), expected);
        assert_eq!(in_page(page.clone(), ""), page);
    }
}
