//! Format of tokens and accessors.

use crate::base::portable;
use coffer_crypto::Entropy;
use coffer_crypto::entropy::random_base62;
use coffer_crypto::mac::{MacKey, sha256};
use coffer_sdk::EngineError;
use coffer_types::{NamespaceId, Secret};

/// Prefix of service tokens.
pub const SERVICE_PREFIX: &str = "hvs.";
/// Prefix of service tokens in OpenBao, and in older versions of Vault.
const SERVICE_PREFIX_OLD: &str = "s.";
/// Prefix of batch tokens.
pub const BATCH_PREFIX: &str = "hvb.";
/// Prefix of batch tokens in older clients.
pub const BATCH_PREFIX_OLD: &str = "b.";

/// Number of random characters in a token or accessor: about 143 bits.
const RANDOM_CHARS: usize = 24;

/// Generates a service token.
pub fn service_token(entropy: &dyn Entropy, home_mount: Option<&str>, namespace: &NamespaceId) -> Secret<String> {
    let random = Secret::new(random_base62(entropy, RANDOM_CHARS));
    let prefixed = Secret::new([SERVICE_PREFIX, random.expose()].concat());
    Secret::new(portable::new_id(prefixed.expose(), home_mount, namespace))
}

/// Generates an accessor.
pub fn accessor(entropy: &dyn Entropy, home_mount: Option<&str>, namespace: &NamespaceId) -> String {
    portable::new_id(&random_base62(entropy, RANDOM_CHARS), home_mount, namespace)
}

/// Returns the key of a token's row.
pub fn token_key(salt: &MacKey, token: &str) -> String {
    namespace(token).add_suffix(salt.sign_hex(token.as_bytes()))
}

/// Returns the home mount of a portable token; `None` for all other tokens.
pub fn home_mount(token: &str) -> Option<&str> {
    portable::home_mount(token.strip_prefix(SERVICE_PREFIX)?)
}

/// Returns the key of a portable token's row. No client chooses such a token, so its hash needs no salt.
pub fn portable_token_key(token: &str) -> Option<String> {
    let home_mount = home_mount(token)?;
    Some(portable::new_id(&hex::encode(sha256(token.as_bytes())), Some(home_mount), &namespace(token)))
}

/// Returns the namespace in the suffix of a token.
pub fn namespace(token: &str) -> NamespaceId {
    let random = [SERVICE_PREFIX, SERVICE_PREFIX_OLD, BATCH_PREFIX].iter().find_map(|prefix| token.strip_prefix(prefix));
    random.map_or(NamespaceId::ROOT, NamespaceId::in_suffix)
}

/// Reports whether `token` has the format of a batch token.
pub fn is_batch(token: &str) -> bool {
    token.starts_with(BATCH_PREFIX) || token.starts_with(BATCH_PREFIX_OLD)
}

/// Checks an id that a client chose for a token.
///
/// # Errors
/// If it is invalid, with a text for the client.
pub fn check_custom(id: &str) -> Result<(), EngineError> {
    for prefix in [SERVICE_PREFIX, SERVICE_PREFIX_OLD] {
        if id.starts_with(prefix) {
            return Err(EngineError::invalid(format!("custom token ID cannot have the '{prefix}' prefix")));
        }
    }
    if id.contains('.') {
        return Err(EngineError::invalid("custom token ID cannot have a '.' in the value"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::entropy::SeededEntropy;

    #[test]
    fn tokens_have_the_form_that_clients_know() {
        let entropy = SeededEntropy::new(1);
        let token = service_token(&entropy, None, &NamespaceId::ROOT);
        assert!(token.expose().starts_with("hvs."));
        assert_eq!(token.expose().len(), 28);
        assert_eq!(accessor(&entropy, None, &NamespaceId::ROOT).len(), 24);
        assert_ne!(service_token(&entropy, None, &NamespaceId::ROOT).expose(), token.expose());
    }

    #[test]
    fn a_custom_id_cannot_pass_for_one_of_ours() {
        assert!(check_custom("hvs.a").is_err());
        assert!(check_custom("s.a").is_err());
        assert!(check_custom("hvb.a").is_err());
        assert!(check_custom("a-token").is_ok());
    }
}
