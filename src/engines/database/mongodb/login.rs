//! Login: a password with SCRAM-SHA-256, or the client certificate of the connection.

use bson::spec::BinarySubtype;
use bson::{Binary, doc};
use rsasl::config::SASLConfig;
use rsasl::mechname::Mechname;
use rsasl::prelude::{SASLClient, State};

use super::super::plugin::{DatabaseError, broken};
use super::session::Session;
use super::settings::Settings;

const SCRAM: &str = "SCRAM-SHA-256";
/// Most iterations of the password's hash that a server may require. MongoDB's default is 15,000.
const ITERATIONS_MAX: u32 = 200_000;
/// Database of users that log in with a certificate.
const EXTERNAL: &str = "$external";

pub(super) async fn run(session: &mut Session, settings: &Settings) -> Result<(), DatabaseError> {
    if settings.trust.as_ref().is_some_and(|trust| trust.client_certificate.is_some()) {
        // The server reads the name from the certificate.
        return session.call(EXTERNAL, doc! { "authenticate": 1, "mechanism": "MONGODB-X509" }).await.map(drop);
    }
    let mut reason = broken("there is no password");
    for password in &settings.passwords {
        reason = match with_password(session, settings, password.expose()).await {
            // The other password may be valid.
            Err(error @ DatabaseError::Refused(_)) => error,
            result => return result,
        };
    }
    Err(reason)
}

async fn with_password(session: &mut Session, settings: &Settings, password: &str) -> Result<(), DatabaseError> {
    let config = SASLConfig::with_credentials(None, settings.username.clone(), password.to_owned()).map_err(broken)?;
    let mechanism = Mechname::parse(SCRAM.as_bytes()).map_err(broken)?;
    let mut client = SASLClient::new(config).start_suggested(&[mechanism]).map_err(broken)?;
    let mut challenge = None;
    let mut command = doc! { "saslStart": 1, "mechanism": SCRAM, "options": { "skipEmptyExchange": true } };
    loop {
        check_iterations(challenge.as_deref().unwrap_or_default())?;
        let mut payload = Vec::new();
        // The last step verifies that the server has the password's hash too.
        let is_finished = matches!(client.step(challenge.as_deref(), &mut payload).map_err(broken)?, State::Finished(_));
        if is_finished {
            return Ok(());
        }
        command.insert("payload", Binary { subtype: BinarySubtype::Generic, bytes: payload });
        let response = session.call(&settings.auth_source, command).await?;
        challenge = Some(response.get_binary_generic("payload").map_err(broken)?.clone());
        command = doc! { "saslContinue": 1, "conversationId": response.get_i32("conversationId").map_err(broken)? };
    }
}

/// Rejects a challenge that would take too long to answer.
fn check_iterations(challenge: &[u8]) -> Result<(), DatabaseError> {
    let text = String::from_utf8_lossy(challenge);
    let iterations = text.split(',').find_map(|attribute| attribute.strip_prefix("i="));
    match iterations.map(str::parse::<u32>) {
        None => Ok(()),
        Some(Ok(iterations)) if iterations <= ITERATIONS_MAX => Ok(()),
        Some(_) => Err(broken(format!("the server requires more than {ITERATIONS_MAX} iterations of the password's hash"))),
    }
}
