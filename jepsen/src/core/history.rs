//! Histories: operations in the order of real time, as JSONL or EDN.
//!
//! Not here: recording during a test (`recorder`).

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::op::{Op, Process};
use super::{Value, edn, json};

/// File format of a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// One JSON object per line.
    Jsonl,
    /// One EDN map per line, for Jepsen's tools.
    Edn,
}

/// The operations of a run, in the order of real time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// The lines. `ops[i].index == i` once they were pushed or renumbered.
    pub ops: Vec<Op>,
}

/// Errors of reading and writing histories.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// An I/O error.
    #[error("{path}: {source}")]
    File {
        /// Path of the file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The folder has no history.
    #[error("{0}: no history.jsonl or history.edn in this folder")]
    Nothing(PathBuf),
    /// A line is no operation.
    #[error("line {line}: {what}")]
    Line {
        /// Number of the line, from 1.
        line: usize,
        /// Description of the error.
        what: String,
    },
}

impl History {
    /// Creates a history and numbers its lines.
    pub fn from_ops(ops: impl IntoIterator<Item = Op>) -> History {
        let mut history = History { ops: ops.into_iter().collect() };
        history.renumber();
        history
    }

    /// Appends a line and sets its index.
    pub fn push(&mut self, mut op: Op) {
        op.index = self.ops.len() as u64;
        self.ops.push(op);
    }

    /// Sets the index of each line to its position.
    pub fn renumber(&mut self) {
        for (place, op) in self.ops.iter_mut().enumerate() {
            op.index = place as u64;
        }
    }

    /// Returns the path of a history: the path itself, or the file in the folder of a run.
    ///
    /// # Errors
    /// If the folder has no history.
    pub fn locate(path: &Path) -> Result<PathBuf, HistoryError> {
        if !path.is_dir() {
            return Ok(path.to_owned());
        }
        let mut known = ["history.jsonl", "history.edn"].map(|name| path.join(name)).into_iter();
        known.find(|file| file.exists()).ok_or_else(|| HistoryError::Nothing(path.to_owned()))
    }

    /// Reads a file, or the history in the folder of a run. The content determines the format, not the file name.
    ///
    /// # Errors
    /// If the file cannot be read, or a line is no operation. The error has the number of the line.
    pub fn read(path: &Path) -> Result<History, HistoryError> {
        let path = &History::locate(path)?;
        let bytes = fs::read(path).map_err(|source| HistoryError::File { path: path.clone(), source })?;
        let text = String::from_utf8(bytes).map_err(|error| {
            let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
            HistoryError::Line { line: line_of(valid, valid.len()), what: "not UTF-8".into() }
        })?;
        History::parse(&text)
    }

    /// Parses a text in either format. Skips an incomplete last line in JSONL, which a crash of the writer leaves.
    ///
    /// # Errors
    /// If a line is no operation, or the indexes do not increase.
    pub fn parse(text: &str) -> Result<History, HistoryError> {
        let is_json = text.trim_start().strip_prefix('{').is_some_and(|rest| rest.trim_start().starts_with(['"', '}']));
        if is_json { History::parse_jsonl(text) } else { History::parse_edn(text) }
    }

    fn parse_jsonl(text: &str) -> Result<History, HistoryError> {
        let mut ops = Vec::new();
        let mut lines = text.split('\n').enumerate().peekable();
        while let Some((number, line)) = lines.next() {
            if line.trim().is_empty() {
                continue;
            }
            match json::op_from(line) {
                Ok(op) => ops.push(op),
                Err(_) if lines.peek().is_none() && !line.trim_end().ends_with('}') => {}
                Err(what) => return Err(HistoryError::Line { line: number + 1, what }),
            }
        }
        Ok(History::from_ops(ops))
    }

    fn parse_edn(text: &str) -> Result<History, HistoryError> {
        let bytes = text.as_bytes();
        let broken = |error: edn::EdnError| HistoryError::Line { line: line_of(bytes, error.at), what: error.to_string() };
        let mut reader = edn::Reader::new(text);
        let mut ops = Vec::new();
        let in_vector = reader.open_vector().map_err(broken)?;
        loop {
            if in_vector && reader.close_vector().map_err(broken)? {
                break;
            }
            let at = reader.position().map_err(broken)?;
            let Some(value) = reader.next().map_err(broken)? else { break };
            ops.push(edn::op_from(value).map_err(|what| HistoryError::Line { line: line_of(bytes, at), what })?);
        }
        Ok(History::from_ops(ops))
    }

    /// Names of the workloads in this history, from the field `:workload` of its lines.
    pub fn workloads(&self) -> BTreeSet<&str> {
        self.ops.iter().filter_map(|op| op.extra.get("workload")?.as_str()).collect()
    }

    /// Reports whether a client has a line in the workload `name`.
    pub fn has_clients_of(&self, name: &str) -> bool {
        self.ops.iter().any(|op| op.process != Process::Nemesis && op.extra.get("workload").and_then(Value::as_str) == Some(name))
    }

    /// Copies the lines of one workload and of the nemesis. They keep their indexes.
    #[must_use]
    pub fn of_workload(&self, name: &str) -> History {
        let is_mine = |op: &&Op| match op.extra.get("workload") {
            Some(workload) => workload.as_str() == Some(name),
            None => op.process == Process::Nemesis,
        };
        History { ops: self.ops.iter().filter(is_mine).cloned().collect() }
    }

    /// Like [`Self::of_workload`], but moves the workload's lines out of this history, to save memory. The lines of the nemesis are copied.
    pub fn take_workload(&mut self, name: &str) -> History {
        let (mut mine, mut rest) = (Vec::new(), Vec::new());
        for op in std::mem::take(&mut self.ops) {
            match op.extra.get("workload") {
                Some(workload) if workload.as_str() == Some(name) => mine.push(op),
                None if op.process == Process::Nemesis => {
                    mine.push(op.clone());
                    rest.push(op);
                }
                _ => rest.push(op),
            }
        }
        self.ops = rest;
        History { ops: mine }
    }

    /// Number of the line (from 1) that has an operation (from 0), if each operation has a line of its own.
    pub fn line_of(text: &str, operation: usize) -> Option<usize> {
        let is_operation = |line: &&str| line.contains('{') && !line.trim_start().starts_with(';');
        text.lines().enumerate().filter(|(_, line)| is_operation(line)).nth(operation).map(|(number, _)| number + 1)
    }

    /// Formats the history as text.
    pub fn to_text(&self, format: Format) -> String {
        let mut text = String::new();
        for op in &self.ops {
            append_line(&mut text, op, format);
        }
        text
    }

    /// Writes the history to a file, line by line to save memory.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, path: &Path, format: Format) -> Result<(), HistoryError> {
        let write = || {
            let (mut file, mut line) = (io::BufWriter::new(fs::File::create(path)?), String::new());
            for op in &self.ops {
                line.clear();
                append_line(&mut line, op, format);
                file.write_all(line.as_bytes())?;
            }
            file.flush()
        };
        write().map_err(|source| HistoryError::File { path: path.to_owned(), source })
    }
}

/// Appends one operation and a line break.
pub(super) fn append_line(text: &mut String, op: &Op, format: Format) {
    match format {
        Format::Jsonl => write!(text, "{}", json::op_to(op)).expect("a String takes all"),
        Format::Edn => edn::write_op(text, op).expect("a String takes all"),
    }
    text.push('\n');
}

fn line_of(bytes: &[u8], at: usize) -> usize {
    bytes[..at.min(bytes.len())].iter().filter(|byte| **byte == b'\n').count() + 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::op::Kind;

    fn example() -> History {
        let write = Op::invoke(0, "write", Value::pair("k", Value::pair(Value::Nil, 3))).on("n1").of("p");
        History::from_ops([
            write.clone().at(5),
            Op::new(Kind::Info, Process::Nemesis, "start-partition", Value::keyword("majority")).at(6),
            write.complete(Kind::Ok, Value::pair("k", Value::pair(1, 3))).at(9).with("index-hdr", 17),
        ])
    }

    #[test]
    fn a_history_survives_both_formats() {
        for format in [Format::Jsonl, Format::Edn] {
            assert_eq!(History::parse(&example().to_text(format)).unwrap(), example());
        }
    }

    #[test]
    fn a_workload_is_taken_out_whole_and_leaves_the_others_whole() {
        let line = |process, workload: &str| Op::invoke(process, "read", Value::Nil).with("workload", workload);
        let fault = Op::new(Kind::Info, Process::Nemesis, "start-kill", Value::Nil);
        let note = Op::new(Kind::Info, Process::Nemesis, "seen", Value::Nil).with("workload", "set");
        let whole = History::from_ops([line(0, "set"), fault, line(1, "register"), note, line(2, "set")]);
        let mut rest = whole.clone();
        assert_eq!(rest.take_workload("set"), whole.of_workload("set"));
        assert_eq!(rest.take_workload("register"), whole.of_workload("register"));
        assert_eq!(rest.ops.len(), 1);
    }

    #[test]
    fn edn_is_as_jepsen_writes_it() {
        let text = example().to_text(Format::Edn);
        let first = r#"{:index 0, :time 5, :type :invoke, :process 0, :f :write, :value ["k" [nil 3]], :node "n1", :cluster "p"}"#;
        assert_eq!(text.lines().next(), Some(first));
        assert!(text.lines().nth(1).unwrap().contains(":process :nemesis, :f :start-partition, :value :majority"));
    }

    #[test]
    fn a_history_in_one_vector_is_read_too() {
        let text = format!("[{}]", example().to_text(Format::Edn));
        assert_eq!(History::parse(&text).unwrap(), example());
    }

    #[track_caller]
    fn refused(text: &str, message: &str) {
        assert_eq!(History::parse(text).unwrap_err().to_string(), message);
    }

    #[test]
    fn a_bad_line_is_named_by_its_number() {
        let good = r#"{"type":"invoke","process":0,"f":"read"}"#;
        refused(&format!("{good}\n\n{{\"type\":\"ok\"}}\n"), "line 3: an operation has no :process");
        refused("{:type :invoke, :process 0, :f :read}\n{:type :ok :process", "line 2: the text ends inside a value at column 20");
        refused("{:type :invoke, :process 0, :f :read}\n\n7", "line 3: an operation is a map, not 7");
    }

    #[test]
    fn a_line_cut_by_a_crash_is_left_out() {
        let text = example().to_text(Format::Jsonl);
        assert_eq!(History::parse(&text[..text.len() - 5]).unwrap().ops.len(), 2);
    }
}
