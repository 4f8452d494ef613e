//! The nodes that an unfinished run has restarted, in a file of the operator's folder.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::Duration;

use crate::failure::Failure;
use crate::set_folder::SetFolder;
use crate::survey::NodeClient;

/// A later run may have another purpose, such as the next upgrade.
const AGE_MAX: Duration = Duration::from_secs(3600);

pub(super) struct Journal {
    file: PathBuf,
    done: BTreeSet<String>,
}

impl Journal {
    pub fn open(nodes: &[NodeClient], starts_again: bool) -> Result<Self, Failure> {
        let file = SetFolder::locate()?.path().join("restarted");
        let age = fs::metadata(&file).and_then(|metadata| metadata.modified()).ok().and_then(|modified| modified.elapsed().ok());
        let mut journal = Self { file, done: BTreeSet::new() };
        if !starts_again && age.is_some_and(|age| age < AGE_MAX) {
            let lines = fs::read_to_string(&journal.file).map_err(|error| journal.failure(&error))?;
            journal.done = lines.lines().filter(|url| nodes.iter().any(|node| node.url() == *url)).map(str::to_owned).collect();
        }
        Ok(journal)
    }

    pub fn done(&self) -> &BTreeSet<String> {
        &self.done
    }

    pub fn record(&mut self, url: &str) -> Result<(), Failure> {
        self.done.insert(url.to_owned());
        let lines: String = self.done.iter().flat_map(|url| [url, "\n"]).collect();
        let folder = self.file.parent().map_or(Ok(()), fs::create_dir_all);
        folder.and_then(|()| fs::write(&self.file, lines)).map_err(|error| self.failure(&error))
    }

    pub fn remove(&self) -> Result<(), Failure> {
        match fs::remove_file(&self.file) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.failure(&error)),
            _ => Ok(()),
        }
    }

    fn failure(&self, error: &io::Error) -> Failure {
        Failure::local(format!("{}: {error}", self.file.display()))
    }
}
