//! Generates requests from the rules of a file in `tests/walks`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use regex::{Captures, Regex};
use serde_json::{Map, Value};

use coffer_crypto::entropy::{SeededEntropy, random};

static SYMBOL: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"<(\w+)>").unwrap());

#[derive(Clone, Debug)]
pub enum Step {
    Send(Box<Request>),
    /// Replaces Coffer with a cluster that has Vault's data.
    MoveIn,
}

/// A request with variables, such as `$t1`, which have another value for each server.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// First line of the rule.
    pub rule: String,
    pub token: String,
    pub method: String,
    pub path: String,
    pub body: Map<String, Value>,
    pub headers: Vec<(String, String)>,
    /// Variable with the client's key and certificate.
    pub certificate: Option<String>,
    /// The client's name in Kerberos.
    pub principal: Option<String>,
    /// Variables, with the JSON pointers of their values in the response.
    pub bindings: Vec<(String, String)>,
    /// Variables that have no value after the request.
    pub spent: Vec<String>,
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.token, self.method, self.path)?;
        if self.body.is_empty() { Ok(()) } else { write!(f, " {}", Value::from(self.body.clone())) }
    }
}

#[derive(Clone)]
struct Rule {
    request: String,
    /// The indented lines.
    clauses: Vec<String>,
}

#[derive(Default)]
pub struct Grammar {
    symbols: BTreeMap<String, String>,
    /// Clauses that several rules use.
    groups: BTreeMap<String, Vec<String>>,
    setup: Vec<Rule>,
    /// The first steps of every walk.
    regressions: Vec<Rule>,
    /// Has each rule as often as its weight.
    rules: Vec<Rule>,
    /// Fields whose values are random.
    pub random: Vec<Regex>,
    pub services: Vec<String>,
}

impl Grammar {
    pub fn parse(text: &str) -> Self {
        let mut grammar = Self::default();
        let mut lines = text.lines().filter(|line| !line.is_empty() && !line.trim_start().starts_with('#')).peekable();
        while let Some(line) = lines.next() {
            let mut clauses = Vec::new();
            while let Some(clause) = lines.next_if(|line| line.starts_with(' ')).map(str::trim) {
                match clause.strip_prefix("use ") {
                    Some(group) => clauses.extend_from_slice(grammar.groups.get(group).expect(clause)),
                    None => clauses.push(clause.to_owned()),
                }
            }
            let (keyword, rest) = line.split_once(' ').expect(line);
            match keyword {
                "random" => grammar.random.push(Regex::new(rest).unwrap()),
                "service" => grammar.services.push(rest.to_owned()),
                "group" => drop(grammar.groups.insert(rest.to_owned(), clauses)),
                "setup" => grammar.setup.push(Rule { request: rest.to_owned(), clauses }),
                "first" => grammar.regressions.push(Rule { request: rest.to_owned(), clauses }),
                _ if rest.starts_with("= ") => drop(grammar.symbols.insert(keyword.to_owned(), rest[2..].to_owned())),
                weight => grammar.rules.extend(vec![Rule { request: rest.to_owned(), clauses }; weight.parse().expect(line)]),
            }
        }
        grammar
    }

    pub fn setup(&self) -> Vec<Request> {
        let mut generator = Generator::new(self, 0);
        self.setup.iter().map(|rule| generator.request(rule)).collect()
    }

    pub fn generate(&self, seed: u64, count: usize) -> Vec<Step> {
        let mut generator = Generator::new(self, seed);
        let step = |at: usize| {
            let rule = self.regressions.get(at).unwrap_or_else(|| &self.rules[generator.below(self.rules.len())]);
            Step::Send(Box::new(generator.request(rule)))
        };
        (0..count).map(step).collect()
    }
}

struct Generator<'g> {
    grammar: &'g Grammar,
    entropy: SeededEntropy,
    /// Values of the capitalized symbols in the current request.
    fixed: BTreeMap<String, String>,
}

impl<'g> Generator<'g> {
    fn new(grammar: &'g Grammar, seed: u64) -> Self {
        Self { grammar, entropy: SeededEntropy::new(seed), fixed: BTreeMap::new() }
    }

    fn below(&self, limit: usize) -> usize {
        u32::from_le_bytes(random(&self.entropy)) as usize % limit
    }

    fn choose(&mut self, alternatives: &str) -> String {
        let alternatives: Vec<&str> = alternatives.split(" | ").collect();
        let chosen = alternatives[self.below(alternatives.len())];
        SYMBOL.replace_all(chosen, |symbol: &Captures<'_>| self.expand(&symbol[1])).into_owned()
    }

    fn expand(&mut self, symbol: &str) -> String {
        if let Some(value) = self.fixed.get(symbol) {
            return value.clone();
        }
        let value = self.choose(self.grammar.symbols.get(&symbol.to_lowercase()).expect(symbol));
        if symbol.starts_with(char::is_uppercase) {
            self.fixed.insert(symbol.to_owned(), value.clone());
        }
        value
    }

    fn request(&mut self, rule: &Rule) -> Request {
        self.fixed.clear();
        let line = self.choose(&rule.request);
        let mut words = line.splitn(4, ' ');
        let [token, method, path] = [(); 3].map(|()| words.next().expect(&line).to_owned());
        let body = words.next().map(|body| serde_json::from_str(body).expect(&line)).unwrap_or_default();
        let mut request = Request { rule: rule.request.clone(), token, method, path, body, ..Request::default() };
        // Requests with few fields are mostly valid, and those with many combine features.
        let odds = [2, 4, 8][self.below(3)];
        for clause in &rule.clauses {
            let (keyword, alternatives) = clause.split_once(' ').expect(clause);
            if keyword.ends_with('?') && self.below(odds) != 0 {
                continue;
            }
            let text = self.choose(alternatives);
            let split = |separator| text.split_once(separator).map(|(name, value)| (name.to_owned(), value.to_owned())).expect(clause);
            match keyword.trim_end_matches([':', '?']) {
                "let" => request.bindings.push(split(" = ")),
                "spend" => request.spent.push(text),
                "with" => request.headers.push(split(": ")),
                "with-certificate" => request.certificate = Some(text),
                "with-ticket" => request.principal = Some(text),
                field => drop(request.body.insert(field.to_owned(), serde_json::from_str(&text).unwrap_or(Value::String(text)))),
            }
        }
        request
    }
}

#[test]
fn a_seed_decides_the_requests_and_a_capitalized_symbol_has_one_value_in_each() {
    let grammar = Grammar::parse("n = 1 | 2 | 3\n1 root POST kv/<N>\n  value: <N>\n  other? a | b\n");
    let text = |seed| format!("{:?}", grammar.generate(seed, 20));
    assert_eq!(text(1), text(1));
    assert_ne!(text(1), text(2));
    for step in grammar.generate(1, 20) {
        assert!(matches!(step, Step::Send(request) if request.path == format!("kv/{}", request.body["value"])));
    }
}
