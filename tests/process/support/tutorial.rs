//! Follows a tutorial, and compares each output with the `text` block after its commands, in which `…` stands for any text.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use super::manual::{bash, shows};

const TIMEOUT: Duration = Duration::from_secs(90);

pub struct Block {
    pub code: String,
    pub expected_output: String,
}

pub fn blocks(name: &str) -> Vec<Block> {
    let page = fs::read_to_string(format!("docs/tutorials/{name}.md")).unwrap();
    let mut blocks: Vec<Block> = Vec::new();
    for fenced in page.split("```").skip(1).step_by(2) {
        match fenced.split_once('\n').unwrap() {
            ("mermaid", _) => {}
            ("text", output) => output.clone_into(&mut blocks.last_mut().unwrap().expected_output),
            (_, code) => blocks.push(Block { code: code.to_owned(), expected_output: String::new() }),
        }
    }
    assert!(blocks.iter().any(|block| !block.expected_output.is_empty()), "{name} shows no output");
    blocks
}

/// Runs commands in the reader's shell, which keeps its exported variables. They must succeed, unless the page shows an error.
pub fn run(home: &Path, commands: &str, expected: &str) {
    let script = format!("exec 2>&1\nset -eo pipefail\ntouch .exports\n. ./.exports\n{commands}\nexport -p >.exports");
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let result = bash(home, &script);
        let output = String::from_utf8_lossy(&result.stdout);
        if result.status.success() != expected.contains("Error") && shows(&output, expected) {
            return;
        }
        assert!(commands.contains("# repeat until") && Instant::now() < deadline, "{commands}\nexpected:\n{expected}\nprinted:\n{output}");
        std::thread::sleep(Duration::from_millis(250));
    }
}
