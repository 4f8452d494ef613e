//! Invitations, and the authorities of API certificates. Both are rows of this cluster only.

use serde::{Deserialize, Serialize};
use zeroize::ZeroizeOnDrop;

use coffer_authority::{Authority, AuthorityError};
use coffer_types::{Secret, Timestamp};

/// A row at `keys::api_authority`: an intermediate authority, in PEM.
#[derive(Clone, Serialize, Deserialize, ZeroizeOnDrop)]
pub struct StoredAuthority {
    pub certificate: String,
    pub private_key: String,
}

impl StoredAuthority {
    pub fn open(&self) -> Result<Authority, AuthorityError> {
        Authority::from_pem(self.certificate.clone(), Secret::new(self.private_key.clone()))
    }
}

/// A row at `keys::invitation`.
#[derive(Serialize, Deserialize)]
pub struct InvitationRecord {
    /// SHA-256 of the secret, in hexadecimal.
    pub secret_hash: String,
    pub expires_ms: u64,
    /// Epoch of the root key when the invitation was created.
    ///
    /// Stored by 0.3.0: `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root_key_epoch: Option<usize>,
    /// Whether the nodes form a new secondary. Otherwise they join this cluster.
    pub is_new_site: bool,
    pub nodes: Vec<InvitedNode>,
    /// `None` if the nodes have certificates of the operator's own authority.
    pub authority: Option<StoredAuthority>,
    /// Of a new site: API URL of the first node that has redeemed the invitation. Only that node can activate the site.
    pub first_node: Option<String>,
    /// Fingerprint of the secondary's certificate in the latest activation token.
    pub activation: Option<String>,
}

/// A node that an invitation names.
#[derive(Serialize, Deserialize)]
pub struct InvitedNode {
    /// URL of the node's API.
    pub url: String,
    /// SHA-256 of the claim of the machine that has redeemed the invitation for this node, in hexadecimal.
    pub claim_hash: Option<String>,
}

impl InvitationRecord {
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires_ms <= now.0
    }

    /// Reports whether the root key was replaced since, perhaps because the invitation's creator has stolen a site.
    pub fn precedes(&self, root_key_epoch: usize) -> bool {
        self.root_key_epoch.is_some_and(|own| own < root_key_epoch)
    }
}
