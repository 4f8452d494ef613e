//! Decides what follows a failed attempt of a request. Pure.

use std::time::Duration;

use crate::base::{CommitError, RequestError, WriteError};
use coffer_crypto::entropy::{Entropy, random};
use coffer_types::Backoff;
use coffer_types::limits::CONFLICT_RETRIES_MAX;

/// Later attempts commit alone, so that other members of a group can't starve a request.
const COMBINING_ATTEMPTS_MAX: u32 = 6;
/// The second attempt reaches the successor of a lost primary. A third one issues a local credential.
const REMOTE_COMMITS_MAX: u32 = 2;
/// Writes at the primary can starve a login at a distant site that reads the same rows.
const PORTABLE_ATTEMPTS_MAX: u32 = CONFLICT_RETRIES_MAX / 2;

/// The result of an attempt that has not rejected the request.
pub enum Attempt<T> {
    Done(T),
    Failed(Failure),
}

impl<T> Attempt<T> {
    pub const CONFLICT: Self = Self::Failed(Failure::Conflict);
}

/// The reason why an attempt has no response.
#[derive(Debug)]
pub enum Failure {
    /// Data that the request read has changed. Nothing was committed.
    Conflict,
    /// The set may not have stored the portable credential of the response. No client has it, so the request can run again.
    RemoteCommit(RequestError),
    /// A rejection that may only mean that this site is behind.
    Behind(RequestError),
    Rejected(RequestError),
}

/// The step after a failure.
#[derive(Debug)]
pub enum Next {
    Retry,
    /// Catch up with the primary, then retry.
    CatchUp,
    Fail(RequestError),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AttemptOptions {
    pub may_combine: bool,
    pub allows_portable: bool,
}

/// The failed attempts of one request.
#[derive(Default)]
pub struct Retries {
    attempts: u32,
    remote_commits: u32,
    /// The first unknown outcome of a remote commit, or else its latest error.
    remote_error: Option<Box<RequestError>>,
    is_current: bool,
}

impl Retries {
    /// Records that this site has caught up since the request arrived.
    pub fn set_current(&mut self) {
        self.is_current = true;
    }

    /// Returns the options of the next attempt.
    pub fn options(&self) -> AttemptOptions {
        AttemptOptions {
            may_combine: self.attempts < COMBINING_ATTEMPTS_MAX,
            allows_portable: self.remote_commits < REMOTE_COMMITS_MAX && self.attempts < PORTABLE_ATTEMPTS_MAX,
        }
    }

    /// Returns a random delay of up to 16 ms, for a retry without row locks.
    pub fn backoff(&self, entropy: &dyn Entropy) -> Duration {
        let [share] = random(entropy);
        let longest = Backoff::new(Duration::from_micros(250), Duration::from_millis(16)).delay(self.attempts);
        longest * u32::from(share) / u32::from(u8::MAX)
    }

    pub fn after(&mut self, failure: Failure) -> Next {
        let next = match failure {
            Failure::Conflict => Next::Retry,
            Failure::RemoteCommit(error) => {
                self.remote_commits += 1;
                self.remote_error = Some(Box::new(self.final_error(error)));
                Next::Retry
            }
            Failure::Behind(_) if !self.is_current => Next::CatchUp,
            Failure::Behind(error) | Failure::Rejected(error) => return Next::Fail(self.final_error(error)),
        };
        self.attempts += 1;
        if self.attempts < CONFLICT_RETRIES_MAX {
            return next;
        }
        Next::Fail(self.remote_error.take().map_or_else(|| WriteError::Conflict.into(), |error| *error))
    }

    /// Returns the error for the client. An unknown outcome stays unknown: that attempt may have spent the credentials.
    pub fn final_error(&mut self, error: RequestError) -> RequestError {
        self.remote_error.take().map(|earlier| *earlier).filter(is_unknown).unwrap_or(error)
    }
}

fn is_unknown(error: &RequestError) -> bool {
    matches!(error, RequestError::Write(WriteError::Commit(CommitError::Unknown)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the steps after `failures`, one letter each, and the options at the end.
    fn run(failures: &str) -> (String, AttemptOptions) {
        let mut retries = Retries::default();
        let mut steps = String::new();
        for letter in failures.chars() {
            let failure = match letter {
                'c' => Failure::Conflict,
                'u' => Failure::RemoteCommit(WriteError::Commit(CommitError::Unknown).into()),
                'r' => Failure::RemoteCommit(RequestError::BehindSet),
                'b' => Failure::Behind(RequestError::BadToken),
                _ => Failure::Rejected(RequestError::Denied),
            };
            steps.push(match retries.after(failure) {
                Next::Retry => '.',
                Next::CatchUp => {
                    retries.set_current();
                    '+'
                }
                Next::Fail(error) if is_unknown(&error) => 'U',
                Next::Fail(RequestError::BehindSet) => 'R',
                Next::Fail(RequestError::BadToken) => 'B',
                Next::Fail(RequestError::Denied) => 'D',
                Next::Fail(_) => 'C',
            });
        }
        (steps, retries.options())
    }

    #[test]
    fn an_unknown_outcome_stays_unknown() {
        for (failures, expected) in [("d", "D"), ("rd", ".D"), ("ud", ".U"), ("urd", "..U"), ("rud", "..U"), ("ucbb", "..+U")] {
            assert_eq!(run(failures).0, expected, "{failures}");
        }
    }

    #[test]
    fn a_site_catches_up_once() {
        assert_eq!(run("bcb").0, "+.B");
    }

    #[test]
    fn conflicts_end_with_the_error_of_a_remote_commit_if_there_was_one() {
        let conflicts = "c".repeat(CONFLICT_RETRIES_MAX as usize - 1);
        for (first, expected) in [('c', 'C'), ('r', 'R'), ('u', 'U')] {
            assert_eq!(run(&format!("{first}{conflicts}")).0, format!("{}{expected}", ".".repeat(conflicts.len())));
        }
    }

    #[test]
    fn later_attempts_commit_alone_and_issue_local_credentials() {
        let starved = "c".repeat(PORTABLE_ATTEMPTS_MAX as usize);
        for (failures, may_combine, allows_portable) in
            [("", true, true), ("r", true, true), ("ru", true, false), ("cccccc", false, true), (&starved, false, false)]
        {
            assert_eq!(run(failures).1, AttemptOptions { may_combine, allows_portable }, "{failures}");
        }
    }
}
