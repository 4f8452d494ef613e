//! XML responses: extracts the text of single elements.

use xmlparser::{ElementEnd, Token, Tokenizer};

/// Returns the texts of all elements called `name`, in order and in any namespace. Stops at the first syntax error.
pub fn texts(xml: &str, name: &str) -> Vec<String> {
    texts_at(xml, &[name])
}

/// Returns the texts of all elements whose path ends with `path`, for names that occur in several places.
pub fn texts_at(xml: &str, path: &[&str]) -> Vec<String> {
    let (mut open, mut texts) = (Vec::new(), Vec::new());
    for token in Tokenizer::from(xml).map_while(Result::ok) {
        match token {
            Token::ElementStart { local, .. } => open.push(local.as_str()),
            Token::Text { text } if open.ends_with(path) && !text.as_str().trim().is_empty() => texts.push(plain(text.as_str().trim())),
            Token::ElementEnd { end: ElementEnd::Close(..) | ElementEnd::Empty, .. } => drop(open.pop()),
            _ => {}
        }
    }
    texts
}

/// Returns the text of `value` in the first element at `path` whose `key` has the text `name`, as in a list of tags.
pub fn value_of_key(xml: &str, path: &[&str], name: &str) -> Option<String> {
    let (mut open, mut key, mut value) = (Vec::new(), None, None);
    for token in Tokenizer::from(xml).map_while(Result::ok) {
        match token {
            Token::ElementStart { local, .. } => open.push(local.as_str()),
            Token::Text { text } => match open.split_last() {
                Some((&"key", parents)) if parents.ends_with(path) => key = Some(plain(text.as_str().trim())),
                Some((&"value", parents)) if parents.ends_with(path) => value = Some(plain(text.as_str().trim())),
                _ => {}
            },
            Token::ElementEnd { end: ElementEnd::Close(..) | ElementEnd::Empty, .. } => {
                if open.ends_with(path) {
                    if key.take().is_some_and(|key| key == name) {
                        return value;
                    }
                    value = None;
                }
                open.pop();
            }
            _ => {}
        }
    }
    None
}

/// Replaces the predefined XML entities.
fn plain(text: &str) -> String {
    let escapes = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&#34;", "\""), ("&apos;", "'"), ("&#39;", "'"), ("&amp;", "&")];
    escapes.iter().fold(text.to_owned(), |text, (escape, character)| text.replace(escape, character))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_found_by_the_name_of_their_element() {
        let xml = "<r xmlns:a=\"x\">\n <a:Key>one</a:Key> <Keys><Key> two </Key><Key/></Keys> <Other>Key &lt;&amp;lt;&quot;</Other></r>";
        assert_eq!(texts(xml, "Key"), ["one", "two"]);
        assert_eq!((texts_at(xml, &["r", "Key"]), texts_at(xml, &["Keys", "Key"])), (vec!["one".to_owned()], vec!["two".to_owned()]));
        assert_eq!(texts(xml, "Other"), ["Key <&lt;\""]);
        assert!(texts(xml, "Keys").is_empty() && texts("", "Key").is_empty() && texts("no <xml", "Key").is_empty());
    }
}
