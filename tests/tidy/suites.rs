//! The module of a test is its suite, and names its requirements. No file lists tests by name.

use std::collections::BTreeSet;
use std::fs;

use super::{Source, all_sources, sources};

const SUITES: [&str; 6] = ["basic", "sites", "services", "vault", "browser", "release"];
/// Modules that take their tests out of `basic`, at any depth.
const MARKERS: [&str; 3] = ["slow", "services", "vault"];

/// Returns the folders and the file's name, without its extension.
fn modules(file: &Source) -> Vec<String> {
    file.path.with_extension("").iter().map(|part| part.to_string_lossy().into_owned()).collect()
}

fn has_marked_tests(file: &Source) -> bool {
    let has_tests = file.text.contains("#[test]") || file.text.contains("#[tokio::test");
    has_tests && modules(file).iter().any(|module| MARKERS.contains(&module.as_str()))
}

#[test]
fn each_process_test_is_in_a_suite_and_imports_no_other() {
    let mut violations = Vec::new();
    for file in sources("tests/process").iter().filter(|file| !file.path.ends_with("process/main.rs")) {
        let folder = &modules(file)[2];
        if folder != "support" && !SUITES.contains(&folder.as_str()) {
            violations.push(format!("{}: move it into one of {SUITES:?}", file.name()));
        }
        for other in SUITES.iter().filter(|suite| *suite != folder && file.text.contains(&format!("crate::{suite}::"))) {
            violations.push(format!("{}: move what it imports from `{other}` into `support`", file.name()));
        }
    }
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

#[test]
fn no_module_leaves_the_basic_suite_by_an_accident_of_its_name() {
    let of_product = sources("src").into_iter().filter(|file| !file.code().is_empty());
    let of_basic = ["tests/process/basic", "tests/process/support"].into_iter().flat_map(sources);
    let violations: Vec<String> = of_product.chain(of_basic).filter(has_marked_tests).map(|file| file.name()).collect();
    assert!(violations.is_empty(), "{MARKERS:?} select other suites; rename:\n{}", violations.join("\n"));
}

/// A renamed module would leave its suite, or lose its place in the queue.
#[test]
fn the_queue_and_the_requirements_name_existing_tests() {
    let sources = all_sources();
    let declarations = sources.iter().flat_map(|file| file.text.split("mod ").skip(1));
    let modules: BTreeSet<&str> = declarations.filter_map(|rest| rest.split([';', ' ']).next()).collect();
    let queue = fs::read_to_string(".config/nextest.toml").expect("the queue can be read");
    for pattern in queue.split("test(/").skip(1).filter_map(|rest| rest.split("/)").next()) {
        assert!(pattern.ends_with("::"), "{pattern} names a test instead of a module");
        let names = pattern.split(|letter: char| !letter.is_alphanumeric() && letter != '_').filter(|name| !name.is_empty());
        names.for_each(|name| assert!(modules.contains(name), "{pattern}: no module is called {name}"));
    }
    assert_eq!(queue.matches("test(").count(), queue.matches("test(/").count(), "select modules with regular expressions");

    let requirements = fs::read_to_string("tests/requirements.txt").expect("the requirements can be read");
    for needed in requirements.lines().filter_map(|line| line.strip_prefix("needs ")).flat_map(str::split_whitespace) {
        assert!(requirements.contains(&format!("\n[{needed}]\n")), "tests/requirements.txt has no section [{needed}]");
    }
}
