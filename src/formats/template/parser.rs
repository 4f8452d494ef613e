//! Parser: builds the syntax tree from tokens. Unknown functions and variables are errors here, before any request to a server.

use std::collections::{BTreeSet, HashMap};

use serde_json::Value;

use super::functions::{self, Callee};
use super::lexer::{Kind, TemplatePart, Token};
use super::{Dialect, SourceLocation, TemplateError};

/// Deepest nesting of blocks and parentheses: bounds the stack that reading and rendering take.
pub const DEPTH_MAX: usize = 64;

/// A parsed template.
#[derive(Debug)]
pub struct Program {
    /// Main body.
    pub body: Vec<Node>,
    /// Bodies of `define` and `block`, by name.
    pub defined: HashMap<String, Vec<Node>>,
    /// Names of the functions that the template calls.
    pub functions: BTreeSet<String>,
}

/// A node of the syntax tree.
#[derive(Debug)]
pub enum Node {
    /// Literal text.
    Text(String),
    /// Prints a value, unless it only sets variables.
    Print(Pipeline),
    /// `if`.
    If(Branch),
    /// `with`.
    With(Branch),
    /// `range`.
    Range(Branch),
    /// `template`: prints a defined template.
    Insert(SourceLocation, String, Option<Pipeline>),
    /// `break`.
    Break,
    /// `continue`.
    Continue,
}

/// Bodies that depend on a value.
#[derive(Debug)]
pub struct Branch {
    /// The condition.
    pub pipe: Pipeline,
    /// Body if the value is true.
    pub body: Vec<Node>,
    /// Body of `else`.
    pub otherwise: Vec<Node>,
}

/// `$x := a | b c`.
#[derive(Debug)]
pub struct Pipeline {
    /// Variables to set.
    pub variables: Vec<String>,
    /// Whether the variables are declared here.
    pub declares: bool,
    /// Commands in order; never empty.
    pub commands: Vec<Command>,
}

/// A value, or a function with its arguments.
#[derive(Debug)]
pub struct Command {
    /// Start of the command.
    pub location: SourceLocation,
    /// The function or value.
    pub first: Operand,
    /// Arguments.
    pub arguments: Vec<Operand>,
}

/// An expression.
#[derive(Debug)]
pub enum Operand {
    /// `.`
    Dot,
    /// A text, number, truth value or `nil`.
    Literal(Value),
    /// `$x`
    Variable(SourceLocation, String),
    /// A function.
    Function(SourceLocation, Callee),
    /// `( … )`
    Pipeline(Box<Pipeline>),
    /// `.a.b` of something.
    Fields(SourceLocation, Box<Operand>, Vec<String>),
}

/// Parses the parts of a template.
pub fn parse(parts: Vec<TemplatePart>, dialect: &'static Dialect) -> Result<Program, TemplateError> {
    let mut parser = Parser {
        parts: parts.into_iter(),
        dialect,
        defined: HashMap::new(),
        functions: BTreeSet::new(),
        variables: vec!["$".to_owned()],
        depth: 0,
        loops: 0,
    };
    let (body, end) = parser.body(None)?;
    match end {
        BlockEnd::Text => Ok(Program { body, defined: parser.defined, functions: parser.functions }),
        BlockEnd::Closed(location) => Err(TemplateError::at(location, "unexpected {{end}}")),
        BlockEnd::Else(location, _) => Err(TemplateError::at(location, "unexpected {{else}}")),
    }
}

struct Parser {
    parts: std::vec::IntoIter<TemplatePart>,
    dialect: &'static Dialect,
    defined: HashMap<String, Vec<Node>>,
    functions: BTreeSet<String>,
    /// Variables in scope.
    variables: Vec<String>,
    depth: usize,
    /// Number of open `range` blocks.
    loops: usize,
}

/// End of a body.
enum BlockEnd {
    Text,
    Closed(SourceLocation),
    /// `else`, with the tokens after it: `else if …`.
    Else(SourceLocation, TokenCursor),
}

/// Remaining tokens of an action.
struct TokenCursor {
    tokens: std::vec::IntoIter<Token>,
    /// Start of the action, for errors at its end.
    location: SourceLocation,
}

impl TokenCursor {
    fn peek(&self) -> Option<&Token> {
        self.tokens.as_slice().first()
    }
    fn location(&self) -> SourceLocation {
        self.peek().map_or(self.location, |token| token.location)
    }
    fn word(&self) -> Option<&str> {
        match self.peek().map(|token| &token.kind) {
            Some(Kind::Word(word)) => Some(word),
            _ => None,
        }
    }
    fn is(&self, kind: &Kind) -> bool {
        self.peek().is_some_and(|token| token.kind == *kind)
    }
    fn eats(&mut self, kind: &Kind) -> bool {
        let is = self.is(kind);
        if is {
            self.tokens.next();
        }
        is
    }
    fn end(&mut self, what: &str) -> Result<(), TemplateError> {
        match self.tokens.next() {
            None => Ok(()),
            Some(token) => Err(TemplateError::at(token.location, format!("unexpected words in {what}"))),
        }
    }
    fn name(&mut self, what: &str) -> Result<String, TemplateError> {
        let location = self.location();
        match self.tokens.next().map(|token| token.kind) {
            Some(Kind::Literal(Value::String(name))) => Ok(name),
            _ => Err(TemplateError::at(location, format!("{what} needs a name in quotes"))),
        }
    }
}

impl Parser {
    fn deeper(&mut self, location: SourceLocation) -> Result<(), TemplateError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX { Err(TemplateError::at(location, "nested too deeply")) } else { Ok(()) }
    }

    /// Parses nodes up to `end`, `else`, or, for the outermost body, the end of the text.
    fn body(&mut self, opened: Option<SourceLocation>) -> Result<(Vec<Node>, BlockEnd), TemplateError> {
        let mut nodes = Vec::new();
        while let Some(part) = self.parts.next() {
            let (tokens, location) = match part {
                TemplatePart::Text(text) => {
                    nodes.push(Node::Text(text));
                    continue;
                }
                TemplatePart::Action(tokens, location) => (tokens, location),
            };
            let mut words = TokenCursor { tokens: tokens.into_iter(), location };
            let keyword = words.word().filter(|word| functions::is_keyword(word)).map(str::to_owned);
            if keyword.is_some() {
                words.tokens.next();
            }
            match keyword.as_deref() {
                Some("end") => {
                    words.end("end")?;
                    return Ok((nodes, BlockEnd::Closed(location)));
                }
                Some("else") => return Ok((nodes, BlockEnd::Else(location, words))),
                Some("define") => {
                    let name = words.name("define")?;
                    words.end("define")?;
                    self.define(location, name)?;
                }
                Some("block") => {
                    let name = words.name("block")?;
                    let pipe = self.pipeline(&mut words, "block")?;
                    self.define(location, name.clone())?;
                    nodes.push(Node::Insert(location, name, Some(pipe)));
                }
                Some("template") => {
                    let name = words.name("template")?;
                    let pipe = if words.peek().is_some() { Some(self.pipeline(&mut words, "template")?) } else { None };
                    nodes.push(Node::Insert(location, name, pipe));
                }
                Some(word @ ("break" | "continue")) => {
                    words.end(word)?;
                    if self.loops == 0 {
                        return Err(TemplateError::at(location, format!("{{{{{word}}}}} outside {{{{range}}}}")));
                    }
                    nodes.push(if word == "break" { Node::Break } else { Node::Continue });
                }
                Some(word) => nodes.push(self.control(word, words)?),
                None => nodes.push(Node::Print(self.pipeline(&mut words, "command")?)),
            }
        }
        match opened {
            Some(location) => Err(TemplateError::at(location, "unexpected end of the template: an {{end}} is missing")),
            None => Ok((nodes, BlockEnd::Text)),
        }
    }

    /// Parses the body of `define` or `block`, which has its own variables.
    fn define(&mut self, location: SourceLocation, name: String) -> Result<(), TemplateError> {
        let outer = std::mem::replace(&mut self.variables, vec!["$".to_owned()]);
        let loops = std::mem::take(&mut self.loops);
        self.deeper(location)?;
        let (body, end) = self.body(Some(location))?;
        self.depth -= 1;
        (self.variables, self.loops) = (outer, loops);
        if let BlockEnd::Else(location, _) = end {
            return Err(TemplateError::at(location, "unexpected {{else}}"));
        }
        self.defined.insert(name, body);
        Ok(())
    }

    /// Parses `if`, `with` or `range` up to `end`.
    fn control(&mut self, keyword: &str, mut words: TokenCursor) -> Result<Node, TemplateError> {
        let location = words.location;
        self.deeper(location)?;
        let in_sight = self.variables.len();
        let pipe = self.pipeline(&mut words, keyword)?;
        let is_loop = keyword == "range";
        let with_own = self.variables.len();
        self.loops += usize::from(is_loop);
        let (body, end) = self.body(Some(location))?;
        self.loops -= usize::from(is_loop);
        self.variables.truncate(with_own);
        let otherwise = match end {
            BlockEnd::Else(at, mut rest) => match rest.word().map(str::to_owned) {
                Some(next) if next == keyword && !is_loop => {
                    rest.tokens.next();
                    vec![self.control(&next, rest)?]
                }
                _ => {
                    rest.end("else")?;
                    let (otherwise, end) = self.body(Some(location))?;
                    if let BlockEnd::Else(..) = end {
                        return Err(TemplateError::at(at, "expected {{end}} after this {{else}}"));
                    }
                    otherwise
                }
            },
            _ => Vec::new(),
        };
        self.variables.truncate(in_sight);
        self.depth -= 1;
        let branch = Branch { pipe, body, otherwise };
        Ok(match keyword {
            "if" => Node::If(branch),
            "with" => Node::With(branch),
            _ => Node::Range(branch),
        })
    }

    /// Parses the rest of an action.
    fn pipeline(&mut self, words: &mut TokenCursor, what: &str) -> Result<Pipeline, TemplateError> {
        let pipeline = self.commands(words, what)?;
        match words.tokens.next() {
            None => Ok(pipeline),
            Some(token) => Err(TemplateError::at(token.location, format!("unexpected end of {what}"))),
        }
    }

    fn commands(&mut self, words: &mut TokenCursor, what: &str) -> Result<Pipeline, TemplateError> {
        let (variables, declares) = self.targets(words, what)?;
        let mut commands = Vec::new();
        loop {
            let location = words.location();
            if words.peek().is_none() || words.is(&Kind::Close) {
                let missing = if commands.is_empty() { format!("missing value for {what}") } else { "missing value after |".to_owned() };
                return Err(TemplateError::at(location, missing));
            }
            let first = self.operand(words)?;
            let mut arguments = Vec::new();
            while words.peek().is_some() && !words.is(&Kind::Pipe) && !words.is(&Kind::Close) {
                arguments.push(self.operand(words)?);
            }
            commands.push(Command { location, first, arguments });
            if !words.eats(&Kind::Pipe) {
                break;
            }
        }
        // Variables are in scope after their own values.
        if declares {
            self.variables.extend(variables.iter().cloned());
        }
        Ok(Pipeline { variables, declares, commands })
    }

    /// Parses `$x :=`, `$x =`, and for `range` also `$key, $value :=`.
    fn targets(&mut self, words: &mut TokenCursor, what: &str) -> Result<(Vec<String>, bool), TemplateError> {
        // Looks ahead without a copy: this runs for each parenthesis.
        let kind = |at: usize| words.tokens.as_slice().get(at).map(|token| &token.kind);
        let (names, operator) = match (kind(0), kind(1), kind(2)) {
            (Some(Kind::Variable(key)), Some(Kind::Comma), Some(Kind::Variable(value))) if what == "range" => {
                (vec![key.clone(), value.clone()], 3)
            }
            (Some(Kind::Variable(name)), ..) => (vec![name.clone()], 1),
            _ => return Ok((Vec::new(), false)),
        };
        let declares = match kind(operator) {
            Some(Kind::Declare) => true,
            Some(Kind::Assign) => false,
            _ => return Ok((Vec::new(), false)),
        };
        if let Some(unknown) = names.iter().find(|name| !declares && !self.variables.contains(name)) {
            return Err(TemplateError::at(words.location(), format!("undefined variable {unknown:?}")));
        }
        words.tokens.nth(operator);
        Ok((names, declares))
    }

    fn operand(&mut self, words: &mut TokenCursor) -> Result<Operand, TemplateError> {
        let location = words.location();
        let Some(token) = words.tokens.next() else { return Err(TemplateError::at(location, "missing value")) };
        let operand = match token.kind {
            Kind::Dot => Operand::Dot,
            Kind::Field(name) => Operand::Fields(location, Box::new(Operand::Dot), vec![name]),
            Kind::Literal(value) => Operand::Literal(value),
            Kind::Variable(name) if self.variables.contains(&name) => Operand::Variable(location, name),
            Kind::Variable(name) => return Err(TemplateError::at(location, format!("undefined variable {name:?}"))),
            Kind::Word(name) => {
                let (callee, name) = functions::find(self.dialect, &name).map_err(|why| TemplateError::at(location, why))?;
                self.functions.insert(name);
                Operand::Function(location, callee)
            }
            Kind::Open => {
                self.deeper(location)?;
                let inner = self.commands(words, "parenthesized pipeline")?;
                if !words.eats(&Kind::Close) {
                    return Err(TemplateError::at(location, "unclosed left paren"));
                }
                self.depth -= 1;
                Operand::Pipeline(Box::new(inner))
            }
            Kind::Pipe | Kind::Comma | Kind::Declare | Kind::Assign | Kind::Close => {
                return Err(TemplateError::at(location, "unexpected sign in an action"));
            }
        };
        let mut names = Vec::new();
        while let Some(Token { kind: Kind::Field(name), is_glued: true, .. }) = words.peek() {
            names.push(name.clone());
            words.tokens.next();
        }
        if names.is_empty() {
            return Ok(operand);
        }
        Ok(match operand {
            Operand::Fields(location, of, mut first) => {
                first.append(&mut names);
                Operand::Fields(location, of, first)
            }
            other => Operand::Fields(location, Box::new(other), names),
        })
    }
}
