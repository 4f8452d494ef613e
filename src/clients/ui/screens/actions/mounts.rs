//! Forms that enable, configure and disable secrets engines and auth methods.

use maud::html;
use serde_json::Value;

use super::{choices, post};
use crate::action_form::ActionForm;
use crate::browser::url;
use crate::call::ApiCall;
use crate::input::Input;
use crate::input::InputKind::{self, Duration, Flag, Line};
use crate::page_context::{NavSection, PageContext, Screen};
use coffer_sdk::task_page::TaskPage;

/// Kind of engine in the list of kinds to enable.
struct MountKind {
    name: String,
    title: String,
    about: &'static str,
}

/// Kinds without a task page, with their titles and descriptions.
const WITHOUT_PAGE: &[(&str, &str, &str)] = &[
    ("kv-v2", "KV version 2", "Secrets with versions: passwords, API keys and settings."),
    ("kv", "KV version 1", "Secrets without versions."),
    ("ldap", "LDAP", "Passwords of directory accounts, rotated or on demand."),
    ("kubernetes", "Kubernetes", "Tokens of service accounts, on demand."),
    ("rabbitmq", "RabbitMQ", "Users on demand."),
    ("consul", "Consul", "ACL tokens on demand."),
    ("nomad", "Nomad", "ACL tokens on demand."),
    ("cert", "TLS certificates", "Clients with a certificate."),
    ("github", "GitHub", "Members of a GitHub organization."),
    ("okta", "Okta", "Users of an Okta organization."),
    ("radius", "RADIUS", "Users of a RADIUS server."),
    ("kerberos", "Kerberos", "Users with a Kerberos ticket, and their groups in LDAP."),
    ("jwt", "JWT", "Programs with a signed token, such as CI jobs."),
    ("aws", "AWS", "EC2 instances and IAM roles."),
    ("azure", "Azure", "Managed identities."),
    ("gcp", "Google Cloud", "Service accounts and instances."),
];

/// Returns the kinds that users can mount, the most common first.
async fn kinds(ctx: &PageContext<'_>, is_auth: bool) -> Vec<MountKind> {
    let catalog = Value::from(ctx.data("sys/plugins/catalog").await.unwrap_or_default());
    let kinds = ctx.node.kinds();
    let kinds = kinds.iter().filter(|kind| kind.is_auth == is_auth && kind.is_mountable);
    let described = |name: &'static str, page: Option<&TaskPage>| {
        let known = WITHOUT_PAGE.iter().find(|(other, _, _)| *other == name);
        let (title, about) =
            page.map(|page| (page.title, page.about)).or(known.map(|(_, title, about)| (*title, *about))).unwrap_or((name, ""));
        MountKind { name: name.to_owned(), title: title.to_owned(), about }
    };
    let mut all: Vec<_> = kinds
        .flat_map(|kind| if kind.name == "kv" { vec![("kv-v2", None), ("kv", None)] } else { vec![(kind.name, kind.page)] })
        .map(|(name, page)| described(name, page))
        .collect();
    for name in catalog[if is_auth { "auth" } else { "secret" }].as_array().into_iter().flatten().filter_map(Value::as_str) {
        if all.iter().all(|kind| kind.name != name) {
            all.push(MountKind { name: name.to_owned(), title: name.to_owned(), about: "External plugin." });
        }
    }
    let usual = ["kv-v2", "pki", "database", "userpass", "oidc", "approle"];
    all.sort_by_key(|kind| (usual.iter().position(|name| *name == kind.name).unwrap_or(usual.len()), kind.title.to_lowercase()));
    all
}

/// Returns the path that clients expect for a kind.
fn default_path(kind: &str) -> &str {
    match kind {
        "kv-v2" | "kv" => "secret",
        kind => kind,
    }
}

/// Renders the kinds to choose from.
pub async fn choice(ctx: &PageContext<'_>, is_auth: bool) -> Screen {
    let (area, back, title, id) = if is_auth {
        (NavSection::Access, ("Access", "/ui/access/"), "Enable an auth method", "enable-auth")
    } else {
        (NavSection::Secrets, ("Secrets engines", "/ui/secrets/"), "Enable a secrets engine", "enable-mounts")
    };
    let kinds = kinds(ctx, is_auth).await;
    let body = html! {
        ul.tiles { @for kind in kinds {
            li { a href=(url(&format!("/ui/do/{id}"), &[("type", &kind.name)])) { strong { (kind.title) } span { (kind.about) } } }
        } }
    };
    Screen::new(area, title, body).breadcrumb(back.0, back.1)
}

/// Finds the form for the action `what`.
pub async fn find(what: &str, is_auth: bool, ctx: &PageContext<'_>) -> Option<ActionForm> {
    let (area, base, back, one) = if is_auth {
        (NavSection::Access, "sys/auth/", ("Access", "/ui/access/"), "auth method")
    } else {
        (NavSection::Secrets, "sys/mounts/", ("Secrets engines", "/ui/secrets/"), "secrets engine")
    };
    let path = Input::new("path", "Path", Line).in_path();
    let name = ctx.query.text("path").to_owned();
    Some(match what {
        "enable" => {
            let kinds = kinds(ctx, is_auth).await;
            let kinds: Vec<_> = kinds.iter().map(|kind| (kind.name.as_str(), kind.title.as_str())).collect();
            let inputs = vec![
                Input::new("type", "Type", choices(&kinds)).required(),
                path.value(default_path(ctx.query.text("type"))).help("Path of the mount, such as the name of your team."),
                Input::new("description", "Description", Line),
                Input::new("local", "Local to this site", Flag).rare().help("The mount is not replicated to other sites."),
                Input::new("plugin_version", "Version of an external plugin", Line).rare(),
                Input::new("config.default_lease_ttl", "Default lease TTL", Duration).rare(),
                Input::new("config.max_lease_ttl", "Maximum lease TTL", Duration).rare(),
            ];
            let form = post(area, &format!("Enable {} {one}", if is_auth { "an" } else { "a" }), base, "Enable", back, inputs)
                .at(":path")
                .done(&format!("The {one} {{path}}/ is enabled."));
            ActionForm { then: if is_auth { "/ui/access/:path" } else { "/ui/secrets/:path" }, ..form }
        }
        "tune" => {
            let present = ctx.tagged(&ApiCall::read(format!("{base}{name}/tune"))).await;
            let stored = present.data.clone().unwrap_or_default();
            let input = |name: &'static str, label: &'static str, kind: InputKind| {
                let text = Input::text_of(&kind, stored.get(name).unwrap_or(&Value::Null));
                Input::new(name, label, kind).stored(text)
            };
            let visibility = choices(&[("", "hidden"), ("unauth", "to anyone"), ("hidden", "hidden from everybody")]);
            let inputs = vec![
                path.stored(name.clone()).fixed(),
                present.input(),
                input("description", "Description", Line),
                input("default_lease_ttl", "Default lease TTL", Duration).help("In seconds, or a duration such as 12h."),
                input("max_lease_ttl", "Maximum lease TTL", Duration),
                input("deletion_protection", "Deletion protection", Flag).help("The mount can't be disabled. Turning this off needs sudo."),
                input("listing_visibility", "Listed on the sign-in page", visibility).rare(),
            ];
            post(area, &format!("Configure {name}/"), base, "Save", back, inputs)
                .at(":path/tune")
                .done("The settings of {path}/ are saved.")
        }
        "disable" => post(area, &format!("Disable {name}/"), base, "Disable", back, vec![path])
            .at(":path")
            .about(if is_auth {
                "Revokes all tokens that it issued, and deletes its users and roles."
            } else {
                "Deletes all of its data and revokes all of its leases."
            })
            .done(&format!("The {one} {{path}}/ is disabled."))
            .deletes(&name),
        _ => return None,
    })
}
