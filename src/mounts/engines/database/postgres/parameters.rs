//! Parameters of `connection_url`. Vault's client takes those of libpq, and sends any other as a setting of the session (`search_path`);
//! `tokio-postgres` takes only some of libpq's. So the others are taken out of the URL here.

use percent_encoding::percent_decode_str;

use super::super::plugin::DatabaseError;

/// Parameters that `tokio-postgres` reads from the URL.
const OF_DRIVER: [&str; 10] =
    ["user", "password", "dbname", "options", "application_name", "host", "hostaddr", "port", "sslnegotiation", "channel_binding"];
/// Parameters of the client that change nothing here: Coffer has its own time limits, and looks for a server that takes writes anyway.
const IGNORED: [&str; 26] = [
    "connect_timeout",
    "tcp_user_timeout",
    "keepalives",
    "keepalives_idle",
    "keepalives_interval",
    "keepalives_count",
    "keepalives_retries",
    "target_session_attrs",
    "load_balance_hosts",
    "client_encoding",
    "fallback_application_name",
    "passfile",
    "sslsni",
    "sslcompression",
    "gssencmode",
    "krbspn",
    "krbsrvname",
    "binary_parameters",
    "min_read_buffer_size",
    "statement_cache_capacity",
    "statement_cache_mode",
    "description_cache_capacity",
    "default_query_exec_mode",
    "prefer_simple_protocol",
    "pool_max_conns",
    "pool_min_conns",
];
/// Parameters whose absence would weaken a connection or lead it elsewhere.
const UNSUPPORTED: [&str; 7] =
    ["sslcrl", "sslcrldir", "sslpassword", "service", "servicefile", "ssl_min_protocol_version", "ssl_max_protocol_version"];

/// A `connection_url` taken apart.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Parameters {
    /// The URL with only those parameters that `tokio-postgres` reads.
    pub(super) url: String,
    /// Whether `sslmode` checks the server's certificate, which `tokio-postgres` leaves to its caller.
    pub(super) checks_certificate: bool,
    /// Files in PEM: authorities (or `system`), the client's certificate and its key.
    pub(super) root_certificate: Option<String>,
    pub(super) certificate: Option<String>,
    pub(super) key: Option<String>,
    /// Settings of a session, as `options` has them: `-c search_path=app`.
    pub(super) options: String,
}

impl Parameters {
    /// Reads a URL or `key=value` pairs, whose places for name and password are not filled in yet.
    pub(super) fn read(text: &str) -> Result<Self, DatabaseError> {
        let mut parameters = Self::default();
        let mut stored = Vec::new();
        if let Some(scheme) = text.find("://") {
            let (base, query) = split_query(text, scheme + 3);
            for pair in query.split('&').filter(|pair| !pair.is_empty()) {
                let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
                let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
                stored.extend(parameters.take(&decoded(name), &decoded(value), pair)?);
            }
            let sign = if stored.is_empty() { "" } else { "?" };
            parameters.url = format!("{base}{sign}{}", stored.join("&"));
        } else {
            let mut rest = text.trim_start();
            while !rest.is_empty() {
                let (name, value, len) = next_pair(rest)?;
                stored.extend(parameters.take(name, &value, rest[..len].trim_end())?);
                rest = rest[len..].trim_start();
            }
            parameters.url = stored.join(" ");
        }
        Ok(parameters)
    }

    /// Takes one parameter. Returns the pair that `tokio-postgres` gets, if any.
    fn take(&mut self, name: &str, value: &str, pair: &str) -> Result<Option<String>, DatabaseError> {
        let file = || Some(value.to_owned()).filter(|path| !path.is_empty());
        match name {
            "sslmode" => {
                let (mode, checks) = match value {
                    "allow" => ("prefer", false),
                    "verify-ca" | "verify-full" => ("require", true),
                    "" | "disable" | "prefer" | "require" => (value, false),
                    _ => {
                        let modes = "disable, allow, prefer, require, verify-ca or verify-full";
                        return Err(DatabaseError::Settings(format!("connection_url: sslmode must be {modes}")));
                    }
                };
                self.checks_certificate = checks;
                return Ok((!mode.is_empty()).then(|| format!("sslmode={mode}")));
            }
            "sslrootcert" => self.root_certificate = file(),
            "sslcert" => self.certificate = file(),
            "sslkey" => self.key = file(),
            "database" => return Ok(Some(pair.replacen("database", "dbname", 1))),
            _ if OF_DRIVER.contains(&name) => return Ok(Some(pair.to_owned())),
            _ if IGNORED.contains(&name) => {}
            _ if UNSUPPORTED.contains(&name) => {
                return Err(DatabaseError::Settings(format!("connection_url: the parameter {name} is not supported")));
            }
            _ if name.is_empty() || name.contains(|c: char| !c.is_ascii_alphanumeric() && !"_.-".contains(c)) => {
                return Err(DatabaseError::Settings("connection_url has a parameter without a valid name".to_owned()));
            }
            _ => {
                let escaped: String =
                    value.chars().flat_map(|c| (c == '\\' || c.is_whitespace()).then_some('\\').into_iter().chain([c])).collect();
                let blank = if self.options.is_empty() { "" } else { " " };
                self.options += &format!("{blank}-c {name}={escaped}");
            }
        }
        Ok(None)
    }
}

/// Returns the part of a URL up to its parameters, and these. `start`: where the host, or the user, begins.
fn split_query(url: &str, start: usize) -> (&str, &str) {
    // A password may have a question mark. An @ behind a slash belongs to a parameter.
    let user = url[start..].find('@').filter(|at| !url[start..start + at].contains('/')).unwrap_or(0);
    match url[start + user..].find('?') {
        Some(at) => (&url[..start + user + at], &url[start + user + at + 1..]),
        None => (url, ""),
    }
}

/// Returns the first of several `key = 'value'` pairs, unquoted, and the length of its text.
fn next_pair(text: &str) -> Result<(&str, String, usize), DatabaseError> {
    let invalid = || DatabaseError::Settings("connection_url must be a URL, or pairs such as host=db.example.com port=5432".to_owned());
    let (name, after) = text.split_once('=').ok_or_else(invalid)?;
    let after = after.trim_start();
    let start = text.len() - after.len();
    let is_quoted = after.starts_with('\'');
    let mut value = String::new();
    let mut chars = after.char_indices().skip(usize::from(is_quoted));
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => value.extend(chars.next().map(|(_, c)| c)),
            '\'' if is_quoted => return Ok((name.trim(), value, start + at + 1)),
            c if !is_quoted && c.is_whitespace() => return Ok((name.trim(), value, start + at)),
            c => value.push(c),
        }
    }
    if is_quoted { Err(invalid()) } else { Ok((name.trim(), value, text.len())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, url: &str, options: &str) -> Parameters {
        let read = Parameters::read(text).unwrap();
        assert_eq!((read.url.as_str(), read.options.as_str()), (url, options), "{text}");
        read
    }

    #[test]
    fn connection_parameters_are_separated_from_the_url() {
        let user = "postgresql://{{username}}:{{password}}@db";
        check(&format!("{user}/app"), &format!("{user}/app"), "");
        check(&format!("{user}/app?sslmode=allow&connect_timeout=5"), &format!("{user}/app?sslmode=prefer"), "");
        let read = check(
            &format!("{user}?search_path=a%2C%20b&sslmode=verify-full&sslrootcert=/etc/ca.pem&statement_timeout=5s"),
            &format!("{user}?sslmode=require"),
            r"-c search_path=a,\ b -c statement_timeout=5s",
        );
        assert_eq!((read.checks_certificate, read.root_certificate.as_deref()), (true, Some("/etc/ca.pem")));
        check("postgresql://me:a?b@db/app?dbname=x", "postgresql://me:a?b@db/app?dbname=x", "");
        check("postgresql://db/app?role=a@b", "postgresql://db/app", "-c role=a@b");
        check(
            r"host=db user={{username}} password={{password}} search_path='a b' database = x",
            "host=db user={{username}} password={{password}} dbname = x",
            r"-c search_path=a\ b",
        );
        check(r"host=db password='it\'s a secret' sslmode = 'verify-ca'", r"host=db password='it\'s a secret' sslmode=require", "");
    }

    #[test]
    fn unsupported_parameters_are_rejected_without_their_value() {
        for text in [
            "postgresql://db?sslmode=hunter2",
            "postgresql://db?sslcrl=hunter2",
            "postgresql://db?a%20b=hunter2",
            "host=db password='hunter2",
            "hunter2",
        ] {
            let error = Parameters::read(text).unwrap_err().to_string();
            assert!(error.contains("connection_url") && !error.contains("hunter2"), "{text}: {error}");
        }
    }
}
