//! `setup release`: the job that makes the self-initialized pods the first site of a set, or an invited one.
//!
//! Each secret is stored in the release before the cluster depends on it, and each step is idempotent. So the job can be killed at any time.

use serde_json::{Value, json};

use super::persist;
use super::release::{CA_CERT, CA_KEY, Entries, INVITATION, Object, RESTORING, Release, SETUP_PASSWORD, STATUS, Settings};
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::commands::setup::generate_password;
use crate::commands::setup::issuer::{Issuer, check_copied};
use crate::commands::setup::server::{probe, store_authority};
use crate::commands::site::create::defaults::{self, Api};
use crate::commands::site::create::key_folder::{PASSWORD, share_name};
use crate::commands::site::description::{self, CONFIG};
use crate::commands::site::{REPLICATION_STATUS, texts};
use crate::failure::{Ending, Failure, Outcome};
use crate::invitation::Invitation;
use crate::invocation::Invocation;
use coffer_authority::Authority;
use coffer_types::{Clock as _, Secret, SystemClock};

pub const COMMAND: Command = Command {
    name: "setup release",
    summary: "Make the pods of a release the first site of a set, or an invited one. The Helm chart runs this",
    arguments: "RELEASE",
    examples: &["setup release eu"],
    flags: &[],
    prints: OutputKind::Log,
    run,
};

const RECOVERY: &str = "sys/rekey-recovery-key";

struct Job<'a> {
    run: &'a Invocation,
    release: &'a Release,
    settings: Settings,
}

fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let (run, release) = (&*run, &Release::of_pod(run.arg(0))?);
    let attempt = || {
        let site = release.read(Object::Site)?;
        if !site.is_done() {
            let job = Job { run, release, settings: site.settings()? };
            if job.settings.joins { job.join() } else { job.begin_set() }?;
        }
        release.finish()
    };
    persist(attempt, |reason| {
        run.warn(&format!("Waiting: {reason}"));
        // The next attempt reports an error of Kubernetes.
        if let Some(site) = release.read(Object::Site).ok().filter(|site| !site.is_done()) {
            let _ = release.update(&site, &[(STATUS, Some(reason))]);
        }
    });
    run.print("Success! The site is set up.");
    Ok(Ending::Complete)
}

impl Api for Client {
    fn read(&self, path: &str) -> Result<Value, Failure> {
        let envelope = self.envelope(&ApiCall::get(path)).map_err(|error| error.during(&format!("Error reading {path}")))?;
        Ok(envelope.and_then(|mut envelope| envelope.remove("data")).unwrap_or_default())
    }

    fn write(&self, path: &str, data: &Value) -> Result<(), Failure> {
        put(self, path, data.clone()).map(drop)
    }
}

fn put(client: &Client, path: &str, data: Value) -> Result<Value, Failure> {
    client.data(ApiCall::put(path, data)).map_err(|error| error.during(&format!("Error writing {path}")))
}

impl Job<'_> {
    fn begin_set(&self) -> Result<(), Failure> {
        let (mut secret, mut keys) = (self.secret_with_password()?, self.release.read(Object::Keys)?);
        if secret.authority()?.is_none() {
            let root = keys.root()?.map_or_else(|| Authority::generate_root(SystemClock.now()), Ok)?;
            let (password, root_key) = (generate_password()?, root.key().expose());
            let entries = [(CA_CERT, Some(root.certificate())), (CA_KEY, Some(root_key)), (PASSWORD, Some(password.expose()))];
            keys = self.release.update(&keys, &entries)?;
            secret = self.release.store_authority(&secret, &self.settings.generate_authority(&root)?, root.certificate(), None)?;
        }
        // The pods have seen the first password, so the administrator gets another one.
        let password = keys.require(PASSWORD)?;
        self.as_admin(&secret, Some(password), |client| {
            put(client, &format!("auth/userpass/users/{}/password", self.settings.admin), json!({ "password": password }))?;
            let urls = [self.settings.address()?.api_url()];
            secret.authority()?.map_or(Ok(()), |authority| store_authority(client, &urls, &authority))?;
            self.create_recovery_keys(client, &keys)?;
            if client.read(REPLICATION_STATUS)?["mode"] != "primary" {
                client.write("sys/replication/performance/primary/enable", &json!({}))?;
            }
            if self.settings.applies_defaults {
                defaults::apply(self.run, client, self.settings.volume_bytes)?;
                client.write(CONFIG, &description::of_site(&self.settings.site, &urls))?;
            }
            Ok(())
        })
    }

    /// The keys become valid with their verification, after the release has them.
    fn create_recovery_keys(&self, client: &Client, keys: &Entries) -> Result<(), Failure> {
        if probe(client, "sys/seal-status").map_err(Failure::remote)?["n"] != 0 {
            return Ok(());
        }
        let Settings { key_shares, key_threshold, .. } = self.settings;
        let failed = |error: CallError| error.during("Error cancelling an earlier attempt");
        let earlier = client.data(ApiCall::get(format!("{RECOVERY}/init"))).map_err(failed)?;
        if earlier["started"] == true {
            client.data(ApiCall::delete(format!("{RECOVERY}/init")).with_some("nonce", earlier["nonce"].as_str())).map_err(failed)?;
        }
        let request = json!({ "secret_shares": key_shares, "secret_threshold": key_threshold, "require_verification": true });
        let created = put(client, "sys/rotate/recovery/init", request)?;
        let (names, shares) = (Vec::from_iter((1..=key_shares).map(share_name)), texts(&created["keys_base64"]));
        self.release.update(keys, &Vec::from_iter(names.iter().zip(&shares).map(|(name, share)| (name.as_str(), Some(share.as_str())))))?;
        for share in shares.iter().take(key_threshold.into()) {
            put(client, &format!("{RECOVERY}/verify"), json!({ "key": share, "nonce": created["verification_nonce"] }))?;
        }
        Ok(())
    }

    fn join(&self) -> Result<(), Failure> {
        let mut secret = self.secret_with_password()?;
        if self.release.read(Object::Keys)?.get(RESTORING).is_some() {
            return Err(Failure::local("`coffer site attach -restore` has not finished"));
        }
        let status = self.client(&secret).ok().and_then(|client| probe(&client, REPLICATION_STATUS).ok());
        if let Some(status) = status.filter(|status| status["mode"] != "disabled") {
            return check_copied(&status).map_err(|reason| Failure::remote(format!("the site has not copied the data yet: {reason}")));
        }
        let (invitation, address) = (self.invitation()?, self.settings.address()?);
        let password = Secret::new(secret.require(SETUP_PASSWORD)?.to_owned());
        let issuer = Issuer::new(&invitation, &address, &password)?;
        if secret.get(INVITATION) != Some(&invitation.id()) {
            let own_certificates = || Failure::local("the chart needs an invitation without -own-certificates");
            let (authority, ca_pem) = issuer.authority()?.zip(invitation.ca_pem.as_deref()).ok_or_else(own_certificates)?;
            self.settings.check_authority(&authority).map_err(|failure| failure.during("Invite the site again"))?;
            secret = self.release.store_authority(&secret, &authority, ca_pem, Some(&invitation.id()))?;
        }
        // The primary tests the site's host before it admits the site, and no pod is ready until then.
        self.release.publish_unready_pods(true)?;
        let warnings = self.as_admin(&secret, None, |client| issuer.activate(client, &[address.api_url()]))?;
        warnings.iter().for_each(|warning| self.run.warn(&format!("WARNING! {warning}")));
        Err(Failure::remote("the site is copying the data"))
    }

    fn invitation(&self) -> Result<Invitation, Failure> {
        let missing = || Failure::local(format!("the site has no invitation yet: run {}", self.release.attach_command()));
        let invitation = Invitation::decode(self.release.read(Object::Keys)?.get(INVITATION).ok_or_else(missing)?)?;
        let site = &self.settings.site;
        if invitation.site != *site {
            return Err(Failure::local(format!("the invitation is for the site {:?}, and this is {site:?}", invitation.site)));
        }
        if invitation.config.is_some() {
            return Err(Failure::local(format!("pods take no configuration from an invitation: delete {site}.hcl in the set's folder")));
        }
        Ok(invitation)
    }

    /// Returns [`Object::Authority`], with the password that the pods initialize their cluster with.
    fn secret_with_password(&self) -> Result<Entries, Failure> {
        let secret = self.release.read(Object::Authority)?;
        if secret.get(SETUP_PASSWORD).is_some() {
            return Ok(secret);
        }
        self.release.update(&secret, &[(SETUP_PASSWORD, Some(generate_password()?.expose()))])
    }

    /// Returns a client for the first pod, because the service leads to no pod at first.
    fn client(&self, secret: &Entries) -> Result<Client, Failure> {
        self.settings.client(&self.settings.first_pod, secret.require(CA_CERT)?)
    }

    /// Runs `action` once all pods vote, with a token that is revoked afterwards. An earlier attempt may have set the `next_password`.
    fn as_admin<T>(
        &self,
        secret: &Entries,
        next_password: Option<&str>,
        action: impl Fn(&Client) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let client = self.client(secret)?;
        probe(&client, "sys/leader").map_err(|reason| Failure::remote(format!("the first pod does not serve yet: {reason}")))?;
        let client = match (self.settings.log_in(&client, secret.require(SETUP_PASSWORD)?), next_password) {
            (Err(failure), Some(password)) if failure.status == Some(400) => self.settings.log_in(&client, password),
            (result, _) => result,
        }?;
        let result = self.settings.check_voters(&client).and_then(|()| action(&client));
        // Fails after an activation, which has deleted the token.
        let _ = put(&client, "auth/token/revoke-self", json!({}));
        result
    }
}
