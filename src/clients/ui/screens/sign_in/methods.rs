//! Methods to sign in with: a token, the auth methods that operators list on this page, and all kinds of auth methods.

use super::{OIDC, provider};
use crate::Node;
use crate::call::ApiCall;
use crate::input::{self, Input, InputKind};
use crate::page_context::PageContext;
use crate::screens::mounts;
use coffer_sdk::{Access, Operation, Route};

/// Sign-in method.
#[derive(Clone)]
pub struct Method {
    /// Name in addresses: `token`, the kind of an auth method, or the path of a listed one with the final slash.
    pub name: String,
    /// Kind of the auth method, or `token`.
    pub kind: &'static str,
    /// Path of the auth method, unless the user enters another one.
    pub mount: String,
    /// Label in the list.
    pub label: String,
    /// Pattern of the login endpoint, below the mount.
    pub pattern: &'static str,
    /// Fields of the form.
    pub inputs: Vec<Input>,
}

/// Returns the label of an auth method.
fn label(kind: &str) -> String {
    match kind {
        "userpass" => "Username".to_owned(),
        "approle" => "AppRole".to_owned(),
        "cert" => "TLS certificate".to_owned(),
        "github" => "GitHub".to_owned(),
        "gcp" => "Google Cloud".to_owned(),
        "aws" | "ldap" | "jwt" | "oidc" | "radius" => kind.to_uppercase(),
        _ => input::label(kind),
    }
}

/// Returns the methods without a mount: a token, and each kind of auth method at its default path.
fn kinds(node: &dyn Node) -> Vec<Method> {
    let method =
        |kind: &'static str, label, pattern, inputs| Method { name: kind.to_owned(), kind, mount: kind.to_owned(), label, pattern, inputs };
    let token = Input::new("token", "Token", InputKind::Secret).required();
    let mut all = vec![method("token", "Token".to_owned(), "", vec![token])];
    for kind in node.kinds().iter().filter(|kind| kind.is_auth) {
        let first = if kind.name == OIDC { provider::BEGIN } else { "login" };
        let is_login = |route: &Route| {
            route.access == Access::Unauthenticated && route.supports(Operation::Update) && route.pattern.starts_with(first)
        };
        let Some((route, fields)) = node.lines(kind.name, true, "").into_iter().find(|(route, _)| is_login(route)) else { continue };
        let names = route.pattern.split('/').filter_map(|part| part.strip_prefix(':'));
        let captured = names.map(|name| Input::new(name, input::label(name), InputKind::Line).in_path());
        let typed = input::of_fields(fields).into_iter().filter(|input| !provider::OURS.contains(&input.name.as_ref()));
        let inputs =
            captured.chain(typed.map(|input| Input { help: "".into(), is_own_password: input.name == "password", ..input })).collect();
        all.push(method(kind.name, label(kind.name), route.pattern, inputs));
    }
    all[1..].sort_by_key(|method| (method.kind != "userpass", method.label.clone()));
    all
}

/// Returns all methods. Those that the operators of the namespace list (`listing_visibility`) come first, so that users need not know their path.
pub async fn all(ctx: &PageContext<'_>) -> Vec<Method> {
    let kinds = kinds(ctx.node);
    let response = ctx.call_with_token(&ApiCall::read("sys/internal/ui/mounts"), None).await.unwrap_or_default();
    let listed = mounts::of_class(&response, true).into_iter().filter_map(|mount| {
        let kind = kinds.iter().find(|method| method.kind == mount.kind)?;
        let title = if mount.description.is_empty() { mount.name() } else { &mount.description };
        let label = format!("{title} ({})", kind.label);
        Some(Method { name: format!("{}/", mount.name()), mount: mount.name().to_owned(), label, ..kind.clone() })
    });
    listed.collect::<Vec<_>>().into_iter().chain(kinds.iter().cloned()).collect()
}
