//! Flags of `coffer server`.
//!
//! Not here: their syntax (`cli::read_flags`), help texts (`cli::SERVER_FLAGS`).

use coffer_cli::{Flag, HTTP_FLAGS, SERVER_FLAGS, read_flags};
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

/// Flags that the help doesn't list, or whose values the parser must not check: those may be empty, or have no effect.
const UNLISTED: &[Flag] = &[
    Flag::switch("dev-plugin-init", ""),
    Flag::switch("help", "").or("h"),
    Flag::text("log-rotate-bytes", ""),
    Flag::text("log-rotate-duration", ""),
    Flag::text("log-rotate-max-files", ""),
    Flag::text("header", ""),
    Flag::text("wrap-ttl", ""),
];
/// Flags without effect. They cause a warning, as do the flags of a client.
const IGNORED: &[Flag] = &[
    Flag::switch("combine-logs", ""),
    Flag::switch("dev-ha", ""),
    Flag::text("dev-latency", ""),
    Flag::text("dev-latency-jitter", ""),
    Flag::switch("dev-transactional", ""),
    Flag::switch("disable-gated-logs", ""),
    Flag::switch("exit-on-core-shutdown", ""),
    Flag::text("experiment", ""),
    Flag::text("pprof-dump-dir", ""),
];

impl Args {
    /// Parses the flags after `server`.
    ///
    /// # Errors
    /// With a text for the operator.
    pub fn parse(args: impl IntoIterator<Item = String>) -> Result<Self, String> {
        let parsed = read_flags("server", &[UNLISTED, SERVER_FLAGS, IGNORED, HTTP_FLAGS], &Vec::from_iter(args))?;
        // Start scripts pass all flags, with empty values for those that are not set.
        let present = |name: &str| parsed.text(name).filter(|text| !text.is_empty()).map(str::to_owned);
        let rotation = ["log-rotate-bytes", "log-rotate-duration", "log-rotate-max-files"];
        let values = |name: &str| Vec::from_iter(parsed.list(name).iter().filter(|text| !text.is_empty()).cloned());
        let ignored = IGNORED.iter().chain(HTTP_FLAGS).filter(|flag| parsed.has(flag.name));
        Ok(Self {
            config: parsed.list("config").iter().map(PathBuf::from).collect(),
            // These flags enable dev mode, as in Vault.
            dev: parsed.is("dev") || parsed.is("dev-tls") || parsed.is("dev-kv-v1"),
            dev_root_token: present("dev-root-token-id"),
            dev_listen_address: present("dev-listen-address"),
            dev_no_store_token: parsed.is("dev-no-store-token"),
            dev_no_kv: parsed.is("dev-no-kv"),
            dev_kv_v1: parsed.is("dev-kv-v1"),
            dev_tls: parsed.is("dev-tls"),
            dev_tls_cert_dir: present("dev-tls-cert-dir").map(PathBuf::from),
            dev_tls_names: values("dev-tls-san"),
            dev_plugin_dir: present("dev-plugin-dir").map(PathBuf::from),
            dev_skip_plugin_init: parsed.has("dev-plugin-init") && !parsed.is("dev-plugin-init"),
            log_level: parsed.text("log-level").map(str::to_owned),
            log_format: parsed.text("log-format").map(str::to_owned),
            log_file: parsed.text("log-file").map(PathBuf::from),
            log_rotation: rotation.into_iter().filter_map(|name| Some((format!("-{name}"), values(name).pop()?))).collect(),
            help: parsed.help || parsed.has("help"),
            without_effect: ignored.map(|flag| format!("-{}", flag.name)).collect(),
        })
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
        let nothing = ["-dev-root-token-id=", "-dev-listen-address", "", "-dev-tls-cert-dir=", "-log-rotate-bytes=", "-dev-tls-san="];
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
        for flag in SERVER_FLAGS {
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
