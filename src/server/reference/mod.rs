//! Generates `docs/reference` and the list of engines in `README.md` from the program's declarations.
//!
//! A test: it reaches every declaration, and the program needs no interface for it. It compares the files, and writes them if `DOCS_WRITE` is set.

mod api;
mod engines;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::{agent, cli, telemetry};
use coffer_config_file::reference::tables;
use coffer_sdk::EngineKind;

const FOLDER: &str = "docs/reference";
/// First line of a generated page.
const NOTICE: &str = "<!-- Generated from the source code. Don't edit: `make docs` writes this page. -->";

/// Returns the kinds that have pages. `oidc` is another name of `jwt`, and `example` exists in tests only.
fn documented(kinds: &[&'static EngineKind]) -> Vec<&'static EngineKind> {
    kinds.iter().copied().filter(|kind| !["oidc", "example"].contains(&kind.name)).collect()
}

fn page(title: &str, text: &str) -> String {
    format!("{NOTICE}\n# {title}\n{text}")
}

fn configuration() -> String {
    format!(
        "\nThe values of keys with a variable come from the environment first: `COFFER_X`, then `VAULT_X`. \
         How configurations are read: [install](../tasks/install.md#configuration).\n\n## Server\n{}\n## Agent and proxy\n\n\
         See [the agent](../tasks/agent.md).\n{}",
        tables(super::config::reference::STANZAS),
        tables(agent::STANZAS)
    )
}

/// Returns all generated files with their content.
async fn generated() -> BTreeMap<PathBuf, String> {
    let engines = engines::read();
    let mut files = BTreeMap::from([
        ("configuration.md".to_owned(), page("Configuration keys", &configuration())),
        ("commands.md".to_owned(), page("Commands and flags", &cli::reference::page())),
        ("metrics.md".to_owned(), page("Metrics", &telemetry::metric_tables())),
        ("engines.md".to_owned(), page("Secrets engines and auth methods", &engines::index(&engines))),
    ]);
    files.extend(api::pages().await.into_iter().map(|(name, title, text)| (name, page(&title, &text))));
    let mut files: BTreeMap<PathBuf, String> = files.into_iter().map(|(name, text)| (Path::new(FOLDER).join(name), text)).collect();
    let readme = fs::read_to_string("README.md").expect("README.md can be read");
    files.insert("README.md".into(), engines::in_readme(&readme, &engines));
    files
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().map(|entry| entry.expect("the folder can be read").path());
    entries.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

/// Returns the pages that an earlier run has generated. The others in their folder are written by hand.
fn existing_pages() -> Vec<PathBuf> {
    let is_generated = |path: &PathBuf| fs::read_to_string(path).is_ok_and(|text| text.starts_with(NOTICE));
    files_in(Path::new(FOLDER)).into_iter().filter(is_generated).collect()
}

#[tokio::test]
async fn reference_pages_are_up_to_date() {
    let generated = generated().await;
    if std::env::var_os("DOCS_WRITE").is_some() {
        existing_pages().iter().for_each(|path| fs::remove_file(path).expect("the page can be removed"));
        for (path, text) in &generated {
            fs::create_dir_all(path.parent().expect("a page is in a folder")).expect("the folder can be created");
            fs::write(path, text).expect("the page can be written");
        }
    }
    let is_stale = |path: &&PathBuf| generated.get(*path) != fs::read_to_string(path).ok().as_ref();
    let existing = existing_pages();
    let stale: Vec<&PathBuf> = generated.keys().chain(&existing).filter(is_stale).collect();
    assert!(stale.is_empty(), "run `make docs`, which writes these pages: {stale:?}");
}
