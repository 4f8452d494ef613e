//! The list of intended differences. Each cites the sentence of the manual that describes it.

use regex::Regex;

use super::grammar::Request;
use super::read_input;

pub struct IntendedDifference {
    request: Regex,
    difference: Regex,
    /// Whether the servers have different state afterwards.
    pub ends_walk: bool,
}

pub struct IntendedDifferences(Vec<IntendedDifference>);

impl IntendedDifferences {
    pub fn parse(text: &str) -> Self {
        let entries = text.lines().filter_map(|line| line.strip_prefix("  ")).map(|line| {
            let (request, difference) = line.trim_start_matches("stop ").split_once(" => ").expect(line);
            let [request, difference] = [request, difference].map(|pattern| Regex::new(pattern).unwrap());
            IntendedDifference { request, difference, ends_walk: line.starts_with("stop ") }
        });
        Self(entries.collect())
    }

    pub fn find(&self, request: &Request, difference: &str) -> Option<&IntendedDifference> {
        let request = request.to_string();
        self.0.iter().find(|entry| entry.request.is_match(&request) && entry.difference.is_match(difference))
    }
}

#[test]
fn the_manual_describes_each_intended_difference() {
    let list = read_input("differences");
    let mut missing = Vec::new();
    for entry in list.split("\n\n").filter(|entry| !entry.lines().all(|line| line.starts_with('#'))) {
        let citation = entry.lines().next().unwrap();
        let (page, sentence) = citation.split_once(": ").expect(citation);
        if !std::fs::read_to_string(coffer_testkit::checkout().join(page)).expect(page).contains(sentence) {
            missing.push(citation);
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}
