//! Programs and privileges that tests require. A test declares each by a module of that name in its path, so that `make test` can install
//! it or skip the test. `tests/requirements.txt` describes them.

use std::path::PathBuf;
use std::{env, fs};

const LIST: &str = "tests/requirements.txt";
/// The tests of the other suites need only Coffer.
const SUITES_WITH_REQUIREMENTS: [&str; 4] = ["services", "vault", "browser", "release"];

/// Returns `resource`, which meets the requirement `name`.
///
/// # Panics
///
/// If `resource` is missing, or if the calling test doesn't declare the requirement.
pub fn require<T>(name: &str, resource: Option<T>) -> T {
    let list = fs::read_to_string(crate::checkout().join(LIST)).unwrap();
    assert!(section(&list, name).next().is_some(), "{LIST} has no section [{name}]");
    if let Ok(test) = env::var("NEXTEST_TEST_NAME") {
        assert!(is_declared(&list, &test, name), "move {test} into a module called {name}, in one of {SUITES_WITH_REQUIREMENTS:?}");
    }
    resource.unwrap_or_else(|| panic!("this test requires {name}: run scripts/servers.sh {name}, or skip it with COFFER_TEST_SKIP={name}"))
}

/// Returns the paths of `programs`: see [`require`].
pub fn require_programs<const N: usize>(name: &str, programs: [&str; N]) -> [PathBuf; N] {
    programs.map(|program| require(name, crate::find(program, [])))
}

fn section<'l>(list: &'l str, name: &str) -> impl Iterator<Item = &'l str> + use<'l> {
    let header = format!("[{name}]");
    list.lines().skip_while(move |line| *line != header).take_while(|line| !line.is_empty())
}

fn is_declared(list: &str, test: &str, name: &str) -> bool {
    let modules: Vec<String> = test.rsplit("::").skip(1).map(|module| module.replace('_', "-")).collect();
    let is_in_suite = modules.iter().any(|module| SUITES_WITH_REQUIREMENTS.contains(&module.as_str()));
    let needed_by = |module: &str| section(list, module).filter_map(|line| line.strip_prefix("needs ")).flat_map(str::split_whitespace);
    is_in_suite && modules.iter().any(|module| module == name || needed_by(module).any(|needed| needed == name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_requirement_covers_only_the_tests_of_its_modules() {
        let list = "[a]\ncheck true\n\n[b]\ncheck true\nneeds c-d\n\n[c-d]\ncheck true\n";
        for (test, name) in [("services::a::works", "a"), ("engine::tests::vault::c_d::works", "c-d"), ("release::b::works", "c-d")] {
            assert!(is_declared(list, test, name), "{test}");
        }
        for (test, name) in [("services::b::works", "a"), ("services::a", "a"), ("basic::a::works", "a"), ("services::a::works", "c-d")] {
            assert!(!is_declared(list, test, name), "{test}");
        }
    }
}
