//! Every test runs in a step of CI. The main build enables no feature, so other builds must select the tests behind one.

use std::collections::HashSet;
use std::fs;
use std::path::Path;

use super::{Source, all_sources, walk_files};

/// Returns the lines of `.ci/run`, and of the scripts and Make targets that it calls, directly or not.
fn commands() -> Vec<String> {
    let makefile = fs::read_to_string("Makefile").expect("the Makefile can be read");
    let recipe = |target: &str| {
        let rule = makefile.split("\n\n").find(|rule| rule.lines().any(|line| line.starts_with(&format!("{target}:"))))?;
        Some(rule.lines().filter(|line| line.starts_with('\t')).collect::<Vec<_>>().join("\n"))
    };
    let mut commands = Vec::new();
    let mut visited = HashSet::new();
    let mut pending = vec![fs::read_to_string(".ci/run").expect(".ci/run can be read")];
    while let Some(script) = pending.pop() {
        for line in script.lines().map(str::trim).filter(|line| !line.starts_with('#')) {
            let words: Vec<&str> = line.split([' ', '@']).collect();
            let scripts = words.iter().filter(|word| word.ends_with(".sh")).filter_map(|path| fs::read_to_string(path).ok());
            let recipes = words.iter().skip_while(|word| **word != "make").filter_map(|word| recipe(word));
            pending.extend(scripts.chain(recipes).filter(|called| visited.insert(called.clone())));
            commands.push(line.to_owned());
        }
    }
    commands
}

/// Reports whether a command has `option` with `value`, and enables `feature`.
fn is_selected(commands: &[String], option: &str, value: &str, feature: Option<&str>) -> bool {
    let has = |command: &str, option: &str, value: &str| {
        let words: Vec<&str> = command.split([' ', '"', ')']).collect();
        words.windows(2).any(|pair| pair == [option, value])
    };
    // `sim` implies `chaos`.
    let enables = |command: &str, feature| has(command, "--features", feature) || (feature == "chaos" && has(command, "--features", "sim"));
    commands.iter().any(|command| has(command, option, value) && feature.is_none_or(|feature| enables(command, feature)))
}

fn quoted_after<'t>(text: &'t str, start: &str) -> Option<&'t str> {
    text.split_once(start)?.1.split('"').nth(1)
}

fn has_test(text: &str) -> bool {
    text.lines().map(str::trim_start).any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test"))
}

/// Returns the features that hide a test of `file`. `module_text` returns the code of a module in another file.
fn features_of_tests(file: &str, module_text: impl Fn(&str) -> String) -> Vec<String> {
    let lines: Vec<&str> = file.lines().collect();
    let mut features = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let attribute = line.trim_start();
        let Some(feature) = quoted_after(attribute, "feature =") else { continue };
        let code = if attribute.starts_with("#![cfg(") {
            file.to_owned()
        } else if attribute.starts_with("#[cfg(") {
            item_at(&lines, at, &module_text)
        } else {
            continue;
        };
        if has_test(&code) {
            features.push(feature.to_owned());
        }
    }
    features
}

/// Returns the item with the attribute in line `at`: all its attributes, and the contents of a module.
fn item_at(lines: &[&str], at: usize, module_text: impl Fn(&str) -> String) -> String {
    let is_attribute = |line: &&&str| line.trim_start().starts_with("#[");
    let first = at - lines[..at].iter().rev().take_while(is_attribute).count();
    let head = at + lines[at..].iter().take_while(is_attribute).count();
    let attributes = lines[first..head].join("\n");
    let Some((_, module)) = lines[head].split_once("mod ") else { return attributes };
    if let Some(name) = module.strip_suffix(';') {
        return module_text(name);
    }
    let end = lines[head].replace(lines[head].trim_start(), "}");
    lines[head..].iter().take_while(|line| **line != end).copied().collect::<Vec<_>>().join("\n")
}

/// Returns the code of the module `name` that `parent` declares, with its submodules.
fn module_of(sources: &[Source], parent: &Source, name: &str) -> String {
    let folders = [parent.path.with_file_name(name), parent.path.with_extension("").join(name)];
    let is_part = |file: &&Source| folders.iter().any(|folder| file.path.starts_with(folder) || file.path == folder.with_extension("rs"));
    sources.iter().filter(is_part).map(|file| file.text.as_str()).collect()
}

#[test]
fn tests_behind_a_feature_run_in_a_step_that_enables_it() {
    let (commands, sources) = (commands(), all_sources());
    let mut violations = Vec::new();
    for file in &sources {
        let package = format!("coffer-{}", file.crate_folder().unwrap_or_default().replace('_', "-"));
        for feature in features_of_tests(&file.text, |name| module_of(&sources, file, name)) {
            if !is_selected(&commands, "--package", &package, Some(&feature)) {
                violations.push(format!("{}: {feature}", file.name()));
            }
        }
    }
    assert!(
        violations.is_empty(),
        "no step runs the tests behind these features; move them to tests/failpoints:\n{}",
        violations.join("\n")
    );
}

#[test]
fn test_targets_outside_the_default_run_in_a_step() {
    let commands = commands();
    let crates = walk_files("src").into_iter().filter(|path| path.ends_with("Cargo.toml"));
    for manifest in crates.chain(["Cargo.toml".into(), Path::new("jepsen").join("Cargo.toml")]) {
        let text = fs::read_to_string(&manifest).expect("the manifest can be read");
        for target in text.split("\n\n") {
            let feature = quoted_after(target, "required-features");
            if feature.is_some() || target.lines().any(|line| line == "test = false") {
                let name = quoted_after(target, "name =").unwrap_or("lib");
                assert!(is_selected(&commands, "--test", name, feature), "no step runs the target {name} of {}", manifest.display());
            }
        }
    }
}

#[test]
fn hidden_tests_are_detected() {
    let features = |file: &str| features_of_tests(file, |name| if name == "tested" { "#[test]".to_owned() } else { String::new() });
    let gate = r#"#[cfg(feature = "x")]"#;
    for hidden in
        ["GATE\n#[test]\nfn a() {}", "#[tokio::test]\nGATE\nasync fn a() {}", "GATE\nmod tested;", "GATE\nmod a {\n    #[test]\n}"]
    {
        assert_eq!(features(&hidden.replace("GATE", gate)), ["x"], "{hidden}");
    }
    for visible in ["GATE\nfn a() {}\n#[test]\nfn b() {}", "GATE\nmod untested;", "GATE\nmod a {\n}\n#[test]\nfn b() {}"] {
        assert_eq!(features(&visible.replace("GATE", gate)), [""; 0], "{visible}");
    }
}
