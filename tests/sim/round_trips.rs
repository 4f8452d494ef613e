//! Gate on round trips between sites: each operation must take as many as the table in the manual shows.

use std::sync::Arc;

use jepsen::operators::round_trips::RoundTrips;
use jepsen::operators::script::Script;

use crate::testbed;
use crate::world::Simulation;

const MANUAL: &str = include_str!("../../docs/concepts/round-trips.md");

/// Reports each count that differs from the manual as a failure.
///
/// # Errors
/// If the sites can't be set up, or a request fails.
pub async fn check(world: &Arc<Simulation>, script: Script) -> Result<(), String> {
    let column = if script.is_strict { 2 } else { 3 };
    for RoundTrips { operation, counts: [primary, secondary] } in jepsen::operators::count_round_trips(testbed::of(world), script).await? {
        let row = MANUAL.lines().find(|line| line.starts_with(&format!("| {operation} |")));
        let documented = row.and_then(|row| row.split('|').nth(column)).unwrap_or_default().trim();
        let counted = format!("{primary} / {secondary}");
        if counted != documented {
            world.fail(format!("{operation}: {counted} round trips at the primary and at a secondary, but the manual has {documented:?}"));
        }
    }
    Ok(())
}
