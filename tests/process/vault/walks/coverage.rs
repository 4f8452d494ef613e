//! Lists the operations and fields that Coffer shares with Vault, and that no walk calls.
//!
//! The test counts the requests that the rules can generate. With `WALK_COVERAGE`, it reports on those that both servers have accepted in
//! the last run of each walk.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{env, fs};

use regex::Regex;

use super::grammar::{Request, Step};
use super::{read_grammar, read_input};
use crate::vault::surface::common_operations;

/// Enough to draw each optional field of each rule.
const SAMPLE_STEPS: usize = 10_000;

/// The names of fields, by method and path.
type Calls = BTreeMap<String, BTreeSet<String>>;

/// Returns the calls of one walk, with the paths of mounts as in the API description.
fn calls_of(requests: &[Request]) -> Calls {
    let mut mounts = BTreeMap::new();
    let mut calls = Calls::new();
    for request in requests {
        mounts.extend(new_mount(request));
        let (path, query) = request.path.split_once('?').unwrap_or((&request.path, ""));
        let mounted = mounts.iter().find_map(|(mount, described)| Some(format!("{described}{}", path.strip_prefix(mount.as_str())?)));
        let method = match request.method.as_str() {
            "LIST" => "get".to_owned(),
            "PUT" => "post".to_owned(),
            method => method.to_lowercase(),
        };
        let fields = calls.entry(format!("{method} /{}", mounted.as_deref().unwrap_or(path).trim_end_matches('/'))).or_default();
        fields.extend(request.body.keys().cloned());
        fields.extend(query.split('&').filter_map(|pair| Some(pair.split_once('=')?.0.to_owned())));
    }
    calls
}

/// Returns the path of the mount that `request` enables, and its path in the API description.
fn new_mount(request: &Request) -> Option<(String, String)> {
    let kind = request.body.get("type")?.as_str()?;
    if let Some(path) = request.path.strip_prefix("sys/auth/") {
        return Some((format!("auth/{path}/"), format!("auth/{kind}/")));
    }
    let described = if kind == "kv-v2" { "secret" } else { kind };
    Some((format!("{}/", request.path.strip_prefix("sys/mounts/")?), format!("{described}/")))
}

fn saved_calls(walk: &str) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("walk-{walk}-calls.json"))
}

pub fn save(walk: &str, accepted: &[Request]) {
    fs::write(saved_calls(walk), serde_json::to_vec(&calls_of(accepted)).unwrap()).unwrap();
}

fn accepted_calls(walk: &str) -> Calls {
    let saved = fs::read(saved_calls(walk)).inspect_err(|_| println!("not counted: the walk {walk} has not run"));
    saved.map(|json| serde_json::from_slice(&json).unwrap()).unwrap_or_default()
}

fn possible_calls(walk: &str) -> Calls {
    let grammar = read_grammar(walk);
    let mut requests = grammar.setup();
    for step in grammar.generate(1, SAMPLE_STEPS) {
        if let Step::Send(request) = step {
            requests.push(*request);
        }
    }
    calls_of(&requests)
}

fn walks() -> Vec<String> {
    let files = fs::read_dir(coffer_testkit::checkout().join("tests/walks")).unwrap();
    let names = files.filter_map(|file| Some(file.unwrap().file_name().to_str()?.strip_suffix(".txt")?.to_owned()));
    names.filter(|name| !["common", "differences", "uncovered"].contains(&name.as_str())).collect()
}

/// Reports whether `path` fits `pattern`, whose parameters may span several segments if `spans`.
fn fits(pattern: &[&str], path: &[&str], spans: bool) -> bool {
    match (pattern.split_first(), path.split_first()) {
        (Some((&"{}", rest)), Some((_, remaining))) => fits(rest, remaining, spans) || spans && fits(pattern, remaining, spans),
        (Some((literal, rest)), Some((segment, remaining))) => literal == segment && fits(rest, remaining, spans),
        (pattern, path) => pattern.is_none() && path.is_none(),
    }
}

/// Returns the most specific of the `operations` that serves `call`.
fn route<'o>(operations: &'o [Vec<&'o str>], call: &str) -> Option<&'o Vec<&'o str>> {
    let path = Vec::from_iter(call.split('/'));
    let literals = |pattern: &&Vec<&str>| pattern.iter().filter(|segment| **segment != "{}").count();
    let best = |spans| operations.iter().filter(|pattern| fits(pattern, &path, spans)).max_by_key(literals);
    best(false).or_else(|| best(true))
}

/// Returns the operations without a call, and `OPERATION: FIELD` for the fields that the calls of the others lack.
fn uncovered(operations: &Calls, calls: impl Iterator<Item = Calls>) -> Vec<String> {
    let patterns = Vec::from_iter(operations.keys().map(|operation| Vec::from_iter(operation.split('/'))));
    let mut covered = Calls::new();
    for (call, fields) in calls.flatten() {
        if let Some(pattern) = route(&patterns, &call) {
            covered.entry(pattern.join("/")).or_default().extend(fields);
        }
    }
    let gaps_of = |(operation, fields): (&String, &BTreeSet<String>)| match covered.get(operation) {
        Some(sent) => fields.difference(sent).map(|field| format!("{operation}: {field}")).collect(),
        None => vec![operation.clone()],
    };
    operations.iter().flat_map(gaps_of).collect()
}

/// Returns the patterns of `uncovered.txt`, each with the reason above it.
fn exemptions() -> Vec<(String, Regex)> {
    let mut exemptions = Vec::new();
    let mut reason = String::new();
    for line in read_input("uncovered").lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.strip_prefix("  ") {
            Some(pattern) => exemptions.push((reason.clone(), Regex::new(pattern).unwrap())),
            None => line.clone_into(&mut reason),
        }
    }
    exemptions
}

#[test]
fn each_operation_and_field_has_a_rule_or_a_reason() {
    let is_report = env::var_os("WALK_COVERAGE").is_some();
    let operations = common_operations();
    let gaps = uncovered(&operations, walks().iter().map(|walk| if is_report { accepted_calls(walk) } else { possible_calls(walk) }));
    let exemptions = exemptions();
    let mut by_reason: BTreeMap<Option<&String>, Vec<&str>> = BTreeMap::new();
    for gap in &gaps {
        let reason = exemptions.iter().find(|(_, pattern)| pattern.is_match(gap)).map(|(reason, _)| reason);
        by_reason.entry(reason).or_default().push(gap);
    }
    let counts = |gaps: &[&str]| {
        let fields = gaps.iter().filter(|gap| gap.contains(": ")).count();
        format!("{} operations, and {fields} fields of others", gaps.len() - fields)
    };
    println!("Both servers have {} operations. No walk calls:", operations.len());
    for (reason, gaps) in &by_reason {
        println!("\n{} ({})\n  {}", reason.map_or("Without a reason", |reason| reason), counts(gaps), gaps.join("\n  "));
    }
    assert!(gaps.iter().filter(|gap| !gap.contains(": ")).count() < operations.len(), "no walk has run");
    if !is_report {
        assert!(!by_reason.contains_key(&None), "add rules to tests/walks, or a reason to uncovered.txt");
        let obsolete = Vec::from_iter(exemptions.iter().filter(|(_, pattern)| !gaps.iter().any(|gap| pattern.is_match(gap))));
        assert!(obsolete.is_empty(), "remove from uncovered.txt: {obsolete:?}");
    }
}

#[test]
fn a_call_covers_the_most_specific_operation_of_its_engine() {
    let fields = |names: &[&str]| BTreeSet::from_iter(names.iter().map(ToString::to_string));
    let operations = [("post /secret/{}", &[][..]), ("post /secret/data/{}", &["data", "options"]), ("post /sys/mounts/{}", &["type"])];
    let operations = Calls::from(operations.map(|(operation, names)| (operation.to_owned(), fields(names))));
    let grammar =
        super::Grammar::parse("setup root POST sys/mounts/apps {\"type\":\"kv-v2\"}\nsetup root POST apps/data/a/b {\"data\":{}}\n");
    assert_eq!(uncovered(&operations, [calls_of(&grammar.setup())].into_iter()), ["post /secret/data/{}: options", "post /secret/{}"]);
}
