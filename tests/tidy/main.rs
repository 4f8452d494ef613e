//! House rules for the code: dependencies between layers, file headers and sizes, documentation links, planted bugs.

mod core_folders;
mod every_test_runs;
mod fault_injection;
mod layers;
mod performance_page;
mod releases;
mod shared_target;
mod suites;
#[path = "../../proto/sum.rs"]
mod sum;

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Layers of the crate `jepsen`.
const JEPSEN_LAYERS: &[(&str, &[&str])] = &[
    ("core", &[]),
    ("check", &["core"]),
    ("client", &["core"]),
    ("world", &["core", "client"]),
    ("damage", &["core", "client", "world"]),
    ("nemesis", &["core", "check", "client", "world"]),
    ("work", &["core", "check", "client", "world", "nemesis"]),
    ("report", &["core", "check"]),
    ("operators", &["core", "check"]),
    ("sites", &["core", "client", "world", "nemesis", "operators"]),
];

/// Files that may have more than [`LINES_MAX`] lines, with the reason.
const LONG: &[(&str, &str)] = &[];
const LINES_MAX: usize = 800;

struct Source {
    path: PathBuf,
    text: String,
}

impl Source {
    /// Returns the first folder below `src`, in this crate or in `jepsen`.
    fn folder(&self) -> Option<&str> {
        let path = self.path.strip_prefix("jepsen").unwrap_or(&self.path);
        let mut parts = path.components().map(|part| part.as_os_str().to_str().unwrap_or_default());
        (parts.next() == Some("src")).then(|| parts.next().unwrap_or_default())
    }
    /// Returns the name of the nearest folder with a `Cargo.toml`.
    fn crate_folder(&self) -> Option<&str> {
        self.path.ancestors().find(|folder| folder.join("Cargo.toml").exists())?.file_name()?.to_str()
    }
    /// Returns the code without tests, because tests may import any module.
    fn code(&self) -> &str {
        let name = self.path.file_stem().and_then(|name| name.to_str()).unwrap_or_default();
        let is_for_tests = ["tests", "testing", "contract", "harness", "conformance"].contains(&name)
            || name.ends_with("_tests")
            || self.path.components().any(|part| part.as_os_str() == "tests");
        if is_for_tests { "" } else { self.text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default() }
    }
    fn name(&self) -> String {
        self.path.display().to_string()
    }
}

fn sources(root: &str) -> Vec<Source> {
    fn walk(folder: &Path, sources: &mut Vec<Source>) {
        for entry in fs::read_dir(folder).expect("the folder can be read") {
            let path = entry.expect("its entries can be read").path();
            if path.is_dir() {
                walk(&path, sources);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = fs::read_to_string(&path).expect("source files are text");
                sources.push(Source { path, text });
            }
        }
    }
    let mut sources = Vec::new();
    walk(Path::new(root), &mut sources);
    sources
}

fn all_sources() -> Vec<Source> {
    ["src", "tests", "jepsen/src", "jepsen/tests"].into_iter().flat_map(sources).collect()
}

/// Returns imports that violate the layers.
fn forbidden_imports(root: &str, layers: &[(&str, &[&str])], top: &str) -> Vec<String> {
    let mut violations = Vec::new();
    for file in sources(root) {
        let Some(folder) = file.folder() else { continue };
        let Some((_, allowed)) = layers.iter().find(|(name, _)| *name == folder) else { continue };
        for (number, line) in file.code().lines().enumerate() {
            if line.trim_start().starts_with("//") {
                continue;
            }
            for mention in line.split("crate::").skip(1) {
                let module: String = mention.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
                let is_layer = layers.iter().any(|(name, _)| *name == module) || module == top;
                if is_layer && module != folder && !allowed.contains(&module.as_str()) {
                    violations.push(format!("{}:{}: `{folder}` may not use `{module}`", file.name(), number + 1));
                }
            }
        }
    }
    violations
}

#[test]
fn imports_in_jepsen_follow_its_layers() {
    let violations = forbidden_imports("jepsen/src", JEPSEN_LAYERS, "cli");
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

#[test]
fn every_file_has_a_header() {
    let violations: Vec<String> = all_sources().iter().filter(|file| !file.text.starts_with("//!")).map(Source::name).collect();
    assert!(violations.is_empty(), "files without a `//!` header:\n{}", violations.join("\n"));
}

#[test]
fn tests_start_servers_without_the_cloud_identity_of_the_machine() {
    let mentions = |file: &Source, texts: &[&str]| texts.iter().any(|text| file.text.contains(text));
    let runs_program = |file: &Source| mentions(file, &["Command::new(env!(\"CARGO_BIN_EXE_coffer\"))"]);
    let starts_server = |file: &&Source| runs_program(file) && mentions(file, &["\"server\"", "\"diagnose\""]);
    let files = sources("tests");
    let violations: Vec<_> =
        files.iter().filter(starts_server).filter(|file| !mentions(file, &[".without_cloud()"])).map(Source::name).collect();
    assert!(violations.is_empty(), "call `without_cloud` on the commands in:\n{}", violations.join("\n"));
}

#[test]
fn files_are_short() {
    let mut violations = Vec::new();
    for file in ["src", "tests/kit", "jepsen/src"].into_iter().flat_map(sources) {
        let lines = file.text.lines().count();
        if lines > LINES_MAX && !LONG.iter().any(|(path, _)| Path::new(path) == file.path) {
            violations.push(format!("{}: {lines} lines", file.name()));
        }
    }
    assert!(violations.is_empty(), "longer than {LINES_MAX} lines without a reason in LONG:\n{}", violations.join("\n"));
}

#[test]
fn no_leftovers_of_development() {
    const BANNED: &[(&str, &str)] = &[
        ("todo!(", "unfinished code"),
        ("unimplemented!(", "unfinished code"),
        ("dbg!(", "a leftover of debugging"),
        ("#[ignore", "a test that does not run"),
    ];
    let mut violations = Vec::new();
    for file in &all_sources() {
        if file.path.ends_with("tidy/main.rs") {
            continue;
        }
        for (number, line) in file.text.lines().enumerate() {
            for (text, reason) in BANNED {
                if line.contains(text) {
                    violations.push(format!("{}:{}: {text} {reason}", file.name(), number + 1));
                }
            }
        }
    }
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

/// A tenant configures engines, and must not make them use the operator's files and environment.
#[test]
fn engines_reach_the_machine_only_through_host() {
    const ACCESS: [&str; 6] = ["fs::", "::fs;", "env::var", "File::", "OpenOptions", "process::Command"];
    // Test support, a socket with a random name, and token files that only `ServerIdentity` names.
    const EXEMPT: [&str; 7] =
        ["sdk/host.rs", "tests", "test_backup.rs", "sdk/openssl.rs", "sdk/conformance", "mongodb/relay.rs", "credentials/local.rs"];
    let files = ["src/mounts/sdk", "src/mounts/auth", "src/mounts/engines", "src/formats/kerberos"].into_iter().flat_map(sources);
    let files = files.filter(|file| !EXEMPT.iter().any(|part| file.name().contains(part)));
    let violations: Vec<String> =
        files.filter(|file| ACCESS.iter().any(|call| file.code().contains(call))).map(|file| file.name()).collect();
    assert!(violations.is_empty(), "use `coffer_sdk::Host` in:\n{}", violations.join("\n"));
}

/// Errors of these parsers contain their input, which may be a private key. Errors of `types::pem` don't.
#[test]
fn pem_is_decoded_in_one_place() {
    const PARSERS: &[&str] = &[
        "PemObject",
        "parse_pem",
        "pem::parse",
        "Pem::from_str",
        "KeyPair::from_pem",
        "from_ca_cert_pem",
        "ureq::tls",
        "read_one_from_slice",
        "from_pem_slice",
        "pem_slice_iter",
    ];
    let mut violations = Vec::new();
    for file in sources("src").iter().filter(|file| !file.path.ends_with("types/pem.rs")) {
        violations
            .extend(PARSERS.iter().filter(|parser| file.code().contains(**parser)).map(|parser| format!("{}: {parser}", file.name())));
    }
    assert!(violations.is_empty(), "use `types::pem` or `tls` instead:\n{}", violations.join("\n"));
}

#[test]
fn unauthenticated_engine_paths_are_a_fixed_list() {
    // The web page and the API description use this type without declaring such paths.
    const ANYONE: &[&str] = &[
        "src/mounts/auth/approle/mod.rs",
        "src/mounts/auth/aws/endpoints.rs",
        "src/mounts/auth/azure/mod.rs",
        "src/mounts/auth/cert/mod.rs",
        "src/mounts/auth/gcp/mod.rs",
        "src/mounts/auth/github/mod.rs",
        "src/mounts/auth/jwt/mod.rs",
        "src/mounts/auth/kerberos/mod.rs",
        "src/mounts/auth/kubernetes/mod.rs",
        "src/mounts/auth/ldap/mod.rs",
        "src/mounts/auth/okta/mod.rs",
        "src/mounts/auth/radius/mod.rs",
        "src/mounts/auth/userpass/mod.rs",
        "src/core",
        "src/mounts/sdk/conformance.rs",
        "src/mounts/sdk/openapi.rs",
        "src/mounts/sdk/route.rs",
        "src/mounts/engines/pki/endpoints.rs",
        "src/mounts/engines/ssh/mod.rs",
        "src/net/http/node_local/mod.rs",
        "src/mounts/plugin/backend",
        "src/clients/ui",
    ];
    let violations: Vec<String> = sources("src")
        .iter()
        .filter(|file| file.code().contains("Access::Unauthenticated") && !ANYONE.iter().any(|known| file.path.starts_with(known)))
        .map(Source::name)
        .collect();
    assert!(violations.is_empty(), "unexpected unauthenticated paths in:\n{}", violations.join("\n"));
}

/// Newcomers copy the code of docs/contributing/engines.md, so it must compile: each block is a quotation of an engine.
#[test]
fn code_in_the_engine_guide_exists_in_an_engine() {
    let page = fs::read_to_string("docs/contributing/engines.md").expect("docs/contributing/engines.md can be read");
    let files: Vec<String> =
        walk_files("src/mounts/engines").into_iter().map(|path| fs::read_to_string(path).expect("files of engines are text")).collect();
    let blocks =
        page.split("\n```").skip(1).step_by(2).filter_map(|block| block.split_once('\n')).filter(|(language, _)| *language != "sh");
    let other: Vec<&str> = blocks.map(|(_, code)| code).filter(|code| !files.iter().any(|file| file.contains(code))).collect();
    assert!(other.is_empty(), "no file in src/mounts/engines has this text:\n{}", other.join("\n---\n"));
}

/// Returns the anchors of a page's headings: lower-case letters, digits, and dashes for blanks.
fn anchors(page: &Path) -> Vec<String> {
    let text = fs::read_to_string(page).unwrap_or_default();
    let headings = text.lines().filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches('#').trim().to_lowercase());
    let is_kept = |letter: &char| letter.is_alphanumeric() || " -_".contains(*letter);
    headings.map(|heading| heading.chars().filter(is_kept).collect::<String>().replace(' ', "-")).collect()
}

#[test]
fn documentation_links_are_valid() {
    let is_page = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "md");
    let folders = ["benches", "docs", "src", "tests", "jepsen"].into_iter().flat_map(walk_files).filter(is_page);
    let pages = ["README.md", "CHANGELOG.md"].map(PathBuf::from).into_iter().chain(folders);
    let mut violations = Vec::new();
    for page in pages {
        let text = fs::read_to_string(&page).expect("pages are text");
        let folder = page.parent().expect("a file has a parent folder");
        for link in text.split("](").skip(1) {
            let link = link.split(')').next().unwrap_or_default();
            let (target, heading) = link.split_once('#').unwrap_or((link, ""));
            let resolved = if target.is_empty() { page.clone() } else { folder.join(target) };
            let exists = resolved.exists() && (heading.is_empty() || anchors(&resolved).iter().any(|anchor| anchor == heading));
            if !link.contains("://") && !exists {
                violations.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(violations.is_empty(), "broken links:\n{}", violations.join("\n"));
}

/// Code changes that affect a planted bug must update its patch.
#[test]
fn planted_bugs_fit_the_code() {
    let folder = tempfile::tempdir().expect("a folder can be created");
    let planted = std::process::Command::new("jepsen/plant.sh").arg(folder.path().join("copy")).output().expect("the script can be run");
    assert!(planted.status.success(), "{}", String::from_utf8_lossy(&planted.stderr));
}

/// `plant.sh` deletes untracked files, so it must reject folders that are not copies.
#[test]
fn bugs_are_planted_in_copies_only() {
    let folder = tempfile::tempdir().expect("a folder can be created");
    let file = folder.path().join("file");
    fs::write(&file, "untracked").expect("a file can be written");
    let planted = Command::new("jepsen/plant.sh").arg(folder.path()).output().expect("the script can be run");
    assert!(!planted.status.success() && file.exists(), "{}", String::from_utf8_lossy(&planted.stderr));
}

/// No script or recipe for users builds with the feature `chaos`.
#[test]
fn no_recipe_builds_chaos_by_default() {
    let manifest = fs::read_to_string("Cargo.toml").expect("Cargo.toml can be read");
    assert!(!manifest.lines().any(|line| line.starts_with("default =")), "there are no default features");
    for file in ["deploy", "scripts"].into_iter().flat_map(walk_files) {
        let text = fs::read_to_string(&file).unwrap_or_default();
        assert!(!text.contains("--features chaos") && !text.contains("--all-features"), "{} builds with chaos", file.display());
    }
}

fn walk_files(root: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut folders = vec![PathBuf::from(root)];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("the folder can be read") {
            let path = entry.expect("its entries can be read").path();
            if path.is_dir() { folders.push(path) } else { files.push(path) }
        }
    }
    files
}

/// Returns the third-party crates along `edges`, with version and features.
fn crates(edges: &str, packages: &[&str]) -> HashSet<String> {
    let tree = ["tree", "--prefix=none", "--format={p}\t{f}\t", "--locked", "--offline", "--edges", edges];
    // With features unified over the workspace, the fuzz targets' crates would count as the server's.
    let mut cargo = Command::new(env!("CARGO"));
    let output = cargo.args(tree).args(packages).env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION").output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).expect("names are text");
    let others = text.lines().filter(|line| !line.starts_with("coffer"));
    others.map(|line| line.trim_end_matches("(*)").trim_end().to_owned()).collect()
}

/// Each additional crate makes every first build longer (`make cold-build`), so raise the limit only with a reason. Templates of the web
/// page need three crates, LDAP six, MySQL five, MongoDB's driver 40, YAML two, WebSockets two, backups of Vault one. The mount table needs three, so
/// that copies share contents. PGP needs 85, for keys of all algorithms and ages, and security modules need three. Kerberos needs ten.
/// Versions and socket folders of plugins need three, and time zones one. The features that `jepsen` enables need six, and back-off one.
#[test]
fn few_crates_are_compiled() {
    const CRATES_MAX: usize = 533;
    let count = crates("normal,build", &["--package", "coffer"]).len();
    assert!((200..=CRATES_MAX).contains(&count), "{count} crates, at most {CRATES_MAX}");
}

/// If a test dependency or `jepsen` enables additional features of a crate, that crate is compiled twice.
#[test]
fn test_dependencies_enable_no_additional_features() {
    let with_tests = crates("normal,build,dev", &["--workspace", "--exclude", "coffer-fuzz"]);
    let compiled_twice: Vec<_> = crates("normal,build", &[]).into_iter().filter(|name| !with_tests.contains(name)).collect();
    assert!(compiled_twice.is_empty(), "add these to [dependencies], with the features that tests need: {compiled_twice:?}");
}

#[test]
fn generated_code_matches_the_proto_files() {
    let sum = fs::read_to_string("proto/generated/SUM").expect("proto/generated/SUM exists");
    assert_eq!(sum, sum::of(Path::new("proto")).expect("the proto files can be read"), "run `make proto`");
}
