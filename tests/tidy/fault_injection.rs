//! Searches the program for fault injection. `tests/failpoints` runs this test too, which proves that the search finds it.

use std::process::Command;

use coffer_testkit::cluster::program;

#[test]
fn only_builds_with_the_feature_chaos_contain_fault_injection() {
    for text in ["fault injection is enabled", "COFFER_FAILPOINTS", "chaos.sock", "log-sync.before"] {
        let search = Command::new("grep").args(["--quiet", "--text", "--fixed-strings", text]).arg(program()).status().expect("grep runs");
        let expected_code = if cfg!(feature = "chaos") { 0 } else { 1 };
        assert_eq!(search.code(), Some(expected_code), "{text}");
    }
}
