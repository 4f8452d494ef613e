//! Programs and privileges that tests require. A test without them fails, unless `COFFER_TEST_SKIP` permits skipping it.

use std::env;
use std::fs::File;
use std::io::Write;

/// Comma-separated names of requirements whose tests are skipped. `missing` stands for all that this machine doesn't meet.
const SKIP: &str = "COFFER_TEST_SKIP";
/// File that lists the skipped tests, because the test runner hides their output.
const SKIP_LOG: &str = "COFFER_TEST_SKIP_LOG";

/// Returns `resource`, or `None` if the calling test is to be skipped. `remedy` is the command that meets the requirement.
///
/// # Panics
///
/// If `resource` is missing and skipping is not permitted.
pub fn require<T>(name: &str, remedy: &str, resource: Option<T>) -> Option<T> {
    let skip = env::var(SKIP).unwrap_or_default();
    if !skip.split(',').any(|entry| entry == name || (entry == "missing" && resource.is_none())) {
        assert!(resource.is_some(), "this test requires {name}: {remedy}; or skip it with {SKIP}={name}");
        return resource;
    }
    let record = format!("{name} ({remedy})\t{}\n", std::thread::current().name().unwrap_or("unnamed test"));
    match env::var_os(SKIP_LOG) {
        Some(path) => File::options().append(true).create(true).open(path).unwrap().write_all(record.as_bytes()).unwrap(),
        None => std::io::stderr().write_all(format!("skipped: {record}").as_bytes()).unwrap(),
    }
    None
}

/// Returns the paths of `programs`: see [`require`].
pub fn require_programs<const N: usize>(name: &str, remedy: &str, programs: [&str; N]) -> Option<[std::path::PathBuf; N]> {
    let paths: Option<Vec<_>> = programs.iter().map(|program| crate::find(program, [])).collect();
    require(name, remedy, paths.and_then(|paths| paths.try_into().ok()))
}
