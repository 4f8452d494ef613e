//! `auto_auth`: auth method and sinks.

use std::path::PathBuf;
use std::time::Duration;

use super::{CloudMethod, cloud, mode, owner};
use crate::file::Owner;
use coffer_config_file::{ConfigError, Stanza, StanzaReader, Warnings};
use coffer_types::Ttl;

/// The stanza `auto_auth`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AutoAuth {
    /// Auth method.
    pub login: Login,
    /// Files for the token.
    pub sinks: Vec<Sink>,
}

/// `method`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// Credentials.
    pub method: Method,
    /// Mount path: `auth/approle`.
    pub mount_path: String,
    /// The namespace of the mount.
    pub namespace: Option<String>,
    /// TTL of response wrapping for the token.
    pub wrap_ttl: Option<Ttl>,
    /// First delay after a failure.
    pub min_backoff: Duration,
    /// Longest delay.
    pub max_backoff: Duration,
    /// Whether the agent exits at the first failure.
    pub exit_on_err: bool,
}

/// Credentials of an auth method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Method {
    /// A role id and a secret id.
    AppRole {
        /// File with the role id.
        role_id: PathBuf,
        /// File with the secret id, if the role requires one.
        secret_id: Option<PathBuf>,
        /// Whether to remove the file after reading it.
        removes: bool,
        /// Creation path of the wrapping token, if the file has one.
        wrapped_at: Option<String>,
    },
    /// A signed token, for `jwt` or `kubernetes`.
    Jwt {
        /// The role to log in as.
        role: String,
        /// File with the token.
        path: PathBuf,
        /// Whether to remove the file after reading it.
        removes: bool,
        /// Whether to remove the target of a symbolic link.
        follows_link: bool,
    },
    /// A user name and a password.
    Ldap {
        /// The user to log in as.
        username: String,
        /// File with the password.
        path: PathBuf,
        /// Whether to remove the file after reading it.
        removes: bool,
        /// Whether to remove the target of a symbolic link.
        follows_link: bool,
    },
    /// The certificate of the connection.
    Cert {
        /// The role to log in as. `None`: any that matches.
        name: Option<String>,
        /// Certificates to trust, if not those of `vault`.
        ca_cert: Option<String>,
        /// The certificate, if not that of `vault`.
        client_cert: Option<String>,
        /// Key of the certificate.
        client_key: Option<String>,
    },
    /// The identity of the pod or instance, for `aws`, `gcp` or `azure`.
    Cloud(CloudMethod),
    /// An existing token.
    TokenFile {
        /// File with the token.
        path: PathBuf,
    },
}

/// `sink "file"`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sink {
    /// The file.
    pub path: PathBuf,
    /// Mode of the file.
    pub mode: u32,
    /// Owner of the file.
    pub owner: Owner,
    /// TTL of a wrapping token to write instead.
    pub wrap_ttl: Option<Ttl>,
}

/// File with the token of a pod's service account.
pub const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

/// Reads the stanza.
pub fn read(warnings: &mut Warnings, file: &str, block: &Stanza) -> Result<AutoAuth, ConfigError> {
    let fields = StanzaReader::of(file, block);
    fields.finish(warnings);
    let mut login = None;
    let mut sinks = Vec::new();
    for inner in &block.blocks {
        match inner.name.as_str() {
            "method" if login.is_some() => return Err(ConfigError::at(file, inner.line, "auto_auth allows only one method")),
            "method" => login = Some(method(warnings, file, inner)?),
            "sink" => sinks.push(sink(warnings, file, inner)?),
            "sinks" => {
                for inner in &inner.blocks {
                    sinks.push(sink(warnings, file, inner)?);
                }
            }
            name => warnings.ignore(file, name, inner.line),
        }
    }
    let login = login.ok_or_else(|| ConfigError::at(file, block.line, "auto_auth needs a method"))?;
    if login.wrap_ttl.is_some() && (sinks.len() != 1 || sinks.iter().any(|sink| sink.wrap_ttl.is_some())) {
        let text = "wrap_ttl of the method needs one sink, without its own wrap_ttl: a wrapped token can be unwrapped only once";
        return Err(ConfigError::at(file, block.line, text));
    }
    Ok(AutoAuth { login, sinks })
}

/// Returns the type of a stanza: the label, or the field `type`.
pub fn kind(fields: &mut StanzaReader<'_>, file: &str, block: &Stanza) -> Result<String, ConfigError> {
    let configured = fields.text("type")?.or_else(|| Some(block.label.clone()).filter(|label| !label.is_empty()));
    configured
        .map(|kind| kind.to_lowercase())
        .ok_or_else(|| ConfigError::at(file, block.line, format!("{name} needs a type: {name} \"...\" {{ }}", name = block.name)))
}

/// Returns the inner `config`.
fn config_of(warnings: &mut Warnings, file: &str, block: &Stanza) -> Stanza {
    let mut found = Stanza { line: block.line, ..Stanza::default() };
    for inner in &block.blocks {
        if inner.name == "config" { found = inner.clone() } else { warnings.ignore(file, &inner.name, inner.line) }
    }
    found
}

fn method(warnings: &mut Warnings, file: &str, block: &Stanza) -> Result<Login, ConfigError> {
    let mut fields = StanzaReader::of(file, block);
    let kind = kind(&mut fields, file, block)?;
    let inner = config_of(warnings, file, block);
    let mut config = StanzaReader::of(file, &inner);
    let missing = |name: &str| ConfigError::at(file, inner.line, format!("method {kind:?} needs {name} in its config"));
    let needs = |name: &str, value: Option<String>| value.ok_or_else(|| missing(name));
    let removes = |flag: Option<bool>| flag.unwrap_or(true);
    let method = match kind.as_str() {
        "approle" => Method::AppRole {
            role_id: needs("role_id_file_path", config.text("role_id_file_path")?)?.into(),
            secret_id: config.text("secret_id_file_path")?.map(PathBuf::from),
            removes: removes(config.flag("remove_secret_id_file_after_reading")?),
            wrapped_at: config.text("secret_id_response_wrapping_path")?,
        },
        "jwt" => Method::Jwt {
            role: needs("role", config.text("role")?)?,
            path: needs("path", config.text("path")?)?.into(),
            removes: removes(config.flag("remove_jwt_after_reading")?),
            follows_link: config.flag("remove_jwt_follows_symlinks")?.unwrap_or(false),
        },
        "kubernetes" => Method::Jwt {
            role: needs("role", config.text("role")?)?,
            path: config.text("token_path")?.map_or_else(|| SERVICE_ACCOUNT.into(), PathBuf::from),
            removes: false,
            follows_link: false,
        },
        "ldap" => Method::Ldap {
            username: needs("username", config.text("username")?)?,
            path: needs("password_file_path", config.text("password_file_path")?)?.into(),
            removes: removes(config.flag("remove_password_after_reading")?),
            follows_link: config.flag("remove_password_follows_symlinks")?.unwrap_or(false),
        },
        "cert" => {
            // The file is read at each login anyway.
            config.accept(&["reload"]);
            Method::Cert {
                name: config.text("name")?,
                ca_cert: config.text("ca_cert")?,
                client_cert: config.text("client_cert")?,
                client_key: config.text("client_key")?,
            }
        }
        "aws" | "gcp" | "azure" => Method::Cloud(cloud::read(&kind, &mut config, &missing)?),
        "token_file" => Method::TokenFile { path: needs("token_file_path", config.text("token_file_path")?)?.into() },
        _ => {
            let text =
                format!("method {kind:?} is not supported: approle, jwt, kubernetes, ldap, cert, aws, gcp, azure and token_file are");
            return Err(ConfigError::at(file, block.line, text));
        }
    };
    // The injector sets this key for every method.
    config.accept(&["token_path"]);
    config.finish(warnings);
    let mut time =
        |name: &str, default: u64| Ok::<_, ConfigError>(fields.ttl(name)?.filter(|ttl| ttl.0 > 0).unwrap_or(Ttl(default)).duration());
    let (min_backoff, max_backoff) = (time("min_backoff", 1)?, time("max_backoff", 300)?);
    if min_backoff > max_backoff {
        return Err(ConfigError::at(file, block.line, "min_backoff is longer than max_backoff"));
    }
    let login = Login {
        method,
        mount_path: fields.text("mount_path")?.unwrap_or_else(|| format!("auth/{kind}")).trim_matches('/').to_owned(),
        namespace: fields.text("namespace")?,
        wrap_ttl: fields.ttl("wrap_ttl")?.filter(|ttl| ttl.0 > 0),
        min_backoff,
        max_backoff,
        exit_on_err: fields.flag("exit_on_err")?.unwrap_or(false),
    };
    fields.finish(warnings);
    Ok(login)
}

fn sink(warnings: &mut Warnings, file: &str, block: &Stanza) -> Result<Sink, ConfigError> {
    let mut fields = StanzaReader::of(file, block);
    let kind = kind(&mut fields, file, block)?;
    if kind != "file" {
        return Err(ConfigError::at(file, block.line, format!("sink {kind:?} is not supported: \"file\" is")));
    }
    for name in ["dh_type", "dh_path", "aad", "aad_env_var"] {
        if let Some(field) = fields.any(name) {
            // An error: ignoring the field would write the token in plain text.
            return Err(ConfigError::at(file, field.line, format!("{name}: encrypted sinks are not supported; wrap_ttl is")));
        }
    }
    let wrap_ttl = fields.ttl("wrap_ttl")?.filter(|ttl| ttl.0 > 0);
    fields.finish(warnings);
    let inner = config_of(warnings, file, block);
    let mut config = StanzaReader::of(file, &inner);
    let path = config.text("path")?.ok_or_else(|| ConfigError::at(file, inner.line, "sink \"file\" needs a path in its config"))?;
    let sink = Sink {
        path: path.into(),
        mode: mode(&mut config, file, "mode")?.unwrap_or(0o640),
        owner: owner(&mut config, &["owner"], &["group"])?,
        wrap_ttl,
    };
    config.finish(warnings);
    Ok(sink)
}
