//! `ssh`: logs in to a server with a certificate or a one-time password. OpenSSH does the rest.
//!
//! Not here: resolving the destination (`destination`), running OpenSSH (`session`).

mod destination;
mod key_files;
mod session;

use serde_json::{Map, Value, json};

use crate::args::Flag;
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::config::environment;
use crate::failure::{Failure, Outcome};
use crate::invocation::Invocation;
use crate::route::clean_path;
use coffer_types::Secret;
use destination::Destination;
use key_files::KeyFiles;
use session::Session;

pub const COMMANDS: &[Command] = &[Command {
    name: "ssh",
    summary: "Log in to a server with a certificate or a one-time password",
    arguments: "[USER@]HOST [ARGUMENTS FOR SSH...]",
    examples: &[
        "ssh -mode=ca -role=deploy deploy@web.example.com",
        "ssh -mode=ca -role=deploy deploy@web.example.com -p 2222 uptime",
        "ssh -mode=ca -role=deploy -host-key-mount-point=ssh-hosts -host-key-hostnames=*.example.com deploy@web.example.com",
        "ssh -mode=otp -role=once ubuntu@10.0.0.7",
        "ssh -mode=ca -role=deploy -no-exec -field=signed_key deploy@web.example.com",
    ],
    flags: &[
        Flag::text("mode", "Login method: ca (certificate) or otp (one-time password). Default: otp."),
        Flag::text("role", "Role of the SSH engine. Required."),
        Flag::text("mount-point", "Path of the SSH engine. Default: ssh."),
        Flag::switch("no-exec", "Print the certificate or password without logging in."),
        Flag::text("public-key-path", "Public key to sign. Default: id_ed25519.pub, id_ecdsa.pub or id_rsa.pub of ~/.ssh."),
        Flag::text("private-key-path", "Private key. Default: the file next to the public key, or a key in an SSH agent."),
        Flag::text("valid-principals", "Users that the certificate is valid for, separated by commas. Default: the user of the login."),
        Flag::text(
            "host-key-mount-point",
            "Path of the engine whose certificate authority signs host keys. VAULT_SSH_HOST_KEY_MOUNT_POINT.",
        ),
        Flag::text("host-key-hostnames", "Hosts with signed host keys, separated by commas. VAULT_SSH_HOST_KEY_HOSTNAMES; default: all."),
        Flag::text("strict-host-key-checking", "OpenSSH's option of this name. VAULT_SSH_STRICT_HOST_KEY_CHECKING."),
        Flag::text("user-known-hosts-file", "OpenSSH's option of this name. VAULT_SSH_USER_KNOWN_HOSTS_FILE."),
        Flag::text("ssh-executable", "SSH program. VAULT_SSH_EXECUTABLE; default: ssh."),
    ],
    prints: OutputKind::Program,
    run: ssh,
}];

/// Certificate extensions to request. The role must permit them.
const EXTENSIONS: [&str; 5] =
    ["permit-X11-forwarding", "permit-agent-forwarding", "permit-port-forwarding", "permit-pty", "permit-user-rc"];

fn ssh(run: &mut Invocation) -> Outcome {
    run.expect_args(1, usize::MAX)?;
    let log_in = match run.text("mode").unwrap_or("otp") {
        "ca" => by_certificate,
        "otp" => by_password,
        "dynamic" => {
            let text = "-mode=dynamic is not available: Vault removed it in version 1.13. Use -mode=ca, or -mode=otp";
            return Err(Failure::local(text));
        }
        other => return Err(Failure::local(format!("Unknown SSH mode: {other}"))),
    };
    let role = run.text("role").filter(|role| !role.is_empty());
    let role = role.ok_or_else(|| Failure::local("-role is required: it determines who may log in where"))?.to_owned();
    log_in(run, &role)
}

/// Returns the value of a flag or its environment variable.
fn setting(run: &Invocation, flag: &str) -> Option<String> {
    let name = format!("SSH_{}", flag.trim_start_matches("ssh-").replace('-', "_").to_uppercase());
    run.text(flag).map(str::to_owned).or_else(|| environment(&name)).filter(|value| !value.is_empty())
}

fn mount_point(run: &Invocation) -> String {
    clean_path(run.text("mount-point").unwrap_or("ssh"))
}

/// Calls the engine. The response is wrapped only if it is printed: otherwise OpenSSH needs it.
fn call_engine(client: &Client, call: ApiCall, is_printed: bool) -> Result<Map<String, Value>, CallError> {
    let call = if is_printed || client.explains() { call } else { call.unwrapped() };
    Ok(client.envelope(&call)?.unwrap_or_default())
}

/// Returns a text field of a response.
fn field(envelope: &Map<String, Value>, name: &str) -> Result<String, Failure> {
    let text = envelope.get("data").and_then(|data| data.get(name)).and_then(Value::as_str);
    text.map(str::to_owned).ok_or_else(|| Failure::remote(format!("the response has no {name}")))
}

fn by_certificate(run: &mut Invocation, role: &str) -> Outcome {
    let keys = KeyFiles::find(run.text("public-key-path"), run.text("private-key-path"))?;
    let principals = match run.text("valid-principals") {
        Some(principals) => principals.to_owned(),
        None => Destination::read(&run.parsed.args)?.user,
    };
    let is_printed = run.is("no-exec");
    let client = run.client()?;
    let doing = format!("failed to sign public key {}", keys.public.display());
    let sign = |extensions: Option<Value>| {
        let mut body = json!({ "public_key": keys.text, "valid_principals": principals, "cert_type": "user" });
        if let Some(extensions) = extensions {
            body["extensions"] = extensions;
        }
        call_engine(&client, ApiCall::put(format!("{}/sign/{role}", mount_point(run)), body), is_printed)
    };
    let extensions = EXTENSIONS.iter().map(|name| ((*name).to_owned(), Value::from(""))).collect();
    let signed = match sign(Some(Value::Object(extensions))) {
        // The role doesn't permit requested extensions: use the default ones of the role.
        Err(CallError::Refused { status: 400, body, .. }) if String::from_utf8_lossy(&body).contains("not on allowed list") => sign(None),
        other => other,
    };
    let signed = signed.map_err(|error| error.during(&doing))?;
    if is_printed {
        return run.show_secret(&signed);
    }
    let mut session = session(run)?;
    session.identity(keys.identity());
    session.file("CertificateFile", &field(&signed, "signed_key")?)?;
    if let Some(mount) = setting(run, "host-key-mount-point") {
        let call = ApiCall::get(format!("{}/public_key", clean_path(&mount))).unwrapped();
        let key = client.send(&call).map_err(|error| error.during("failed to read the certificate authority of host keys"))?;
        let names = setting(run, "host-key-hostnames").unwrap_or_else(|| "*".to_owned());
        session.file("UserKnownHostsFile", &format!("@cert-authority {names} {}", String::from_utf8_lossy(&key.body)))?;
        session.option("StrictHostKeyChecking", "yes");
    }
    known_hosts(run, &mut session);
    session.run(&run.parsed.args, None)
}

fn by_password(run: &mut Invocation, role: &str) -> Outcome {
    let to = Destination::read(&run.parsed.args)?;
    let is_printed = run.is("no-exec");
    let body = json!({ "username": to.user, "ip": to.address()? });
    let credential = call_engine(&run.client()?, ApiCall::put(format!("{}/creds/{role}", mount_point(run)), body), is_printed);
    let credential = credential.map_err(|error| error.during("failed to generate credential"))?;
    if is_printed {
        return run.show_secret(&credential);
    }
    let password = Secret::new(field(&credential, "key")?);
    let mut session = session(run)?;
    known_hosts(run, &mut session);
    let port = credential.get("data").and_then(|data| data.get("port")).and_then(Value::as_u64);
    // Use the role's port, unless the user specified another one.
    if let Some(port) = port.filter(|_| to.port == destination::PORT) {
        session.option("Port", &port.to_string());
    }
    session.run(&run.parsed.args, Some(&password))
}

fn session(run: &Invocation) -> Result<Session, Failure> {
    Session::new(&setting(run, "ssh-executable").unwrap_or_else(|| "ssh".to_owned()))
}

/// OpenSSH uses the first value of an option. Options that are not set here come from its own files.
fn known_hosts(run: &Invocation, session: &mut Session) {
    for (flag, option) in [("strict-host-key-checking", "StrictHostKeyChecking"), ("user-known-hosts-file", "UserKnownHostsFile")] {
        if let Some(value) = setting(run, flag) {
            session.option(option, &value);
        }
    }
}
