//! Settings of API calls: flags first, then environment variables (`COFFER_X` before `VAULT_X`), then defaults.
//!
//! Not here: flags of single commands, the stored token (`token_file`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use http::uri::Authority;

use super::args::{Flag, Parsed};
use super::failure::Failure;
use super::rate_limit::RateLimit;
use super::removals::Removals;
use super::set_folder::SetFolder;
use super::sites::{SITES_MAX, Site, Sites};
use super::socket;
use coffer_types::control_group::REASON_HEADER;
use coffer_types::site_headers::ALL_SITES;
use coffer_types::{Secret, Ttl, parse_bool, split_credentials, text, without_credentials};

/// Used if `VAULT_CLIENT_TIMEOUT` is unset or zero.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

/// Flags of every command that calls a server.
pub const HTTP_FLAGS: &[Flag] = &[
    Flag::text(
        "address",
        "URL of the server or unix://PATH, or those of several sites with commas between them. VAULT_ADDR; default: the nodes in COFFER_SET, or https://127.0.0.1:8200.",
    ),
    Flag::text("site", "Call the nodes of this site in COFFER_SET, instead of an address. With -all, only those nodes."),
    Flag::text("agent-address", "Address of an agent. Has priority over -address. VAULT_AGENT_ADDR."),
    Flag::text("ca-cert", "PEM file with the certificates to trust. VAULT_CACERT."),
    Flag::text("ca-path", "Folder of PEM files to trust. VAULT_CAPATH."),
    Flag::text("client-cert", "PEM file with this client's certificate. VAULT_CLIENT_CERT."),
    Flag::text("client-key", "PEM file with the key of -client-cert. VAULT_CLIENT_KEY."),
    Flag::switch("tls-skip-verify", "Do not verify the server's certificate. VAULT_SKIP_VERIFY."),
    Flag::text("tls-server-name", "Name to expect in the server's certificate. VAULT_TLS_SERVER_NAME."),
    Flag::text("namespace", "Namespace to work in. VAULT_NAMESPACE.").or("ns"),
    Flag::time("wrap-ttl", "Wrap the response in a single-use token with this lifetime. VAULT_WRAP_TTL."),
    Flag::pairs("header", "Additional request header as name=value. Repeatable. VAULT_HEADERS, as a JSON object."),
    Flag::list("mfa", "Credential for multi-factor authentication. Repeatable. VAULT_MFA."),
    Flag::switch("all-sites", "Wait until all sites have the write. A revocation by prefix then includes their local leases."),
    Flag::switch("policy-override", "Override soft-mandatory policies."),
    Flag::switch("disable-redirects", "Do not follow a redirect. VAULT_DISABLE_REDIRECTS."),
    Flag::switch("non-interactive", "Never prompt on the terminal."),
    Flag::text("unlock-key", "Key to unlock the API of a namespace."),
    Flag::switch("output-curl-string", "Print the curl call instead of making it."),
    Flag::switch("output-policy", "Print the policy that permits the call instead of making it."),
];

/// Flags of every command with structured output.
pub const FORMAT_FLAGS: &[Flag] = &[
    Flag::text("format", "Output format: table, json, yaml or pretty. VAULT_FORMAT; default table."),
    Flag::switch("detailed", "Print additional columns of lists. VAULT_DETAILED."),
];

/// Flag of every command that prints one secret.
pub const FIELD_FLAGS: &[Flag] = &[Flag::text("field", "Print only this field. A newline follows only on a terminal.")];

/// Returns an environment variable: `COFFER_X`, or else `VAULT_X`. Empty variables count as unset, and surrounding blanks are removed.
pub fn environment(name: &str) -> Option<String> {
    let read = |prefix: &&str| std::env::var(format!("{prefix}_{name}")).ok().map(|value| text::trim(&value).to_owned());
    ["COFFER", "VAULT"].iter().filter_map(read).find(|value| !value.is_empty())
}

/// Reports whether a boolean environment variable is true.
///
/// # Errors
/// If the variable is neither true nor false.
pub fn is_set(name: &str) -> Result<bool, Failure> {
    let Some(value) = environment(name) else { return Ok(false) };
    parse_bool(&value).ok_or_else(|| Failure::local(format!("VAULT_{name} must be true or false, but is {value:?}")))
}

/// URL of a server, which may contain the path of a proxy, and the `Authorization` header for that proxy.
type ServerAddress = (String, Option<Secret<String>>);

/// Parses the URL of a server. Removes credentials and a slash at the end. `setting` is the name of the setting.
pub(crate) fn server_url(setting: &str, value: &str) -> Result<ServerAddress, Failure> {
    let invalid = |why: String| {
        let value = without_credentials(value);
        Failure::local(format!("{setting} must be a URL such as https://127.0.0.1:8200, but is {value:?}{why}"))
    };
    if value.starts_with("unix:") {
        let has_path = value.strip_prefix(socket::SCHEME).is_some_and(|path| !path.is_empty());
        return if has_path { Ok((value.to_owned(), None)) } else { Err(invalid(": use unix://PATH for a socket".to_owned())) };
    }
    let (url, credentials) = split_credentials(value);
    let url = if url.contains("://") { url } else { format!("https://{url}") };
    let parsed: Uri = url.parse().map_err(|error| invalid(format!(": {error}")))?;
    // A password with a slash looks like a port and a path.
    let has_port = |authority: &Authority| authority.port().is_some() || !authority.as_str()[authority.host().len()..].starts_with(':');
    let is_valid =
        parsed.authority().is_some_and(|authority| !authority.host().is_empty() && !authority.host().contains(',') && has_port(authority));
    if !matches!(parsed.scheme_str(), Some("http" | "https")) || !is_valid {
        return Err(invalid(String::new()));
    }
    let url = url.trim_end_matches('/');
    // A URL of an API call or a web page. Other paths may belong to a proxy.
    let with_slash = format!("{url}/");
    let copied = [("/v1/", "sys/"), ("/ui/", "vault/")].iter().find_map(|(part, next)| {
        with_slash.split_once(part).filter(|(_, rest)| rest.is_empty() || rest.starts_with(next)).map(|(base, _)| base)
    });
    match copied {
        Some(base) => Err(invalid(format!(": use {base}"))),
        None => Ok((url.to_owned(), credentials)),
    }
}

/// Parses one URL, or several with commas between them. A password may contain commas too, so each further URL must have its scheme.
fn site_urls(setting: &str, value: &str) -> Result<Vec<Arc<Site>>, Failure> {
    let mut urls: Vec<String> = Vec::new();
    for part in value.split(',') {
        let has_scheme = ["http://", "https://", socket::SCHEME].iter().any(|scheme| part.trim_start().starts_with(scheme));
        match urls.last_mut() {
            Some(last) if !has_scheme => *last = format!("{last},{part}"),
            _ => urls.push(part.to_owned()),
        }
    }
    if urls.len() > SITES_MAX {
        return Err(Failure::local(format!("{setting} has {} addresses, the limit is {SITES_MAX}", urls.len())));
    }
    urls.iter().map(|url| server_url(setting, url.trim()).map(|(address, credentials)| Site::new(address, credentials))).collect()
}

/// Parses `VAULT_HEADERS`. The error omits the text, which may contain credentials.
fn headers_in(text: &str) -> Result<Vec<(String, String)>, Failure> {
    let headers = serde_json::from_str::<BTreeMap<String, String>>(text);
    headers.map(Vec::from_iter).map_err(|_| Failure::local(r#"VAULT_HEADERS must be a JSON object of strings, such as {"name": "value"}"#))
}

/// Output format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// Table for people.
    Table,
    /// JSON.
    Json,
    /// YAML.
    Yaml,
    /// Nested table.
    Pretty,
    /// Unchanged response body.
    Raw,
}

impl Format {
    /// Reads the format from the flag or the environment.
    ///
    /// # Errors
    /// If the format is unknown.
    pub fn read(parsed: &Parsed) -> Result<Self, Failure> {
        let text = parsed.text("format").map(str::to_owned).or_else(|| environment("FORMAT")).unwrap_or_else(|| "table".to_owned());
        match text.to_lowercase().as_str() {
            "table" => Ok(Self::Table),
            "json" => Ok(Self::Json),
            "yaml" | "yml" => Ok(Self::Yaml),
            "pretty" => Ok(Self::Pretty),
            "raw" => Ok(Self::Raw),
            _ => Err(Failure::local(format!("Invalid output format: {text}"))),
        }
    }
}

/// Connection settings.
#[derive(Clone, Debug)]
pub struct Connection {
    /// Scheme, host and port, without credentials and without a slash at the end.
    pub address: String,
    /// `Authorization` header for the credentials of the address.
    pub credentials: Option<Secret<String>>,
    /// The site at `address`, and those that replace it while it fails.
    pub sites: Arc<Sites>,
    /// The sites whose certificates are void.
    pub removals: Arc<Removals>,
    /// File with CA certificates.
    pub ca_cert: Option<String>,
    /// CA certificates in PEM.
    pub ca_cert_text: Option<String>,
    /// Folder with CA certificates.
    pub ca_path: Option<String>,
    /// Files with this client's certificate and key.
    pub client_cert: Option<(String, String)>,
    /// Whether to accept any server certificate.
    pub skip_verify: bool,
    /// Expected name in the server certificate, if it differs from the host.
    pub server_name: Option<String>,
    /// HTTP proxy, and the name of the variable that sets it.
    pub proxy: Option<(&'static str, String)>,
    /// Timeout of a call.
    pub timeout: Duration,
    /// Number of retries after a server error.
    pub retries: u32,
    /// Limit for the requests of all clients with these settings.
    pub rate_limit: Option<Arc<RateLimit>>,
    /// Whether redirects are not followed.
    pub ignores_redirects: bool,
    /// Whether each request opens a new connection.
    pub closes_idle: bool,
    /// Namespace of the calls.
    pub namespace: Option<String>,
    /// Lifetime of wrapping tokens, as sent in the header.
    pub wrap_ttl: Option<String>,
    /// Additional headers.
    pub headers: Vec<(String, String)>,
}

/// Connection settings of a configuration file. Flags and environment variables have priority.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerInFile {
    /// See [`Connection`].
    pub address: Option<String>,
    /// See [`Connection`].
    pub ca_cert: Option<String>,
    /// See [`Connection`].
    pub ca_path: Option<String>,
    /// File with this client's certificate.
    pub client_cert: Option<String>,
    /// File with the key. Default: the file with the certificate.
    pub client_key: Option<String>,
    /// See [`Connection`].
    pub skip_verify: bool,
    /// See [`Connection`].
    pub server_name: Option<String>,
    /// See [`Connection`].
    pub namespace: Option<String>,
}

impl Connection {
    /// Reads the settings from flags and environment variables. The folder of the set has the default addresses, and the default
    /// authority for them.
    ///
    /// # Errors
    /// If a setting is invalid, or a header is reserved.
    pub fn read(parsed: &Parsed) -> Result<Self, Failure> {
        Self::of_site(parsed, parsed.text("site"))
    }

    /// Like [`Self::read`], with `site` in place of the flag.
    pub(crate) fn of_site(parsed: &Parsed, site: Option<&str>) -> Result<Self, Failure> {
        const ADDRESSES: [(&str, &str); 2] = [("agent-address", "AGENT_ADDR"), ("address", "ADDR")];
        if let Some((flag, _)) = ADDRESSES.iter().find(|(flag, _)| site.is_some() && parsed.has(flag)) {
            return Err(Failure::local(format!("-site and -{flag} exclude each other")));
        }
        let addresses: &[(&str, &str)] = if site.is_some() { &[] } else { &ADDRESSES };
        let is_given =
            addresses.iter().any(|(flag, name)| parsed.text(flag).is_some_and(|value| !value.is_empty()) || environment(name).is_some());
        let folder = match SetFolder::locate() {
            Err(_) if site.is_none() => return Self::gather(parsed, addresses, &ServerInFile::default()),
            folder => folder?,
        };
        // A damaged list must not block commands that name their server.
        let nodes = folder.nodes_of(site).or_else(|failure| if is_given { Ok(Vec::new()) } else { Err(failure) })?;
        let urls = Vec::from_iter(nodes.iter().take(SITES_MAX).map(|node| node.url.as_str()));
        let defaults = ServerInFile { address: (!urls.is_empty()).then(|| urls.join(",")), ..ServerInFile::default() };
        let mut connection = Self::gather(parsed, addresses, &defaults)?;
        if let Some(first) = nodes.first().filter(|first| !first.site.is_empty() && !is_given) {
            let cluster = Vec::from_iter(nodes.iter().filter(|node| node.site == first.site).map(|node| node.url.as_str()));
            let default_site = (cluster.len() < nodes.len()).then(|| first.site.clone());
            connection.sites = Arc::new(connection.sites.with_first_cluster(&cluster, default_site));
        }
        if nodes.iter().any(|node| node.url == connection.address) {
            connection.trust_by_default(&folder);
        }
        Ok(connection)
    }

    /// Reports whether other authorities than those of the system are trusted.
    pub(crate) fn has_own_authorities(&self) -> bool {
        self.ca_cert_text.is_some() || self.ca_cert.is_some() || self.ca_path.is_some()
    }

    /// Trusts the authority of `folder`, unless the user has chosen another one.
    pub(crate) fn trust_by_default(&mut self, folder: &SetFolder) {
        if self.ca_cert.is_none() && self.ca_path.is_none() {
            self.ca_cert = folder.ca_cert().map(|file| file.display().to_string());
        }
    }

    /// Reads the settings of an agent. Ignores the agent address, which would be the agent itself.
    ///
    /// # Errors
    /// See [`Connection::read`].
    pub fn of_agent(parsed: &Parsed, file: &ServerInFile) -> Result<Self, Failure> {
        if parsed.has("site") {
            return Err(Failure::local("-site doesn't apply here: name the addresses, as `site config proxy` does"));
        }
        Self::gather(parsed, &[("address", "ADDR")], file)
    }

    /// Returns settings for the node at `url` that no flag or variable can weaken. `ca_pem` replaces the system's authorities.
    pub(crate) fn pinned(url: &str, ca_pem: Option<&str>) -> Self {
        Self {
            address: url.to_owned(),
            credentials: None,
            sites: Arc::default(),
            removals: Arc::default(),
            ca_cert: None,
            ca_cert_text: ca_pem.map(str::to_owned),
            ca_path: None,
            client_cert: None,
            skip_verify: false,
            server_name: None,
            proxy: None,
            timeout: TIMEOUT_DEFAULT,
            retries: 0,
            rate_limit: None,
            ignores_redirects: true,
            closes_idle: true,
            namespace: None,
            wrap_ttl: None,
            headers: Vec::new(),
        }
    }

    /// Returns the settings for the server at `address`. `setting` is the name of the address in errors.
    ///
    /// # Errors
    /// If the address is invalid.
    pub fn with_address(self, setting: &str, address: &str) -> Result<Self, Failure> {
        let (address, credentials) = server_url(setting, address)?;
        Ok(Self { address, credentials, sites: Arc::default(), ..self })
    }

    fn gather(parsed: &Parsed, addresses: &[(&str, &str)], file: &ServerInFile) -> Result<Self, Failure> {
        let either = |flag: &str, name: &str, in_file: &Option<String>| {
            parsed.text(flag).map(str::to_owned).or_else(|| environment(name)).or_else(|| in_file.clone())
        };
        let on = |flag: &str, name: &str| if parsed.has(flag) { Ok(parsed.is(flag)) } else { is_set(name) };
        let address = addresses.iter().find_map(|(flag, name)| {
            let value = parsed.text(flag).filter(|value| !value.is_empty()).map(|value| site_urls(&format!("-{flag}"), value));
            value.or_else(|| environment(name).map(|value| site_urls(&format!("VAULT_{name}"), &value)))
        });
        let address = address.or_else(|| file.address.as_ref().map(|value| site_urls("address", value)));
        let sites = address.unwrap_or_else(|| site_urls("address", "https://127.0.0.1:8200"))?;
        let timeout = Ttl::parse(&environment("CLIENT_TIMEOUT").unwrap_or_default())
            .map_err(|error| Failure::local(format!("VAULT_CLIENT_TIMEOUT: {error}")))?;
        let timeout = if timeout == Ttl::ZERO { TIMEOUT_DEFAULT } else { timeout.duration() };
        let retries = match environment("MAX_RETRIES") {
            Some(text) => text.parse().map_err(|_| Failure::local(format!("VAULT_MAX_RETRIES must be a whole number, but is {text:?}")))?,
            None => 0,
        };
        let rate_limit = environment("RATE_LIMIT").map(|text| {
            RateLimit::parse(&text).ok_or_else(|| Failure::local(format!("VAULT_RATE_LIMIT must be RATE or RATE:BURST, but is {text:?}")))
        });
        let wrap_ttl = parsed.time("wrap-ttl").map(|ttl| format!("{}s", ttl.0)).or_else(|| environment("WRAP_TTL"));
        if let Some(Err(error)) = wrap_ttl.as_deref().map(Ttl::parse) {
            return Err(Failure::local(format!("VAULT_WRAP_TTL: {error}")));
        }
        let mut headers = environment("HEADERS").map(|text| headers_in(&text)).transpose()?.unwrap_or_default();
        headers.extend(parsed.pairs("header").into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
        for (name, _) in &headers {
            if name.to_lowercase().starts_with("x-vault-") && !name.eq_ignore_ascii_case(REASON_HEADER) {
                let text = format!("failed to setup Headers[{name}]: Header starting by 'X-Vault-' are for internal usage only");
                return Err(Failure::local(text));
            }
        }
        let mfa = if parsed.has("mfa") { parsed.list("mfa").to_vec() } else { environment("MFA").into_iter().collect() };
        headers.extend(mfa.iter().flat_map(|list| list.split(',')).map(|credential| ("X-Vault-MFA".to_owned(), credential.to_owned())));
        if parsed.is("policy-override") {
            headers.push(("X-Vault-Policy-Override".to_owned(), "true".to_owned()));
        }
        if parsed.is("all-sites") {
            headers.push((ALL_SITES.to_owned(), "true".to_owned()));
        }
        let key = either("client-key", "CLIENT_KEY", &file.client_key);
        let client_cert = either("client-cert", "CLIENT_CERT", &file.client_cert).map(|cert| (cert.clone(), key.unwrap_or(cert)));
        Ok(Self {
            address: sites[0].address.clone(),
            credentials: sites[0].credentials.clone(),
            sites: Arc::new(Sites::new(sites)),
            removals: Arc::default(),
            ca_cert: either("ca-cert", "CACERT", &file.ca_cert),
            ca_cert_text: environment("CACERT_BYTES"),
            ca_path: either("ca-path", "CAPATH", &file.ca_path),
            client_cert,
            skip_verify: on("tls-skip-verify", "SKIP_VERIFY")?
                || (file.skip_verify && !parsed.has("tls-skip-verify") && environment("SKIP_VERIFY").is_none()),
            server_name: either("tls-server-name", "TLS_SERVER_NAME", &file.server_name),
            proxy: [("VAULT_PROXY_ADDR", "PROXY_ADDR"), ("VAULT_HTTP_PROXY", "HTTP_PROXY")]
                .into_iter()
                .find_map(|(setting, name)| Some((setting, environment(name)?))),
            timeout,
            retries,
            rate_limit: rate_limit.transpose()?.map(Arc::new),
            ignores_redirects: on("disable-redirects", "DISABLE_REDIRECTS")?,
            closes_idle: false,
            namespace: either("namespace", "NAMESPACE", &file.namespace)
                .map(|path| path.trim_matches('/').to_owned())
                .filter(|path| !path.is_empty()),
            wrap_ttl,
            headers,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_have_priority_over_the_agents_file() {
        let file = ServerInFile {
            address: Some("http://file:1/".into()),
            ca_cert: Some("ca".into()),
            skip_verify: true,
            ..ServerInFile::default()
        };
        let read = |words: &[&str]| {
            let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
            Connection::of_agent(&Parsed::read(&[HTTP_FLAGS], &words).unwrap(), &file).unwrap()
        };
        let (filed, flagged) = (read(&[]), read(&["-address=http://flag:2", "-agent-address=http://x", "-tls-skip-verify=false"]));
        assert_eq!((filed.address.as_str(), filed.ca_cert.as_deref(), filed.skip_verify), ("http://file:1", Some("ca"), true));
        assert_eq!((flagged.address.as_str(), flagged.ca_cert.as_deref(), flagged.skip_verify), ("http://flag:2", Some("ca"), false));
    }

    #[test]
    fn addresses_with_an_api_path_are_rejected() {
        for (input, expected) in [
            ("https://h:8200/", "https://h:8200"),
            ("h:8200", "https://h:8200"),
            ("unix:///run/v1/agent.sock", "unix:///run/v1/agent.sock"),
            ("http://[::1]:8200", "http://[::1]:8200"),
            ("https://lb/vault/", "https://lb/vault"),
            ("https://lb/v10", "https://lb/v10"),
            ("https://lb/v1/vault", "https://lb/v1/vault"),
        ] {
            assert_eq!(server_url("VAULT_ADDR", input).unwrap().0, expected);
        }
        for (input, part) in [
            ("http://h:8200/v1", "VAULT_ADDR must be a URL such as https://127.0.0.1:8200, but is \"http://h:8200/v1\": use http://h:8200"),
            ("http://h:8200/v1/sys/health", ": use http://h:8200"),
            ("https://lb/vault/ui/vault/secrets", ": use https://lb/vault"),
            ("\"http://h:8200\"", "VAULT_ADDR must be a URL"),
            ("https://", "VAULT_ADDR must be a URL"),
            ("unix:/run/agent.sock", "use unix://PATH"),
            ("ftp://h", "VAULT_ADDR must be a URL"),
            ("https://ann:sec/ret@h", "but is \"https://h\""),
        ] {
            let error_text = server_url("VAULT_ADDR", input).unwrap_err().text;
            assert!(error_text.contains(part), "{error_text}");
        }
    }

    #[test]
    fn a_list_of_addresses_is_split_before_each_scheme() {
        let addresses = |text| site_urls("address", text).ok().map(|sites| Vec::from_iter(sites.iter().map(|site| site.address.clone())));
        assert_eq!(addresses("https://user:a,b@one/ , http://two:1").unwrap(), ["https://one", "http://two:1"]);
        for invalid in ["one,two", "https://one:1,two:2", "https://one,", "https://one,https://"] {
            assert_eq!(addresses(invalid), None, "{invalid}");
        }
    }
}
