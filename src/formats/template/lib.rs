//! Template engine: Go's `text/template`, for every `{{ }}` that Vault documents as one.
//!
//! Reading order: `lexer`, `parser` (text to tree), `evaluate` (tree to text), `functions`. Each place that uses templates has a [`Dialect`],
//! which lists the functions that its templates can call, and a [`Host`], which provides what comes from outside: secrets, time, randomness.
//! Size, nesting, steps and output are limited, and each error has its line and column.
//!
//! Where Go is strict about types, this is not: a number and a text with the same digits are equal, and `%d` takes both.
//! Not here: `{{name}}` in statements of databases and `{{identity.…}}` in policies, which Vault replaces without a template engine.

pub mod addresses;
pub mod bytes;
pub mod credentials;
mod evaluate;
pub mod functions;
mod lexer;
mod parser;
pub mod yaml;

use std::fmt;

use serde_json::Value;

pub use functions::{ANY, Function};

/// Location in a template. The first line and the first column are 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SourceLocation {
    line: usize,
    column: usize,
}

/// An error in a template, or while it is rendered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TemplateError {
    location: SourceLocation,
    text: String,
}

impl TemplateError {
    fn at(location: SourceLocation, text: impl Into<String>) -> Self {
        Self { location, text: text.into() }
    }
}

impl fmt::Display for TemplateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.location.line, self.location.column, self.text)
    }
}

/// Functions and limits for the templates of one place.
#[derive(Debug)]
pub struct Dialect {
    /// The functions that they can call.
    pub functions: &'static [&'static [Function]],
    /// Functions that can also be called with `sprig_` in front. Another function of the same name goes first.
    pub sprig: &'static [&'static [Function]],
    /// Whether there are `scratch` and `executeTemplate`.
    pub has_scratch: bool,
    /// Explains the absence of a well-known function.
    pub why_missing: fn(name: &str) -> Option<&'static str>,
    /// Limits of one template.
    pub limits: Limits,
}

/// The effect of a key that a map lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnMissingKey {
    /// The value is empty, and printed as `<no value>`.
    Print,
    /// The value is empty for conditions and functions, and an error if it is printed.
    FailIfPrinted,
    /// An error.
    Fail,
}

/// Limits of one template.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Of the template, in bytes.
    pub template_bytes: usize,
    /// Of the output and of each value, in bytes.
    pub output_bytes: usize,
    /// Evaluated commands and loop rounds; each KiB of a value is one more.
    pub steps: usize,
}

/// The surroundings of a template while it is rendered.
pub trait Host {
    /// Calls a function that needs something from outside. Errors are texts for the operator and show no secret.
    ///
    /// # Errors
    /// If the host cannot provide it.
    fn call(&mut self, name: &str, arguments: &[Value]) -> Result<Value, String>;

    /// Changes what an action prints.
    ///
    /// # Errors
    /// If it must not be printed.
    fn print(&mut self, text: String) -> Result<String, String> {
        Ok(text)
    }

    /// Explains why a map has no such field, if that is a known mistake.
    fn explain_missing_field(&self, _members: &serde_json::Map<String, Value>, _name: &str) -> Option<String> {
        None
    }
}

/// Opening and closing delimiter of an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delimiters {
    /// `{{`.
    pub left: String,
    /// `}}`.
    pub right: String,
}

impl Default for Delimiters {
    fn default() -> Self {
        Self { left: "{{".to_owned(), right: "}}".to_owned() }
    }
}

/// A parsed template.
#[derive(Debug)]
pub struct Template {
    program: parser::Program,
    limits: Limits,
}

impl Template {
    /// Parses a template.
    ///
    /// # Errors
    /// The first mistake, which may be a function that the dialect lacks.
    pub fn parse(text: &str, delimiters: &Delimiters, dialect: &'static Dialect) -> Result<Self, TemplateError> {
        let limits = dialect.limits;
        if text.len() > limits.template_bytes {
            let text = format!("the template is longer than {} bytes", limits.template_bytes);
            return Err(TemplateError::at(SourceLocation { line: 1, column: 1 }, text));
        }
        let program = parser::parse(lexer::parts(text, delimiters)?, dialect)?;
        Ok(Self { program, limits })
    }

    /// Returns the names of the functions that the template calls. Those of sprig begin with `sprig_`, however they are written.
    pub fn functions(&self) -> impl Iterator<Item = &str> {
        self.program.functions.iter().map(String::as_str)
    }

    /// Renders the template with `data` as its dot.
    ///
    /// # Errors
    /// The first call that fails, or a limit that is exceeded.
    pub fn render(&self, host: &mut dyn Host, data: &Value, on_missing_key: OnMissingKey) -> Result<Vec<u8>, TemplateError> {
        let text = evaluate::render(&self.program, host, data, on_missing_key, self.limits)?;
        Ok(bytes::bytes_of(&text).into_owned())
    }

    /// [`Template::render`] for a place that needs a text.
    ///
    /// # Errors
    /// Also if the output is not UTF-8.
    pub fn render_text(&self, host: &mut dyn Host, data: &Value, on_missing_key: OnMissingKey) -> Result<String, TemplateError> {
        let bytes = self.render(host, data, on_missing_key)?;
        String::from_utf8(bytes).map_err(|_| TemplateError::at(SourceLocation { line: 1, column: 1 }, "the output is not valid UTF-8"))
    }
}
