//! Writes the JSON of a record straight into its buffer. Empty fields are omitted, as in Vault's records.

use std::io::{self, Write};
use std::ops::Range;

use bytes::Bytes;
use serde::Serialize;
use serde_json::ser::{Formatter, Serializer};

/// Fits most records.
const CAPACITY: usize = 2048;

/// Each value is followed by a comma. The end of an object or array replaces the last one.
pub(super) struct JsonWriter(Vec<u8>);

impl JsonWriter {
    /// Returns one value, with its line end.
    pub fn line(value: impl FnOnce(&mut Self)) -> Bytes {
        let mut json = Self(Vec::with_capacity(CAPACITY));
        value(&mut json);
        json.0.pop();
        json.0.push(b'\n');
        json.0.into()
    }

    /// Writes at least one field, and returns the range of the fields in the line.
    pub fn range_of(&mut self, fields: impl FnOnce(&mut Self)) -> Range<usize> {
        let start = self.0.len();
        fields(self);
        start..self.0.len() - 1
    }

    /// Writes a value, and returns its JSON.
    pub fn capture(&mut self, value: impl FnOnce(&mut Self)) -> &[u8] {
        let range = self.range_of(value);
        &self.0[range]
    }

    /// Appends fields or a value of another line.
    pub fn splice(&mut self, json: &[u8]) {
        if json.len() > CAPACITY {
            // Spare capacity avoids a second reallocation for the rest of the line.
            self.0.reserve(json.len() + CAPACITY);
        }
        self.0.extend_from_slice(json);
        self.0.push(b',');
    }

    pub fn field(&mut self, name: &'static str, value: &(impl Serialize + ?Sized)) {
        self.field_with(name, |json| json.value(value));
    }

    pub fn object_field(&mut self, name: &'static str, fields: impl FnOnce(&mut Self)) {
        self.field_with(name, |json| json.object(fields));
    }

    /// Writes a field unless its value is empty. `name` must need no escaping.
    pub fn field_with(&mut self, name: &'static str, value: impl FnOnce(&mut Self)) {
        let field_start = self.0.len();
        self.0.push(b'"');
        self.0.extend_from_slice(name.as_bytes());
        self.0.extend_from_slice(b"\":");
        let value_start = self.0.len();
        value(self);
        if matches!(&self.0[value_start..], b"null," | b"\"\"," | b"[]," | b"{},") {
            self.0.truncate(field_start);
        }
    }

    /// Writes a key of a client's data. A value must follow.
    pub fn key(&mut self, key: &str) {
        self.serialize(key);
        self.0.push(b':');
    }

    pub fn value(&mut self, value: &(impl Serialize + ?Sized)) {
        self.serialize(value);
        self.0.push(b',');
    }

    /// Writes a string whose `parts` need no escaping.
    pub fn ascii(&mut self, parts: [&[u8]; 2]) {
        self.0.push(b'"');
        parts.iter().for_each(|part| self.0.extend_from_slice(part));
        self.0.extend_from_slice(b"\",");
    }

    pub fn object(&mut self, fields: impl FnOnce(&mut Self)) {
        self.0.push(b'{');
        fields(self);
        self.close(b'}');
    }

    pub fn array<T>(&mut self, items: impl IntoIterator<Item = T>, write: impl Fn(&mut Self, T)) {
        self.0.push(b'[');
        items.into_iter().for_each(|item| write(self, item));
        self.close(b']');
    }

    fn close(&mut self, bracket: u8) {
        self.0.pop_if(|last| *last == b',');
        self.0.extend_from_slice(&[bracket, b',']);
    }

    fn serialize(&mut self, value: &(impl Serialize + ?Sized)) {
        value.serialize(&mut Serializer::with_formatter(&mut self.0, OneLine)).expect("maps with text keys are JSON");
    }
}

/// JSON without characters that some readers take for a line end.
struct OneLine;

impl Formatter for OneLine {
    fn write_string_fragment<W: ?Sized + Write>(&mut self, writer: &mut W, fragment: &str) -> io::Result<()> {
        let is_end = |c: char| matches!(c, '\u{85}' | '\u{2028}' | '\u{2029}');
        // The usual case, and quick to check.
        if fragment.is_ascii() || !fragment.contains(is_end) {
            return writer.write_all(fragment.as_bytes());
        }
        for part in fragment.split_inclusive(is_end) {
            match part.chars().next_back().filter(|c| is_end(*c)) {
                Some(end) => write!(writer, "{}\\u{:04x}", part.trim_end_matches(end), u32::from(end))?,
                None => writer.write_all(part.as_bytes())?,
            }
        }
        Ok(())
    }
}
