//! The report of `operator migrate -dry-run` accounts for each row of each test backup.

use std::fs;
use std::process::Command;

use serde_json::Value;

use crate::support::migrate::{json_of, keys_file, sample, unwrap_command};
use coffer_testkit::cluster::Node;
use coffer_testkit::free_ports;

#[test]
fn each_row_is_carried_or_bookkeeping_or_in_the_report() {
    let [tar] = coffer_testkit::require_programs("tar", ["tar"]);
    let folder = tempfile::tempdir().unwrap();
    let node = Node::new(folder.path(), "unused", "unused", free_ports(), &[]);
    let files = fs::read_dir(sample("")).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    let names: Vec<String> = files.filter_map(|file| file.strip_suffix(".keys.json").map(str::to_owned)).collect();
    assert!(names.len() >= 9, "{names:?}");
    for name in &names {
        let keys = match name.as_str() {
            "transit-seal" => unwrap_command(),
            "static-seal" => {
                let file = folder.path().join("static.txt");
                fs::write(&file, json_of("static-seal.keys.json")["static_key_hex"].as_str().unwrap()).unwrap();
                format!("-keys-file={}", file.display())
            }
            _ => keys_file(folder.path(), name),
        };
        let mut backup = sample(&format!("{name}.snap"));
        if !fs::exists(&backup).unwrap() {
            backup = folder.path().join(name).display().to_string();
            fs::create_dir(&backup).unwrap();
            assert!(Command::new(&tar).args(["-xzf", &sample(&format!("{name}.tar.gz")), "-C", &backup]).status().unwrap().success());
        }
        let (code, output) = node.coffer(&["operator", "migrate", "-dry-run", "-format=json", &keys, &backup], &[]);
        let report: Value = serde_json::Deserializer::from_str(&output).into_iter().next().and_then(Result::ok).expect(&output);
        let [carried, bookkeeping, reported] =
            ["carried_rows", "bookkeeping_rows", "reported_rows"].map(|name| report[name].as_u64().unwrap());
        assert_eq!(carried + bookkeeping + reported, report["rows"], "{name}");
        assert!(carried > 0 && bookkeeping > 0, "{name}: {output}");
        // This backup has a namespace with its own seal.
        assert_eq!((code, reported > 10), if name == "bao-2.6.1" { (2, true) } else { (0, false) }, "{name}: {output}");
    }
}
