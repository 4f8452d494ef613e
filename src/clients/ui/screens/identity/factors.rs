//! Second factors: MFA methods, the logins that require them, and the user's own key.

use maud::{Html, html};

use super::{access, all, form, text};
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts;

const METHODS: &str = "identity/mfa/method";
/// Types of methods: name in the API, end of the form ids, and label of the button that adds one.
const TYPES: [(&str, &str, &str); 4] =
    [("totp", "factor", "Add TOTP"), ("duo", "duo", "Add Duo"), ("okta", "okta", "Add Okta"), ("pingid", "pingid", "Add PingID")];
const RULES: &str = "identity/mfa/login-enforcement";
const GENERATE: &str = "identity/mfa/method/totp/generate";

/// Shows the MFA methods and the login enforcements.
///
/// # Errors
/// If the API returns an error.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let (rules, one_rule) = (format!("{RULES}/"), format!("{RULES}/x"));
    let of_type = |kind: &str, rest: &str| format!("{METHODS}/{kind}{rest}");
    let of_types: Vec<String> = TYPES.iter().flat_map(|(kind, ..)| ["", "/", "/x"].map(|rest| of_type(kind, rest))).collect();
    let paths: Vec<&str> = of_types.iter().map(String::as_str).chain([rules.as_str(), one_rule.as_str(), GENERATE]).collect();
    let rights = ctx.rights(&paths).await;
    let (mut rows, mut wants): (Vec<Vec<Html>>, Vec<Vec<Html>>) = Default::default();
    let actions = |kind: &str, at: &str, parameter: (&str, &str), name: &str| {
        html! { span.row-actions {
            @if rights.may_write(at) { a href=(form(&format!("change-{kind}"), &[parameter])) aria-label=(format!("Change {name}")) { "Change" } }
            @if rights.may("delete", at) { a.danger href=(form(&format!("delete-{kind}"), &[parameter, ("called", name)])) aria-label=(format!("Delete {name}")) { "Delete" } }
        } }
    };
    for (kind, form_id, _) in TYPES {
        if !rights.may("list", &of_type(kind, "/")) {
            continue;
        }
        for (id, about) in all(ctx, &of_type(kind, "")).await? {
            let is_inherited = text(&about, "namespace_path") != ctx.namespace;
            let name = Some(text(&about, "name")).filter(|name| !name.is_empty()).unwrap_or(&id);
            rows.push(vec![
                html! { (name) },
                html! { (kind) " " span.faint { (text(&about, "issuer")) (text(&about, "api_hostname")) (text(&about, "org_name")) } },
                html! { code { (id) } },
                if is_inherited {
                    html! { span.faint { "From a namespace above" } }
                } else {
                    actions(form_id, &of_type(kind, "/x"), ("method_id", &id), name)
                },
            ]);
        }
    }
    if rights.may("list", &rules) {
        for (name, about) in all(ctx, RULES).await? {
            let whom = ["auth_method_types", "auth_method_accessors", "identity_group_ids", "identity_entity_ids"];
            let whom =
                whom.iter().filter_map(|field| about.get(*field).filter(|list| list.as_array().is_some_and(|list| !list.is_empty())));
            wants.push(vec![
                html! { (name) },
                html! { @for list in whom { (parts::value("", list)) } },
                actions("rule", &one_rule, ("name", &name), &name),
            ]);
        }
    }
    let body = html! {
        (access::tabs("Second factors"))
        (parts::card("MFA methods", html! {
            @if rows.is_empty() && !rights.may("list", &of_type("totp", "/")) { (parts::denied("list MFA methods")) }
            @else if rows.is_empty() { p.faint { "No second factor is configured, so logins cannot require codes." } } @else { (parts::table("Second factors", &["Name", "Type", "ID", "Actions"], &rows)) }
            div.actions {
                @for (kind, form_id, label) in TYPES {
                    @if rights.may_write(&of_type(kind, "")) { (parts::button(&form(&format!("create-{form_id}"), &[]), label)) }
                }
                @if rights.may_write(GENERATE) { (parts::button(&form("own-factor", &[]), "Set up an authenticator app")) }
            }
        }))
        (parts::card("Logins that require a second factor", html! {
            @if !rights.may("list", &rules) { (parts::denied("list login enforcements")) }
            @else if wants.is_empty() { p.faint { "No login requires a second factor." } } @else { (parts::table("Logins that require a second factor", &["Name", "Applies to", "Actions"], &wants)) }
            @if rights.may_write(&one_rule) { div.actions { (parts::button(&form("create-rule", &[]), "Create a login enforcement")) } }
        }))
    };
    Ok(Screen::new(NavSection::Access, "Access", body).call(ApiCall::list(METHODS)).call(ApiCall::list(RULES)).into())
}
