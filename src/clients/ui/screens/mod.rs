//! Routing of screens, and their access rules.

mod access;
mod actions;
pub mod approvals;
mod audit;
mod authorize;
mod cluster;
mod engine;
mod first_run;
pub mod health;
pub mod history;
mod identity;
mod jobs;
mod kv;
mod leases;
mod mounts;
mod namespaces;
mod permissions;
mod plugins;
mod policies;
mod policy_hints;
pub mod replication;
mod restore;
mod schedules;
mod secrets;
mod shares;
mod sign_in;
pub mod sync;
mod tasks;
mod tokens;
mod tools;

use super::browser::FormData;
use super::page_context::{PageContext, ScreenError, ScreenOutcome};
use super::{frame, namespace, parts};
use crate::call::{ApiCall, ApiError};

/// Reports whether other sites may submit a form to `path`: identity providers return the result of a login this way. Such a form cannot
/// change anything for the signed-in user.
pub fn takes_from_elsewhere(path: &str) -> bool {
    path.strip_prefix("vault/").and_then(sign_in::mount_of).is_some()
}

/// Returns the namespace of a login, which the sign-in form, the identity provider's response or the path of a provider's sign-in page
/// names instead of the query.
pub fn namespace_of(path: &str, query: &FormData, form: &FormData) -> Option<String> {
    match path {
        "sign-in" if form.has(namespace::PARAMETER) => Some(namespace::complete(form.text(namespace::PARAMETER))),
        _ if takes_from_elsewhere(path) => namespace::in_state(form.get("state").unwrap_or_else(|| query.text("state"))),
        _ => {
            let (namespace, _) = authorize::provider_of(path.strip_prefix("vault/")?)?;
            (!namespace.is_empty()).then(|| namespace.to_owned())
        }
    }
}

/// Redirects without a message.
pub fn go(to: &str) -> ScreenOutcome {
    ScreenOutcome::Redirect { to: to.to_owned(), message: String::new(), cookies: Vec::new() }
}

/// Shows the requested screen, or the step that must come first: initialize the cluster, unseal it, sign in.
///
/// # Errors
/// If the screen does not exist, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let (first, rest) = ctx.path.split_once('/').unwrap_or((&ctx.path, ""));
    let is_sealed = ctx.seal["sealed"] != false;
    let is_initialized = !is_sealed || ctx.seal["initialized"] == true;
    match first {
        "theme" if ctx.is_sent() => return Ok(frame::change_theme(ctx)),
        "keys" if ctx.is_sent() => return Ok(first_run::download(ctx)),
        "init" if !is_initialized => return first_run::init(ctx).await,
        "join" if !is_initialized => return first_run::join(ctx).await,
        "unseal" if is_sealed => return shares::unseal(ctx).await,
        _ if !is_initialized && ctx.seal["t"] == 0 => return Ok(go("/ui/init")),
        _ if is_sealed => return Ok(go("/ui/unseal")),
        // The API returns the replication status without a token. Users cannot sign in during the first synchronization of a secondary.
        "replication" if rest.is_empty() => return replication::show(ctx).await,
        "replication" if rest != "filter" => return replication::below(ctx, rest).await,
        // A DR secondary has no users. These forms take a DR operation token.
        "do" if rest.strip_prefix(replication::DR).is_some_and(replication::takes_dr_token) => return actions::run(rest, ctx).await,
        "sign-in" => return sign_in::show(ctx, rest).await,
        "vault" if sign_in::mount_of(rest).is_some() => return sign_in::come_back(ctx, rest).await,
        _ if ctx.session.is_none() => return sign_in::ask(ctx).await,
        _ => {}
    }
    if first != "sign-out" {
        check_namespace(ctx).await?;
    }
    match first {
        "" | "init" | "join" => Ok(go("/ui/secrets/")),
        "sign-out" if ctx.is_sent() => sign_in::end(ctx).await,
        "download" if ctx.is_sent() => Ok(ScreenOutcome::Raw(parts::download(&ctx.form))),
        "you" => tokens::own(ctx).await,
        "search" => kv::search(ctx).await,
        "secrets" => secrets::show(ctx, rest).await,
        "access" => access::show(ctx, rest).await,
        "approvals" => approvals::show(ctx, rest).await,
        "tokens" => tokens::show(ctx, rest).await,
        "namespaces" => namespaces::show(ctx).await,
        "entities" => identity::show(ctx, &identity::ENTITIES, rest).await,
        "groups" => identity::show(ctx, &identity::GROUPS, rest).await,
        "factors" => identity::factors(ctx).await,
        "replication" => replication::filter::show(ctx).await,
        "leases" => leases::show(ctx, rest).await,
        "history" => history::show(ctx).await,
        "status" => health::show(ctx).await,
        "jobs" => jobs::show(ctx).await,
        "policies" => policies::show(ctx, rest).await,
        "tools" => tools::show(ctx).await,
        "vault" => authorize::show(ctx, rest).await,
        "unseal" => shares::unseal(ctx).await,
        "rekey" | "rekey-recovery-key" => shares::rekey(ctx).await,
        "generate-root" => shares::generate_root(ctx).await,
        "cluster" if rest == "schedules" => schedules::show(ctx).await,
        "cluster" if rest == "restore" => restore::show(ctx).await,
        "cluster" => cluster::show(ctx, rest).await,
        "plugins" => plugins::show(ctx).await,
        "sync" => sync::show(ctx).await,
        "audit" => audit::show(ctx).await,
        "do" if rest == "enable-mounts" && !ctx.query.has("type") => Ok(actions::mounts::choice(ctx, false).await.into()),
        "do" if rest == "enable-auth" && !ctx.query.has("type") => Ok(actions::mounts::choice(ctx, true).await.into()),
        "do" => actions::run(rest, ctx).await,
        _ => Err(ScreenError::NotFound),
    }
}

/// Rejects a namespace that the session can't reach, with the same response whether it exists or not.
async fn check_namespace(ctx: &PageContext<'_>) -> Result<(), ApiError> {
    let is_below_own = ctx.session.as_ref().is_none_or(|session| ctx.namespace.starts_with(&session.namespace));
    if is_below_own || ctx.namespace.is_empty() {
        return Ok(());
    }
    match ctx.call_api(&ApiCall::read("sys/internal/ui/namespaces")).await {
        Err(error) if error.status < 500 => Err(ApiError { status: 403, ..ApiError::because("permission denied") }),
        _ => Ok(()),
    }
}
