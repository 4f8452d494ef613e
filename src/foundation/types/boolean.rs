//! The two grammars of booleans that Vault has.

/// Parses a flag, a header or a query parameter, as Go's `strconv.ParseBool` does.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Parses a field of a request or a configuration, in which case and surrounding spaces don't matter.
pub fn parse_lenient_bool(text: &str) -> Option<bool> {
    parse_bool(&text.trim().to_ascii_lowercase())
}
