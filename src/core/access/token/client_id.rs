//! Client id of a request in audit records. Pure.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use coffer_crypto::mac::sha256;
use coffer_sdk::Caller;

/// Separates policies.
const BETWEEN: u8 = 0x7f;
/// Terminates the policies.
const AFTER: u8 = 0;

/// Returns the entity id. Without an entity, returns a hash that all tokens with the same policies and namespace share, in Vault's format. Empty for
/// requests without a token.
pub fn client_id(caller: &Caller) -> String {
    if !caller.entity_id.is_empty() || caller.policies.is_empty() {
        return caller.entity_id.clone();
    }
    let mut policies: Vec<_> = caller.policies.iter().map(String::as_bytes).collect();
    policies.sort_unstable();
    STANDARD.encode(sha256(&[policies.join(&BETWEEN), caller.namespace.to_string().into_bytes()].join(&AFTER)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(policies: &[&str], entity_id: &str, expected: &str) {
        let policies = policies.iter().map(|policy| (*policy).to_owned()).collect();
        assert_eq!(client_id(&Caller { policies, entity_id: entity_id.to_owned(), ..Caller::default() }), expected);
    }

    #[test]
    fn a_client_is_an_entity_or_a_set_of_policies() {
        check(&["root"], "", "0DHqvq2D77kL2/JTPSZkTMJbkFVmUu0TzMi0jiXcFy8=");
        check(&["root"], "e-1", "e-1");
        check(&[], "", "");
        let (one, other) = ([["a", "b"], ["b", "a"]].map(|policies| policies.map(str::to_owned)), ["ab".to_owned()]);
        let id = |policies: &[String]| client_id(&Caller { policies: policies.to_vec(), ..Caller::default() });
        assert_eq!(id(&one[0]), id(&one[1]));
        assert_ne!(id(&one[0]), id(&other));
    }
}
