//! Namespaces below the one of the page.

use maud::{Html, html};
use serde_json::Value;

use super::access;
use crate::browser::url;
use crate::call::ApiCall;
use crate::namespace;
use crate::page_context::{NavSection, PageContext, PathCapabilities, Screen, ScreenError, ScreenOutcome, data_of};
use crate::parts::{self, Icon, StatusStyle, icon};
use crate::record_table::{self, Cell, Record};

const API: &str = "sys/namespaces/";
const UNLOCK: &str = "sys/namespaces/api-lock/unlock/";

/// Shows the list.
///
/// # Errors
/// If the API returns an error.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let call = ApiCall::list("sys/namespaces");
    let mut may_list = true;
    let namespaces = match ctx.call_api(&call).await {
        Ok(response) => data_of(response).remove("key_info"),
        Err(error) if error.status == 404 && error.errors.is_empty() => None,
        Err(error) if error.status == 403 => {
            may_list = false;
            None
        }
        Err(error) => return Err(error.into()),
    };
    let rights = ctx.rights(&[&format!("{API}new"), UNLOCK]).await;
    let namespaces = namespaces.as_ref().and_then(Value::as_object);
    let records: Vec<Record> = namespaces.into_iter().flatten().map(|(name, about)| record(name, about, &rights)).collect();
    let may_create = rights.may_write(&format!("{API}new"));
    let create = || parts::main_button("/ui/do/create-namespace", "Create a namespace");
    let body = html! {
        (access::tabs("Namespaces"))
        @if !may_list { (parts::denied("list namespaces")) }
        @else if records.is_empty() {
            (parts::empty("No namespaces yet", "A namespace has its own secrets engines, auth methods, policies and users, for example those of a team.", may_create.then(create)))
        } @else { (record_table::show("/ui/namespaces/", &ctx.query, "Namespaces", &["Name", "Metadata"], records)) }
    };
    let actions = html! { @if may_create && (namespaces.is_some() || !may_list) { (create()) } };
    Ok(Screen::new(NavSection::Access, "Access", body).actions(actions).call(call).into())
}

fn record(name: &str, about: &Value, rights: &PathCapabilities) -> Record {
    let (name, path) = (name.trim_end_matches('/'), about["path"].as_str().unwrap_or_default());
    let is_locked = about["locked"] == true;
    let to = url("/ui/secrets/", &[(namespace::PARAMETER, namespace::name(path))]);
    let link = html! { a.name href=(to) { (icon(Icon::Folder)) (name) } @if is_locked { " " (parts::badge(StatusStyle::Bad, "locked")) } @if about["deletion_protection"] == true { " " (parts::badge(StatusStyle::Plain, "protected")) } };
    let metadata = about["custom_metadata"].as_object().into_iter().flatten();
    let metadata: Vec<String> = metadata.map(|(name, value)| format!("{name}={}", value.as_str().unwrap_or_default())).collect();
    let action = |id: &str, text: &str| -> Html {
        let to = url(&format!("/ui/do/{id}-namespace"), &[("path", name)]);
        html! { a.danger[id == "delete"] href=(to) aria-label=(format!("{text} {name}")) { (text) } }
    };
    let actions = html! {
        @if is_locked && rights.may_write(UNLOCK) { (action("unlock", "Unlock")) }
        @if !is_locked && rights.may_write(UNLOCK) { (action("lock", "Lock")) }
        @if rights.may("patch", &format!("{API}new")) { (action("protect", "Protect")) }
        @if rights.may("delete", &format!("{API}new")) { (action("delete", "Delete")) }
    };
    Record { cells: vec![Cell { text: name.to_owned(), content: link }, Cell::text(metadata.join(", "))], actions }
}
