//! Templates of structured text, such as LDIF and search filters.
//!
//! What an action prints is a marker until the text is parsed. So a value cannot change the structure of the text, and needs no escaping.

use serde_json::{Map, Value};

use coffer_template::Host;
use coffer_template::bytes::bytes_of;
use coffer_template::credentials::parse;

/// Characters around the number of a printed value. Templates cannot contain them.
const MARKERS: [char; 2] = ['\u{1}', '\u{2}'];

/// Rendered template, with markers for the printed values.
pub struct MarkedText {
    text: String,
    printed: Vec<Vec<u8>>,
}

/// Part of a [`MarkedText`].
pub enum TextPart<'t> {
    /// Text of the template.
    Text(&'t str),
    /// Printed value.
    Value(&'t [u8]),
}

/// Host for templates that call no functions with side effects, such as `random`.
pub struct NoSideEffects;

impl Host for NoSideEffects {
    fn call(&mut self, _: &str, _: &[Value]) -> Result<Value, String> {
        Err("is not available here".to_owned())
    }
}

struct MarkingHost<'h> {
    inner: &'h mut dyn Host,
    printed: Vec<Vec<u8>>,
}

impl Host for MarkingHost<'_> {
    fn call(&mut self, name: &str, arguments: &[Value]) -> Result<Value, String> {
        self.inner.call(name, arguments)
    }

    fn print(&mut self, text: String) -> Result<String, String> {
        self.printed.push(bytes_of(&text).into_owned());
        let [start, end] = MARKERS;
        Ok(format!("{start}{}{end}", self.printed.len() - 1))
    }

    fn explain_missing_field(&self, members: &Map<String, Value>, name: &str) -> Option<String> {
        let available: Vec<String> = members.keys().map(|name| format!("{{{{.{name}}}}}")).collect();
        Some(format!("{{{{.{name}}}}} is not a placeholder here; available are {}", available.join(", ")))
    }
}

impl MarkedText {
    /// Renders a template with `data`.
    ///
    /// # Errors
    /// With the first error in the template.
    pub fn render(template: &str, host: &mut dyn Host, data: &Value) -> Result<Self, String> {
        if template.contains(MARKERS) {
            return Err("control characters are not allowed".to_owned());
        }
        let mut host = MarkingHost { inner: host, printed: Vec::new() };
        let text = parse(template)
            .and_then(|template| template.render_text(&mut host, data, coffer_template::OnMissingKey::Fail))
            .map_err(|error| error.to_string())?;
        Ok(Self { text, printed: host.printed })
    }

    /// Returns the text with markers.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Splits `part`, which is a piece of [`Self::text`], into text of the template and printed values.
    pub fn parts<'t>(&'t self, part: &'t str) -> impl Iterator<Item = TextPart<'t>> {
        let [start, end] = MARKERS;
        part.split(start).enumerate().flat_map(move |(at, piece)| {
            // The first piece has no marker before it.
            let (number, text) = if at == 0 { ("", piece) } else { piece.split_once(end).unwrap_or_default() };
            let value = number.parse().ok().and_then(|number: usize| self.printed.get(number));
            value.map(|value| TextPart::Value(value)).into_iter().chain([TextPart::Text(text)])
        })
    }
}

/// Makes an error readable that quotes a part of the text with `{:?}`.
pub fn without_markers(error: String) -> String {
    error.replace("\\u{1}", "{{").replace("\\u{2}", "}}")
}
