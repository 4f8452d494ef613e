//! Formats times in Go's layouts, which show an example: `2006-01-02 15:04:05`. Always UTC.

use coffer_types::Timestamp;

/// Parts of a layout, and their `strftime` equivalents. Longer parts come before their prefixes.
const PARTS: &[(&str, &str)] = &[
    ("2006", "%Y"),
    ("January", "%B"),
    ("Jan", "%b"),
    ("Monday", "%A"),
    ("Mon", "%a"),
    ("MST", "UTC"),
    ("Z07:00", "Z"),
    ("Z0700", "Z"),
    ("-07:00", "+00:00"),
    ("-0700", "+0000"),
    ("-07", "+00"),
    ("002", "%j"),
    ("01", "%m"),
    ("02", "%d"),
    ("03", "%I"),
    ("04", "%M"),
    ("05", "%S"),
    ("06", "%y"),
    ("15", "%H"),
    ("_2", "%e"),
    ("PM", "%p"),
    ("pm", "%P"),
    (".000000000", ".%9f"),
    (".000000", ".%6f"),
    (".000", ".%3f"),
    ("1", "%-m"),
    ("2", "%-d"),
    ("3", "%-I"),
    ("4", "%-M"),
    ("5", "%-S"),
    ("%", "%%"),
];

/// Formats a time in a layout.
pub fn in_layout(at: Timestamp, layout: &str) -> String {
    let mut format = String::new();
    let mut rest = layout;
    while let Some(next) = rest.chars().next() {
        match PARTS.iter().find(|(part, _)| rest.starts_with(part)) {
            Some((part, same)) => {
                format.push_str(same);
                rest = &rest[part.len()..];
            }
            None => {
                format.push(next);
                rest = &rest[next.len_utf8()..];
            }
        }
    }
    let moment = i64::try_from(at.0).ok().and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok()).unwrap_or_default();
    moment.strftime(&format).to_string()
}
