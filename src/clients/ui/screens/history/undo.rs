//! Preview and result of an undo. Both describe the responses of the server, and an undo writes only if its plan equals the preview.

use std::collections::{BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};

use maud::{Html, html};
use serde_json::{Value, json};

use super::{ADDRESS, CALLS_MAX, Caller, Selection, failure, path_of, read_page, read_rest, text};
use crate::call::{ApiCall, ApiError};
use crate::page_context::{NavSection, PageContext, Screen, texts};
use crate::parts::{self, StatusStyle};
use coffer_types::Timestamp;
use coffer_types::undo::UndoPager;

/// Form field with the digest of the plan that the user confirms.
const CONFIRM: &str = "confirm";
/// Form field with the choice to undo the changes of several callers.
const EVERYBODY: &str = "everybody";

const TOO_LARGE: &str = "This undo is too large for the web page. Use the command coffer undo.";

/// Stands for changes that the primary has planned, and that this site has not received yet.
const UNKNOWN: Caller<'static> = Caller { name: "an unknown caller", criterion: None };

/// All pages of a plan, or of a result.
#[derive(Default)]
struct Report {
    objects: Vec<Value>,
    hidden: u64,
    gaps: BTreeSet<String>,
}

impl Report {
    /// Sends the next request, and adds its response. Returns `false` after the last one.
    async fn extend(&mut self, ctx: &PageContext<'_>, pager: &mut UndoPager) -> Result<bool, ApiError> {
        let Some((path, fields)) = pager.next_request() else { return Ok(false) };
        let page = ctx.call_api(&ApiCall::write(path, fields.into())).await?["data"].take();
        pager.record(&page).map_err(|unmatched| ApiError::because(unmatched.to_string()))?;
        self.objects.extend(page["objects"].as_array().into_iter().flatten().cloned());
        self.hidden += page["hidden"].as_u64().unwrap_or(0);
        self.gaps.extend(texts(&page["gaps"]));
        Ok(true)
    }

    /// Returns the objects that the undo writes.
    fn written(&self) -> impl Iterator<Item = &Value> {
        self.objects.iter().filter(|object| matches!(text(object, "action"), "restored" | "deleted" | "dependent"))
    }
}

/// The callers of the selected changes, by the path of their object.
struct Authors<'c>(HashMap<&'c str, Vec<Caller<'c>>>);

impl<'c> Authors<'c> {
    /// Omits the changes that an undo doesn't select: those of other undos, and without a path those of the server.
    fn new(changes: &'c [Value], selection: &Selection) -> Self {
        let mut authors: HashMap<_, Vec<Caller<'c>>> = HashMap::new();
        for change in changes.iter().filter(|change| change["undo"] != true) {
            let caller = Caller::of(change);
            if caller != Caller::SERVER || !selection.get("path").is_empty() {
                authors.entry(text(change, "path")).or_default().push(caller);
            }
        }
        Self(authors)
    }

    /// Returns the distinct callers that have changed `objects`.
    fn of<'o>(&self, objects: impl IntoIterator<Item = &'o Value>) -> Vec<Caller<'c>> {
        let mut callers: Vec<Caller<'c>> = Vec::new();
        for object in objects {
            for caller in self.0.get(text(object, "path")).map_or(&[UNKNOWN][..], Vec::as_slice) {
                if !callers.iter().any(|other| other.is(*caller)) {
                    callers.push(*caller);
                }
            }
        }
        callers
    }

    /// Returns a digest of the objects of `plan`, with their actions and callers.
    fn digest(&self, plan: &Report) -> String {
        let mut hasher = DefaultHasher::new();
        for object in &plan.objects {
            (text(object, "path"), text(object, "action"), object["complete"].as_bool(), self.of([object])).hash(&mut hasher);
        }
        format!("{:016x}", hasher.finish())
    }
}

pub(super) async fn show(ctx: &PageContext<'_>) -> Screen {
    let mut selection = Selection::read(&ctx.form);
    // A period that is not over would select changes after the preview. The server ends it at the present.
    if !ctx.form.has(CONFIRM) && Timestamp::parse_rfc3339(selection.get("to")).is_some_and(|to| to > ctx.node.now()) {
        selection = selection.without("to");
    }
    let mut pager = UndoPager::new(coffer_types::object(json!(selection.0)), false);
    let (plan, changes) = match read_plan(ctx, &mut pager, &mut selection).await {
        Ok(planned) => planned,
        Err(error) => {
            let retry = html! { button.button type="submit" { "Preview again" } };
            return preview_screen(html! { (failure(&error)) p.lead { "Nothing was changed." } (form(&selection, html! {}, retry)) });
        }
    };
    let authors = Authors::new(&changes, &selection);
    let refusal = match ctx.form.get(CONFIRM) {
        None => None,
        Some(digest) if digest != authors.digest(&plan) => Some("The plan has changed since your preview. This is the new one."),
        Some(_) if authors.of(plan.written()).len() > 1 && !ctx.form.has(EVERYBODY) => Some("Choose one caller, or tick the box for all."),
        Some(_) => return write(ctx, pager, &selection, &authors).await,
    };
    preview_screen(html! {
        @if let Some(refusal) = refusal { (parts::notice(StatusStyle::Bad, html! { "Nothing was undone. " (refusal) })) }
        (preview(&plan, &selection, &authors))
    })
}

/// Returns the plan and the selected changes, and gives `selection` their exact times. Stops `pager` before its first write.
async fn read_plan(ctx: &PageContext<'_>, pager: &mut UndoPager, selection: &mut Selection) -> Result<(Report, Vec<Value>), ApiError> {
    let mut plan = Report::default();
    let mut calls = 0;
    while pager.is_planning() {
        if calls == CALLS_MAX {
            return Err(ApiError::because(TOO_LARGE));
        }
        plan.extend(ctx, pager).await?;
        calls += 1;
    }
    selection.fix_times(&pager.fields().clone().into());
    let first = read_page(ctx, selection, None).await?;
    let listing = read_rest(ctx, selection, first).await?;
    if listing.next.is_some() { Err(ApiError::because(TOO_LARGE)) } else { Ok((plan, listing.changes)) }
}

fn preview_screen(body: Html) -> Screen {
    Screen::new(NavSection::History, "Preview of the undo", body).breadcrumb("History", ADDRESS)
}

fn preview(plan: &Report, selection: &Selection, authors: &Authors<'_>) -> Html {
    let callers = authors.of(plan.written());
    let choice = html! {
        @if callers.len() > 1 {
            label.check { input type="checkbox" name=(EVERYBODY) value="yes" required; " Take back the changes of all these callers" }
        }
    };
    let confirm = html! {
        @if !callers.is_empty() { button.button.danger type="submit" name=(CONFIRM) value=(authors.digest(plan)) { "Undo these changes" } }
    };
    html! {
        @if !callers.is_empty() { p.lead { "This undo will take back " (subject(plan, &callers)) ". Nothing is changed yet." } }
        @else if !plan.objects.is_empty() { p.lead { "This undo would change nothing." } }
        p.faint { "From " (parts::moment(selection.get("from"))) " to " (parts::moment(selection.get("to"))) "." }
        @if callers.len() > 1 {
            (parts::notice(StatusStyle::Busy, html! { "The selection has changes by " (callers.len()) " callers. Choose one to keep the work of the others." }))
            div.actions { @for caller in &callers { @if let Some(selection) = caller.select(selection) {
                form method="post" action=(ADDRESS) {
                    (selection.hidden_fields())
                    button.button type="submit" { "Preview only " (caller.label(&callers)) }
                }
            } } }
        }
        (details(plan, authors, true))
        (form(selection, choice, confirm))
    }
}

/// Sends the writes of `pager`, and shows their result. Their number has no limit, so that no undo stops halfway.
async fn write(ctx: &PageContext<'_>, mut pager: UndoPager, selection: &Selection, authors: &Authors<'_>) -> Screen {
    let mut result = Report::default();
    let error = loop {
        match result.extend(ctx, &mut pager).await {
            Ok(true) => {}
            end => break end.err(),
        }
    };
    let callers = authors.of(result.written());
    let retry = html! { @if error.is_some() { button.button type="submit" { "Preview what is left" } } };
    let body = html! {
        @if let Some(error) = &error { (failure(error)) }
        @if !callers.is_empty() { p.lead { "The undo has taken back " (subject(&result, &callers)) "." } }
        @if error.is_none() || !result.objects.is_empty() { (details(&result, authors, false)) }
        (form(selection, html! {}, retry))
    };
    Screen::new(NavSection::History, "Result of the undo", body).breadcrumb("History", ADDRESS)
}

/// Renders what an undo takes back: `changes by ann and bob to 3 objects`.
fn subject(report: &Report, callers: &[Caller<'_>]) -> Html {
    html! {
        "changes by "
        @for (at, caller) in callers.iter().enumerate() {
            @if at > 0 { @if at + 1 == callers.len() { " and " } @else { ", " } }
            strong { (caller.label(callers)) }
        }
        " to " (parts::count(report.written().count(), "object"))
    }
}

fn form(selection: &Selection, fields: Html, button: Html) -> Html {
    html! {
        form.stored method="post" action=(ADDRESS) {
            (selection.hidden_fields()) (fields) (button) (parts::button(ADDRESS, "Back to the history"))
        }
    }
}

/// Renders the warnings and the objects of a plan or a result.
fn details(report: &Report, authors: &Authors<'_>, is_plan: bool) -> Html {
    let callers = authors.of(&report.objects);
    let row = |object: &Value| {
        let names: Vec<_> = authors.of([object]).iter().map(|caller| caller.label(&callers)).collect();
        let notes = texts(&object["notes"]).join("; ");
        vec![html! { (path_of(object)) }, html! { (names.join(", ")) }, badge(object, is_plan), html! { (notes) }]
    };
    let headings = ["Path", "Caller", if is_plan { "Plan" } else { "Result" }, "Notes"];
    html! {
        @for gap in &report.gaps { (parts::notice(StatusStyle::Busy, html! { (gap) })) }
        @if report.hidden > 0 { (parts::notice(StatusStyle::Bad, html! { "Objects that stay, because you may not read them or they need sudo: " (report.hidden) })) }
        @if report.objects.is_empty() { (parts::empty("Nothing to undo", "The selected objects that you may read have their former state.", None)) }
        @else { (parts::table("Objects", &headings, &report.objects.iter().map(row).collect::<Vec<_>>())) }
    }
}

/// The API reports a plan in the past tense, as it does a result. Only a result is green.
fn badge(object: &Value, is_plan: bool) -> Html {
    let action = text(object, "action");
    let style = match action {
        "failed" => StatusStyle::Bad,
        _ if object["complete"] == false => StatusStyle::Busy,
        "restored" | "deleted" if !is_plan => StatusStyle::Good,
        _ => StatusStyle::Plain,
    };
    let planned = match action {
        "restored" => "restore",
        "deleted" => "delete",
        "kept" => "keep",
        "dependent" => "try afterwards",
        "failed" => "cannot undo",
        other => other,
    };
    parts::badge(style, if is_plan { planned } else { action })
}
