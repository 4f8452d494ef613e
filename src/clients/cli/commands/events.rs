//! `events subscribe`: prints events of a server, which it sends over a WebSocket.

use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::event_stream::EventStream;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;

pub const COMMANDS: &[Command] = &[Command {
    name: "events subscribe",
    summary: "Print events about secrets and leases until interrupted",
    arguments: "TYPE",
    examples: &["events subscribe kv-v2/data-write", "events subscribe 'kv*'"],
    flags: &[
        Flag::list("namespaces", "Pattern of further namespaces whose events to print, below the current one. Repeatable."),
        Flag::text("filter", "Print only events that match an expression, such as data_path == \"kv/data/a\"."),
    ],
    prints: OutputKind::Text,
    run: subscribe,
}];

fn subscribe(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let mut call =
        ApiCall::get(format!("sys/events/subscribe/{}", run.path(0))).with("json", "true").with_some("filter", run.text("filter"));
    for namespace in run.parsed.list("namespaces") {
        call = call.with("namespaces", namespace.trim().trim_matches('/'));
    }
    let opened = EventStream::open(&run.client()?, &call);
    let (mut events, _close_guard) = opened.map_err(|error| Failure::remote(format!("Error subscribing to events: {error}")))?;
    while run.stdout.is_open()
        && let Some(event) = events.next_event().map_err(|error| Failure::remote(format!("Error reading events: {error}")))?
    {
        run.print(&event);
    }
    Ok(Ending::Complete)
}
