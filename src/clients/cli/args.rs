//! Command line flags in Go's syntax: `-name=value`, `-name value`, `--name`, switches with `=false`. Flags may follow arguments, up to
//! `--`.
//!
//! Parsing validates values, so that a command gets a valid number.
//! Not here: the flags of each command (its own file), environment variables (`config`).

use std::collections::BTreeMap;

use coffer_types::text::BYTE_ORDER_MARK;
use coffer_types::{Ttl, parse_bool};

/// Type of a flag's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// `-force`, `-force=false`.
    Switch,
    /// Text. The last one wins.
    Text,
    /// A whole number.
    Number,
    /// A duration: `90`, `90s`, `1h30m`.
    Time,
    /// A duration, or `system` for the server's setting.
    TimeOrSystem,
    /// Repeatable.
    List,
    /// Repeatable `key=value`.
    Pairs,
}

/// A flag of a command.
#[derive(Clone, Copy, Debug)]
pub struct Flag {
    /// Name without dashes.
    pub name: &'static str,
    /// Alternative name.
    pub alias: Option<&'static str>,
    /// Type of the value.
    pub kind: Kind,
    /// Help text.
    pub text: &'static str,
}

impl Flag {
    /// Creates a switch.
    pub const fn switch(name: &'static str, text: &'static str) -> Self {
        Self { name, alias: None, kind: Kind::Switch, text }
    }
    /// Creates a flag with a text value.
    pub const fn text(name: &'static str, text: &'static str) -> Self {
        Self { name, alias: None, kind: Kind::Text, text }
    }
    /// Creates a flag with a whole number.
    pub const fn number(name: &'static str, text: &'static str) -> Self {
        Self { name, alias: None, kind: Kind::Number, text }
    }
    /// Creates a flag with a duration.
    pub const fn time(name: &'static str, text: &'static str) -> Self {
        Self { name, alias: None, kind: Kind::Time, text }
    }
    /// Creates a flag with a duration or `system`.
    pub const fn time_or_system(name: &'static str, text: &'static str) -> Self {
        Self { name, alias: None, kind: Kind::TimeOrSystem, text }
    }
    /// Creates a repeatable flag.
    pub const fn list(name: &'static str, text: &'static str) -> Self {
        Self { name, alias: None, kind: Kind::List, text }
    }
    /// Creates a repeatable flag with `key=value`.
    pub const fn pairs(name: &'static str, text: &'static str) -> Self {
        Self { name, alias: None, kind: Kind::Pairs, text }
    }
    /// Adds an alternative name.
    #[must_use]
    pub const fn or(mut self, alias: &'static str) -> Self {
        self.alias = Some(alias);
        self
    }

    /// Reports whether the flag needs no value.
    pub fn is_switch(&self) -> bool {
        self.kind == Kind::Switch
    }

    fn check(&self, value: &str) -> Result<(), String> {
        let is_valid = match self.kind {
            Kind::Switch => parse_bool(value).is_some(),
            Kind::Text | Kind::List => true,
            Kind::Number => value.parse::<i64>().is_ok(),
            Kind::Time => Ttl::parse(value).is_ok(),
            Kind::TimeOrSystem => value == "system" || Ttl::parse(value).is_ok(),
            Kind::Pairs => value.contains('='),
        };
        let reason = match self.kind {
            Kind::Switch if !is_valid => return Err(format!("invalid boolean value {value:?} for -{}: parse error", self.name)),
            Kind::Number => "not a whole number",
            Kind::Time | Kind::TimeOrSystem => "not a duration",
            _ => "missing = in KV pair",
        };
        if is_valid { Ok(()) } else { Err(format!("invalid value {value:?} for flag -{}: {reason}", self.name)) }
    }
}

/// Parsed flags and arguments.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Parsed {
    flags: BTreeMap<&'static str, Vec<String>>,
    /// Positional arguments.
    pub args: Vec<String>,
    /// Arguments that look like flags which the command doesn't have, such as `-log_raw=true` after `file_path=x`. They are also in `args`,
    /// as data.
    pub unknown: Vec<String>,
    /// Whether help was requested.
    pub help: bool,
}

impl Parsed {
    /// Parses the words after the name of a command.
    ///
    /// # Errors
    /// An unknown flag, a missing value, or an invalid value. The texts are Go's, because scripts match them.
    pub fn read(known_flags: &[&'static [Flag]], args: &[String]) -> Result<Self, String> {
        let mut parsed = Self::default();
        let mut rest = args.iter();
        while let Some(arg) = rest.next() {
            if arg == "--" {
                break;
            }
            let Some((name, inline)) = split(arg) else {
                parsed.args.push(arg.clone());
                continue;
            };
            if name.is_empty() || name.starts_with('-') {
                return Err(format!("bad flag syntax: {arg}"));
            }
            if inline.is_none() && (name == "h" || name == "help") {
                parsed.help = true;
                continue;
            }
            let Some(flag) = find(known_flags, name) else {
                if parsed.args.is_empty() || inline.is_none() {
                    return Err(undefined(name));
                }
                // A misspelled flag must not become data: `-csa=0` would write without the check of `-cas=0`.
                if let Some(intended) = similar(known_flags, name) {
                    return Err(format!("{}; did you mean -{intended}? Put data that begins with a dash after --", undefined(name)));
                }
                parsed.args.push(arg.clone());
                parsed.unknown.push(arg.clone());
                continue;
            };
            let value = match (inline, flag.kind) {
                (Some(value), _) => value.to_owned(),
                (None, Kind::Switch) => "true".to_owned(),
                (None, _) => rest.next().cloned().ok_or_else(|| format!("flag needs an argument: -{name}"))?,
            };
            flag.check(&value)?;
            parsed.flags.entry(flag.name).or_default().push(value);
        }
        parsed.args.extend(rest.cloned());
        Ok(parsed)
    }

    /// Parses a command whose arguments belong to another program: only flags before the first argument are flags.
    ///
    /// # Errors
    /// See [`Parsed::read`].
    pub fn read_before(known_flags: &[&'static [Flag]], args: &[String]) -> Result<Self, String> {
        let count = leading(known_flags, args);
        let (flags, rest) = args.split_at(count);
        match rest.first().map(String::as_str) {
            Some("--") => Ok(Self { args: rest[1..].to_vec(), ..Self::read(known_flags, flags)? }),
            // A request for help, or an unknown flag.
            Some(word) if split(word).is_some() => Self::read(known_flags, &args[..=count]),
            _ => Ok(Self { args: rest.to_vec(), ..Self::read(known_flags, flags)? }),
        }
    }

    /// Returns a warning about unknown flags if the command accepts data.
    ///
    /// # Errors
    /// The first unknown flag, for other commands.
    pub fn check_unknown(&self, takes_data: bool) -> Result<Option<String>, String> {
        match self.unknown.first().and_then(|first| split(first)) {
            None => Ok(None),
            Some(_) if takes_data => {
                let names: Vec<_> = self.unknown.iter().filter_map(|word| split(word)).map(|(name, _)| format!("-{name}")).collect();
                Ok(Some(format!("WARNING! This command has no such flags, so they are sent as data: {}", names.join(", "))))
            }
            Some((name, _)) => Err(undefined(name)),
        }
    }

    /// Removes the byte-order mark that `$(cat FILE)` keeps before a key or a token. Not for data, where U+FEFF is a character.
    pub fn remove_byte_order_marks(&mut self) {
        for arg in &mut self.args {
            *arg = arg.trim_start_matches(BYTE_ORDER_MARK).to_owned();
        }
    }

    /// Reports whether the flag was specified.
    pub fn has(&self, name: &str) -> bool {
        self.flags.contains_key(name)
    }
    /// Reports whether a switch is on.
    pub fn is(&self, name: &str) -> bool {
        self.text(name).and_then(parse_bool).unwrap_or(false)
    }
    /// Returns the last value of a flag.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.flags.get(name).and_then(|values| values.last()).map(String::as_str)
    }
    /// Returns all values of a flag.
    pub fn list(&self, name: &str) -> &[String] {
        self.flags.get(name).map_or(&[], Vec::as_slice)
    }
    /// Returns the number of a flag.
    pub fn number(&self, name: &str) -> Option<i64> {
        self.text(name).and_then(|text| text.parse().ok())
    }
    /// Returns the duration of a flag.
    pub fn time(&self, name: &str) -> Option<Ttl> {
        self.text(name).and_then(|text| Ttl::parse(text).ok())
    }
    /// Returns the pairs of a flag.
    pub fn pairs(&self, name: &str) -> Vec<(&str, &str)> {
        self.list(name).iter().filter_map(|pair| pair.split_once('=')).collect()
    }
}

pub(crate) fn undefined(name: &str) -> String {
    format!("flag provided but not defined: -{name}")
}

/// Splits a flag into name and `=value`. Returns `None` for words that are not flags, such as `-`.
fn split(word: &str) -> Option<(&str, Option<&str>)> {
    let body = word.strip_prefix('-').filter(|body| !body.is_empty())?;
    let body = body.strip_prefix('-').unwrap_or(body);
    Some(body.split_once('=').map_or((body, None), |(name, value)| (name, Some(value))))
}

fn find(known_flags: &[&'static [Flag]], name: &str) -> Option<&'static Flag> {
    known_flags.iter().flat_map(|group| group.iter()).find(|flag| flag.name == name || flag.alias == Some(name))
}

/// Returns the flag that `name` probably misspells.
fn similar(known_flags: &[&'static [Flag]], name: &str) -> Option<&'static str> {
    let names = known_flags.iter().flat_map(|group| group.iter()).flat_map(|flag| [Some(flag.name), flag.alias]).flatten();
    names.filter(|known_flags| known_flags.len() > 2).find(|known_flags| strsim::damerau_levenshtein(known_flags, name) == 1)
}

/// Returns the number of leading words that are flags or their values.
pub fn leading(known_flags: &[&'static [Flag]], words: &[String]) -> usize {
    let mut count = 0;
    while let Some((name, inline)) = words.get(count).and_then(|word| split(word)) {
        let Some(flag) = find(known_flags, name) else { break };
        count += if inline.is_some() || flag.kind == Kind::Switch { 1 } else { 2 };
    }
    count.min(words.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLAGS: &[Flag] = &[
        Flag::switch("force", "").or("f"),
        Flag::text("field", ""),
        Flag::time("ttl", ""),
        Flag::number("n", ""),
        Flag::list("policy", ""),
        Flag::pairs("metadata", ""),
    ];

    fn read(line: &str) -> Result<Parsed, String> {
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        Parsed::read(&[FLAGS], &args)
    }

    #[test]
    fn one_and_two_dashes_are_equivalent() {
        for line in ["-field=x path", "--field=x path", "-field x path", "--field x path"] {
            let parsed = read(line).unwrap();
            assert_eq!((parsed.text("field"), parsed.args.as_slice()), (Some("x"), &["path".to_owned()][..]), "{line}");
        }
    }

    #[test]
    fn flags_may_follow_arguments() {
        for line in ["-f -field=x path a=-b", "path -f a=-b -field x", "path a=-b --field=x -force"] {
            let parsed = read(line).unwrap();
            assert_eq!((parsed.is("force"), parsed.text("field")), (true, Some("x")), "{line}");
            assert_eq!(parsed.args, ["path", "a=-b"], "{line}");
        }
        assert!(read("path -h").unwrap().help);
        assert_eq!(read("path -- -f").unwrap().args, ["path", "-f"]);
        assert_eq!(read("- x").unwrap().args, ["-", "x"]);
    }

    #[test]
    fn flags_may_come_before_the_command() {
        for (line, count) in
            [("read x", 0), ("-field=x -f read x", 2), ("--field x read -f", 2), ("-nope read", 0), ("-field", 1), ("-", 0)]
        {
            let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            assert_eq!(leading(&[FLAGS], &words), count, "{line}");
        }
    }

    #[test]
    fn flags_after_the_first_argument_may_belong_to_another_program() {
        let read = |line: &str| {
            let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            Parsed::read_before(&[FLAGS], &args)
        };
        for line in ["-f -field x host -f -nope -- -h", "-f -field=x -- host -f -nope -- -h"] {
            let parsed = read(line).unwrap();
            assert_eq!((parsed.is("force"), parsed.text("field"), parsed.help), (true, Some("x"), false), "{line}");
            assert_eq!(parsed.args, ["host", "-f", "-nope", "--", "-h"], "{line}");
        }
        assert!(read("-f -h host").unwrap().help);
        assert_eq!(read("-f -p 22 host").unwrap_err(), "flag provided but not defined: -p");
        assert_eq!(read("-field").unwrap_err(), "flag needs an argument: -field");
    }

    #[test]
    fn a_switch_takes_its_value_only_after_an_equals_sign() {
        assert!(!read("-force=false x").unwrap().is("force"));
        assert_eq!(read("-force false").unwrap().args, ["false"]);
    }

    #[test]
    fn repeated_flags_keep_their_order() {
        let parsed = read("-policy=a -policy b -metadata=k=v=w").unwrap();
        assert_eq!(parsed.list("policy"), ["a", "b"]);
        assert_eq!(parsed.pairs("metadata"), [("k", "v=w")]);
    }

    #[test]
    fn an_unknown_flag_among_data_is_data() {
        let parsed = read("file a=b -log_raw=true").unwrap();
        assert_eq!(parsed.args, ["file", "a=b", "-log_raw=true"]);
        assert!(parsed.check_unknown(true).unwrap().unwrap().ends_with("sent as data: -log_raw"));
        assert_eq!(parsed.check_unknown(false).unwrap_err(), "flag provided but not defined: -log_raw");
        assert_eq!(read("file a=b").unwrap().check_unknown(false), Ok(None));
        assert!(read("file a=b -feild=x").unwrap_err().contains("did you mean -field?"));
    }

    #[track_caller]
    fn check_error(line: &str, expected: &str) {
        assert_eq!(read(line).unwrap_err(), expected);
    }

    #[test]
    fn errors_name_the_flag() {
        check_error("-nope", "flag provided but not defined: -nope");
        check_error("path -nope", "flag provided but not defined: -nope");
        check_error("-field", "flag needs an argument: -field");
        check_error("-ttl=soon", "invalid value \"soon\" for flag -ttl: not a duration");
        check_error("-n=x", "invalid value \"x\" for flag -n: not a whole number");
        check_error("-force=maybe", "invalid boolean value \"maybe\" for -force: parse error");
        check_error("---x", "bad flag syntax: ---x");
    }
}
