//! Programs and privileges that tests require. A test without them fails: `make test` skips it beforehand, as `tests/requirements.txt`
//! specifies.

use std::path::PathBuf;
use std::{env, fs};

const LIST: &str = "tests/requirements.txt";

/// Returns `resource`, which meets the requirement `name`.
///
/// # Panics
///
/// If `resource` is missing, or if the requirement doesn't list the calling test.
pub fn require<T>(name: &str, resource: Option<T>) -> T {
    eprintln!("requires {name}");
    let list = fs::read_to_string(crate::checkout().join(LIST)).unwrap();
    let requirement = Requirement::find(&list, name).unwrap_or_else(|| panic!("{LIST} has no section [{name}]"));
    if let Ok(test) = env::var("NEXTEST_TEST_NAME") {
        assert!(requirement.covers(&test), "add {test} to [{name}] in {LIST}, so that it is skipped where {name} is missing");
    }
    resource
        .unwrap_or_else(|| panic!("this test requires {name}: {}; or skip it with COFFER_TEST_SKIP={name} make test", requirement.remedy))
}

/// Returns the paths of `programs`: see [`require`].
pub fn require_programs<const N: usize>(name: &str, programs: [&str; N]) -> [PathBuf; N] {
    programs.map(|program| require(name, crate::find(program, [])))
}

struct Requirement<'l> {
    remedy: &'l str,
    /// Parts of test names.
    tests: Vec<&'l str>,
}

impl<'l> Requirement<'l> {
    fn find(list: &'l str, name: &str) -> Option<Self> {
        let header = format!("[{name}]");
        let section: Vec<&str> = list.lines().skip_while(|line| *line != header).take_while(|line| !line.is_empty()).collect();
        let remedy = section.iter().find_map(|line| line.strip_prefix("remedy "))?;
        let tests = section.iter().filter_map(|line| line.strip_prefix("test ")).collect();
        Some(Self { remedy, tests })
    }

    fn covers(&self, test: &str) -> bool {
        self.tests.iter().any(|part| test.contains(part))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_requirement_covers_only_the_tests_of_its_section() {
        let list = "[a]\ncheck true\nremedy install a\ntest one::\n\n[b]\ncheck true\nremedy install b\ntest two::\n";
        let requirement = Requirement::find(list, "a").unwrap();
        assert_eq!(requirement.remedy, "install a");
        assert!(requirement.covers("module::one::works"));
        assert!(!requirement.covers("module::two::works"));
        assert!(Requirement::find(list, "c").is_none());
    }
}
