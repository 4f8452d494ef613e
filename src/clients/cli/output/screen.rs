//! Escapes control characters for terminals, so that a value cannot hide or forge other output.
//!
//! Output to pipes and files stays unchanged.

use std::borrow::Cow;
use std::io::IsTerminal;

/// Escapes text for standard output.
pub fn out(text: &str) -> Cow<'_, str> {
    if std::io::stdout().is_terminal() { visible(text) } else { Cow::Borrowed(text) }
}

/// Escapes text for standard error.
pub fn err(text: &str) -> Cow<'_, str> {
    if std::io::stderr().is_terminal() { visible(text) } else { Cow::Borrowed(text) }
}

/// Escapes a table cell for standard output. Line ends are escaped too, because they would look like another row.
pub fn cell(text: &str) -> Cow<'_, str> {
    if std::io::stdout().is_terminal() { on_one_line(text) } else { Cow::Borrowed(text) }
}

/// Keeps line ends, including those of other systems.
fn visible(text: &str) -> Cow<'_, str> {
    if !text.contains(is_control) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(escaped(&text.replace("\r\n", "\n"), is_control))
}

fn on_one_line(text: &str) -> Cow<'_, str> {
    let is_special = |c: char| is_control(c) || matches!(c, '\n' | '\t');
    if text.contains(is_special) { Cow::Owned(escaped(text, is_special)) } else { Cow::Borrowed(text) }
}

/// Control characters, and characters that change the text direction or end a line.
fn is_control(c: char) -> bool {
    c.is_control() && !matches!(c, '\n' | '\t')
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Uses JSON escapes, so that JSON stays valid.
fn escaped(text: &str, is_special: impl Fn(char) -> bool) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            c if !is_special(c) => out.push(c),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c => out.push_str(&format!("\\u{:04x}", u32::from(c))),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminals_receive_no_control_characters() {
        for (text, lines, line) in [
            ("plain ü 😀", "plain ü 😀", "plain ü 😀"),
            ("a\n\tb\r\n", "a\n\tb\n", "a\\n\\tb\\r\\n"),
            ("path \"x\" {}\rpath \"y\" {}", "path \"x\" {}\\rpath \"y\" {}", "path \"x\" {}\\rpath \"y\" {}"),
            ("\u{1b}[2J\u{7}\u{7f}\u{9b}1m", "\\u001b[2J\\u0007\\u007f\\u009b1m", "\\u001b[2J\\u0007\\u007f\\u009b1m"),
            ("ab\u{202e}cd\u{2028}", "ab\\u202ecd\\u2028", "ab\\u202ecd\\u2028"),
        ] {
            assert_eq!((visible(text).as_ref(), on_one_line(text).as_ref()), (lines, line), "{text:?}");
        }
    }
}
