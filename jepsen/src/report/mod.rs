//! Report of a run: a page with verdicts, latencies, rates, faults, and the state of every node.
//!
//! `load` reads the folder of a run, `page` combines the parts, and each other file draws one of them. The page is a single file with SVG,
//! a style sheet and a script. All text from a history is escaped by `svg::escape`.
//!
//! Not here: checkers (`check`), recording (`core::recorder`), and samples of nodes (`work::sampler`).

mod bands;
mod latency;
mod load;
mod nodes;
mod page;
mod rate;
mod roots;
mod sites;
mod stale;
mod svg;
mod timeline;
mod verdict;

use std::fs;
use std::path::{Path, PathBuf};

pub use latency::beside_faults;
pub use load::Run;
pub use page::render;
pub use stale::in_words as staleness;

/// Name of the page in the folder of a run.
pub const FILE: &str = "report.html";

/// Writes the page and returns its path.
///
/// # Errors
/// If the folder cannot be written.
pub fn write(run: &Run, folder: &Path) -> Result<PathBuf, String> {
    let page = folder.join(FILE);
    fs::write(&page, render(run)).map_err(|error| format!("{}: {error}", page.display()))?;
    Ok(page)
}
