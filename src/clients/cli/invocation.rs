//! Run of a command: flags, arguments, client and output.
//!
//! Results go to standard output, warnings and errors to standard error.
//! Not here: output formats (`output`).

use std::borrow::Cow;
use std::io::{IsTerminal, Write};
use std::path::Path;
use std::sync::Arc;

use serde_json::{Map, Value};

use super::args::Parsed;
use super::call::ApiCall;
use super::client::{Client, Notices};
use super::command::Command;
use super::config::{Connection, Format};
use super::explain::OutputOnly;
use super::failure::{Ending, Failure, Outcome};
use super::output::stdout::Stdout;
use super::output::value::go_text;
use super::output::{json, screen, secret, table, yaml};
use super::{LocalTools, time_flags};
use super::{fields, input, named_file, route};
use coffer_types::point_in_time::AT_HEADER;

/// Maximum line length of wrapped text.
pub const LINE_LENGTH_MAX: usize = 78;

const DEFERRED: &str = "The request waits for approval, and has no effect until you unwrap its token.";

/// Run of a command.
pub struct Invocation {
    /// Name that the program was called by.
    pub program: String,
    /// The command.
    pub command: &'static Command,
    /// Parsed flags and arguments.
    pub parsed: Parsed,
    /// Output format.
    pub format: Format,
    /// Functions that don't use the API.
    pub local: LocalTools,
    /// Standard output, which is checked when the command ends.
    pub stdout: Stdout,
    /// Whether the command created a client.
    has_client: bool,
    /// Whether a file of the command goes to standard output.
    is_stdout_reserved: bool,
    notices: Arc<Notices>,
}

impl Invocation {
    /// Creates a run.
    ///
    /// # Errors
    /// If the format is unknown, or not available for this command.
    pub fn new(program: &str, command: &'static Command, parsed: Parsed, local: LocalTools) -> Result<Self, Failure> {
        let format = Format::read(&parsed)?;
        if format == Format::Raw && command.name != "read" {
            return Err(Failure::local("This command does not support the -format=raw option."));
        }
        Ok(Self {
            program: program.to_owned(),
            command,
            parsed,
            format,
            local,
            stdout: Stdout::default(),
            has_client: false,
            is_stdout_reserved: false,
            notices: Arc::default(),
        })
    }

    /// Checks the number of arguments.
    ///
    /// # Errors
    /// With the texts that scripts match.
    pub fn expect_args(&self, least: usize, most: usize) -> Result<(), Failure> {
        let got = self.parsed.args.len();
        let expected = if least == most || most == usize::MAX { least.to_string() } else { format!("{least}-{most}") };
        if got < least {
            Err(Failure::local(format!("Not enough arguments (expected {expected}, got {got})")))
        } else if got > most {
            Err(Failure::local(format!("Too many arguments (expected {expected}, got {got})")))
        } else {
            Ok(())
        }
    }
    /// Checks that there is exactly one argument. The error text is that of `operator raft`.
    ///
    /// # Errors
    /// If the number of arguments differs.
    pub fn expect_one_arg(&self) -> Result<(), Failure> {
        match self.parsed.args.len() {
            1 => Ok(()),
            got => Err(Failure::local(format!("Incorrect arguments (expected 1, got {got})"))),
        }
    }
    /// Returns an argument. Empty if it is missing.
    pub fn arg(&self, at: usize) -> &str {
        self.parsed.args.get(at).map_or("", String::as_str)
    }
    /// Returns an argument that is a path, without slashes at the ends.
    pub fn path(&self, at: usize) -> String {
        route::clean_path(self.arg(at))
    }
    /// Reports whether a switch is on.
    pub fn is(&self, name: &str) -> bool {
        self.parsed.is(name)
    }
    /// Returns the value of a flag.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.parsed.text(name)
    }
    /// Reports whether prompts are allowed.
    pub fn may_ask(&self) -> bool {
        !self.is("non-interactive")
    }

    /// Parses the data after the first arguments.
    ///
    /// # Errors
    /// If the data is invalid.
    pub fn data_after(&self, skip: usize) -> Result<Map<String, Value>, Failure> {
        let args = self.parsed.args.get(skip..).unwrap_or_default();
        let data = input::data(args, &mut std::io::stdin())?;
        let file = args.iter().find_map(|arg| arg.strip_prefix("password=@"));
        match file.zip(data.get("password").and_then(Value::as_str)) {
            Some((file, "")) => return Err(Failure::local(format!("The password in {file} is empty"))),
            Some((file, password)) if password.ends_with(char::is_whitespace) => {
                self.warn(&format!("WARNING! {file} ends with a line break or a blank, which is part of the password."));
            }
            _ => {}
        }
        Ok(data)
    }
    /// Parses the query parameters after the first arguments.
    ///
    /// # Errors
    /// If they are invalid.
    pub fn query_after(&self, skip: usize) -> Result<Vec<(String, String)>, Failure> {
        input::query(self.parsed.args.get(skip..).unwrap_or_default(), &mut std::io::stdin())
    }

    /// Returns what the command prints instead of making its calls.
    pub fn explain(&self) -> Option<OutputOnly> {
        if self.is("output-curl-string") {
            Some(OutputOnly::Curl)
        } else if self.is("output-policy") {
            Some(OutputOnly::Policy)
        } else {
            None
        }
    }
    /// Creates a client.
    ///
    /// # Errors
    /// If the settings or the stored token cannot be read.
    pub fn client(&mut self) -> Result<Client, Failure> {
        self.has_client = true;
        let client = Client::with_stored_token(Connection::read(&self.parsed)?, self.explain(), &self.program)?;
        let client = client.with_notices(self.notices.clone());
        client.learn_removals_once().iter().for_each(|message| self.warn(message));
        Ok(match self.point_in_time("at")? {
            Some(time) => client.with_header(AT_HEADER, time),
            None => client,
        })
    }

    /// Returns the time in a flag, for the server. Prints the zone that it assumes.
    ///
    /// # Errors
    /// If the time is invalid or ambiguous.
    pub fn point_in_time(&self, flag: &str) -> Result<Option<String>, Failure> {
        let Some(text) = self.text(flag) else { return Ok(None) };
        let time = time_flags::resolve(flag, text)?;
        time.notice.iter().for_each(|notice| self.warn(notice));
        Ok(Some(time.text))
    }
    /// Prints the wrapping token of a call that a control group has deferred, if there is one. Commands that print responses succeed, as
    /// in Vault. The success of any other command would mean that its work is done.
    pub fn show_deferred(&self) -> Option<Outcome> {
        let wants_token = self.program == "vault" || self.is_structured() || self.parsed.has("field") || self.parsed.has("wrap-ttl");
        let prints_responses = match self.command.name {
            "kv put" => wants_token,
            name => ["read", "write", "list", "patch", "kv get", "kv list"].contains(&name),
        };
        Some(
            self.show_secret(self.notices.deferred.get()?)
                .map(|ending| if prints_responses { ending } else { Ending::Partial(DEFERRED.into()) }),
        )
    }
    /// Prints which site has got the command, and where removed data remains: at other sites, and in the history.
    pub fn show_notices(&self) {
        if let Some(site) = self.notices.default_site.get() {
            self.warn(&format!("This command went to the site {site:?}. Choose another one with -site."));
        }
        if let Some(sites) = &*self.notices.unconfirmed_sites.lock() {
            self.warn(&format!("Not yet confirmed by: {sites}. With -all-sites, the command waits for all sites."));
        }
        if let Some(time) = self.notices.retained_until.get() {
            self.warn(&format!(
                "Deleted data remains in the history until {time}, within its size limit: see \"{} undo -help\".",
                self.program
            ));
        }
    }
    /// Checks after the run that a call was printed, if the user requested that.
    pub fn check_printed(&self) -> Result<(), Failure> {
        match self.explain() {
            Some(OutputOnly::Curl) if !self.has_client => Err(Failure::local("Unable to generate cURL string from command")),
            Some(OutputOnly::Policy) if !self.has_client => Err(Failure::local("Unable to generate policy from command")),
            _ => Ok(()),
        }
    }

    /// Reports whether the output is JSON or YAML.
    pub fn is_structured(&self) -> bool {
        matches!(self.format, Format::Json | Format::Yaml)
    }
    /// Announces that the command writes to `path`. If that is standard output, [`Self::print`] uses standard error instead.
    pub fn reserve_output(&mut self, path: &Path) {
        self.is_stdout_reserved = named_file::is_stdout(path);
    }
    /// Prints to standard output.
    pub fn print(&self, text: &str) {
        if self.is_stdout_reserved {
            return self.warn(text);
        }
        self.stdout.write(&format!("{text}\n"));
    }
    /// Prints a value that scripts read into a variable. A newline follows only on a terminal.
    fn print_bare(&self, text: &str) {
        let end = if std::io::stdout().is_terminal() { "\n" } else { "" };
        self.stdout.write(&format!("{text}{end}"));
    }
    /// Prints a message for people. Does nothing for structured output.
    pub fn print_message(&self, text: &str) {
        if !self.is_structured() {
            self.print(text);
        }
    }
    /// Prints to standard error.
    pub fn warn(&self, text: &str) {
        let _ = writeln!(std::io::stderr(), "{}", screen::err(text));
    }
    /// Prints a structured value without sorting it.
    pub fn print_structured(&self, value: &Value) {
        self.print(&self.structured(value));
    }
    /// Returns a value as JSON or YAML.
    pub fn structured(&self, value: &Value) -> String {
        if self.format == Format::Yaml { yaml::document(value) } else { json::pretty(value) }
    }
    /// Prints the server's warnings, also with `-field`. Structured output contains them.
    pub fn warn_of(&self, envelope: &Map<String, Value>) {
        if !self.is_structured() || self.text("field").is_some() {
            self.print_warnings(envelope);
        }
    }
    /// Prints the warnings of a response that is not printed itself.
    pub fn print_warnings(&self, envelope: &Map<String, Value>) {
        let Some(warnings) = envelope.get("warnings").and_then(Value::as_array).filter(|warnings| !warnings.is_empty()) else { return };
        let lines: Vec<String> = warnings.iter().map(|warning| indented(&format!("* {}", go_text(warning)))).collect();
        self.warn(&format!("WARNING! The following warnings were returned from Vault:\n\n{}\n", lines.join("\n")));
    }

    /// Prints an envelope: one field, a table, or structured.
    ///
    /// # Errors
    /// If the requested field is missing.
    pub fn show_secret(&self, envelope: &Map<String, Value>) -> Outcome {
        let enveloped = enveloped(envelope);
        let envelope = &*enveloped;
        if is_wrapped_or_leased(envelope) {
            self.stdout.expect_one_time_secret();
        }
        self.warn_of(envelope);
        if let Some(name) = self.text("field") {
            return self.show_field(secret::field(envelope, name), name);
        }
        if self.is_structured() {
            self.print_structured(&json::envelope(envelope));
        } else {
            let text = secret::table(envelope);
            if !text.is_empty() {
                self.print(&text);
            }
        }
        Ok(Ending::Complete)
    }
    /// Like [`Self::show_secret`], for a response that the server returns only once.
    ///
    /// # Errors
    /// If the requested field is missing.
    pub fn show_one_time_secret(&self, envelope: &Map<String, Value>) -> Outcome {
        self.stdout.expect_one_time_secret();
        self.show_secret(envelope)
    }
    /// Prints the members of an object, as a table or structured.
    pub fn show_members(&self, members: &Map<String, Value>) {
        if self.is_structured() {
            self.print_structured(&json::sorted(&Value::Object(members.clone())));
        } else {
            self.print(&table::key_value(table::rows_of(members)));
        }
    }
    /// Prints one value. A newline follows only on a terminal.
    ///
    /// # Errors
    /// If the value is missing.
    pub fn show_field(&self, value: Option<Value>, name: &str) -> Outcome {
        let value = value.ok_or_else(|| Failure::local(format!("Field {name:?} not present in secret")))?;
        match self.format {
            Format::Json => self.print_bare(&json::pretty(&json::sorted(&value))),
            Format::Yaml => self.print(&yaml::document(&value)),
            _ => self.print_bare(&go_text(&value)),
        }
        Ok(Ending::Complete)
    }
    /// Prints names. A table has a heading.
    pub fn show_list(&self, heading: &str, names: &[String]) {
        if self.is_structured() {
            self.print_structured(&Value::from(names.to_vec()));
        } else {
            self.print(&table::list(heading, names));
        }
    }

    /// Makes a call and returns the envelope.
    ///
    /// # Errors
    /// See [`Client::envelope`], with `doing` as a prefix.
    pub fn run_call(&mut self, call: &ApiCall, doing: &str) -> Result<Option<Map<String, Value>>, Failure> {
        self.client()?.envelope(call).map_err(|error| error.during(doing))
    }

    /// Makes a call, and prints only the warnings of its response.
    ///
    /// # Errors
    /// Those of [`Self::run_call`].
    pub fn run_action(&mut self, call: &ApiCall, doing: &str) -> Result<(), Failure> {
        let envelope = self.run_call(call, doing)?;
        self.print_warnings(&envelope.unwrap_or_default());
        Ok(())
    }
}

/// Reports whether a response has a wrapping token or a dynamic secret, which no later call returns.
fn is_wrapped_or_leased(envelope: &Map<String, Value>) -> bool {
    let has = |name: &str| envelope.get(name).is_some_and(Value::is_object);
    has("wrap_info") || has("data") && !fields::text(envelope, "lease_id").is_empty()
}

/// Indents text by two blanks. Lines have the length of those of Vault's command line.
fn indented(text: &str) -> String {
    wrapped(text, LINE_LENGTH_MAX - 2).iter().map(|line| format!("  {line}")).collect::<Vec<_>>().join("\n")
}

/// Wraps text into lines of at most `length` characters, unless a word is longer.
pub fn wrapped(text: &str, length: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for paragraph in text.lines() {
        let mut line = String::new();
        for word in paragraph.split(' ') {
            if !line.is_empty() && line.chars().count() + 1 + word.chars().count() > length {
                lines.push(std::mem::take(&mut line));
            } else if !line.is_empty() {
                line.push(' ');
            }
            line.push_str(word);
        }
        lines.push(line);
    }
    lines
}

/// Wraps responses without an envelope, such as that of `sys/init`, into the member `data`.
fn enveloped(response: &Map<String, Value>) -> Cow<'_, Map<String, Value>> {
    const MEMBERS: [&str; 6] = ["request_id", "lease_id", "data", "auth", "wrap_info", "warnings"];
    if response.is_empty() || MEMBERS.iter().any(|name| response.contains_key(*name)) {
        return Cow::Borrowed(response);
    }
    Cow::Owned(Map::from_iter([("data".to_owned(), Value::Object(response.clone()))]))
}

/// Returns the names in the response to a list call.
pub fn keys_of(envelope: &Map<String, Value>) -> Option<Vec<String>> {
    let keys = envelope.get("data")?.get("keys")?.as_array()?;
    Some(keys.iter().map(go_text).collect())
}

/// Returns the data of a response: `data` if it exists, or else the top level, as in older endpoints.
pub fn members_of(envelope: &Map<String, Value>) -> Map<String, Value> {
    envelope.get("data").and_then(Value::as_object).unwrap_or(envelope).clone()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn warnings_have_the_line_breaks_of_vault() {
        let text = "* Invalid path for a versioned K/V secrets engine. See the API docs for the appropriate API endpoints to use. If using the \
                    Vault CLI, use 'vault kv get' for this operation.";
        let expected = "  * Invalid path for a versioned K/V secrets engine. See the API docs for the\n  appropriate API endpoints to use. If \
                        using the Vault CLI, use 'vault kv get'\n  for this operation.";
        assert_eq!(indented(text), expected);
    }

    /// The output of `write sys/init` must contain the keys, which cannot be read again.
    #[test]
    fn a_response_without_an_envelope_is_data() {
        #[track_caller]
        fn check(response: Value, expected: &Value) {
            assert_eq!(Value::Object(enveloped(response.as_object().unwrap()).into_owned()), *expected);
        }
        let bare = json!({ "keys": ["a"], "root_token": "b" });
        check(bare.clone(), &json!({ "data": bare }));
        check(json!({ "data": { "a": 1 } }), &json!({ "data": { "a": 1 } }));
        check(json!({}), &json!({}));
    }
}
