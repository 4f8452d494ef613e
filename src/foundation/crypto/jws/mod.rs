//! JSON Web Signatures (RFC 7515) and their keys (RFC 7517): Coffer's own tokens, tokens of other issuers, and ACME requests.
//!
//! The key decides which algorithms are accepted, not the header: an algorithm is valid only with a key of its type. `none` is not
//! supported, and shared secrets only by [`Jws::is_authenticated_by`].
//!
//! Not here: the meaning of claims, the origin of keys.

mod jwk;
mod message;
mod public_key;
mod signing_key;
mod token;

pub use self::jwk::Jwk;
pub use self::message::{Header, Jws, MalformedJws};
pub use self::public_key::{VerificationKey, is_algorithm};
pub use self::signing_key::{ALGORITHMS, Algorithm, SigningKey, SigningKeyError};
pub use self::token::{Claims, JwtError, UnverifiedToken, verify};
