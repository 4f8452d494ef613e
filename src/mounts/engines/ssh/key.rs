//! Private keys: generation, import, export, and SSH signatures (RFC 4253, 5656, 8332, 8709). The cryptography is that of `aws-lc-rs`.

use aws_lc_rs::encoding::{AsBigEndian, AsDer};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{KeyPair as RsaKey, KeyPairComponents, KeySize, PublicKeyComponents};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, EcdsaSigningAlgorithm,
    Ed25519KeyPair, KeyPair as _, RSA_PKCS1_SHA256, RSA_PKCS1_SHA512,
};
use rsa::{BoxedUint, Pkcs1v15Sign};
use rustls_pki_types::PrivateKeyDer;
use ssh_key::encoding::Encode;
use ssh_key::private::{Ed25519Keypair, Ed25519PrivateKey, KeypairData, RsaKeypair};
use ssh_key::public::{EcdsaPublicKey, Ed25519PublicKey, KeyData, RsaPublicKey};
use ssh_key::{Algorithm, EcdsaCurve, HashAlg, LineEnding, Mpint, Signature};
use x509_parser::num_bigint::BigUint;

use coffer_crypto::Entropy;
use coffer_crypto::entropy::random_secret;
use coffer_crypto::hash::Hash;
use coffer_sdk::EngineError;
use coffer_sdk::toolkit::der;
use coffer_types::{Secret, pem};

/// The type of a generated key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum KeyType {
    /// With its length in bits.
    Rsa(u32),
    Ecdsa(EcdsaCurve),
    Ed25519,
}

impl KeyType {
    /// Parses `key_type` and `key_bits`; 0 bits stand for the default length.
    pub(super) fn parse(name: &str, bits: i64) -> Result<Self, EngineError> {
        Ok(match (name, bits) {
            ("rsa" | "ssh-rsa", 0 | 4096) => Self::Rsa(4096),
            ("rsa" | "ssh-rsa", 3072) => Self::Rsa(3072),
            ("rsa" | "ssh-rsa", 2048) => Self::Rsa(2048),
            ("rsa" | "ssh-rsa", ..2048) => {
                return Err(EngineError::Invalid(format!("refusing to generate weak rsa key: {bits} bits < 2048 bits")));
            }
            ("rsa" | "ssh-rsa", _) => return Err(EngineError::invalid("an rsa key has 2048, 3072 or 4096 bits")),
            ("ec", 0 | 256) | ("ecdsa-sha2-nistp256", _) => Self::Ecdsa(EcdsaCurve::NistP256),
            ("ec", 384) | ("ecdsa-sha2-nistp384", _) => Self::Ecdsa(EcdsaCurve::NistP384),
            ("ec", 521) | ("ecdsa-sha2-nistp521", _) => Self::Ecdsa(EcdsaCurve::NistP521),
            ("ec", _) => return Err(EngineError::Invalid(format!("unknown ECDSA key pair algorithm and bits: ec / {bits}"))),
            ("ed25519" | "ssh-ed25519", _) => Self::Ed25519,
            _ => return Err(EngineError::Invalid(format!("unknown ssh key pair algorithm: {name}"))),
        })
    }

    /// Reports whether generating a key is slow enough for the CPU pool.
    pub(super) fn is_slow(self) -> bool {
        matches!(self, Self::Rsa(_))
    }
}

/// The names and length of a key in roles.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Kind {
    /// All names of the type.
    pub(super) names: &'static [&'static str],
    /// The length in bits, for types with several lengths.
    pub(super) bits: Option<u32>,
}

impl From<KeyType> for Kind {
    fn from(key_type: KeyType) -> Self {
        let (names, bits): (&[_], _) = match key_type {
            KeyType::Rsa(bits) => (&["rsa", "ssh-rsa"], Some(bits)),
            KeyType::Ecdsa(EcdsaCurve::NistP256) => (&["ecdsa", "ec", "ecdsa-sha2-nistp256"], Some(256)),
            KeyType::Ecdsa(EcdsaCurve::NistP384) => (&["ecdsa", "ec", "ecdsa-sha2-nistp384"], Some(384)),
            KeyType::Ecdsa(EcdsaCurve::NistP521) => (&["ecdsa", "ec", "ecdsa-sha2-nistp521"], Some(521)),
            KeyType::Ed25519 => (&["ed25519", "ssh-ed25519"], None),
        };
        Self { names, bits }
    }
}

impl From<&KeyData> for Kind {
    fn from(key: &KeyData) -> Self {
        match key {
            KeyData::Rsa(key) => KeyType::Rsa(key.key_size()).into(),
            KeyData::Ecdsa(key) => KeyType::Ecdsa(key.curve()).into(),
            KeyData::Ed25519(_) => KeyType::Ed25519.into(),
            KeyData::SkEd25519(_) => Self { names: &["sk-ssh-ed25519@openssh.com"], bits: None },
            KeyData::SkEcdsaSha2NistP256(_) => Self { names: &["sk-ecdsa-sha2-nistp256@openssh.com"], bits: None },
            _ => Self { names: &["other"], bits: None },
        }
    }
}

/// A loaded private key.
pub(super) enum PrivateKey {
    Rsa(RsaKey),
    Ecdsa(EcdsaCurve, EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

const CURVES: [EcdsaCurve; 3] = [EcdsaCurve::NistP256, EcdsaCurve::NistP384, EcdsaCurve::NistP521];

fn ecdsa(curve: EcdsaCurve) -> &'static EcdsaSigningAlgorithm {
    match curve {
        EcdsaCurve::NistP256 => &ECDSA_P256_SHA256_FIXED_SIGNING,
        EcdsaCurve::NistP384 => &ECDSA_P384_SHA384_FIXED_SIGNING,
        EcdsaCurve::NistP521 => &ECDSA_P521_SHA512_FIXED_SIGNING,
    }
}

fn broken<E>(_: E) -> EngineError {
    EngineError::Internal("a key of SSH could not be made or written".to_owned())
}

impl PrivateKey {
    /// Generates a key. RSA keys take up to some seconds.
    pub(super) fn generate(key_type: KeyType, entropy: &dyn Entropy) -> Result<Self, EngineError> {
        Ok(match key_type {
            KeyType::Rsa(2048) => Self::Rsa(RsaKey::generate(KeySize::Rsa2048).map_err(broken)?),
            KeyType::Rsa(3072) => Self::Rsa(RsaKey::generate(KeySize::Rsa3072).map_err(broken)?),
            KeyType::Rsa(_) => Self::Rsa(RsaKey::generate(KeySize::Rsa4096).map_err(broken)?),
            KeyType::Ecdsa(curve) => Self::Ecdsa(curve, EcdsaKeyPair::generate(ecdsa(curve)).map_err(broken)?),
            KeyType::Ed25519 => Self::Ed25519(Ed25519KeyPair::from_seed_unchecked(random_secret(entropy, 32).expose()).map_err(broken)?),
        })
    }

    /// Parses a key in PEM without a passphrase, in the formats of OpenSSH and OpenSSL.
    pub(super) fn from_pem(text: &str) -> Option<Self> {
        if let Ok(key) = ssh_key::PrivateKey::from_openssh(text) {
            return match key.key_data() {
                KeypairData::Rsa(key) => rsa_of(key),
                KeypairData::Ed25519(key) => Ed25519KeyPair::from_seed_unchecked(key.private.as_ref()).ok().map(Self::Ed25519),
                KeypairData::Ecdsa(key) => {
                    let (curve, public) = (key.curve(), key.public_key_bytes());
                    let key = EcdsaKeyPair::from_private_key_and_public_key(ecdsa(curve), key.private_key_bytes(), public);
                    Some(Self::Ecdsa(curve, key.ok()?))
                }
                _ => None,
            };
        }
        match pem::private_key(text.as_bytes()).ok()? {
            PrivateKeyDer::Pkcs1(der) => RsaKey::from_der(der.secret_pkcs1_der()).ok().map(Self::Rsa),
            PrivateKeyDer::Pkcs8(der) => Self::from_pkcs8(der.secret_pkcs8_der()),
            PrivateKeyDer::Sec1(der) => CURVES.into_iter().find_map(|curve| {
                let key = EcdsaKeyPair::from_private_key_der(ecdsa(curve), der.secret_sec1_der());
                Some(Self::Ecdsa(curve, key.ok()?))
            }),
            _ => None,
        }
    }

    /// Parses the format of [`Self::to_pkcs8`].
    pub(super) fn from_pkcs8(der: &[u8]) -> Option<Self> {
        let of_curve = |curve| Some(Self::Ecdsa(curve, EcdsaKeyPair::from_pkcs8(ecdsa(curve), der).ok()?));
        let rsa = || RsaKey::from_pkcs8(der).ok().map(Self::Rsa);
        Ed25519KeyPair::from_pkcs8(der).ok().map(Self::Ed25519).or_else(|| CURVES.into_iter().find_map(of_curve)).or_else(rsa)
    }

    /// Returns the key in the format of rows.
    pub(super) fn to_pkcs8(&self) -> Result<Secret<Vec<u8>>, EngineError> {
        Ok(Secret::new(match self {
            Self::Rsa(key) => key.as_der().map_err(broken)?.as_ref().to_vec(),
            Self::Ecdsa(_, key) => key.to_pkcs8v1().map_err(broken)?.as_ref().to_vec(),
            Self::Ed25519(key) => key.to_pkcs8v1().map_err(broken)?.as_ref().to_vec(),
        }))
    }

    /// Returns the key in the usual format for `ssh -i`.
    pub(super) fn to_pem(&self) -> Result<String, EngineError> {
        let key = match self {
            Self::Rsa(_) => {
                let inner = der::inner_key(self.to_pkcs8()?.expose()).ok_or_else(|| broken(()))?;
                return Ok(der::pem("RSA PRIVATE KEY", inner.expose()));
            }
            Self::Ecdsa(_, key) => return Ok(der::pem("EC PRIVATE KEY", key.private_key().as_der().map_err(broken)?.as_ref())),
            Self::Ed25519(key) => key,
        };
        let seed = key.seed().map_err(broken)?;
        let seed = seed.as_be_bytes().map_err(broken)?;
        let private = Ed25519PrivateKey::try_from(seed.as_ref()).map_err(broken)?;
        let public = Ed25519PublicKey::try_from(key.public_key().as_ref()).map_err(broken)?;
        let pair = ssh_key::PrivateKey::from(Ed25519Keypair { public, private });
        Ok(pair.to_openssh(LineEnding::LF).map_err(broken)?.to_string())
    }

    /// Returns the public key.
    pub(super) fn public(&self) -> Result<KeyData, EngineError> {
        Ok(match self {
            Self::Rsa(key) => {
                let (n, e) = (key.public_key().modulus(), key.public_key().exponent());
                let number = |bytes: &[u8]| Mpint::from_bytes(bytes).map_err(broken);
                let (n, e) = (number(n.big_endian_without_leading_zero())?, number(e.big_endian_without_leading_zero())?);
                KeyData::Rsa(RsaPublicKey::new(e, n).map_err(broken)?)
            }
            Self::Ecdsa(_, key) => KeyData::Ecdsa(EcdsaPublicKey::from_sec1_bytes(key.public_key().as_ref()).map_err(broken)?),
            Self::Ed25519(key) => KeyData::Ed25519(Ed25519PublicKey::try_from(key.public_key().as_ref()).map_err(broken)?),
        })
    }

    /// Signs `message`. RSA keys use `hash`, or SHA-1 without one. `None`: the key does not support it.
    pub(super) fn sign(&self, hash: Option<HashAlg>, message: &[u8]) -> Option<Signature> {
        match self {
            Self::Rsa(key) => {
                let encoding = match hash {
                    None => return Signature::new(Algorithm::Rsa { hash }, sign_sha1(key, message)?).ok(),
                    Some(HashAlg::Sha512) => &RSA_PKCS1_SHA512,
                    Some(_) => &RSA_PKCS1_SHA256,
                };
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(encoding, &SystemRandom::new(), message, &mut signature).ok()?;
                Signature::new(Algorithm::Rsa { hash }, signature).ok()
            }
            Self::Ecdsa(curve, key) => ecdsa_signature(*curve, key.sign(&SystemRandom::new(), message).ok()?.as_ref()),
            Self::Ed25519(key) => Signature::new(Algorithm::Ed25519, key.sign(message).as_ref()).ok(),
        }
    }
}

/// Converts a signature from `r‖s`.
pub(super) fn ecdsa_signature(curve: EcdsaCurve, fixed: &[u8]) -> Option<Signature> {
    let ((r, s), mut signature) = (fixed.split_at(fixed.len() / 2), Vec::new());
    [r, s].into_iter().try_for_each(|number| Mpint::from_bytes(number)?.encode(&mut signature)).ok()?;
    Signature::new(Algorithm::Ecdsa { curve }, signature).ok()
}

/// SHA-1 signatures for OpenSSH before 7.2, which `aws-lc-rs` does not support.
fn sign_sha1(key: &RsaKey, message: &[u8]) -> Option<Vec<u8>> {
    let inner = der::inner_key(key.as_der().ok()?.as_ref())?;
    let (numbers, _) = der::numbers(inner.expose())?;
    let [_version, n, e, d, p, q, ..] = numbers.as_slice() else { return None };
    let number = |bytes: &Secret<Vec<u8>>| BoxedUint::from_be_slice_vartime(bytes.expose());
    let key = rsa::PrivateKey::from_components(number(n), number(e), number(d), vec![number(p), number(q)]).ok()?;
    key.sign(Pkcs1v15Sign::new::<sha1::Sha1>(), &Hash::Sha1.digest(message)).ok()
}

/// OpenSSH leaves out two numbers that other formats require.
fn rsa_of(key: &RsaKeypair) -> Option<PrivateKey> {
    let (public, private) = (key.public(), key.private());
    let d = BigUint::from_bytes_be(private.d().as_bytes());
    let rest = |prime: &Mpint| {
        let prime = BigUint::from_bytes_be(prime.as_bytes());
        (prime > BigUint::from(1_u8)).then(|| Secret::new((&d % (prime - 1_u8)).to_bytes_be()))
    };
    let (dp, dq) = (rest(private.p())?, rest(private.q())?);
    let components = KeyPairComponents {
        public_key: PublicKeyComponents { n: public.n().as_bytes(), e: public.e().as_bytes() },
        d: private.d().as_bytes(),
        p: private.p().as_bytes(),
        q: private.q().as_bytes(),
        dP: dp.expose().as_slice(),
        dQ: dq.expose().as_slice(),
        qInv: private.iqmp().as_bytes(),
    };
    RsaKey::from_components(&components).ok().map(PrivateKey::Rsa)
}
