//! `connection_url`: `mongodb://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE?OPTION=VALUE`, or `mongodb+srv://` with one name in DNS.
//!
//! The driver's parser is not used: it rejects placeholders and the options of other drivers, and accepts files and cloud credentials.

use percent_encoding::percent_decode_str;

use super::super::plugin::{DatabaseError, client_certificate};
use super::settings::{Server, parse_server};
use coffer_sdk::FieldData;
use coffer_sdk::external::TlsTrust;

/// Options that are refused, each with what to do instead.
const REFUSED: [(&str, &str); 9] = [
    ("tlscafile", "set tls_ca"),
    ("sslcertificateauthorityfile", "set tls_ca"),
    ("tlscertificatekeyfile", "set tls_certificate_key"),
    ("sslclientcertificatekeyfile", "set tls_certificate_key"),
    ("tlscertificatefile", "set tls_certificate_key"),
    ("tlsprivatekeyfile", "set tls_certificate_key"),
    ("tlsallowinvalidhostnames", "set tls_server_name"),
    ("authmechanismproperties", "log in with a password or a certificate"),
    ("proxyhost", "name the servers themselves"),
];

/// Parts of the URL, decoded. User and password may be placeholders.
pub(super) struct Url {
    pub(super) is_srv: bool,
    pub(super) username: String,
    pub(super) password: String,
    pub(super) servers: Vec<Server>,
    pub(super) database: String,
    /// With names in lower case.
    options: Vec<(String, String)>,
}

pub(super) fn invalid(text: impl std::fmt::Display) -> DatabaseError {
    DatabaseError::Settings(format!("connection_url {text}"))
}

fn decode(part: &str) -> String {
    percent_decode_str(part).decode_utf8_lossy().into_owned()
}

impl Url {
    pub(super) fn parse(url: &str) -> Result<Self, DatabaseError> {
        let form = || invalid("must be mongodb://{{username}}:{{password}}@HOST:PORT/ or mongodb+srv://{{username}}:{{password}}@NAME/");
        let (scheme, rest) = url.split_once("://").filter(|(scheme, _)| ["mongodb", "mongodb+srv"].contains(scheme)).ok_or_else(form)?;
        let (before, options) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = before.split_once('/').unwrap_or((before, ""));
        let (user, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (username, password) = user.split_once(':').unwrap_or((user, ""));
        let is_srv = scheme != "mongodb";
        if is_srv && hosts.contains([',', ':', '%']) {
            return Err(form());
        }
        let servers = hosts.split(',').map(parse_server).collect::<Option<_>>().ok_or_else(form)?;
        let options = options.split('&').filter_map(|option| option.split_once('='));
        let options = options.map(|(name, value)| (decode(name).to_lowercase(), decode(value))).collect();
        let url = Self { is_srv, username: decode(username), password: decode(password), servers, database: decode(database), options };
        match REFUSED.iter().find(|(option, _)| url.option(option).is_some()) {
            Some((option, advice)) => Err(invalid(format!("has the option {option}, which is not supported: {advice}"))),
            None => Ok(url),
        }
    }

    pub(super) fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().find(|(option, _)| option == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn flag(&self, name: &str) -> Result<Option<bool>, DatabaseError> {
        self.option(name).map(str::parse).transpose().map_err(|_| invalid(format!("has the option {name}, which must be true or false")))
    }

    /// Reads whether to use TLS, and which certificates to trust.
    pub(super) fn trust(&self, details: &FieldData) -> Result<Option<TlsTrust>, DatabaseError> {
        let text = |field: &str| details.text(field).map(Option::unwrap_or_default);
        let (authorities, name, client_certificate) = (text("tls_ca")?, text("tls_server_name")?, client_certificate(details)?);
        let is_configured = !authorities.is_empty() || client_certificate.is_some();
        let has_tls = self.flag("tls")?.or(self.flag("ssl")?).unwrap_or(is_configured || self.is_srv);
        if is_configured && !has_tls {
            return Err(invalid("has tls=false, but tls_ca or a certificate is set: leave out one"));
        }
        let insecure_skip_verify = self.option("tlsinsecure").or(self.option("tlsallowinvalidcertificates")) == Some("true");
        Ok(has_tls.then(|| TlsTrust { authorities, client_certificate, name, insecure_skip_verify, ..TlsTrust::default() }))
    }
}
