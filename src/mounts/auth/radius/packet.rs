//! Packets of a login with a password (RFC 2865). A Message-Authenticator (RFC 2869, 5.14) protects request and response.

use std::fmt;

use hmac::{Hmac, KeyInit, Mac};
use md5::{Digest, Md5};

use coffer_crypto::Entropy;
use coffer_crypto::entropy::random;

/// Largest packet, in bytes.
pub(super) const PACKET_BYTES_MAX: usize = 4096;
/// Longest password, in bytes.
pub(super) const PASSWORD_BYTES_MAX: usize = 128;
/// Longest value of an attribute, in bytes.
pub(super) const VALUE_BYTES_MAX: usize = 253;
/// Length of the fields before the attributes: code, id, length and authenticator.
const HEADER_BYTES: usize = 20;

const ACCESS_REQUEST: u8 = 1;
const ACCESS_ACCEPT: u8 = 2;
const ACCESS_REJECT: u8 = 3;
const ACCESS_CHALLENGE: u8 = 11;

/// Attribute types.
pub(super) const USER_NAME: u8 = 1;
const USER_PASSWORD: u8 = 2;
pub(super) const NAS_PORT: u8 = 5;
pub(super) const NAS_IDENTIFIER: u8 = 32;
const MESSAGE_AUTHENTICATOR: u8 = 80;

/// Access-Request, with what is needed to verify its response.
pub(super) struct AccessRequest<'s> {
    secret: &'s [u8],
    pub(super) bytes: Vec<u8>,
}

/// Response of a server that has the shared secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Accepted,
    Rejected,
    /// The server requires another answer of the user.
    Challenged,
}

/// Reason to ignore a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Forged {
    /// The response belongs to another request, or its sender has another secret.
    Invalid,
    /// The response has no Message-Authenticator, without which it can be forged.
    Unprotected,
}

impl fmt::Display for Forged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Invalid => "with an invalid authenticator: the secret in config may not be that of the server",
            Self::Unprotected => "without Message-Authenticator: enable it on the server, or set require_message_authenticator=false",
        })
    }
}

fn md5(parts: &[&[u8]]) -> [u8; 16] {
    parts.iter().fold(Md5::new(), |hash, part| hash.chain_update(part)).finalize().into()
}

fn message_authenticator(secret: &[u8], packet: &[u8]) -> Hmac<Md5> {
    Hmac::<Md5>::new_from_slice(secret).expect("HMAC accepts keys of any length").chain_update(packet)
}

/// Encrypts a password with the shared secret (RFC 2865, 5.2).
fn hide(password: &[u8], secret: &[u8], authenticator: &[u8]) -> Vec<u8> {
    let mut hidden: Vec<u8> = Vec::new();
    let mut padded = password.to_vec();
    padded.resize(password.len().max(1).next_multiple_of(16), 0);
    for block in padded.chunks(16) {
        let previous = hidden.len().checked_sub(16).map_or(authenticator, |start| &hidden[start..]);
        let key = md5(&[secret, previous]);
        hidden.extend(block.iter().zip(key).map(|(byte, key)| byte ^ key));
    }
    hidden
}

impl<'s> AccessRequest<'s> {
    /// Creates a request with further `attributes`, whose values have at most [`VALUE_BYTES_MAX`] bytes. The password has at most
    /// [`PASSWORD_BYTES_MAX`].
    pub(super) fn new(secret: &'s str, password: &str, attributes: &[(u8, &[u8])], entropy: &dyn Entropy) -> Self {
        let (secret, [id], authenticator) = (secret.as_bytes(), random::<1>(entropy), random::<16>(entropy));
        let mut bytes = vec![ACCESS_REQUEST, id, 0, 0];
        bytes.extend(authenticator);
        let hidden = hide(password.as_bytes(), secret, &authenticator);
        // The Message-Authenticator comes first, before anything that a client chooses.
        let own: [(u8, &[u8]); 2] = [(MESSAGE_AUTHENTICATOR, &[0; 16]), (USER_PASSWORD, &hidden)];
        for (kind, value) in own.iter().chain(attributes) {
            bytes.extend([*kind, u8::try_from(value.len() + 2).expect("callers limit values")]);
            bytes.extend(*value);
        }
        let len = u16::try_from(bytes.len()).expect("a few short attributes");
        bytes[2..4].copy_from_slice(&len.to_be_bytes());
        let code = message_authenticator(secret, &bytes).finalize().into_bytes();
        bytes[HEADER_BYTES + 2..HEADER_BYTES + 18].copy_from_slice(&code);
        Self { secret, bytes }
    }

    /// Verifies a response.
    ///
    /// # Errors
    /// If the response is not that of the server, or not `requires_code` and could be forged.
    pub(super) fn verify(&self, response: &[u8], requires_code: bool) -> Result<Verdict, Forged> {
        let len = response.get(2..4).map_or(0, |len| usize::from(u16::from_be_bytes([len[0], len[1]])));
        let response = response.get(..len).filter(|response| response.len() >= HEADER_BYTES).ok_or(Forged::Invalid)?;
        let (header, attributes) = response.split_at(HEADER_BYTES);
        let own = &self.bytes[4..HEADER_BYTES];
        if header[1] != self.bytes[1] || md5(&[&header[..4], own, attributes, self.secret]) != header[4..] {
            return Err(Forged::Invalid);
        }
        let mut signed = [&header[..4], own, attributes].concat();
        match position_of_code(attributes)? {
            Some(at) => {
                let code = signed[HEADER_BYTES + at..][..16].to_vec();
                signed[HEADER_BYTES + at..][..16].fill(0);
                message_authenticator(self.secret, &signed).verify_slice(&code).map_err(|_| Forged::Invalid)?;
            }
            None if requires_code => return Err(Forged::Unprotected),
            None => {}
        }
        match header[0] {
            ACCESS_ACCEPT => Ok(Verdict::Accepted),
            ACCESS_REJECT => Ok(Verdict::Rejected),
            ACCESS_CHALLENGE => Ok(Verdict::Challenged),
            _ => Err(Forged::Invalid),
        }
    }
}

/// Finds the value of the Message-Authenticator.
fn position_of_code(attributes: &[u8]) -> Result<Option<usize>, Forged> {
    let mut at = 0;
    while let Some(&[kind, len]) = attributes.get(at..at + 2) {
        let end = at + usize::from(len);
        if len < 2 || end > attributes.len() {
            return Err(Forged::Invalid);
        }
        if kind == MESSAGE_AUTHENTICATOR {
            return if len == 18 { Ok(Some(at + 2)) } else { Err(Forged::Invalid) };
        }
        at = end;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::entropy::SeededEntropy;

    /// The example of RFC 2865, 7.1.
    #[test]
    fn passwords_are_hidden_as_in_the_specification() {
        let authenticator = hex::decode("0f403f9473978057bd83d5cb98f4227a").unwrap();
        assert_eq!(hex::encode(hide(b"arctangent", b"xyzzy5461", &authenticator)), "0dbe708d93d413ce3196e43f782a0aee");
        assert_eq!(hide(&[b'a'; 17], b"xyzzy5461", &authenticator).len(), 32);
    }

    /// Returns a response with these attributes, as a server with the secret builds it.
    fn respond(request: &AccessRequest<'_>, code: u8, attributes: &[u8]) -> Vec<u8> {
        let len = u8::try_from(HEADER_BYTES + attributes.len()).unwrap();
        let head = [code, request.bytes[1], 0, len];
        let authenticator = md5(&[&head, &request.bytes[4..HEADER_BYTES], attributes, b"s3cret"]);
        [&head[..], &authenticator, attributes].concat()
    }

    #[test]
    fn forged_responses_are_ignored() {
        let request = AccessRequest::new("s3cret", "password", &[(USER_NAME, b"ann")], &SeededEntropy::new(1));
        let accepted = respond(&request, ACCESS_ACCEPT, &[18, 4, b'h', b'i']);
        assert_eq!(request.verify(&accepted, false), Ok(Verdict::Accepted));
        assert_eq!(request.verify(&accepted, true), Err(Forged::Unprotected));
        assert_eq!(request.verify(&respond(&request, ACCESS_CHALLENGE, &[]), false), Ok(Verdict::Challenged));
        for at in 0..accepted.len() {
            let mut changed = accepted.clone();
            changed[at] ^= 1;
            assert_eq!(request.verify(&changed, false), Err(Forged::Invalid), "byte {at}");
            assert_eq!(request.verify(&accepted[..at], false), Err(Forged::Invalid), "{at} bytes");
        }
        for attributes in
            [&[18, 1][..], &[18, 9, 1], &[MESSAGE_AUTHENTICATOR, 3, 1], &[[MESSAGE_AUTHENTICATOR, 18].as_slice(), &[0; 16]].concat()]
        {
            assert_eq!(request.verify(&respond(&request, ACCESS_ACCEPT, attributes), false), Err(Forged::Invalid), "{attributes:?}");
        }
    }
}
