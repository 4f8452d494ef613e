//! Declared keys of stanzas, for the reference documentation. A test compares them with the keys that are read.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Write as _;

/// Key of a stanza.
pub struct Key {
    /// Name of the key.
    pub name: &'static str,
    /// Default value; empty if there is none.
    pub default: &'static str,
    /// Description.
    pub help: &'static str,
}

/// Creates a key.
pub const fn key(name: &'static str, default: &'static str, help: &'static str) -> Key {
    Key { name, default, help }
}

/// Stanza with its keys.
pub struct StanzaKeys {
    /// Title, as in a file: `listener "tcp"`.
    pub title: &'static str,
    /// Description.
    pub help: &'static str,
    /// Keys in order.
    pub keys: &'static [Key],
}

thread_local! {
    /// Keys that this thread has read during a [`check`], with the name of their stanza.
    static READ: RefCell<Option<BTreeSet<(String, String)>>> = const { RefCell::new(None) };
}

/// Records that a key was read.
pub fn record(stanza: &str, name: &str) {
    READ.with_borrow_mut(|read| {
        if let Some(read) = read {
            read.insert((stanza.to_owned(), name.to_owned()));
        }
    });
}

/// Checks that `stanzas` declare exactly the keys that `load` reads. `rejected` are keys that are read only to report them as errors.
#[track_caller]
pub fn check(stanzas: &[StanzaKeys], rejected: &[&str], load: impl FnOnce()) {
    READ.set(Some(BTreeSet::new()));
    load();
    let read: BTreeSet<(String, String)> =
        READ.take().into_iter().flatten().filter(|(_, name)| !rejected.contains(&name.as_str())).collect();
    let name = |title: &'static str| title.rsplit(" / ").next().and_then(|title| title.split(' ').next()).unwrap_or_default().to_owned();
    let declared: BTreeSet<(String, String)> =
        stanzas.iter().flat_map(|stanza| stanza.keys.iter().map(move |key| (name(stanza.title), key.name.to_owned()))).collect();
    let missing: Vec<_> = read.difference(&declared).collect();
    let unread: Vec<_> = declared.difference(&read).collect();
    assert!(missing.is_empty() && unread.is_empty(), "not declared: {missing:?}\nnot read: {unread:?}");
}

/// Returns the tables in Markdown.
pub fn tables(stanzas: &[StanzaKeys]) -> String {
    let mut text = String::new();
    for StanzaKeys { title, help, keys } in stanzas {
        let title = if title.is_empty() { "Top level".to_owned() } else { format!("`{title}`") };
        let help = if help.is_empty() { String::new() } else { format!("{help}\n\n") };
        let _ = write!(text, "\n### {title}\n\n{help}| Key | Default | Description |\n| --- | --- | --- |\n");
        for Key { name, default, help } in *keys {
            let default = if default.is_empty() { String::new() } else { format!("`{default}`") };
            let _ = writeln!(text, "| `{name}` | {default} | {help} |");
        }
    }
    text
}
