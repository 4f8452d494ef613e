//! Table of a grid's results: a row for each failpoint and cluster, a column for each node and hit, and the failed batches.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use super::batch::{Batch, CellOutcome};
use super::cells::Cell;
use crate::check::Valid;

/// Formats the table, its sums, and the failed batches.
pub fn table(batches: &[Batch]) -> String {
    let column = |cell: &Cell| format!("{:?} {}", cell.target, cell.hit).to_lowercase();
    let outcomes = || batches.iter().flat_map(|batch| &batch.outcomes);
    let columns: BTreeSet<String> = outcomes().map(|(cell, _)| column(cell)).collect();
    let mut rows: BTreeMap<(&str, &str), BTreeMap<String, &str>> = BTreeMap::new();
    for (cell, outcome) in outcomes() {
        let word = match outcome {
            CellOutcome::Killed => "killed",
            CellOutcome::NotHit => "not hit",
            CellOutcome::NotTried => "not tried",
        };
        rows.entry((&cell.place, &cell.cluster)).or_default().insert(column(cell), word);
    }
    let mut text = String::new();
    let mut line = |place: &str, cluster: &str, words: &mut dyn Iterator<Item = &str>| {
        let words: String = words.map(|word| format!("  {word:<10}")).collect();
        writeln!(text, "{}", format!("{place:<26} {cluster:<4}{words}").trim_end()).expect("a String takes all");
    };
    line("place", "in", &mut columns.iter().map(String::as_str));
    for ((place, cluster), words) in rows {
        line(place, cluster, &mut columns.iter().map(|column| words.get(column).copied().unwrap_or_default()));
    }
    let sum = |outcome| batches.iter().map(|batch| batch.count(outcome)).sum::<usize>();
    let (killed, not_tried) = (sum(CellOutcome::Killed), sum(CellOutcome::NotTried));
    let _ = writeln!(text, "{killed} of {} cells killed a node, {not_tried} were not tried", outcomes().count());
    let is_accepted = |batch: &&Batch| batch.valid == Some(Valid::True);
    for batch in batches.iter().filter(|batch| !is_accepted(batch)) {
        let _ = writeln!(text, "batch {} in {}: {}", batch.number, batch.folder.display(), batch.word());
        for part in &batch.broken {
            let _ = writeln!(text, "  {part}");
        }
    }
    let accepted = batches.iter().filter(is_accepted).count();
    let _ = writeln!(text, "{accepted} passed, {} failed", batches.len() - accepted);
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nemesis::target::Target;

    #[test]
    fn a_table_shows_each_cell_and_what_was_not_accepted() {
        let cell = |place: &str, target, hit| Cell { place: place.to_owned(), cluster: "s".to_owned(), target, hit };
        let batch =
            |number, valid, outcomes| Batch { number, folder: format!("out/{number:03}").into(), valid, broken: Vec::new(), outcomes };
        let first = vec![
            (cell("wipe.begin", Target::Standby, 1), CellOutcome::NotHit),
            (cell("wipe.begin", Target::Active, 3), CellOutcome::Killed),
        ];
        let second = Batch {
            broken: vec!["set: lost".to_owned()],
            ..batch(2, Some(Valid::False), vec![(cell("purge.after", Target::Active, 3), CellOutcome::NotTried)])
        };
        let expected = "\
place                      in    active 3    standby 1
purge.after                s     not tried
wipe.begin                 s     killed      not hit
1 of 3 cells killed a node, 1 were not tried
batch 2 in out/002: false
  set: lost
1 passed, 1 failed
";
        assert_eq!(table(&[batch(1, Some(Valid::True), first), second]), expected);
    }
}
