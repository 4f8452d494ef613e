//! Shortens the compilation of this crate: `Send` and `Sync` of a deeply nested type are proven once.
//!
//! In an `#[async_trait]` method, rustc doesn't cache these proofs: it repeats them for every type that the future can reach. With
//! persistent maps or openraft's handle among those types, that takes seconds per method.

use std::ops::{Deref, DerefMut};

/// A value that was `Send` and `Sync` when it was created.
#[derive(Clone, Debug)]
pub struct ProvenSync<T>(T);

impl<T: Default + Send + Sync> Default for ProvenSync<T> {
    fn default() -> Self {
        Self(T::default())
    }
}

#[expect(unsafe_code, reason = "a bound would be proven again at each use")]
// SAFETY: the field is private, and `default`, which creates every first value, requires `T: Send`.
unsafe impl<T> Send for ProvenSync<T> {}

#[expect(unsafe_code, reason = "a bound would be proven again at each use")]
// SAFETY: the field is private, and `default`, which creates every first value, requires `T: Sync`.
unsafe impl<T> Sync for ProvenSync<T> {}

impl<T> Deref for ProvenSync<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for ProvenSync<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}
