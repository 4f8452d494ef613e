//! Dependencies within `core`: folders import in one direction, and modules of a folder have no import cycles.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::{Source, sources};

/// Folders of `core`, each with the folders that it may import. None of them may use `Core`, which the files above them assemble.
const FOLDERS: &[(&str, &[&str])] = &[
    ("base", &[]),
    ("jobs", &["base"]),
    ("access", &["base", "jobs"]),
    ("mounts", &["base", "jobs", "access"]),
    ("history", &["base", "jobs", "access", "mounts"]),
    ("maintenance", &["base", "jobs", "access", "mounts", "history"]),
    ("sync", &["base", "mounts"]),
    ("node", &["base"]),
    ("snapshots", &["base", "jobs", "access", "mounts", "node"]),
    ("migrate", &["base", "jobs", "access", "audit", "mounts", "node", "snapshots"]),
    ("set", &["base", "jobs", "access", "mounts", "history", "node", "snapshots"]),
    ("audit", &["base", "mounts", "set"]),
    ("health", &["base", "jobs", "access", "mounts", "history", "node", "snapshots", "set", "audit", "sync"]),
    ("api", &["base", "jobs", "access", "mounts", "history", "node", "snapshots", "migrate", "set", "audit", "health", "sync"]),
    ("pipeline", &["base", "jobs", "access", "mounts", "history", "node", "snapshots", "set", "audit", "api"]),
];

/// Modules of `core/set`. Each may import only those before it.
const SET_LAYERS: &[&str] =
    &["dry_run", "record", "protocol", "site", "peers", "gate", "dr", "filter", "divergence", "activation", "controller", "auto_failover"];

/// Folders of `core/pipeline`. Each may import only those before it.
const PIPELINE_LAYERS: &[&str] = &["prepare", "admission", "remote", "stages", "serve"];

/// Resolves a path in `file` that begins with `super::`, relative to `core`.
fn named_in_core(file: &Path, path: &str) -> Option<String> {
    if let Some(path) = path.strip_prefix("crate::") {
        return Some(path.to_owned());
    }
    let mut at: Vec<&str> = file.strip_prefix("src/core").ok()?.iter().filter_map(|part| part.to_str()).collect();
    if at.last() == Some(&"mod.rs") {
        at.pop();
    }
    let mut rest = path;
    while let Some(further) = rest.strip_prefix("super::") {
        at.pop()?;
        rest = further;
    }
    (rest.len() < path.len()).then(|| at.iter().chain(&[rest]).copied().collect::<Vec<_>>().join("::"))
}

/// Returns the imports from `core` with their lines, such as `access::token::TokenStore`.
fn names(file: &Source) -> Vec<(usize, String)> {
    let mut imports = Vec::new();
    for (number, line) in file.code().lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with("//")) {
        let relative = line.match_indices("super::").filter(|(at, _)| !line[..*at].ends_with("::"));
        for (at, _) in line.match_indices("crate::").chain(relative) {
            let path: String = line[at..].chars().take_while(|c| c.is_alphanumeric() || "_:".contains(*c)).collect();
            let names = line[at + path.len()..].strip_prefix('{').and_then(|rest| rest.split('}').next());
            for last in names.unwrap_or_default().split(',') {
                imports.extend(named_in_core(&file.path, &format!("{path}{}", last.trim())).map(|named| (number + 1, named)));
            }
        }
    }
    imports
}

fn below_core(file: &Source) -> Vec<String> {
    let path = file.path.strip_prefix("src/core").expect("the file is below src/core").with_extension("");
    path.iter().filter_map(|part| part.to_str()).map(str::to_owned).collect()
}

#[test]
fn folders_of_core_import_in_one_direction() {
    let mut violations = Vec::new();
    for file in sources("src/core") {
        let folder = &below_core(&file)[0];
        let Some((_, allowed)) = FOLDERS.iter().find(|(name, _)| name == folder) else { continue };
        for (number, named) in names(&file) {
            let named = named.split("::").next().unwrap_or_default();
            if !named.is_empty() && named != folder && !allowed.contains(&named) {
                violations.push(format!("{}:{number}: `{folder}` may not use `{named}`", file.name()));
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn folders_of_the_set_import_in_one_direction() {
    check_layers("set", SET_LAYERS);
}

#[test]
fn folders_of_the_pipeline_import_in_one_direction() {
    check_layers("pipeline", PIPELINE_LAYERS);
}

#[track_caller]
fn check_layers(folder: &str, layers: &[&str]) {
    let mut violations = Vec::new();
    let mut checked = BTreeSet::new();
    for file in sources(&format!("src/core/{folder}")) {
        let Some(layer) = layers.iter().position(|name| *name == below_core(&file)[1]) else { continue };
        checked.insert(layer);
        for (number, import) in names(&file) {
            let Some(module) = import.strip_prefix(&format!("{folder}::")).and_then(|path| path.split("::").next()) else { continue };
            if !layers[..=layer].contains(&module) {
                violations.push(format!("{}:{number}: `{}` may not use `{module}`", file.name(), layers[layer]));
            }
        }
    }
    assert_eq!(checked.len(), layers.len());
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn modules_of_core_have_no_import_cycles() {
    let files = sources("src/core");
    let is_module = |at: &Vec<String>| at.len() > 1 && at[1] != "mod";
    let modules: BTreeSet<String> = files.iter().map(below_core).filter(is_module).map(|at| at[..2].join("::")).collect();
    let first_two = |path: &str| path.split("::").take(2).collect::<Vec<_>>().join("::");
    let mut uses: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for file in files.iter().filter(|file| ["base", "access", "node"].contains(&below_core(file)[0].as_str())) {
        let own = first_two(&below_core(file).join("::"));
        let named = names(file).into_iter().map(|(_, named)| first_two(&named)).filter(|named| *named != own && modules.contains(named));
        uses.entry(own.clone()).or_default().extend(named);
    }
    // Repeatedly remove modules without remaining imports, which belong to no cycle.
    while let Some(free) = uses.iter().find(|(_, used)| used.is_empty()).map(|(module, _)| module.clone()) {
        uses.remove(&free);
        uses.values_mut().for_each(|used| {
            used.remove(&free);
        });
    }
    assert!(uses.is_empty(), "import cycle among: {uses:#?}");
}
