//! Redeems an invitation, and activates a new site with it.

use aws_lc_rs::agreement::{PrivateKey, X25519};
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::server::{pinned_client, store_authority};
use crate::call::ApiCall;
use crate::client::Client;
use crate::commands::site::texts;
use crate::failure::Failure;
use crate::invitation::Invitation;
use coffer_authority::{Authority, NodeAddress};
use coffer_types::{Clock as _, Secret, SystemClock, Timestamp, object};

/// The cluster that has issued an invitation.
pub struct Issuer<'a> {
    invitation: &'a Invitation,
    address: String,
    claim: Secret<String>,
    nodes: Vec<Client>,
}

impl<'a> Issuer<'a> {
    /// `key` is a secret of the node at `address`, from which its claim is derived.
    pub fn new(invitation: &'a Invitation, address: &NodeAddress, key: &Secret<String>) -> Result<Self, Failure> {
        if Timestamp::parse_rfc3339(&invitation.expire_time).is_none_or(|expires| expires <= SystemClock.now()) {
            return Err(Failure::local(format!("the invitation has expired at {}: create another one", invitation.expire_time)));
        }
        let claim = digest(&SHA256, Secret::new(format!("coffer setup claim\n{}", key.expose())).expose().as_bytes());
        let with_tls = invitation.issuers.iter().filter(|url| url.starts_with("https://"));
        let nodes = with_tls.map(|url| pinned_client(url, invitation.ca_pem.as_deref())).collect::<Result<_, _>>()?;
        Ok(Self { invitation, address: address.api_url(), claim: Secret::new(hex::encode(claim)), nodes })
    }

    /// Calls the nodes in turn, until one accepts or rejects the invitation.
    pub fn redeem(&self, fields: Value) -> Result<Value, Failure> {
        let Invitation { set, site, secret, .. } = self.invitation;
        let mut request = object(json!({ "set": set, "secret": secret, "address": self.address, "claim": self.claim.expose() }));
        request.extend(object(fields));
        let mut reasons = Vec::new();
        for node in &self.nodes {
            match node.data(ApiCall::put(format!("sys/sites/redeem/{site}"), request.clone().into())) {
                Ok(grant) => return Ok(grant),
                Err(error) if error.is_rejection() => return Err(error.during("Error redeeming the invitation")),
                Err(error) if error.to_string().contains("UnknownIssuer") => {
                    reasons.push(format!("{} has a certificate of another authority: the invitation is of another set", node.address()));
                }
                Err(error) => reasons.push(error.to_string()),
            }
        }
        Err(Failure::remote(format!("No node of the cluster that has issued the invitation is available:\n{}", reasons.join("\n"))))
    }

    /// Activates the empty cluster of `client` as the invited site. Its nodes at `urls` get the invitation's authority. Returns warnings.
    pub fn activate(&self, client: &Client, urls: &[String]) -> Result<Vec<String>, Failure> {
        let put = |path: &str, body| {
            let call = ApiCall::put(format!("sys/replication/performance/secondary/{path}"), body);
            client.data(call).map_err(|error| error.during("Error activating the site"))
        };
        let generated = put("generate-public-key", json!({}))?;
        let grant = self.redeem(json!({ "secondary_public_key": generated["secondary_public_key"] }))?;
        // An activation keeps this row, and deletes the token that can write it.
        if let Some(authority) = authority_in(&grant)? {
            store_authority(client, urls, &authority)?;
        }
        let response = put("enable", json!({ "token": grant["token"], "skip_snapshot": true }))?;
        // The first warning is Vault's notice that the activation has begun.
        Ok(texts(&response["warnings"]).into_iter().skip(1).collect())
    }

    /// Returns the authority of the invited site, for nodes that need certificates before they start.
    pub fn authority(&self) -> Result<Option<Authority>, Failure> {
        // The authority comes only with an activation token. No one can decrypt this one, and `activate` replaces it.
        let key = PrivateKey::generate(&X25519).ok().and_then(|key| key.compute_public_key().ok());
        let key = key.ok_or_else(|| Failure::local("cannot generate a key"))?;
        authority_in(&self.redeem(json!({ "secondary_public_key": STANDARD.encode(key) }))?)
    }
}

fn authority_in(grant: &Value) -> Result<Option<Authority>, Failure> {
    let parts = grant["authority"]["certificate"].as_str().zip(grant["authority"]["private_key"].as_str());
    Ok(parts.map(|(certificate, key)| Authority::from_pem(certificate.to_owned(), Secret::new(key.to_owned()))).transpose()?)
}

/// Checks in a replication status that the site has its first copy. The error is the reason for waiting.
pub fn check_copied(status: &Value) -> Result<(), String> {
    if status["mode"] == "primary" || (status["mode"] == "secondary" && status["state"] == "stream-wals") {
        return Ok(());
    }
    let error = status["last_error"].as_str().filter(|error| !error.is_empty());
    Err(error.map_or_else(|| format!("its state is {}", status["state"]), str::to_owned))
}
