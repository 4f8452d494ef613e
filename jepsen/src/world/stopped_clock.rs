//! Monotonic clocks that stop while a process is paused, as in a paused virtual machine. A preloaded library shifts them.
//!
//! A time namespace can't do this: its offsets are fixed once a process has entered it.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::netns::command;

/// Compiles the library into `folder`, and returns its path.
///
/// # Errors
/// Without a C compiler.
pub fn build_library(folder: &Path) -> Result<PathBuf, String> {
    let (source, library) = (folder.join("stopped_clock.c"), folder.join("stopped_clock.so"));
    fs::write(&source, include_str!("stopped_clock.c")).map_err(|error| format!("{}: {error}", source.display()))?;
    command("cc", &["-O2", "-shared", "-fPIC", "-o", &library.to_string_lossy(), &source.to_string_lossy(), "-ldl"])?;
    Ok(library)
}

/// The clock of one node.
#[derive(Debug)]
pub struct StoppableClock {
    file: File,
    stopped_for: Duration,
    stopped_at: Option<Instant>,
}

impl StoppableClock {
    /// Creates a running clock in the folder `home`. Returns it with the environment variables of its process.
    ///
    /// # Errors
    /// If the folder cannot be written.
    pub fn new(library: &Path, home: &Path) -> Result<(Self, [(String, String); 2]), String> {
        let path = home.join("stopped-clock");
        let file =
            File::create(&path).and_then(|file| file.set_len(8).map(|()| file)).map_err(|error| format!("{}: {error}", path.display()))?;
        let env =
            [("LD_PRELOAD", library), ("STOPPED_CLOCK_FILE", &path)].map(|(name, path)| (name.to_owned(), path.display().to_string()));
        Ok((Self { file, stopped_for: Duration::ZERO, stopped_at: None }, env))
    }

    /// Stops the clock. The process must be stopped already, or the clock would run backwards.
    pub fn stop(&mut self) {
        self.stopped_at.get_or_insert_with(Instant::now);
    }

    /// Forgets the stop of a process that is killed, because the clock of the next one must not jump.
    pub fn cancel_stop(&mut self) {
        self.stopped_at = None;
    }

    /// Lets the clock continue, before the process does.
    ///
    /// # Panics
    /// If the file cannot be written.
    pub fn resume(&mut self) {
        if let Some(since) = self.stopped_at.take() {
            self.stopped_for += since.elapsed();
            let nanos = i64::try_from(self.stopped_for.as_nanos()).unwrap_or(i64::MAX);
            self.file.write_all_at(&nanos.to_ne_bytes(), 0).expect("eight bytes of an open file can be overwritten");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_process_does_not_see_the_time_for_which_its_clock_was_stopped() {
        let folder = tempfile::tempdir().unwrap();
        let (library, source, program) = (build_library(folder.path()).unwrap(), folder.path().join("now.c"), folder.path().join("now"));
        let now = "#include <stdio.h>\n#include <time.h>\nint main(void) { struct timespec t; clock_gettime(CLOCK_MONOTONIC, &t); printf(\"%ld\", t.tv_sec); }";
        fs::write(&source, now).unwrap();
        command("cc", &["-o", program.to_str().unwrap(), source.to_str().unwrap()]).unwrap();
        let (mut clock, env) = StoppableClock::new(&library, folder.path()).unwrap();
        let seconds =
            || String::from_utf8(Command::new(&program).envs(env.clone()).output().unwrap().stdout).unwrap().parse::<i64>().unwrap();
        let before = seconds();
        clock.stopped_for = Duration::from_secs(3600);
        clock.stop();
        clock.resume();
        assert!((before - 3601..before).contains(&seconds()));
    }
}
