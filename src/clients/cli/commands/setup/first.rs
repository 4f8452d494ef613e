//! `setup -site`: the first node of a set. Creates the authority, the cluster and the operator's folder, and prints the keys.

use serde_json::{Value, json};

use super::machine::{Machine, Progress, Stage};
use super::server::{LocalServer, store_authority};
use super::{config_file, show_dry_run};
use crate::call::ApiCall;
use crate::commands::operator::init::{KEYS_LOST, machine_form};
use crate::commands::site::names::SiteNames;
use crate::commands::site::texts;
use crate::failure::{Ending, Failure, Outcome};
use crate::input;
use crate::invocation::Invocation;
use crate::set_folder::{ListedNode, SetFolder};
use coffer_authority::{Authority, check_site_id};
use coffer_types::{Clock as _, Secret, SystemClock, object, pem};

const ADMIN_POLICY: &str = r#"path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list", "sudo"] }"#;

pub(super) fn run(run: &Invocation, machine: &Machine, site: &str) -> Outcome {
    check_site_id(site).map_err(Failure::local)?;
    let ((shares, threshold), admin) = (key_counts(run)?, admin_name(run)?);
    let own_ca = own_ca(run, machine)?;
    let folder = SetFolder::locate()?;
    let names = SiteNames::chosen(run, &folder, site)?;
    if machine.has_own_certificate && run.parsed.has("names") {
        return Err(Failure::local("-names and -tls-cert-file exclude each other: put the names into your certificate"));
    }
    let address = machine.address.api_url();
    let earlier = machine.resume(site, None)?;
    if earlier.as_ref().is_some_and(|progress| progress.stage == Stage::Done) {
        return Err(machine.has_data(&format!("the site {site:?}, which is set up already and whose keys were printed then")));
    }
    let is_of_other_set = folder.nodes()?.iter().any(|node| node.url != address) || (earlier.is_none() && folder.is_in_use());
    if is_of_other_set {
        return Err(Failure::local(format!("{} belongs to another set: move it away, or set COFFER_SET", folder.path().display())));
    }
    let config = config_file::render(machine, site, &[], false, None);
    if run.is("dry-run") {
        return show_dry_run(run, machine, &config);
    }

    let new = || Progress { site: site.to_owned(), address: address.clone(), set: None, invitation: None, stage: Stage::Prepared };
    let mut progress = earlier.unwrap_or_else(new);
    machine.record(&progress)?;
    let (ca_pem, intermediate) = if machine.has_own_certificate {
        own_ca.as_ref().map_or(Ok(()), |pem| folder.store_authority(pem, None))?;
        (own_ca, None)
    } else {
        let (root, intermediate) = issue_certificate(machine, &folder, site, &names)?;
        (Some(root.certificate().to_owned()), Some(intermediate))
    };
    folder.update_nodes(|_| false, &[ListedNode { url: address.clone(), site: site.to_owned() }])?;
    machine.write_config(&config, ca_pem.as_deref())?;

    let mut server = LocalServer::new(run, machine, ca_pem.as_deref())?;
    let (created, password) = create_primary(run, &mut server, &mut progress, intermediate.as_ref())?;
    // Before the keys are printed: afterwards the cluster may get data, which a later run must not discard.
    server.finish(&mut progress)?;
    run.stdout.expect_one_time_secret();
    show_keys(run, &created, threshold, admin.zip(password.as_ref()));
    match run.stdout.check() {
        Ok(()) => {}
        Err(failure) if run.stdout.has_written() => return Err(failure.with_advice(KEYS_LOST)),
        Err(failure) => {
            server.advance(&mut progress, Stage::Initializing)?;
            return Err(failure.with_advice("No key was printed. Run this command again: it discards the empty cluster."));
        }
    }
    run.warn(&format!(
        "\nSuccess! {address} is the primary site {site:?}. These secrets are not shown again. Give the keys to different people: \
         {threshold} of {shares} are needed.\n{} has the list of nodes and their authority. Move it to your own computer, and \
         continue there with \"{} site invite\".",
        folder.path().display(),
        run.program
    ));
    Ok(Ending::Complete)
}

/// Initializes the node, and makes it a primary. Returns the response of `sys/init`, and the password of the administrator.
pub(super) fn create_primary(
    run: &Invocation,
    server: &mut LocalServer<'_>,
    progress: &mut Progress,
    authority: Option<&Authority>,
) -> Result<(Value, Option<Secret<String>>), Failure> {
    let (shares, threshold) = key_counts(run)?;
    let created = server.create_cluster(progress, shares, threshold)?;
    if let Some(authority) = authority {
        store_authority(&server.client, std::slice::from_ref(&progress.address), authority)?;
    }
    let password = admin_name(run)?.map(|name| create_admin(server, name)).transpose()?;
    server.call("Error enabling replication", ApiCall::put("sys/replication/performance/primary/enable", json!({})))?;
    Ok((created, password))
}

pub(in crate::commands) fn admin_name(run: &Invocation) -> Result<Option<&str>, Failure> {
    match run.text("admin") {
        Some(name) if check_site_id(name).is_err() => {
            Err(Failure::local("-admin must have only lower-case letters, digits and inner hyphens"))
        }
        name => Ok(name),
    }
}

pub(in crate::commands) fn key_counts(run: &Invocation) -> Result<(i64, i64), Failure> {
    let shares = run.parsed.number("key-shares").unwrap_or(5);
    let threshold = run.parsed.number("key-threshold").unwrap_or(shares.min(3));
    if !(1..=255).contains(&shares) || !(shares.min(2)..=shares).contains(&threshold) {
        return Err(Failure::local(
            "-key-shares must be between 1 and 255, and -key-threshold between 2 and that number, or 1 for one key",
        ));
    }
    Ok((shares, threshold))
}

fn own_ca(run: &Invocation, machine: &Machine) -> Result<Option<String>, Failure> {
    let Some(file) = run.text("tls-ca-file") else { return Ok(None) };
    if !machine.has_own_certificate {
        return Err(Failure::local("-tls-ca-file requires -tls-cert-file"));
    }
    // The file may also have a key, which must not reach invitations.
    let certificates = pem::certificates(&input::read_bytes(file).map_err(Failure::local)?);
    let certificates = certificates.map_err(|error| Failure::local(format!("{file}: {error}")))?;
    Ok(Some(certificates.iter().map(|der| pem::encode("CERTIFICATE", der)).collect()))
}

/// Writes the node's key and certificate. Returns the root, and the intermediate authority that has issued the certificate.
fn issue_certificate(machine: &Machine, folder: &SetFolder, site: &str, names: &SiteNames) -> Result<(Authority, Authority), Failure> {
    let now = SystemClock.now();
    let root = match folder.authority()? {
        Some(root) => root,
        None => Authority::generate_root(now)?,
    };
    folder.store_authority(root.certificate(), Some(root.key()))?;
    names.store(folder)?;
    let intermediate = names.issuer(&root).generate_intermediate(site, std::slice::from_ref(&machine.address), now)?;
    machine.store_certificate(&intermediate)?;
    Ok((root, intermediate))
}

/// Returns the password. A root token is valid only at its own site, so a set needs a user who outlives that site.
fn create_admin(server: &LocalServer<'_>, name: &str) -> Result<Secret<String>, Failure> {
    let password = generate_password()?;
    for call in [
        ApiCall::put("sys/policies/acl/admin", json!({ "policy": ADMIN_POLICY })),
        ApiCall::post("sys/auth/userpass", json!({ "type": "userpass" })),
        ApiCall::put(format!("auth/userpass/users/{name}"), json!({ "password": password.expose(), "token_policies": "admin" })),
    ] {
        server.call("Error creating the administrator", call)?;
    }
    Ok(password)
}

pub(in crate::commands) fn generate_password() -> Result<Secret<String>, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| Failure::local(format!("no randomness: {error}")))?;
    Ok(Secret::new(hex::encode(bytes)))
}

/// The lines and fields of keys and root token are those of `operator init`.
fn show_keys(run: &Invocation, created: &Value, threshold: i64, admin: Option<(&str, &Secret<String>)>) {
    let (unseal_keys, recovery_keys) = (texts(&created["keys_base64"]), texts(&created["recovery_keys_base64"]));
    let (label, kind, keys) =
        if recovery_keys.is_empty() { ("Unseal Key", "secret", unseal_keys) } else { ("Recovery Key", "recovery", recovery_keys) };
    if run.is_structured() {
        let counts = object(json!({ format!("{kind}_shares"): keys.len(), format!("{kind}_threshold"): threshold }));
        let mut output = machine_form(&object(created.clone()), &counts);
        output["admin"] = json!(admin.map(|(name, password)| json!({ "username": name, "password": password.expose() })));
        return run.print_structured(&output);
    }
    let mut lines = Vec::from_iter((1..).zip(keys).map(|(number, key)| format!("{label} {number}: {key}")));
    lines.push(format!("\nInitial Root Token: {}", created["root_token"].as_str().unwrap_or_default()));
    lines.extend(admin.map(|(name, password)| format!("Password of {name}: {}", password.expose())));
    run.print(&lines.join("\n"));
}
