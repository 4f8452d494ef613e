//! A library that is preloaded into any build of a node. It stops monotonic clocks as in a paused virtual machine, shifts the wall clock,
//! and delays syncs. The clocks of the machine never change.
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
    let (source, library) = (folder.join("preload.c"), folder.join("preload.so"));
    fs::write(&source, include_str!("preload.c")).map_err(|error| format!("{}: {error}", source.display()))?;
    command("cc", &["-O2", "-shared", "-fPIC", "-o", &library.to_string_lossy(), &source.to_string_lossy(), "-ldl"])?;
    Ok(library)
}

/// Offsets of the fields in the library's file.
#[derive(Clone, Copy)]
enum Setting {
    Paused = 0,
    WallOffset = 8,
    SyncDelay = 16,
}

/// The settings of the library for one node.
#[derive(Debug)]
pub struct Preload {
    file: File,
    stopped_for: Duration,
    stopped_at: Option<Instant>,
}

impl Preload {
    /// Creates settings without a fault in the folder `home`. Returns them with the environment variables of the process.
    ///
    /// # Errors
    /// If the folder cannot be written.
    pub fn new(library: &Path, home: &Path) -> Result<(Self, [(String, String); 2]), String> {
        let path = home.join("preload");
        let file =
            File::create(&path).and_then(|file| file.set_len(24).map(|()| file)).map_err(|error| format!("{}: {error}", path.display()))?;
        let env = [("LD_PRELOAD", library), ("PRELOAD_FILE", &path)].map(|(name, path)| (name.to_owned(), path.display().to_string()));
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
    pub fn resume(&mut self) {
        if let Some(since) = self.stopped_at.take() {
            self.stopped_for += since.elapsed();
            self.set(Setting::Paused, nanos(self.stopped_for));
        }
    }

    /// Sets the error of the wall clock.
    pub fn shift_wall_clock(&self, seconds: i64) {
        self.set(Setting::WallOffset, seconds.saturating_mul(1_000_000_000));
    }

    /// Sets the additional duration of each sync.
    pub fn delay_syncs(&self, delay: Duration) {
        self.set(Setting::SyncDelay, nanos(delay));
    }

    fn set(&self, setting: Setting, nanos: i64) {
        self.file.write_all_at(&nanos.to_ne_bytes(), setting as u64).expect("eight bytes of an open file can be overwritten");
    }
}

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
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
        let (mut clock, env) = Preload::new(&library, folder.path()).unwrap();
        let seconds =
            || String::from_utf8(Command::new(&program).envs(env.clone()).output().unwrap().stdout).unwrap().parse::<i64>().unwrap();
        let before = seconds();
        clock.stopped_for = Duration::from_secs(3600);
        clock.stop();
        clock.resume();
        assert!((before - 3601..before).contains(&seconds()));
    }

    #[test]
    fn a_process_has_a_wrong_wall_clock_and_slow_syncs() {
        let folder = tempfile::tempdir().unwrap();
        let (preload, env) = Preload::new(&build_library(folder.path()).unwrap(), folder.path()).unwrap();
        let run = |program: &str, arg: &str| Command::new(program).arg(arg).envs(env.clone()).output().unwrap().stdout;
        let seconds = || String::from_utf8(run("date", "+%s")).unwrap().trim().parse::<i64>().unwrap();
        let before = seconds();
        preload.shift_wall_clock(7200);
        assert!(seconds() >= before + 7200);

        preload.delay_syncs(Duration::from_millis(300));
        let began = Instant::now();
        run("sync", folder.path().to_str().unwrap());
        assert!(began.elapsed() >= Duration::from_millis(300));
    }
}
