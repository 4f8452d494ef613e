//! Forms for the settings that all sites share.

use serde_json::Value;

use super::{choices, post};
use crate::action_form::ActionForm;
use crate::input::Input;
use crate::input::InputKind::{self, Duration, Flag, Line, Number};
use crate::page_context::{NavSection, PageContext};
use crate::screens::replication::sites::{ADDRESS, CONFIG, SCHEDULES};

/// Finds a form by its id.
pub async fn find(id: &str, ctx: &PageContext<'_>) -> Option<ActionForm> {
    match id {
        "set-settings" => Some(settings(ctx).await),
        "schedule-snapshots" => Some(schedule()),
        _ => None,
    }
}

async fn settings(ctx: &PageContext<'_>) -> ActionForm {
    // Without permission to read them, all fields begin empty, and only chosen values are sent.
    let stored = Value::Object(ctx.data(CONFIG).await.unwrap_or_default());
    let input = |name: &'static str, label: &'static str, kind: InputKind| {
        let text = Input::text_of(&kind, &stored[name]);
        Input::new(name, label, kind).stored(text)
    };
    let levels = [("", "unchanged"), ("async", "async"), ("sync", "sync"), ("sync-strict", "sync-strict")];
    let inputs = vec![
        input("durability", "Durability", choices(&levels[usize::from(stored["durability"].is_string())..]))
            .help("At sync, a write waits for a second site if one is in sync. At sync-strict, it is refused otherwise."),
        input("auto_failover", "Automatic failover", Flag)
            .help("The sites replace a lost primary by themselves. Needs three sites, or two and a witness."),
        input("portable", "Portable tokens", Flag).help("New tokens, leases and certificates outlive their site."),
    ];
    post(NavSection::Sites, "Settings of the set", CONFIG, "Save for all sites", ("All sites", ADDRESS), inputs)
        .done("The settings of the set are saved.")
        .quiet()
        .with_dry_run()
}

fn schedule() -> ActionForm {
    let inputs = vec![
        Input::new("name", "Name", Line).in_path().help("A schedule with this name is replaced."),
        Input::new("interval", "Interval", Duration).required().value("1h"),
        Input::new("retain", "Snapshots to retain", Number).value("24"),
        Input::new("storage_type", "Destination", choices(&[("local", "Folder on the nodes"), ("aws-s3", "S3 bucket")])).required(),
        Input::new("path_prefix", "Folder or prefix", Line).help("Absolute path of a folder on all nodes, or the prefix of object keys."),
        Input::new("local_max_space", "Most bytes in the folder", Number).help("Required for a folder."),
        Input::new("aws_s3_bucket", "Bucket", Line)
            .help("Required for S3. Each site uses its own credentials, by default the server's identity."),
        Input::new("aws_s3_region", "Region", Line).help("Required for S3."),
        Input::new("aws_s3_endpoint", "Endpoint", Line).rare().help("Host or URL of S3-compatible storage outside of AWS."),
        Input::new("aws_s3_force_path_style", "Bucket in the path", Flag).rare(),
    ];
    post(NavSection::Sites, "Schedule snapshots", SCHEDULES, "Save", ("All sites", ADDRESS), inputs)
        .at(":name")
        .about("The primary saves and verifies the snapshots. After a failover, its successor continues.")
        .done("The schedule {name} is saved.")
        .quiet()
}
