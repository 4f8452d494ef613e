//! A value that is never printed and is zeroed when dropped.

use std::fmt;

use subtle::ConstantTimeEq;
use zeroize::optimization_barrier;

/// A value that can be a [`Secret`].
pub trait Erase {
    /// Overwrites all memory of the value with zeros.
    fn erase(&mut self);
}

impl Erase for Vec<u8> {
    // `Zeroize` writes each byte twice and alone, which takes longer than decrypting it.
    fn erase(&mut self) {
        self.clear();
        self.resize(self.capacity(), 0);
        optimization_barrier(self.as_slice());
    }
}

impl Erase for String {
    fn erase(&mut self) {
        std::mem::take(self).into_bytes().erase();
    }
}

/// Plaintext, a key or a token. `Debug` prints `Secret(***)`; there is no `Display` and no `Serialize`.
///
/// Only this value is cleared. The caller clears what it was copied from.
#[derive(Clone, Default)]
pub struct Secret<T: Erase>(T);

impl<T: Erase> Drop for Secret<T> {
    fn drop(&mut self) {
        self.0.erase();
    }
}

impl<T: Erase> Secret<T> {
    /// Takes ownership of a secret.
    pub fn new(value: T) -> Self {
        Self(value)
    }
    /// The secret itself. Keep the borrow short.
    pub fn expose(&self) -> &T {
        &self.0
    }
}

impl<T: Erase + AsRef<[u8]>> Secret<T> {
    /// Compares the bytes in a time that depends on their length alone.
    pub fn ct_eq(&self, other: &[u8]) -> bool {
        self.0.as_ref().ct_eq(other).into()
    }
}

impl<T: Erase> From<T> for Secret<T> {
    fn from(value: T) -> Self {
        Self::new(value)
    }
}

impl<T: Erase> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(***)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_beyond_the_length_are_erased_too() {
        let mut bytes = vec![7; 100];
        bytes.truncate(3);
        let memory = bytes.as_ptr();
        bytes.erase();
        assert_eq!((bytes.as_ptr(), &bytes[..]), (memory, &[0; 100][..]));
    }
}
