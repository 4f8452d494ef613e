//! Snapshot restore: streams the file to the API without buffering it.

use maud::html;

use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

const SNAPSHOT: &str = "sys/storage/raft/snapshot";

/// Shows the form, or the API's response to the file.
///
/// # Errors
/// If the API cannot report the active node.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let mut call = ApiCall::write(SNAPSHOT, serde_json::Value::Null);
    if ctx.is_sent() {
        // The API restores a snapshot of another cluster only with `force`.
        if ctx.query.has("force") {
            call.path.push_str("-force");
        }
        return Ok(ScreenOutcome::OfApi(call));
    }
    let leader = ctx.call_api(&ApiCall::read("sys/leader")).await?;
    let active = leader["leader_address"].as_str().unwrap_or_default().trim_end_matches('/');
    let body = html! {
        section.card.form {
            p.lead { "The snapshot replaces all secrets, users and policies of the cluster. What was revoked since stays revoked. The present state is saved on the active node first." }
            @if ctx.node.is_secondary() {
                (parts::notice(StatusStyle::Busy, html! { "This site is a secondary. Restore the snapshot at its primary, from which all sites receive it. " a href="/ui/replication/sites" { "Show all sites" } "." }))
            } @else if leader["is_self"] != true {
                (parts::notice(StatusStyle::Busy, html! { "Only the active node can restore a snapshot. " a href=(format!("{active}/ui/cluster/restore")) { "Open the active node" } "." }))
            } @else {
                form method="post" data-upload {
                    div.field {
                        label for="snapshot" { "Snapshot" }
                        input type="file" id="snapshot" name="snapshot" required;
                        p.help { "A file from \"Download a snapshot\"." }
                    }
                    label.check { input type="checkbox" name="force" value="yes"; " The snapshot belongs to another cluster. The restore then seals all nodes, and that cluster's key shares unseal them." }
                    p role="status" data-upload-message {}
                    div.actions {
                        button.button.danger type="submit" disabled data-with-script data-sure="This replaces all data of the cluster. Restore the snapshot?" { "Restore" }
                        a.button href="/ui/cluster" { "Cancel" }
                    }
                    noscript { p.help { "Uploading a file requires scripts, which your browser has disabled. Use: " code { "coffer operator raft snapshot restore FILE" } " does the same." } }
                }
            }
        }
    };
    Ok(Screen::new(NavSection::Status, "Restore a snapshot", body).breadcrumb("Server", "/ui/cluster").into())
}
