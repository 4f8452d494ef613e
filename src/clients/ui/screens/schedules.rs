//! Schedules of automated snapshots: their settings, results and saved snapshots, and the forms that change them.

use maud::{Html, html};
use serde_json::Value;

use super::actions::{choices, post};
use crate::action_form::ActionForm;
use crate::browser::url;
use crate::call::ApiCall;
use crate::conflict;
use crate::input::InputKind::{Bytes, Duration, Flag, Line, Number, Secret};
use crate::input::{Input, InputKind};
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

pub const ADDRESS: &str = "/ui/cluster/schedules";
const API: &str = "sys/storage/raft/snapshot-auto/";
/// Folder of the schedules that follow the primary.
const OF_SET: &str = "set-config";
const OF_SITE: &str = "config";

/// Shows all schedules of this site and of its set.
///
/// # Errors
/// If they can't be listed.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let mut cards = Vec::new();
    for owner in [OF_SET, OF_SITE] {
        for name in ctx.names(&ApiCall::list(format!("{API}{owner}"))).await? {
            cards.push(card(ctx, owner, &name).await);
        }
    }
    let body = html! {
        @if cards.is_empty() { (parts::empty("No schedules yet", "A schedule saves a snapshot at an interval, and verifies it.", None)) }
        @for card in cards { (card) }
    };
    let screen = Screen::new(NavSection::Status, "Automated snapshots", parts::live(ADDRESS, 10, body));
    Ok(screen.breadcrumb("Server", "/ui/cluster").actions(parts::main_button("/ui/do/schedule-snapshots", "Schedule snapshots")).into())
}

async fn card(ctx: &PageContext<'_>, owner: &str, name: &str) -> Html {
    let read = async |folder: &str| ctx.data(&format!("{API}{folder}/{name}")).await.map(Value::Object);
    let (config, status, saved) = futures::join!(read(owner), read("status"), read("saved"));
    let (config, status) = (config.unwrap_or_default(), status.unwrap_or_default());
    let text = |values: &Value, field: &str| values[field].as_str().unwrap_or_default().to_owned();
    let is_bucket = config["storage_type"] == "aws-s3";
    let bucket = if is_bucket { format!("s3://{}/", text(&config, "aws_s3_bucket")) } else { String::new() };
    let time = |field: &str| html! { @if text(&status, field).is_empty() { "none" } @else { (parts::moment(&text(&status, field))) } };
    let facts = [
        ("Saved by", html! { @if owner == OF_SET { "the primary" } @else { "this site" } }),
        ("Interval", html! { (Input::text_of(&Duration, &config["interval"])) }),
        ("Retained snapshots", html! { (config["retain"]) }),
        ("Destination", html! { (bucket) (text(&config, "path_prefix")) }),
        ("Newest verified here", time("last_verified_start")),
        ("Next at this site", time("next_snapshot_start")),
    ];
    let files = saved.iter().flat_map(|saved| saved["snapshots"].as_array()).flatten().rev();
    let size = |file: &Value| match file["bytes"].as_u64().unwrap_or_default() {
        bytes @ ..1_000_000 => format!("{} kB", bytes.div_ceil(1000)),
        bytes => format!("{} MB", bytes.div_ceil(1_000_000)),
    };
    let rows = Vec::from_iter(files.map(|file| vec![html! { code { (text(file, "name")) } }, html! { (size(file)) }]));
    let to = |form: &str| url(&format!("/ui/do/{form}"), &[("name", name), ("owner", owner)]);
    let content = html! {
        @for error in ["last_snapshot_error", "last_verify_error"].map(|field| text(&status, field)).iter().filter(|error| !error.is_empty()) {
            (parts::notice(StatusStyle::Bad, html! { (error) }))
        }
        (parts::facts(&facts))
        @match &saved {
            Err(error) => p.help { "The saved snapshots can't be listed: " (error.text()) "." },
            Ok(_) if rows.is_empty() => p.help { "The active node of this site finds no saved snapshot." },
            Ok(_) => (parts::table(&format!("Saved snapshots of {name}"), &["File", "Size"], &rows)),
        }
        div.actions {
            (parts::button(&to("change-schedule"), &format!("Change {name}")))
            @if is_bucket && owner == OF_SET { (parts::button(&to("schedule-credentials"), "Credentials of this site")) }
            (parts::danger_button(&to("delete-schedule"), &format!("Delete {name}")))
        }
    };
    parts::card(name, content)
}

/// Finds a form by its id.
pub async fn form(id: &str, ctx: &PageContext<'_>) -> Option<ActionForm> {
    let (name, owner) = (ctx.query.text("name"), if ctx.query.text("owner") == OF_SITE { OF_SITE } else { OF_SET });
    let form = |title: &str, folder: &str, button: &str, name: Input, inputs: Vec<Input>| {
        let inputs = [vec![name], inputs].concat();
        post(NavSection::Status, title, &format!("{API}{folder}/"), button, ("Automated snapshots", ADDRESS), inputs).at(":name").quiet()
    };
    let name_input = Input::new("name", "Name", Line).in_path();
    let saved = "The schedule {name} is saved.";
    Some(match id {
        "schedule-snapshots" => {
            let inputs =
                [vec![conflict::input(conflict::ABSENT)], settings(&serde_json::json!({ "interval": "1h", "retain": 24 }))].concat();
            form("Schedule snapshots", OF_SET, "Save", name_input, inputs)
                .about("The primary saves and verifies the snapshots. For a bucket, each site then needs its credentials.")
                .done(saved)
        }
        "change-schedule" => {
            let present = ctx.tagged(&ApiCall::read(format!("{API}{owner}/{name}"))).await;
            let mut inputs = [vec![present.input()], settings(&Value::Object(present.data.unwrap_or_default()))].concat();
            inputs.extend(credentials().into_iter().filter(|_| owner == OF_SITE).map(Input::rare));
            form(&format!("Change {name}"), owner, "Save", name_input.fixed(), inputs).done(saved)
        }
        "schedule-credentials" => {
            form(&format!("Credentials of this site: {name}"), "credentials", "Save", name_input.fixed(), credentials())
                .about("Each site has its own key for the bucket. Without one, it uses the identity of its servers.")
                .done("The credentials of this site for {name} are saved.")
        }
        "delete-schedule" => form(&format!("Delete {name}"), owner, "Delete", name_input, Vec::new())
            .about("No further snapshots are saved. The saved ones stay.")
            .done("The schedule {name} is deleted.")
            .deletes(name),
        _ => return None,
    })
}

fn settings(stored: &Value) -> Vec<Input> {
    let input = |name: &'static str, label: &'static str, kind: InputKind| {
        let text = if stored[name] == 0 { String::new() } else { Input::text_of(&kind, &stored[name]) };
        if stored["storage_type"].is_null() {
            Input::new(name, label, kind).value(text)
        } else {
            Input::new(name, label, kind).stored(text)
        }
    };
    vec![
        input("interval", "Interval", Duration).required(),
        input("retain", "Snapshots to retain", Number),
        input("storage_type", "Destination", choices(&[("local", "Folder on the nodes"), ("aws-s3", "S3 bucket")])).required(),
        input("path_prefix", "Folder or prefix", Line).help("Absolute path of a folder on all nodes, or the prefix of object keys."),
        input("local_max_space", "Space in the folder", Bytes).help("Required for a folder. For example 10 GiB."),
        input("aws_s3_bucket", "Bucket", Line).help("Required for S3."),
        input("aws_s3_region", "Region", Line).help("Required for S3."),
        input("aws_s3_endpoint", "Endpoint", Line).rare().help("Host or URL of S3-compatible storage outside of AWS."),
        input("aws_s3_force_path_style", "Bucket in the path", Flag).rare(),
    ]
}

fn credentials() -> Vec<Input> {
    vec![Input::new("aws_access_key_id", "Access key ID", Line), Input::new("aws_secret_access_key", "Secret access key", Secret)]
}
