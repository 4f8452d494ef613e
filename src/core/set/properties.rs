//! Properties of activation tokens and bundles that hold for any input: see `types::properties`.

use super::activation::ActivationBundle;
use super::activation::bundle::ActivationToken;

/// The primary receives a token unchanged.
pub fn token(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    if let Some(read) = ActivationToken::read(text) {
        assert_eq!(read.whole.expose(), text.trim());
        assert!(!read.token.expose().is_empty());
    }
    if let Some(bundle) = serde_json::from_str(text).ok().and_then(|envelope| ActivationBundle::of_envelope(&envelope)) {
        let again = serde_json::json!({ "data": bundle.clone().into_data() });
        assert_eq!(ActivationBundle::of_envelope(&again).map(ActivationBundle::into_data), Some(bundle.into_data()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_testkit::inputs::check;

    #[test]
    fn tokens_are_taken_apart_or_refused() {
        check(token, 5_000, "token");
    }
}
