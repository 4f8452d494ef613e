//! Index of secrets engines and auth methods, from the first line of their pages in `docs/secrets` and `docs/auth`: `# NAME: TITLE`.

use std::fmt::Write as _;
use std::fs;

use super::documented;
use coffer_sdk::EngineKind;

/// Start of the generated part of `README.md`.
const START: &str = "<!-- Written by `make docs`, from the pages of engines. -->\n";
/// End of that part.
const END: &str = "<!-- End of the part that `make docs` writes. -->\n";

/// Page of one engine or auth method.
pub struct EnginePage {
    /// `secrets` or `auth`, the folder of its page and of its API page.
    class: &'static str,
    name: String,
    title: String,
}

/// Reads the title of every page.
pub fn read() -> Vec<EnginePage> {
    let read = |class: &'static str, kinds: &[&'static EngineKind]| {
        let mut names: Vec<&str> = documented(kinds).iter().map(|kind| kind.name).collect();
        names.sort_unstable();
        let page = |name: &str| {
            let path = format!("docs/{class}/{name}.md");
            let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}: write a page for {name}"));
            let line = text.lines().next().and_then(|line| line.strip_prefix("# ")).and_then(|line| line.split_once(": "));
            let (shown, title) = line.unwrap_or_else(|| panic!("{path}: the first line must be `# NAME: TITLE`"));
            EnginePage { class, name: name.to_owned(), title: format!("{shown}: {title}") }
        };
        names.into_iter().map(page).collect::<Vec<_>>()
    };
    [read("secrets", coffer_engines::ALL), read("auth", coffer_auth::ALL)].into_iter().flatten().collect()
}

/// Returns the index for `docs/reference/engines.md`.
pub fn index(pages: &[EnginePage]) -> String {
    let mut text = String::new();
    for (class, heading) in [("secrets", "Secrets engines"), ("auth", "Auth methods")] {
        let _ = write!(text, "\n## {heading}\n\n| Type | Page | API |\n| --- | --- | --- |\n");
        for EnginePage { name, title, .. } in pages.iter().filter(|page| page.class == class) {
            let _ = writeln!(text, "| `{name}` | [{title}](../{class}/{name}.md) | [endpoints and fields]({class}/{name}.md) |");
        }
    }
    text
}

/// Replaces the generated part of `README.md`.
pub fn in_readme(readme: &str, pages: &[EnginePage]) -> String {
    let (before, rest) = readme.split_once(START).expect("README.md has the start of the generated part");
    let (_, after) = rest.split_once(END).expect("README.md has the end of the generated part");
    let links = |class: &str| {
        let links = pages.iter().filter(|page| page.class == class).map(|page| format!("[{0}](docs/{class}/{0}.md)", page.name));
        links.collect::<Vec<_>>().join(", ")
    };
    format!(
        "{before}{START}\n| | |\n| --- | --- |\n| Secrets engines | {} |\n| Auth methods | {} |\n\n{END}{after}",
        links("secrets"),
        links("auth")
    )
}
