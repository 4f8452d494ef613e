//! Preview and result of an undo.

use std::collections::BTreeSet;

use maud::{Markup, html};
use serde_json::{Value, json};

use super::{ADDRESS, CALLS_MAX, Selection, failure, path_of, text};
use crate::call::{ApiCall, ApiError};
use crate::page_context::{NavSection, PageContext, Screen, texts};
use crate::parts::{self, StatusStyle};
use coffer_types::undo::UndoPager;

#[derive(Default)]
struct Report {
    objects: Vec<Value>,
    hidden: u64,
    gaps: BTreeSet<String>,
}

pub(super) async fn show(ctx: &PageContext<'_>) -> Screen {
    let is_preview = !ctx.form.has("confirm");
    let selection = Selection::read(&ctx.form);
    let mut report = Report::default();
    let result = run(ctx, &selection, is_preview, &mut report).await;
    let has_work = report.objects.iter().any(|object| matches!(text(object, "action"), "restored" | "deleted"));
    let body = html! {
        @if let Err(error) = &result { (failure(error)) }
        @for gap in &report.gaps { (parts::notice(StatusStyle::Busy, html! { (gap) })) }
        @if report.hidden > 0 { (parts::notice(StatusStyle::Bad, html! { "Left alone, because you may not read them or they need sudo: " (report.hidden) })) }
        @if is_preview { p.lead { "Nothing is changed yet. Later changes of others are kept." } }
        @if !report.objects.is_empty() { (parts::table("Objects", &["Path", "Result", "Notes"], &report.objects.iter().map(row).collect::<Vec<_>>())) }
        @else if result.is_ok() { (parts::empty("Nothing to undo", "The selected objects have their former state.", None)) }
        form.actions method="post" action=(ADDRESS) {
            (selection.hidden_fields())
            @if result.is_err() { button.button type="submit" { "Preview what is left" } }
            @else if is_preview && has_work { button.button.danger type="submit" name="confirm" value="yes" { "Undo these changes" } }
            (parts::button(ADDRESS, "Back to the history"))
        }
    };
    Screen::new(NavSection::History, if is_preview { "Preview of the undo" } else { "Result of the undo" }, body)
        .breadcrumb("History", ADDRESS)
}

async fn run(ctx: &PageContext<'_>, selection: &Selection, is_preview: bool, report: &mut Report) -> Result<(), ApiError> {
    let mut fields = coffer_types::object(json!(selection.0));
    fields.insert("dry_run".to_owned(), is_preview.into());
    let mut pager = UndoPager::new(fields, false);
    let mut calls = 0;
    // Only the plan is limited, so that no undo stops halfway.
    while calls < CALLS_MAX || !pager.is_planning() {
        let Some((path, fields)) = pager.next_request() else { return Ok(()) };
        let page = ctx.call_api(&ApiCall::write(path, fields.into())).await?["data"].take();
        if pager.record(&page).map_err(|unmatched| ApiError::because(unmatched.to_string()))? {
            report.objects.extend(page["objects"].as_array().into_iter().flatten().cloned());
            report.hidden += page["hidden"].as_u64().unwrap_or(0);
            report.gaps.extend(texts(&page["gaps"]));
        }
        calls += 1;
    }
    Err(ApiError::because("This undo is too large for the web page. Use the command coffer undo."))
}

fn row(object: &Value) -> Vec<Markup> {
    let action = text(object, "action");
    let style = match action {
        "failed" => StatusStyle::Bad,
        _ if object["complete"] == false => StatusStyle::Busy,
        "restored" | "deleted" => StatusStyle::Good,
        _ => StatusStyle::Plain,
    };
    vec![html! { (path_of(object)) }, parts::badge(style, action), html! { (texts(&object["notes"]).join("; ")) }]
}
