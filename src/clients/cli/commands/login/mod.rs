//! `login`: gets a token from an auth method and stores it for later calls. Each method has a file and an entry in [`METHODS`].

mod aws;
mod browser;
mod certificate;
mod gcp;
mod github;
mod jwt;
mod kerberos;
mod kubernetes;
mod oidc;
mod okta;
mod password;
mod second_factor;
mod token;

use serde_json::{Map, Value, json};

use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::config::environment;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, LINE_LENGTH_MAX, wrapped};
use crate::{prompt, route, token_file};
use coffer_types::Secret;

pub const COMMANDS: &[Command] = &[Command {
    name: "login",
    summary: "Log in and store the token",
    arguments: "[TOKEN | - | K=V...]",
    examples: &[
        "login",
        "login token=@token.txt",
        "login -method=userpass username=bob",
        "login -method=userpass -path=staff -no-store username=bob",
        "login -method=oidc role=people",
        "login -method=oidc role=people skip_browser=true",
        "login -method=jwt role=build jwt=@token.jwt",
        "login -method=kubernetes role=app",
        "login -method=kerberos username=bob realm=EXAMPLE.COM service=HTTP/coffer keytab_path=bob.keytab krb5conf_path=/etc/krb5.conf",
        "login -method=azure role=app jwt=@token.jwt",
        "login -method=gcp role=app credentials=@key.json",
        "login -method=aws role=app @request.json",
        "login -method=aws role=servers pkcs7=@pkcs7.txt nonce=@nonce.txt",
    ],
    flags: &[
        Flag::text(
            "method",
            "Auth method: token, userpass, ldap, kerberos, okta, radius, github, cert, jwt, oidc, kubernetes, azure, gcp or aws. Default token.",
        ),
        Flag::text("path", "Path of the auth method. Default: the name of the method."),
        Flag::switch("no-store", "Do not store the token."),
        Flag::switch("no-print", "Do not print the token."),
        Flag::switch("token-only", "Print only the token, and do not store it."),
    ],
    prints: OutputKind::Field,
    run: login,
}];

/// A login method.
struct Method {
    /// Names of the auth methods. The name is also the default path.
    names: &'static [&'static str],
    log_in: fn(&Attempt<'_>) -> Result<Map<String, Value>, Failure>,
}

const METHODS: &[Method] = &[
    Method { names: &["aws"], log_in: aws::log_in },
    Method { names: &["cert"], log_in: certificate::log_in },
    Method { names: &["gcp"], log_in: gcp::log_in },
    Method { names: &["github"], log_in: github::log_in },
    Method { names: &["jwt", "azure"], log_in: jwt::log_in },
    Method { names: &["kerberos"], log_in: kerberos::log_in },
    Method { names: &["kubernetes"], log_in: kubernetes::log_in },
    Method { names: &["oidc"], log_in: oidc::log_in },
    Method { names: &["okta"], log_in: okta::log_in },
    Method { names: &["userpass", "ldap", "radius"], log_in: password::log_in },
];

/// Input of a login method.
struct Attempt<'a> {
    run: &'a Invocation,
    client: &'a Client,
    /// Name of the auth method.
    method: &'a str,
    /// Path of the auth method.
    mount: String,
    /// Parameters, from arguments `name=value`.
    data: Map<String, Value>,
}

impl Attempt<'_> {
    /// Returns a parameter.
    fn text(&self, name: &str) -> Option<&str> {
        self.data.get(name).and_then(Value::as_str)
    }

    /// Sends the login call.
    fn authenticate(&self, call: &ApiCall) -> Result<Map<String, Value>, Failure> {
        let response = self.client.envelope(call).map_err(|error| error.during("Error authenticating"))?;
        response.ok_or_else(|| Failure::remote("Vault returned an empty secret"))
    }
}

fn login(run: &mut Invocation) -> Outcome {
    let method = run.text("method").unwrap_or("token").trim().to_lowercase();
    let client = run.client()?;
    if method == "token" {
        let (client, envelope) = token::log_in(run, client)?;
        return finish(run, client, envelope);
    }
    let Some(method_entry) = METHODS.iter().find(|method_entry| method_entry.names.contains(&method.as_str())) else {
        let text = format!(
            "Unknown auth method: {method}. Use \"{} auth list\" to see the complete list of auth methods. Additionally, some auth methods \
             are only available via the HTTP API.",
            run.program
        );
        return Err(Failure::local(wrapped(&text, LINE_LENGTH_MAX).join("\n")));
    };
    // A present token has nothing to do with the login.
    let client = client.with_token(None);
    let mount = run.text("path").map_or_else(|| method.clone(), |path| route::clean_path(path.trim()));
    let attempt = Attempt { run, client: &client, method: &method, mount, data: run.data_after(0)? };
    let envelope = (method_entry.log_in)(&attempt)?;
    finish(run, client, envelope)
}

fn finish(run: &mut Invocation, client: Client, mut envelope: Map<String, Value>) -> Outcome {
    let stores_token = !run.is("no-store") && !run.is("token-only");
    if !stores_token {
        run.stdout.expect_one_time_secret();
    }
    if let Some(wrapping) = envelope.get("wrap_info").and_then(|wrap| wrap.get("token")).and_then(Value::as_str).map(str::to_owned) {
        if run.is("token-only") {
            return print_token(run, &wrapping);
        }
        if !run.is("no-store") {
            let client = client.clone().with_token(Some(Secret::new(wrapping)));
            let call = ApiCall::put("sys/wrapping/unwrap", json!({})).unwrapped();
            envelope = client.envelope(&call).map_err(|error| error.during("Error unwrapping"))?.unwrap_or_default();
        }
    }
    if let Some(requirement) = second_factor::MfaRequirement::by(&envelope) {
        if !run.may_ask() || !prompt::is_terminal() {
            if run.is_structured() || run.text("field").is_some() {
                return run.show_secret(&envelope);
            }
            run.print(&requirement.next_step(&run.program));
            return Ok(Ending::Complete);
        }
        envelope = requirement.complete(run, &client)?;
    }
    let token = envelope.get("auth").and_then(|auth| auth.get("client_token")).and_then(Value::as_str).unwrap_or_default().to_owned();
    if run.is("token-only") {
        return print_token(run, &token);
    }
    if stores_token && !token.is_empty() {
        token_file::store(&Secret::new(token.clone()))?;
        if environment("TOKEN").is_some() {
            run.warn(
                "WARNING! The VAULT_TOKEN environment variable is set! It is used before the token that is stored now:\n\
                 unset it if that is not meant.\n",
            );
        }
    } else if !run.is("no-print") && run.text("field").is_none() {
        run.warn("The token was not stored in token helper. Pass it with each call, or set VAULT_TOKEN to it.\n");
    }
    if run.is("no-print") {
        return Ok(Ending::Complete);
    }
    if !run.is_structured() && run.text("field").is_none() {
        let storage_note = if stores_token {
            "\nThe token below is already stored in the token helper: later calls use it by themselves, no second login is needed."
        } else {
            ""
        };
        run.print(&format!("Success! You are now authenticated.{storage_note}\n"));
    }
    run.show_secret(&envelope)
}

fn print_token(run: &Invocation, token: &str) -> Outcome {
    run.show_field(Some(Value::from(token)), "token")
}
