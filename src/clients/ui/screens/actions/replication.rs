//! Forms that change the site's replication role. Changes that cannot be undone show a preview first.

use super::{choices, post};
use crate::action_form::ActionForm;
use crate::input::Input;
use crate::input::InputKind::{Duration, Flag, Line, Secret};
use crate::page_context::{NavSection, PageContext};
use crate::screens::replication::{DR, ReplicationStatus, kind_name, sites, takes_dr_token};

/// Field of the token that authorizes calls on a DR secondary.
const DR_TOKEN: &str = "dr_operation_token";

/// Finds a form by its id. The prefix `dr-` selects DR replication.
pub fn find(id: &str) -> Option<ActionForm> {
    let (id, is_dr) = id.strip_prefix(DR).map_or((id, false), |id| (id, true));
    let kind = if is_dr { "dr" } else { "performance" };
    let named = |text: &str| text.replace("{kind}", kind_name(is_dr));
    let form = |[title, done]: [&str; 2], path: &str, button, mut inputs: Vec<Input>| {
        if is_dr && takes_dr_token(id) {
            let help = "From generate-root -dr-token, or a batch or root token of the primary.";
            inputs.insert(0, Input::new(DR_TOKEN, "DR operation token", Secret).required().help(help));
        }
        let base = format!("sys/replication/{kind}/{path}");
        post(NavSection::Sites, &named(title), &base, button, ("Replication", "/ui/replication"), inputs).done(&named(done))
    };
    let about = |performance: &'static str, dr: &'static str| if is_dr { dr } else { performance };
    let address = || {
        Input::new("primary_cluster_addr", "Primary cluster address", Line)
            .rare()
            .help("Required if secondaries cannot use the address that the nodes announce. Example: https://HOST:8201.")
    };
    let to_primary = || {
        vec![
            Input::new("token", "Activation token", Secret)
                .required()
                .help(named("Created on the primary: Sites, Manage this site, Add a {kind} secondary.")),
            Input::new("primary_api_addr", "Primary API address", Line)
                .rare()
                .help("Required if this site cannot use the address in the token."),
            Input::new("ca_file", "CA file", Line)
                .rare()
                .help("File on this server. Required if the server does not trust the issuer of the primary's certificate."),
        ]
    };
    Some(match id {
        "enable-primary" => {
            form(["Make this site a {kind} primary", "This site is a {kind} primary now."], "primary/enable", "Enable", vec![address()])
                .about(about(
                    "Secondaries can then replicate its shared data. Its clients are not affected.",
                    "DR secondaries can then copy all its data. Its clients are not affected.",
                ))
                .with_dry_run()
        }
        "add-secondary" => form(
            ["Add a {kind} secondary", ""],
            "primary/secondary-token",
            "Create the activation token",
            vec![
                Input::new("id", "Secondary ID", Line).required().help("Name of the secondary, such as eu-west."),
                Input::new("ttl", "The token is valid for", Duration).value("30m"),
            ],
        )
        .about("Creates a one-time token that activates the other site.")
        .next(about(
            "Enter the token in the other site's web interface: Status, Performance, Become a performance secondary.",
            "Enter the token in the other site's web interface: Status, Disaster recovery, Become a DR secondary.",
        )),
        "revoke-secondary" => form(
            ["Revoke a {kind} secondary", "The {kind} secondary {id} is revoked."],
            "primary/revoke-secondary",
            "Revoke",
            vec![
                Input::new("id", "Secondary ID", Line).required(),
                Input::new("force", "Force", Flag)
                    .rare()
                    .help("At sync-strict, required for the last secondary, and for one that does not respond."),
            ],
        )
        .about("Disconnects the secondary immediately. The secondary keeps its data but receives no updates.")
        .danger()
        .with_dry_run(),
        "activate-secondary" => {
            let mut inputs = to_primary();
            inputs.push(Input::new("skip_snapshot", "Don't save a snapshot of the current data", Flag).rare());
            form(["Become a {kind} secondary", "This site is a {kind} secondary now."], "secondary/enable", "Wipe this site and follow the primary", inputs)
                .about("Replaces all data of this site with the primary's: secrets, users, tokens, policies. The next page lists what is deleted, and checks the connection to the primary. Nothing is changed before you confirm.")
                .danger()
                .with_dry_run()
        }
        "update-primary" => form(
            ["Follow another {kind} primary", "This site has a new {kind} primary."],
            "secondary/update-primary",
            "Follow this primary",
            to_primary(),
        )
        .danger()
        .with_dry_run(),
        "switchover" => form(
            ["Switch over to a {kind} secondary", "{to} is the {kind} primary now."],
            "switchover",
            "Switch over",
            vec![Input::new("to", "New primary", Line).required()],
        )
        .about(about(
            "Clients keep writing: the primary holds their writes for a moment, and then becomes a secondary. No write is lost.",
            "No write is lost. Clients of the present primary then need the address of the new one.",
        ))
        .outcome("Switch over from {from} to {primary}?")
        .quiet()
        .with_dry_run(),
        "demote" => {
            form(["Demote this {kind} primary", "This site is demoted to a {kind} secondary."], "primary/demote", "Demote", Vec::new())
                .about(&named("This site becomes a {kind} secondary without a primary. It keeps its data."))
                .danger()
                .with_dry_run()
        }
        "promote" => {
            let force = Input::new("force", "Force", Flag).rare().help("Promotes although writes may be lost. The preview names them.");
            form(
                ["Promote this {kind} secondary", "This site is the {kind} primary now."],
                "secondary/promote",
                "Promote",
                vec![address(), force],
            )
            .danger()
            .with_dry_run()
        }
        "disable-primary" => {
            form(["Disable {kind} replication", "This site has left {kind} replication."], "primary/disable", "Disable", Vec::new())
                .about(&named("This site stops sending data to {kind} secondaries. It keeps its data."))
                .danger()
                .with_dry_run()
        }
        "disable-secondary" => {
            form(["Disable {kind} replication", "This site has left {kind} replication."], "secondary/disable", "Disable", Vec::new())
                .danger()
                .with_dry_run()
        }
        "recover" if !is_dr => post(
            NavSection::Sites,
            "Reconnect the links",
            "sys/replication/recover",
            "Reconnect",
            ("Replication", "/ui/replication"),
            Vec::new(),
        )
        .done("The links are reconnecting."),
        "check" if !is_dr => post(
            NavSection::Sites,
            "Check the copy",
            "sys/replication/merkle-check",
            "Check",
            ("Replication", "/ui/replication"),
            Vec::new(),
        )
        .about("Compares the stored hashes with the rows. Changes nothing."),
        _ => return None,
    })
}

/// Adds the current state to a form: the primary that a promotion replaces, and the sites that a switchover can choose.
pub async fn complete(id: &str, mut form: ActionForm, ctx: &PageContext<'_>) -> ActionForm {
    let (bare, kind) = id.strip_prefix(DR).map_or((id, ""), |id| (id, "dr"));
    if bare == "promote" {
        form.about = replaced_primary(&ReplicationStatus::of_type(ctx, kind == "dr").await);
    }
    if id == "add-secondary" && ctx.is_sent() && ctx.form.text("id") == ReplicationStatus::read(ctx).await.site_name(ctx.cluster()) {
        "This is the name of the primary itself. Give the secondary another one.".clone_into(&mut form.objection);
    }
    if bare == "switchover" {
        let replication = ReplicationStatus::of_type(ctx, kind == "dr").await;
        let own = replication.is_secondary().then(|| replication.text("site_id"));
        let targets: Vec<_> = own.into_iter().chain(replication.members()).map(|id| (id, id)).collect();
        if let Some(input) = form.inputs.first_mut().filter(|_| !targets.is_empty()) {
            input.kind = choices(&targets);
        }
        form.way = vec![("All sites".to_owned(), sites::ADDRESS.to_owned())];
    }
    form
}

/// Describes the effect of a promotion on the current primary.
fn replaced_primary(replication: &ReplicationStatus) -> String {
    let Some(primary) = replication.primary() else { return String::new() };
    let name = if primary.api_addr.is_empty() { replication.text("primary_cluster_addr") } else { &primary.api_addr };
    match (primary.is_connected, primary.is_demoted) {
        (true, true) => format!("The primary {name} is demoted and waits for this promotion."),
        (true, false) => format!(
            "The primary {name} is healthy. This promotion stops it: it accepts no more writes, and its clients fail until it follows this site."
        ),
        (false, _) => format!(
            "The primary {name} is unreachable. If it still runs, it accepts writes that this site lacks, until both are connected again."
        ),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::page_context::data_of;

    #[test]
    fn a_promotion_names_the_primary_that_it_stops() {
        let about = |connection: &str, is_demoted: bool| {
            let primary = json!({ "api_address": "https://main:8200", "demoted": is_demoted });
            let status = json!({ "mode": "secondary", "state": "stream-wals", "connection_state": connection, "primaries": [primary] });
            replaced_primary(&ReplicationStatus(data_of(json!({ "data": status }))))
        };
        assert!(about("ready", false).starts_with("The primary https://main:8200 is healthy. This promotion stops it"));
        assert!(about("ready", true).contains("waits for this promotion"));
        assert!(about("connecting", false).contains("is unreachable"));
    }

    #[test]
    fn forms_on_a_dr_secondary_take_a_dr_token() {
        for (id, path, has_token) in [
            ("promote", "sys/replication/performance/secondary/promote", false),
            ("dr-promote", "sys/replication/dr/secondary/promote", true),
            ("dr-demote", "sys/replication/dr/primary/demote", false),
        ] {
            let form = find(id).unwrap();
            assert_eq!((form.base.as_str(), form.inputs.iter().any(|input| input.name == DR_TOKEN)), (path, has_token));
        }
        assert!(find("dr-recover").is_none());
    }
}
