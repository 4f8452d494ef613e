//! Policy test: whether a user, a role or a token may run an operation, and which rule decides.
//!
//! The screen reads the caller and each policy with the token of the signed-in user, and shows no result if one of them is unreadable.

mod caller;
mod who_can;

pub use who_can::WHO_CAN;

use maud::{Html, html};

use self::caller::Caller;
pub use self::caller::{ENTITY, TOKEN};
use super::policies::link;
use super::{mounts, policy_hints};
use crate::PolicyDecision;
use crate::browser::url;
use crate::input::{self, Input, InputKind};
use crate::page_context::{NavSection, PageContext, Screen, ScreenOutcome};
use crate::parts::{self, StatusStyle};
use coffer_sdk::Operation;
use coffer_types::sudo;

/// Address of the screen, without its query.
pub const ADDRESS: &str = "/ui/policies/";
/// Query parameter of the screen.
pub const TEST: &str = "test";

/// Operations to choose from, with the capabilities that they need.
const OPERATIONS: &[(&str, &str, Operation)] = &[
    ("read", "read", Operation::Read),
    ("list", "list", Operation::List),
    ("create", "create", Operation::Create),
    ("update", "update", Operation::Update),
    ("patch", "patch", Operation::Patch),
    ("delete", "delete", Operation::Delete),
];

/// Shows the form, and the result if the address has a path.
pub async fn show(ctx: &PageContext<'_>) -> ScreenOutcome {
    let auth = mounts::all(ctx, true).await.unwrap_or_default();
    let choices = caller::choices(ctx, &auth).into_iter().map(|(value, text)| (value.into(), text.into())).collect();
    let operations = OPERATIONS.iter().map(|(value, text, _)| ((*value).into(), (*text).into())).collect();
    let query = |name: &str| ctx.query.text(name).trim();
    let inputs = [
        Input::new("of", "Whose permissions", InputKind::Choice(choices)).value(query("of")),
        Input::new("name", "Name or accessor", InputKind::Line).value(query("name")).help("Not needed for your own token."),
        Input::new("path", "API path", InputKind::Line).value(query("path")).required().help("For example secret/data/app."),
        Input::new("operation", "Operation", InputKind::Choice(operations)).value(query("operation")),
    ];
    let path = query("path").trim_start_matches('/').trim_start_matches("v1/");
    let result = if path.is_empty() {
        html! {}
    } else {
        result(ctx, &auth, path).await
    };
    let body = html! {
        (result)
        section.card.form {
            form method="get" action=(ADDRESS) {
                input type="hidden" name=(TEST) value="yes";
                (input::show_all(&inputs, None))
                div.actions { button.button.main type="submit" { "Test" } a.button href=(ADDRESS) { "Cancel" } }
            }
        }
    };
    Screen::new(NavSection::Policies, "Test permissions", body).breadcrumb("Policies", ADDRESS).into()
}

async fn result(ctx: &PageContext<'_>, auth: &[mounts::Mount], path: &str) -> Html {
    let named = ctx.query.text("operation");
    let (_, operation, needed) = OPERATIONS.iter().find(|(value, ..)| *value == named).unwrap_or(&OPERATIONS[0]);
    let tested = async {
        let caller = Caller::read(ctx, auth, ctx.query.text("of"), ctx.query.text("name").trim()).await?;
        let texts = caller.policy_texts(ctx).await?;
        let decision = ctx.node.explain(&texts, caller.entity.as_ref(), *needed, path)?;
        Ok::<_, String>((caller, texts, decision))
    };
    let (caller, texts, decision) = match tested.await {
        Ok(tested) => tested,
        Err(error) => return parts::notice(StatusStyle::Bad, html! { strong { "No result: " } (error) }),
    };
    let engines = mounts::all(ctx, false).await.unwrap_or_default();
    let holders = who_can::section(ctx, operation, path).await;
    let missing: Vec<&String> = caller.policies.iter().filter(|name| !texts.iter().any(|(known, _)| known == *name)).collect();
    html! {
        @if let Some(better) = policy_hints::reachable(path, &engines) {
            @let query = [(TEST, "yes"), ("of", ctx.query.text("of")), ("name", ctx.query.text("name")), ("path", &better), ("operation", operation)];
            (parts::notice(StatusStyle::Busy, html! { "This engine is KV version 2: its secrets are below data/. " a href=(url(ADDRESS, &query)) { "Test " (better) } }))
        }
        (verdict(&caller.name, operation, path, &decision))
        section.card {
            (parts::facts(&[
                ("Rule", html! { @if decision.rule.is_empty() { span.faint { "none" } } @else { code { (decision.rule) } } }),
                ("Capabilities", html! { (if decision.capabilities.is_empty() { "–".to_owned() } else { decision.capabilities.join(", ") }) }),
                ("In the policies", links(&decision.policies)),
                ("All policies", links(&caller.policies)),
            ]))
            @if decision.is_conditional { p.help { "The rule also limits request fields or response wrapping, or demands approvals. The test ignores these conditions." } }
            @for name in &missing { p.help { "The policy " strong { (name) } " does not exist and allows nothing." } }
            @for text in &caller.notes { p.help { (text) } }
        }
        (holders)
    }
}

fn links(names: &[String]) -> Html {
    html! { @if names.is_empty() { span.faint { "–" } } ul.values { @for name in names { li { (link(name)) } } } }
}

/// Renders the decision as one sentence.
fn verdict(name: &str, operation: &str, path: &str, decision: &PolicyDecision) -> Html {
    let lacks_sudo = decision.is_allowed && sudo::requires_sudo(path) && !decision.is_sudo;
    let is_allowed = decision.is_allowed && !lacks_sudo;
    let reason = match decision {
        _ if lacks_sudo => "The path also requires the capability sudo.",
        PolicyDecision { is_allowed: true, .. } => "",
        PolicyDecision { rule, .. } if rule.is_empty() => "No rule matches the path.",
        _ => "The rule that decides does not allow the operation.",
    };
    parts::notice(
        if is_allowed { StatusStyle::Good } else { StatusStyle::Bad },
        html! {
            strong { (if is_allowed { "Allowed" } else { "Denied" }) } ": " (name) (if is_allowed { " may " } else { " may not " }) (operation) " " code { (path) } ". " (reason)
        },
    )
}

/// Renders a button that opens the test for a caller.
pub fn button(of: &str, name: &str) -> Html {
    parts::button(&url(ADDRESS, &[(TEST, "yes"), ("of", of), ("name", name)]), "Test permissions")
}

/// Renders the button that lists who may read `path`.
pub fn readers_button(path: &str) -> Html {
    parts::button(&url(ADDRESS, &[(TEST, "yes"), ("path", path), ("operation", "read")]), "Who can read this?")
}
