//! Forms for the settings that all sites share.

use serde_json::Value;

use super::{choices, post};
use crate::action_form::ActionForm;
use crate::input::Input;
use crate::input::InputKind::{self, Flag};
use crate::page_context::{NavSection, PageContext};
use crate::screens::replication::sites::{ADDRESS, CONFIG};
use crate::screens::schedules;

/// Finds a form by its id.
pub async fn find(id: &str, ctx: &PageContext<'_>) -> Option<ActionForm> {
    match id {
        "set-settings" => Some(settings(ctx).await),
        _ => schedules::form(id, ctx).await,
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
