//! Login: the server chooses an authentication plugin, and both exchange its packets.

use aws_lc_rs::rsa::{OAEP_SHA1_MGF1SHA1, OaepPublicEncryptingKey, PublicEncryptingKey};
use mysql_common::auth::plugins::{AuthProc, ChallengeResponsePlugin, Context, Response};
use mysql_common::constants::CapabilityFlags;
use mysql_common::packets::{AuthPlugin, AuthSwitchRequest, HandshakePacket, HandshakeResponse};

use super::super::plugin::{DatabaseError, broken};
use super::wire::{PACKET_BYTES_MAX, Wire, parse, refusal};
use coffer_types::pem;

/// Credentials, and the server's nonce.
pub(super) struct Login<'l> {
    pub(super) username: &'l str,
    pub(super) password: &'l str,
    pub(super) database: Option<&'l str>,
    /// Whether the connection uses TLS.
    pub(super) is_secure: bool,
    pub(super) nonce: Vec<u8>,
}

impl Context for &Login<'_> {
    fn pass(&self) -> &[u8] {
        self.password.as_bytes()
    }
    fn is_ipc_transport(&self) -> bool {
        false
    }
    fn is_tls_transport(&self) -> bool {
        self.is_secure
    }
    fn scramble(&self) -> &[u8] {
        &self.nonce
    }
    fn server_key_pem(&self) -> Option<&[u8]> {
        None
    }
}

/// Returns the implementation of an authentication plugin that does not reveal the password.
fn method(named: &AuthPlugin<'_>) -> Result<AuthProc, DatabaseError> {
    match named {
        AuthPlugin::MysqlNativePassword | AuthPlugin::CachingSha2Password | AuthPlugin::Sha256Password => named.init().map_err(broken),
        other => Err(broken(format!(
            "the server requires {}, which is not supported: create the user with caching_sha2_password or mysql_native_password",
            String::from_utf8_lossy(other.as_bytes())
        ))),
    }
}

/// Returns the next packet to send, if any.
fn answer(method: &mut AuthProc, login: &Login<'_>, challenge: &[u8]) -> Result<Option<Vec<u8>>, DatabaseError> {
    let (Response::Next { packet } | Response::Last { packet }) = method.run(login, challenge).map_err(broken)?;
    Ok(packet)
}

/// Encrypts the password with the server's public key.
fn encrypted(login: &Login<'_>, key: &[u8]) -> Result<Vec<u8>, DatabaseError> {
    let invalid = || broken("the server's public key is invalid");
    let key = pem::first_block(key).map_err(|_| invalid())?;
    let key = PublicEncryptingKey::from_der(&key.der).map_err(|_| invalid())?;
    let key = OaepPublicEncryptingKey::new(key).map_err(|_| invalid())?;
    let password = login.password.bytes().chain([0]);
    let mixed: Vec<u8> = password.zip(login.nonce.iter().cycle()).map(|(byte, other)| byte ^ other).collect();
    let mut encrypted = vec![0; key.ciphertext_size()];
    key.encrypt(&OAEP_SHA1_MGF1SHA1, &mixed, &mut encrypted, None).map_err(|_| invalid())?;
    Ok(encrypted)
}

/// Logs in after the server's greeting.
pub(super) async fn run(
    wire: &mut Wire,
    greeting: &HandshakePacket<'_>,
    able: CapabilityFlags,
    mut login: Login<'_>,
) -> Result<(), DatabaseError> {
    // The greeting names the server's default plugin. If it is unsupported, the user's own may still work.
    let usual = greeting.auth_plugin().filter(|named| method(named).is_ok()).unwrap_or(AuthPlugin::MysqlNativePassword);
    let mut way = method(&usual)?;
    let first = answer(&mut way, &login, &login.nonce)?;
    let username = Some(login.username.as_bytes());
    let database = login.database.map(str::as_bytes);
    let response = HandshakeResponse::new(first, (8, 0, 0), username, database, Some(usual), able, None, PACKET_BYTES_MAX as u32);
    wire.send_made(&response).await?;
    loop {
        let packet = wire.receive().await?;
        let next = match packet.as_slice() {
            [0x00, ..] => return Ok(()),
            [0xff, ..] => return Err(refusal(&packet, able)),
            [0xfe, ..] => {
                let other: AuthSwitchRequest<'_> = parse(&packet, ())?;
                way = method(&other.auth_plugin())?;
                login.nonce = other.plugin_data().to_vec();
                answer(&mut way, &login, &login.nonce)?
            }
            [0x01, key @ ..] if key.starts_with(b"-----BEGIN") => Some(encrypted(&login, key)?),
            [0x01, challenge @ ..] => answer(&mut way, &login, challenge)?,
            _ => return Err(broken("the server sends an invalid response to the login")),
        };
        if let Some(next) = next {
            wire.send(&next).await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::encoding::AsDer;
    use aws_lc_rs::rsa::{KeySize, OaepPrivateDecryptingKey, PrivateDecryptingKey};
    use mysql_common::auth::plugins::caching_sha2_password::scramble_sha256;
    use mysql_common::constants::StatusFlags;

    use super::*;

    /// The server's side of `caching_sha2_password` without TLS, for a password that it has not seen since it was started.
    #[tokio::test]
    async fn the_password_is_encrypted_with_the_servers_key() {
        let (ours, theirs) = tokio::io::duplex(64 * 1024);
        let (mut wire, mut server) = (Wire::new(Box::new(ours)), Wire::new(Box::new(theirs)));
        let (nonce, able) = (*b"abcdefghijklmnopqrst", CapabilityFlags::CLIENT_PROTOCOL_41 | CapabilityFlags::CLIENT_SECURE_CONNECTION);
        let (first, second) = ([1_u8, 2, 3, 4, 5, 6, 7, 8], b"ijklmnopqrst\0".to_vec());
        let version = b"8.4.0".as_slice();
        let plugin = Some(b"caching_sha2_password".as_slice());
        let greeting = HandshakePacket::new(10, version, 1, first, Some(second), able, 45, StatusFlags::empty(), plugin);
        let nonce: Vec<u8> = first.into_iter().chain(nonce[8..].iter().copied()).collect();
        let login = Login { username: "me", password: "a password", database: None, is_secure: false, nonce: greeting.nonce() };
        assert_eq!(login.nonce, nonce);

        let serve = async {
            let response = server.receive().await.unwrap();
            let response: HandshakeResponse<'_> = parse(&response, ()).unwrap();
            let expected = scramble_sha256(nonce.as_slice().try_into().unwrap(), b"a password").unwrap();
            assert_eq!((response.user(), response.scramble_buf()), (b"me".as_slice(), expected.as_slice()));
            server.send(&[1, 4]).await.unwrap();
            assert_eq!(server.receive().await.unwrap(), [2]);
            let key = PrivateDecryptingKey::generate(KeySize::Rsa2048).unwrap();
            let public = key.public_key().as_der().unwrap().as_ref().to_vec();
            server.send(&[&[1], pem::encode("PUBLIC KEY", &public).as_bytes()].concat()).await.unwrap();
            let sent = server.receive().await.unwrap();
            let key = OaepPrivateDecryptingKey::new(key).unwrap();
            let mut opened = vec![0; key.min_output_size()];
            let opened = key.decrypt(&OAEP_SHA1_MGF1SHA1, &sent, &mut opened, None).unwrap();
            let password: Vec<u8> = opened.iter().zip(nonce.iter().cycle()).map(|(byte, other)| byte ^ other).collect();
            assert_eq!(password, b"a password\0");
            server.send(&[0, 0, 0, 2, 0, 0, 0]).await.unwrap();
        };
        let (logged_in, ()) = tokio::join!(run(&mut wire, &greeting, able, login), serve);
        logged_in.unwrap();
    }

    #[test]
    fn plugins_that_reveal_the_password_are_refused() {
        for name in ["mysql_clear_password", "mysql_old_password", "dialog", "client_ed25519"] {
            let error = method(&AuthPlugin::from_bytes(name.as_bytes())).map(drop).unwrap_err().to_string();
            assert!(error.contains(name) && error.contains("create the user with"), "{error}");
        }
    }
}
