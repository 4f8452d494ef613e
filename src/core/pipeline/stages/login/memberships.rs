//! Groups that the renewal of a token checks. An auth method records all groups of the user, and refuses a renewal after the user has left
//! one. Only external groups matter for that, and only the core can identify them.

use serde_json::Value;

use super::Logins;
use crate::access::identity::alias_index::find_external_group;
use coffer_sdk::{EngineError, Grant, Mount};

/// Key in a token's internal data.
const MEMBERSHIPS: &str = "memberships";

impl Logins {
    /// Removes the recorded groups that have no alias at `mount`.
    pub(super) fn retain_external_groups(&self, mount: &Mount, grant: &mut Grant) -> Result<(), EngineError> {
        let Some(Value::Array(names)) = grant.internal.get_mut(MEMBERSHIPS) else { return Ok(()) };
        // A transaction of its own: a conflict would run the handler again.
        let mut txn = self.context.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        for name in std::mem::take(names) {
            if find_external_group(&mut txn, &mount.namespace.id, &mount.accessor, name.as_str().unwrap_or_default())?.is_some() {
                names.push(name);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;
    use serde_json::json;

    use super::*;
    use crate::testing::{NoPrimary, TestCore, TestNode};
    use coffer_sdk::Operation::{Read, Update};
    use coffer_sdk::external::{TestConnector, web};

    #[tokio::test]
    async fn a_renewal_fails_only_after_the_user_has_left_an_external_group() {
        let (connector, teams) = (Arc::new(TestConnector::default()), Arc::new(Mutex::new(vec!["Ops", "chess"])));
        let current = teams.clone();
        web::serve(&connector, "github.example", 80, move |request| {
            let organization = json!({ "id": 7, "login": "acme" });
            let team = |name| json!({ "name": name, "slug": name, "organization": organization });
            match request.path.split('?').next().unwrap() {
                "/user" => (200, json!({ "id": 1, "login": "ann" })),
                "/user/orgs" => (200, json!([organization])),
                "/user/teams" => (200, current.lock().iter().copied().map(team).collect()),
                _ => (200, organization),
            }
        });
        let test = TestCore::on(TestNode::connected(connector), coffer_auth::ALL, Arc::new(NoPrimary)).await;
        test.call(Update, "sys/auth/github", json!({ "type": "github" })).await.unwrap();
        test.call(Update, "auth/github/config", json!({ "organization": "acme", "base_url": "http://github.example" })).await.unwrap();
        let accessor = test.data(Read, "sys/auth/github", Value::Null).await["accessor"].clone();
        test.call(Update, "identity/group-alias", json!({ "name": "ops", "mount_accessor": accessor })).await.unwrap();
        let token = test.call(Update, "auth/github/login", json!({ "token": "t" })).await.unwrap().auth.unwrap().client_token;
        let renew = async || test.call_as(&token, Update, "auth/token/renew-self", json!({})).await;

        *teams.lock() = vec!["Ops"];
        renew().await.unwrap();
        *teams.lock() = vec!["chess"];
        assert!(renew().await.unwrap_err().to_string().contains("has left the group \"Ops\""));
    }
}
