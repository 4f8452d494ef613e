//! CIDR blocks that limit logins.

use coffer_sdk::EngineError;
use coffer_types::Cidr;

/// Checks that each entry is an address or a CIDR block.
///
/// # Errors
/// Names the first invalid entry.
pub(super) fn check(cidrs: &[String]) -> Result<(), EngineError> {
    let failure = cidrs.iter().find(|cidr| cidr.parse::<Cidr>().is_err());
    failure.map_or(Ok(()), |cidr| Err(EngineError::invalid(format!("{cidr:?} is not an address or a CIDR block"))))
}

/// Reports whether each block of `inner` is part of a block of `outer`. An empty `outer` contains all addresses.
pub(super) fn hold(outer: &[String], inner: &[String]) -> bool {
    let is_held = |cidr: &String| {
        let Ok(inner) = cidr.parse::<Cidr>() else { return false };
        outer.iter().any(|wider| wider.parse().is_ok_and(|wider: Cidr| wider.holds(inner)))
    };
    outer.is_empty() || inner.iter().all(is_held)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(cidrs: &[&str]) -> Vec<String> {
        cidrs.iter().map(|cidr| (*cidr).to_owned()).collect()
    }

    #[test]
    fn an_address_matches_the_blocks_that_contain_it() {
        let admits = |cidrs: &[&str], remote: &str| Cidr::is_address_allowed(&list(cidrs), remote.parse().ok());
        assert!(admits(&["10.1.0.0/16", "::1"], "10.1.2.3"));
        assert!(admits(&["10.1.0.0/16", "::1"], "::1"));
        assert!(admits(&["10.1.0.0/16"], "::ffff:10.1.2.3"), "a dual-stack socket says it so");
        assert!(!admits(&["10.1.0.0/16", "::1"], "10.2.0.1"));
        assert!(!admits(&["10.1.0.0/16"], "unknown"));
        assert!(admits(&[], "unknown"));
    }

    #[test]
    fn subsets_are_recognized() {
        #[track_caller]
        fn check(outer: &[&str], inner: &[&str], expected: bool) {
            assert_eq!(hold(&list(outer), &list(inner)), expected, "{outer:?} {inner:?}");
        }
        check(&["10.1.0.0/16", "10.2.0.0/16"], &["10.2.3.0/24", "10.1.1.1"], true);
        check(&["10.1.0.0/16"], &["10.1.0.0/16"], true);
        check(&["10.1.0.0/16"], &["10.0.0.0/8"], false);
        check(&["10.1.0.0/16"], &["10.1.0.0/24", "10.2.0.0/24"], false);
        check(&["0.0.0.0/0"], &["::1"], false);
        check(&[], &["0.0.0.0/0"], true);
        check(&["10.1.0.0/16"], &[], true);
    }

    #[test]
    fn invalid_blocks_are_named() {
        assert!(super::check(&list(&["10.0.0.0/8", "::1"])).is_ok());
        let error = super::check(&list(&["10.0.0.0/8", "10.0.0.0/33"])).unwrap_err().to_string();
        assert_eq!(error, "\"10.0.0.0/33\" is not an address or a CIDR block");
    }
}
