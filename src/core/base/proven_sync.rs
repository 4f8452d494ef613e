//! Shortens the compilation of this crate: `Send` and `Sync` of a deeply nested type are proven once.
//!
//! In an async function, rustc doesn't cache these proofs: it repeats them for every type that the future can reach. With the services
//! of a node or persistent maps among those types, that takes up to a second per function. An explicit impl ends the search.

/// Implements `Send` and `Sync` for a struct. Compiles only if the list has all of its fields, and each of them has both traits.
macro_rules! prove_sync {
    ($name:ident: $($field:ident),+) => {
        const _: fn(&$name) = |$name { $($field),+ }| {
            fn require_sync(_: &(impl Send + Sync)) {}
            $(require_sync($field);)+
        };

        #[expect(unsafe_code, reason = "the automatic impl would be proven again at each use")]
        // SAFETY: the constant above requires that each field is `Send`.
        unsafe impl Send for $name {}

        #[expect(unsafe_code, reason = "the automatic impl would be proven again at each use")]
        // SAFETY: the constant above requires that each field is `Sync`.
        unsafe impl Sync for $name {}
    };
}

pub(crate) use prove_sync;
