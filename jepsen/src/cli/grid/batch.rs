//! Result of a batch, from its folder, so that an interrupted grid can be continued.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use serde_json::Value as Json;

use super::cells::Cell;
use crate::check::Valid;
use crate::cli::BAD_INPUT;
use crate::core::History;
use crate::world::clean;

/// Result of a cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CellOutcome {
    /// The failpoint was hit, and the node was killed.
    Killed,
    /// The failpoint was not hit in time.
    NotHit,
    /// The run ended before, or the failpoint could not be armed.
    NotTried,
}

/// A run with some of the cells.
#[derive(Debug)]
pub struct Batch {
    /// Number, from 1.
    pub number: usize,
    /// Folder of the run.
    pub folder: PathBuf,
    /// The verdict; `None` if the run did not complete.
    pub valid: Option<Valid>,
    /// Failed parts of the verdict, with their reasons.
    pub broken: Vec<String>,
    /// Cells with their results.
    pub outcomes: Vec<(Cell, CellOutcome)>,
}

impl Batch {
    /// Reads the folder. Missing files mean that the run did not complete.
    pub fn read(number: usize, folder: &Path, cells: &[Cell]) -> Self {
        let summary = fs::read_to_string(folder.join("summary.json")).unwrap_or_default();
        let summary: Json = serde_json::from_str(&summary).unwrap_or_default();
        let valid = |json: &Json| [Valid::True, Valid::False, Valid::Unknown].into_iter().find(|valid| json["valid"] == valid.name());
        let parts = summary["verdicts"].as_array().into_iter().flatten().filter(|part| valid(part) != Some(Valid::True));
        let text = |json: &Json| json.as_str().unwrap_or_default().to_owned();
        let reached = reached(&folder.join("history.jsonl"));
        let outcome = |cell: &Cell| match reached.get(&(cell.fault().mode(), cell.cluster.clone())) {
            Some(true) => CellOutcome::Killed,
            Some(false) => CellOutcome::NotHit,
            None => CellOutcome::NotTried,
        };
        Self {
            number,
            folder: folder.to_owned(),
            valid: valid(&summary),
            broken: parts.map(|part| format!("{}: {}", text(&part["name"]), text(&part["text"]))).collect(),
            outcomes: cells.iter().map(|cell| (cell.clone(), outcome(cell))).collect(),
        }
    }

    /// Number of cells with this result.
    pub fn count(&self, outcome: CellOutcome) -> usize {
        self.outcomes.iter().filter(|(_, came)| *came == outcome).count()
    }

    /// The verdict as a word.
    pub fn word(&self) -> &'static str {
        self.valid.map_or("no verdict", Valid::name)
    }
}

impl fmt::Display for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "batch {:>3}  {:<10}  {:>3} of {:>3} cells killed a node",
            self.number,
            self.word(),
            self.count(CellOutcome::Killed),
            self.outcomes.len()
        )
    }
}

/// Finds out whether each failpoint was hit, by mode and cluster. Reads the history line by line, to save memory.
fn reached(history: &Path) -> BTreeMap<(String, String), bool> {
    let lines = File::open(history).into_iter().flat_map(|file| BufReader::new(file).lines().map_while(Result::ok));
    let ends = lines.filter(|line| line.contains("\"stop-failpoint\"")).filter_map(|line| History::parse(&line).ok());
    let one = |op: crate::core::Op| {
        let reached = op.extra.get("what")?.get("reached")?.as_bool()?;
        let (mode, cluster) = op.value.as_pair()?;
        Some(((mode.as_str()?.to_owned(), cluster.as_str()?.to_owned()), reached))
    };
    ends.flat_map(|history| history.ops).filter_map(one).collect()
}

/// Reports whether the batch in this folder is complete.
pub fn has_verdict(folder: &Path) -> bool {
    folder.join("summary.json").exists()
}

/// Deletes the files of an interrupted batch.
///
/// # Errors
/// If its run is still active.
pub fn make_room(folder: &Path) -> Result<(), String> {
    let shown = folder.display();
    if clean::is_at_work(folder) {
        return Err(format!("{shown} is still at work: wait for it, or end it with `jepsen clean {shown}`"));
    }
    // Only deletes the folder of a run.
    if folder.join("harness").exists() { fs::remove_dir_all(folder).map_err(|error| format!("{shown}: {error}")) } else { Ok(()) }
}

/// Exit code of a grid: the worst one of its batches. Invalid is worse than missing, and missing is worse than unknown.
pub fn code(batches: &[Batch]) -> u8 {
    let has = |valid| batches.iter().any(|batch| batch.valid == valid);
    match (has(Some(Valid::False)), has(None), has(Some(Valid::Unknown))) {
        (true, ..) => 1,
        (_, true, _) => BAD_INPUT,
        (.., true) => 2,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nemesis::target::Target;
    use crate::world::process::write_down;

    fn cell(place: &str) -> Cell {
        Cell { place: place.to_owned(), cluster: "s".to_owned(), target: Target::Active, hit: 3 }
    }

    /// Lines in the format of a run.
    const HISTORY: &str = r#"{"index":0,"time":1,"type":"info","process":"nemesis","f":"stop-failpoint","value":[":failpoint-wipe.begin-active-3","s"]}
{"index":1,"time":2,"type":"info","process":"nemesis","f":"stop-failpoint","value":[":failpoint-wipe.begin-active-3","s"],"outcome":":installed","what":{"reached":true}}
{"index":2,"time":3,"type":"info","process":"nemesis","f":"stop-failpoint","value":[":failpoint-wipe.end-active-3","s"],"outcome":":installed","what":{"reached":false}}
{"index":3,"time":4,"type":"inv"#;

    #[test]
    fn a_batch_is_read_from_what_its_run_left() {
        let folder = tempfile::tempdir().unwrap();
        let cells = ["wipe.begin", "wipe.end", "purge.after"].map(cell);
        let read = || Batch::read(7, folder.path(), &cells);
        assert_eq!((read().valid, read().count(CellOutcome::NotTried)), (None, 3));
        fs::write(folder.path().join("history.jsonl"), HISTORY).unwrap();
        let summary =
            r#"{"valid":"false","verdicts":[{"name":"set","valid":"false","text":"lost"},{"name":"prefix","valid":"true","text":""}]}"#;
        fs::write(folder.path().join("summary.json"), summary).unwrap();
        let outcomes: Vec<CellOutcome> = read().outcomes.into_iter().map(|(_, outcome)| outcome).collect();
        assert_eq!((read().valid, read().broken), (Some(Valid::False), vec!["set: lost".to_owned()]));
        assert_eq!(outcomes, [CellOutcome::Killed, CellOutcome::NotHit, CellOutcome::NotTried]);
    }

    #[test]
    fn the_worst_verdict_is_the_exit_code() {
        let batch = |valid| Batch { number: 1, folder: PathBuf::new(), valid, broken: Vec::new(), outcomes: Vec::new() };
        let code = |valids: &[Option<Valid>]| code(&valids.iter().copied().map(batch).collect::<Vec<_>>());
        let (good, bad, unknown) = (Some(Valid::True), Some(Valid::False), Some(Valid::Unknown));
        assert_eq!([code(&[good, good]), code(&[good, unknown]), code(&[unknown, None, good]), code(&[None, bad, unknown])], [0, 2, 3, 1]);
    }

    #[test]
    fn only_what_a_run_has_made_and_left_makes_room() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("001");
        assert_eq!(make_room(&path), Ok(()));
        fs::create_dir(&path).unwrap();
        assert!(make_room(&path).is_ok() && path.exists());
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        write_down(&path.join("harness"), child.id()).unwrap();
        assert!(make_room(&path).unwrap_err().contains("still at work"));
        child.kill().and_then(|()| child.wait()).unwrap();
        assert!(make_room(&path).is_ok() && !path.exists());
    }
}
