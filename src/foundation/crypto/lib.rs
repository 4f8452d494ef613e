//! Thin, pure wrappers of vetted cryptographic crates. None of the cryptography is ours.
//!
//! Not here: the purposes of keys (`barrier`, `core::node::seal`), I/O, policy.

pub mod aead;
pub mod aws_signature;
pub mod cert;
pub mod entropy;
pub mod hash;
pub mod hpke;
pub mod jws;
pub mod kdf;
pub mod mac;
pub mod oci_signature;
pub mod shamir;

pub use entropy::{Entropy, OsEntropy};
