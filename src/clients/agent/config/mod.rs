//! Configuration of the agent and the proxy, in the format of Vault's. Returns the first error, or a [`Config`] with warnings.
//!
//! Not here: flags and the environment (`agent::start`).

use coffer_types::parse_lenient_bool;

mod auto_auth;
mod cloud;
mod keep_alive;
mod listener;
mod persist;
#[allow(clippy::unwrap_used, reason = "tests")]
pub mod reference;
mod templates;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod vault_keys;

use std::path::PathBuf;

pub use auto_auth::{AutoAuth, Login, Method, Sink};
pub use cloud::{AccessKey, CloudMethod, ConfigSecret, IdentityProof};
pub use keep_alive::ClosesIdle;
pub use listener::{ListenAddress, Listener, Tls};
pub use persist::Persist;
pub use templates::{Command, Exec, Output, Rendering, Source, TemplateConfig};

use super::file::Owner;
use coffer_cli::ServerInFile;
use coffer_config_file::{self as config_file, ConfigError, Log, Shape, Stanza, StanzaReader, Warnings};

/// Keys of stanzas.
const SHAPE: Shape = Shape {
    labeled: &["listener", "method", "sink", "env_template", "persist"],
    unlabeled: &[
        "vault",
        "retry",
        "auto_auth",
        "sinks",
        "config",
        "cache",
        "api_proxy",
        "template",
        "template_config",
        "exec",
        "telemetry",
        "agent_api",
        "proxy_api",
        "profiling",
    ],
};

/// Default of `num_retries`.
const RETRIES_DEFAULT: u32 = 12;

/// The command: a proxy has no templates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// `coffer agent`.
    Agent,
    /// `coffer proxy`.
    Proxy,
}

/// Token of a forwarded request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TokenUse {
    /// The client's, if it has one.
    #[default]
    Client,
    /// The agent's, if the client has none.
    Fallback,
    /// Always the agent's.
    Force,
}

/// The configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// `vault`.
    pub server: ServerInFile,
    /// Most retries of a request for a template or a client.
    pub retries: u32,
    /// `auto_auth`.
    pub auto_auth: Option<AutoAuth>,
    /// `template` and `env_template`.
    pub templates: Vec<TemplateConfig>,
    /// `template_config`.
    pub rendering: Rendering,
    /// The process that gets the variables of `env_template`.
    pub exec: Option<Exec>,
    /// `listener`.
    pub listeners: Vec<Listener>,
    /// `api_proxy`.
    pub token_use: Option<TokenUse>,
    /// Whether the namespace of the login precedes the namespace of each forwarded request.
    pub prepends_namespace: bool,
    /// Whether responses with leases and tokens are cached.
    pub has_cache: bool,
    /// `persist` in `cache`.
    pub persist: Option<Persist>,
    /// `disable_idle_connections` and `disable_keep_alives`.
    pub closes_idle: ClosesIdle,
    /// Whether the agent exits once all files are written.
    pub exit_after_auth: bool,
    /// File for the process id.
    pub pid_file: Option<PathBuf>,
    /// `log_*`.
    pub log: Log,
    /// Warnings to log at the start.
    pub warnings: Warnings,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            server: ServerInFile::default(),
            retries: RETRIES_DEFAULT,
            auto_auth: None,
            templates: Vec::new(),
            rendering: Rendering::default(),
            exec: None,
            listeners: Vec::new(),
            token_use: None,
            prepends_namespace: false,
            has_cache: false,
            persist: None,
            closes_idle: ClosesIdle::default(),
            exit_after_auth: false,
            pid_file: None,
            log: Log::default(),
            warnings: Warnings::default(),
        }
    }
}

impl Config {
    /// Reads files and folders. Later files override earlier ones; templates and listeners are combined.
    ///
    /// # Errors
    /// The first mistake.
    pub fn load(role: Role, paths: &[PathBuf]) -> Result<Self, ConfigError> {
        let mut config = Self::default();
        for path in paths {
            for (file, root) in config_file::load(path, &SHAPE)? {
                config.merge(&file, &root)?;
            }
        }
        config.check(role)?;
        if let Some(key) = config.warnings.unknown_keys().iter().find(|key| key.similar_restriction().is_some()) {
            return Err(key.to_error());
        }
        if config.persist.is_some() && config.auto_auth.is_none() {
            config.warnings.push("persist has no effect without auto_auth: cached responses stay in memory".to_owned());
        }
        Ok(config)
    }

    /// Returns the server for logins. The namespace of the method has priority over that of `vault`.
    pub fn login_server(&self) -> ServerInFile {
        ServerInFile { namespace: self.method_namespace().or_else(|| self.server.namespace.clone()), ..self.server.clone() }
    }

    /// Returns the server for templates. The namespace of `vault` has priority over that of the method.
    pub fn template_server(&self) -> ServerInFile {
        ServerInFile { namespace: self.server.namespace.clone().or_else(|| self.method_namespace()), ..self.server.clone() }
    }

    fn method_namespace(&self) -> Option<String> {
        self.auto_auth.as_ref()?.login.namespace.clone()
    }

    fn merge(&mut self, file: &str, root: &Stanza) -> Result<(), ConfigError> {
        let mut fields = StanzaReader::of(file, root);
        self.pid_file = fields.text("pid_file")?.map(PathBuf::from).or(self.pid_file.take());
        self.exit_after_auth |= fields.flag("exit_after_auth")?.unwrap_or(false);
        self.log.merge(&mut fields)?;
        self.log.merge_rotation(&mut fields)?;
        self.closes_idle.merge(&mut fields)?;
        if fields.flag("disable_mlock")? == Some(false) {
            self.warnings.push("disable_mlock = false has no effect: the agent does not lock its memory".to_owned());
        }
        fields.refuse(&["default_max_request_duration"], "set max_request_duration in each listener")?;
        fields.finish(&mut self.warnings);
        let mut seen: Vec<&str> = Vec::new();
        for block in &root.blocks {
            let name = block.name.as_str();
            let is_single = !matches!(name, "listener" | "template" | "env_template");
            if is_single && seen.contains(&name) {
                return Err(ConfigError::at(file, block.line, format!("only one {name} stanza is allowed in a file")));
            }
            seen.push(name);
            match name {
                "vault" => self.vault(file, block)?,
                "auto_auth" => self.auto_auth = Some(auto_auth::read(&mut self.warnings, file, block)?),
                "api_proxy" => self.api_proxy(file, block)?,
                "cache" => self.cache(file, block)?,
                "listener" => self.listeners.push(listener::read(&mut self.warnings, file, block)?),
                "template" | "env_template" => self.templates.push(templates::read(&mut self.warnings, file, block)?),
                "template_config" => self.rendering = templates::rendering(&mut self.warnings, file, block)?,
                "exec" => self.exec = Some(templates::exec(&mut self.warnings, file, block)?),
                "telemetry" => {
                    let mut fields = StanzaReader::of(file, block);
                    fields.accept(&["prometheus_retention_time", "disable_hostname"]);
                    fields.finish(&mut self.warnings);
                }
                name => self.warnings.ignore(file, name, block.line),
            }
        }
        Ok(())
    }

    fn vault(&mut self, file: &str, block: &Stanza) -> Result<(), ConfigError> {
        let mut fields = StanzaReader::of(file, block);
        self.server = ServerInFile {
            address: fields.address("address")?,
            ca_cert: fields.text("ca_cert")?,
            ca_path: fields.text("ca_path")?,
            client_cert: fields.text("client_cert")?,
            client_key: fields.text("client_key")?,
            skip_verify: fields.flag("tls_skip_verify")?.unwrap_or(false),
            server_name: fields.text("tls_server_name")?,
            namespace: fields.text("namespace")?,
        };
        fields.finish(&mut self.warnings);
        for inner in &block.blocks {
            if inner.name != "retry" {
                self.warnings.ignore(file, &inner.name, inner.line);
                continue;
            }
            let mut fields = StanzaReader::of(file, inner);
            let configured = fields.any("num_retries").map(|field| (field.line, field.value.as_i64()));
            self.retries = match configured {
                None | Some((_, Some(0))) => RETRIES_DEFAULT,
                Some((_, Some(-1))) => 0,
                Some((line, count)) => count
                    .and_then(|count| u32::try_from(count).ok())
                    .ok_or_else(|| ConfigError::at(file, line, "num_retries must be a whole number, or -1 for none"))?,
            };
            fields.finish(&mut self.warnings);
        }
        Ok(())
    }

    fn api_proxy(&mut self, file: &str, block: &Stanza) -> Result<(), ConfigError> {
        let mut fields = StanzaReader::of(file, block);
        self.token_use = token_use(&mut fields, file)?.or(self.token_use);
        self.prepends_namespace = fields.flag("prepend_configured_namespace")?.unwrap_or(self.prepends_namespace);
        fields.finish(&mut self.warnings);
        Ok(())
    }

    fn cache(&mut self, file: &str, block: &Stanza) -> Result<(), ConfigError> {
        let mut fields = StanzaReader::of(file, block);
        self.has_cache = !fields.flag("disable_caching_dynamic_secrets")?.unwrap_or(false);
        self.token_use = self.token_use.or(token_use(&mut fields, file)?);
        fields.finish(&mut self.warnings);
        for inner in &block.blocks {
            match inner.name.as_str() {
                "persist" => self.persist = Some(persist::read(&mut self.warnings, file, inner)?),
                name => self.warnings.ignore(file, name, inner.line),
            }
        }
        Ok(())
    }

    fn check(&self, role: Role) -> Result<(), ConfigError> {
        let invalid = |text: &str| Err(ConfigError::whole(text));
        if role == Role::Proxy && (!self.templates.is_empty() || self.exec.is_some()) {
            return invalid(
                "a proxy renders no templates: start this configuration with `agent`, or leave out template, env_template and exec",
            );
        }
        if self.auto_auth.is_none() && self.listeners.is_empty() {
            return invalid("no auto_auth or listener found in the configuration: there is nothing to do");
        }
        let uses_token = self.token_use.is_some_and(|token_use| token_use != TokenUse::Client);
        if uses_token && self.listeners.is_empty() {
            return invalid("use_auto_auth_token needs a listener");
        }
        match &self.auto_auth {
            None if uses_token => return invalid("use_auto_auth_token is set, but there is no auto_auth"),
            None if !self.templates.is_empty() => {
                return invalid("templates need auto_auth, which gets the token that they are rendered with");
            }
            None => {}
            Some(auto_auth) => {
                if auto_auth.sinks.is_empty() && self.templates.is_empty() && !uses_token {
                    return invalid(
                        "auto_auth needs a sink, a template, or use_auto_auth_token = true in api_proxy: nobody would use its token",
                    );
                }
                if auto_auth.login.wrap_ttl.is_some() && (uses_token || !self.templates.is_empty()) {
                    return invalid("wrap_ttl of the method wraps the token for a sink: templates and use_auto_auth_token cannot use it");
                }
            }
        }
        let variables = self.templates.iter().filter(|template| matches!(template.output, Output::Variable(_))).count();
        if self.exec.is_some() && self.exit_after_auth {
            return invalid("exit_after_auth would end the process of exec too: leave out one of them");
        }
        match &self.exec {
            None if variables > 0 => return invalid("env_template needs a top-level exec, whose process gets the variable"),
            Some(_) if variables == 0 => return invalid("exec needs an env_template; a command of a file stands in its template"),
            Some(_) if variables < self.templates.len() => return invalid("template and env_template cannot be in one configuration"),
            _ => {}
        }
        Ok(())
    }
}

/// Reads `use_auto_auth_token`.
fn token_use(fields: &mut StanzaReader<'_>, file: &str) -> Result<Option<TokenUse>, ConfigError> {
    let Some(configured) = fields.any("use_auto_auth_token") else { return Ok(None) };
    let text = configured.value.as_str().map_or_else(|| configured.value.to_string(), str::to_owned);
    match parse_lenient_bool(&text) {
        Some(true) => Ok(Some(TokenUse::Fallback)),
        Some(false) => Ok(Some(TokenUse::Client)),
        None if text.eq_ignore_ascii_case("force") => Ok(Some(TokenUse::Force)),
        None => Err(ConfigError::at(file, configured.line, "use_auto_auth_token must be true, false or \"force\"")),
    }
}

/// Reads the mode of a file: `0640`, with or without quotes.
fn mode(fields: &mut StanzaReader<'_>, file: &str, name: &str) -> Result<Option<u32>, ConfigError> {
    let Some(field) = fields.any(name) else { return Ok(None) };
    let read = match field.value.as_str() {
        Some("") => return Ok(None),
        Some(text) => u32::from_str_radix(text, 8).ok(),
        None => field.value.as_u64().and_then(|mode| u32::try_from(mode).ok()),
    };
    // Zero means "not set". A larger number than 0o777 was written without the leading zero.
    match read {
        Some(0) => Ok(None),
        Some(mode) if mode <= 0o777 => Ok(Some(mode)),
        _ => Err(ConfigError::at(file, field.line, format!("{name} must be a mode such as \"0640\""))),
    }
}

/// Reads the owner of a file, by names or numbers.
fn owner(fields: &mut StanzaReader<'_>, user: &[&str], group: &[&str]) -> Result<Owner, ConfigError> {
    let mut first = |names: &[&str]| {
        let mut choice = None;
        for name in names {
            let configured = fields.text(name)?;
            choice = choice.or(configured);
        }
        Ok::<_, ConfigError>(choice)
    };
    Ok(Owner { user: first(user)?, group: first(group)? })
}
