//! The folders of `src` import in one direction, and the page on the architecture shows them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::walk_files;

/// The folders of `src`. Each may import only itself and those after it.
const LAYERS: [&str; 9] = ["server", "net", "core", "clients", "sites", "mounts", "store", "formats", "foundation"];

/// Returns the folders of the crates below `src`, by their names.
fn crates() -> BTreeMap<String, PathBuf> {
    let manifests = walk_files("src").into_iter().filter(|path| path.ends_with("Cargo.toml"));
    let folders = manifests.map(|manifest| manifest.parent().expect("a file is in a folder").to_owned());
    folders.map(|folder| (folder.file_name().expect("a crate has a name").to_string_lossy().into_owned(), folder)).collect()
}

fn layer(folder: &Path) -> usize {
    LAYERS.iter().position(|layer| folder.starts_with(Path::new("src").join(layer))).expect("each crate is in a layer")
}

/// Returns the crates of this workspace that a crate depends on outside tests.
fn dependencies(folder: &Path) -> Vec<String> {
    let manifest = fs::read_to_string(folder.join("Cargo.toml")).expect("the manifest can be read");
    let section = manifest.split("[dependencies]").nth(1).and_then(|rest| rest.split("\n[").next()).unwrap_or_default();
    let needed = section.lines().filter(|line| !line.contains("optional = true"));
    needed.filter_map(|line| line.strip_prefix("coffer-")?.split(['.', ' ']).next()).map(|name| name.replace('-', "_")).collect()
}

#[test]
fn src_has_only_the_layers() {
    let entries = fs::read_dir("src").expect("src can be read").map(|entry| entry.expect("its entries can be read").path());
    let mut folders: Vec<PathBuf> = entries.filter(|path| path.is_dir()).collect();
    folders.sort_by_key(|folder| layer(folder));
    assert_eq!(folders, LAYERS.map(|layer| Path::new("src").join(layer)));
}

#[test]
fn no_crate_imports_a_layer_above_its_own() {
    let crates = crates();
    let mut violations = Vec::new();
    for folder in crates.values() {
        let imported = dependencies(folder).into_iter().map(|name| &crates[&name]);
        let above = imported.filter(|imported| layer(imported) < layer(folder));
        violations.extend(above.map(|imported| format!("{} may not use {}", folder.display(), imported.display())));
    }
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

#[test]
fn the_architecture_shows_each_crate_in_its_layer() {
    let page = fs::read_to_string("docs/contributing/architecture.md").expect("the page can be read");
    let rows: Vec<&str> = page.lines().skip_while(|line| *line != "## Layers").filter(|line| line.starts_with("| [`")).collect();
    for (row, layer) in rows.iter().zip(LAYERS) {
        assert!(row.starts_with(&format!("| [`{layer}`]")), "expected the row of `{layer}`: {row}");
    }
    for (name, folder) in crates() {
        assert!(rows[layer(&folder)].contains(&format!("[`{name}`]")), "the row of its layer lacks `{name}`");
    }
}
