//! Flags of `coffer server` in Go's syntax: one or two dashes, `-flag=value` or `-flag value`.
//!
//! Not here: help texts (`cli::SERVER_FLAGS`).

use coffer_cli::{Flag, HTTP_FLAGS};
use coffer_types::parse_bool;
use std::path::PathBuf;

/// Command line of `server`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Args {
    /// `-config`, repeatable: files and folders.
    pub config: Vec<PathBuf>,
    /// `-dev`.
    pub dev: bool,
    /// `-dev-root-token-id`.
    pub dev_root_token: Option<String>,
    /// `-dev-listen-address`.
    pub dev_listen_address: Option<String>,
    /// `-dev-no-store-token`.
    pub dev_no_store_token: bool,
    /// `-dev-no-kv`.
    pub dev_no_kv: bool,
    /// `-dev-kv-v1`.
    pub dev_kv_v1: bool,
    /// `-dev-tls`.
    pub dev_tls: bool,
    /// `-dev-tls-cert-dir`: folder for the certificates of dev mode.
    pub dev_tls_cert_dir: Option<PathBuf>,
    /// `-dev-tls-san`, repeatable.
    pub dev_tls_names: Vec<String>,
    /// `-dev-plugin-dir`.
    pub dev_plugin_dir: Option<PathBuf>,
    /// `-dev-plugin-init=false`.
    pub dev_skip_plugin_init: bool,
    /// `-log-level`.
    pub log_level: Option<String>,
    /// `-log-format`.
    pub log_format: Option<String>,
    /// `-log-file`.
    pub log_file: Option<PathBuf>,
    /// `-log-rotate-*`: names and values.
    pub log_rotation: Vec<(String, String)>,
    /// `-help`.
    pub help: bool,
    /// Ignored flags that have an effect in Vault.
    pub without_effect: Vec<String>,
}

/// Ignored flags with a value. They cause a warning, as do the flags of a client.
const IGNORED_VALUES: &[&str] = &["experiment", "pprof-dump-dir", "dev-latency", "dev-latency-jitter"];
/// Ignored flags without a value. They cause a warning.
const IGNORED: &[&str] = &["exit-on-core-shutdown", "combine-logs", "disable-gated-logs", "dev-ha", "dev-transactional"];
/// Unsupported flags, with an alternative. They cause an error.
const REFUSED: &[(&str, &str)] = &[
    ("recovery", "unseal keys cannot be recovered without the shares"),
    ("dev-three-node", "start three servers whose storage stanzas name each other in retry_join"),
    ("dev-four-cluster", "start several servers, and connect them by replication: see docs/tasks/replication.md"),
    ("dev-auto-seal", "start a server with -config and a seal stanza"),
    ("dev-skip-init", "start a server with -config: it waits for `operator init`"),
    ("dev-leased-kv", "leases for key-value secrets are not supported"),
    ("dev-cluster-json", "the server prints its addresses at the start"),
];

impl Args {
    /// Parses the flags after `server`.
    ///
    /// # Errors
    /// With a text for the operator.
    pub fn parse(args: impl IntoIterator<Item = String>) -> Result<Self, String> {
        let mut out = Self::default();
        let mut args = args.into_iter();
        while let Some(arg) = args.next() {
            let Some(flag) = arg.strip_prefix("--").or_else(|| arg.strip_prefix('-')) else {
                return Err(format!("unexpected argument {arg:?}: server takes flags only"));
            };
            let (name, inline) = match flag.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (flag, None),
            };
            let is_on = match inline.as_deref() {
                None => Ok(true),
                Some(text) => parse_bool(text).ok_or_else(|| format!("invalid boolean value {text:?} for -{name}")),
            };
            // Start scripts pass all flags, with empty values for those that are not set.
            let present = |text: String| (!text.is_empty()).then_some(text);
            let mut value = || inline.clone().or_else(|| args.next()).ok_or_else(|| format!("flag needs an argument: -{name}"));
            let of_client = HTTP_FLAGS.iter().find(|flag| flag.name == name || flag.alias == Some(name));
            match name {
                "config" => out.config.push(value()?.into()),
                "log-level" => out.log_level = Some(value()?),
                "log-format" => out.log_format = Some(value()?),
                "log-file" => out.log_file = Some(value()?.into()),
                "log-rotate-bytes" | "log-rotate-duration" | "log-rotate-max-files" => {
                    out.log_rotation.extend(present(value()?).map(|text| (format!("-{name}"), text)));
                }
                "dev-tls-san" => out.dev_tls_names.extend(present(value()?)),
                "dev-root-token-id" => out.dev_root_token = present(value()?),
                "dev-listen-address" => out.dev_listen_address = present(value()?),
                "dev" => out.dev = is_on?,
                "dev-no-store-token" => out.dev_no_store_token = is_on?,
                "dev-no-kv" => out.dev_no_kv = is_on?,
                "dev-kv-v1" => out.dev_kv_v1 = is_on?,
                "dev-tls" => out.dev_tls = is_on?,
                "dev-tls-cert-dir" => out.dev_tls_cert_dir = present(value()?).map(PathBuf::from),
                "dev-plugin-dir" => out.dev_plugin_dir = present(value()?).map(PathBuf::from),
                "dev-plugin-init" => out.dev_skip_plugin_init = !is_on?,
                "h" | "help" => out.help = true,
                _ if IGNORED.contains(&name) || of_client.is_some_and(Flag::is_switch) => out.without_effect.push(format!("-{name}")),
                _ if IGNORED_VALUES.contains(&name) || of_client.is_some() => {
                    value()?;
                    out.without_effect.push(format!("-{name}"));
                }
                _ => match REFUSED.iter().find(|(refused, _)| *refused == name) {
                    Some((_, instead)) => return Err(format!("-{name} is not supported: {instead}")),
                    None => return Err(format!("flag provided but not defined: -{name}")),
                },
            }
        }
        // These flags enable dev mode, as in Vault.
        out.dev |= out.dev_tls || out.dev_kv_v1;
        Ok(out)
    }

    /// Adds settings of dev mode from the environment. Flags have priority.
    pub fn with_environment(mut self, env: &dyn Fn(&str) -> Option<String>) -> Self {
        self.dev_root_token = self.dev_root_token.or_else(|| env("VAULT_DEV_ROOT_TOKEN_ID"));
        self.dev_listen_address = self.dev_listen_address.or_else(|| env("VAULT_DEV_LISTEN_ADDRESS"));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(args: &[&str]) -> Result<Args, String> {
        Args::parse(args.iter().map(|arg| (*arg).to_owned()))
    }

    #[test]
    fn parses_all_forms_of_flags() {
        let expected = Args { config: vec!["a.hcl".into(), "b".into()], dev: true, dev_root_token: Some("root".into()), ..Args::default() };
        assert_eq!(parse(&["-config=a.hcl", "-config", "b", "-dev", "-dev-root-token-id=root"]), Ok(expected.clone()));
        assert_eq!(parse(&["--config=a.hcl", "--config=b", "-dev=true", "-dev-root-token-id", "root"]), Ok(expected));
        assert_eq!(parse(&["-dev=false"]).map(|args| args.dev), Ok(false));
        let nothing = ["-dev-root-token-id=", "-dev-listen-address", "", "-dev-tls-cert-dir="];
        assert_eq!(parse(&nothing), Ok(Args::default()), "an empty value is none");
        assert_eq!(
            parse(&["-dev-ha", "-address", "a", "-tls-skip-verify"]).unwrap().without_effect,
            ["-dev-ha", "-address", "-tls-skip-verify"]
        );
        let tls = parse(&["-dev-tls", "-dev-tls-cert-dir=certs"]).unwrap();
        assert!(tls.dev && tls.dev_tls && tls.dev_tls_cert_dir == Some("certs".into()));
    }

    #[test]
    fn documented_flags_have_an_effect() {
        for flag in coffer_cli::SERVER_FLAGS {
            let args = parse(&[&format!("-{}=true", flag.name)]).unwrap();
            assert!(args != Args::default() && args.without_effect.is_empty(), "-{}", flag.name);
        }
    }

    #[test]
    fn each_flag_of_vault_works_or_is_refused_or_warns() {
        let lines = include_str!("../clients/cli/vault_flags.txt").lines();
        for flag in
            lines.filter_map(|line| line.strip_prefix("server:").or_else(|| line.strip_prefix("HTTP:"))).flat_map(str::split_whitespace)
        {
            match parse(&[&format!("-{flag}=true")]) {
                Ok(args) => assert_ne!(args, Args::default(), "-{flag} is ignored silently"),
                Err(error) => assert!(error.starts_with(&format!("-{flag} is not supported: ")), "{error}"),
            }
        }
    }

    #[test]
    fn mistakes_are_told() {
        for (args, part) in [
            (&["-config"][..], "needs an argument"),
            (&["-nope"], "not defined: -nope"),
            (&["start"], "unexpected argument"),
            (&["-dev=maybe"], "invalid boolean"),
            (&["-recovery"], "not supported"),
            (&["-dev", "-dev-three-node"], "-dev-three-node is not supported: start three servers"),
        ] {
            let error = parse(args).unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }
}
