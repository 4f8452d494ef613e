//! The text of an invitation, which `site invite` prints and `setup -join` reads: a prefix, JSON in base64, and a checksum.
//!
//! The checksum detects damage. The cluster that has issued the invitation decides whether it is valid.

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

use super::failure::Failure;

const PREFIX: &str = "coffer-invitation-1.";
const TEXT_BYTES_MAX: usize = 1024 * 1024;
const CHECKSUM_LEN: usize = 16;

/// An invitation. Has no `Debug`, because of the secret.
#[derive(Serialize, Deserialize)]
pub struct Invitation {
    /// Id of the replication set.
    pub set: String,
    /// Id of the site that the nodes form or join.
    pub site: String,
    pub secret: String,
    /// In RFC 3339.
    pub expire_time: String,
    /// API URLs of the nodes of the cluster that has issued the invitation.
    pub issuers: Vec<String>,
    /// The authorities that verify the API of all nodes, in PEM. `None`: those of the system.
    pub ca_pem: Option<String>,
    /// Whether the nodes get their certificates from the set.
    pub issues_certificates: bool,
    /// Text that the nodes add to their configuration, from the operator's folder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<String>,
}

impl Invitation {
    /// Returns the text.
    pub fn encode(&self) -> String {
        let body = URL_SAFE_NO_PAD.encode(serde_json::json!(self).to_string());
        format!("{PREFIX}{body}.{}", checksum(&body))
    }

    /// Parses the text, which may be broken into lines.
    ///
    /// # Errors
    /// With the cause, and without any part of the text.
    pub fn decode(text: &str) -> Result<Self, Failure> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(Failure::local(format!("the invitation has {} bytes, the limit is {TEXT_BYTES_MAX}", text.len())));
        }
        let text: String = text.split_whitespace().collect();
        let Some(rest) = text.strip_prefix(PREFIX) else {
            return Err(Failure::local(format!("the input is no invitation: the output of `site invite` begins with {PREFIX:?}")));
        };
        let Some((body, sum)) = rest.split_once('.').filter(|(_, sum)| sum.len() >= CHECKSUM_LEN) else {
            return Err(Failure::local("the invitation is cut short: copy all of its text"));
        };
        let json = URL_SAFE_NO_PAD.decode(body).ok().filter(|_| sum == checksum(body));
        let invitation = json.and_then(|json| serde_json::from_slice(&json).ok());
        invitation.ok_or_else(|| Failure::local("the invitation is damaged, its checksum differs: copy it again"))
    }

    /// Returns a name of this invitation that is not secret.
    pub fn id(&self) -> String {
        checksum(&format!("id of {}", self.secret))
    }
}

fn checksum(text: &str) -> String {
    hex::encode(&digest(&SHA256, text.as_bytes()).as_ref()[..CHECKSUM_LEN / 2])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_truncation_and_change_is_detected() {
        let [set, site, secret, expire_time] = ["set", "us", "secret", "2030-01-01T00:00:00Z"].map(str::to_owned);
        let text =
            Invitation { set, site, secret, expire_time, issuers: Vec::new(), ca_pem: None, issues_certificates: true, config: None }
                .encode();
        let error = |text: &str| Invitation::decode(text).err().unwrap().text;
        for at in PREFIX.len()..text.len() {
            assert!(error(&text[..at]).contains("cut short"), "{at}");
        }
        assert!(error(&text.replacen(".ey", ".ez", 1)).contains("damaged"));
        assert!(error("hvs.token").contains("no invitation"));
        assert_eq!(Invitation::decode(&format!("{}\r\n{}\n", &text[..30], &text[30..])).unwrap().site, "us");
    }
}
