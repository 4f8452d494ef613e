//! Control groups: a write runs only after its approval, and once.

use std::ops::Range;
use std::sync::Arc;

use futures::future::join_all;
use serde_json::{Value, json};

use crate::clients::{Clients, ResponseOutcome};
use crate::operator::PASSWORD;
use crate::rng::Rng;
use crate::tokens::random_delay;

/// Seeds whose clients request approvals.
pub const SEEDS: Range<u64> = 400_000..500_000;
const UNWRAP: &str = "sys/wrapping/unwrap";
const UNWRAPS: usize = 4;

impl Clients {
    async fn try_post(&self, cluster: usize, path: &str, token: &str, body: &Value, rng: &mut Rng) -> Option<Value> {
        match self.send_and_classify(self.any_host(cluster, rng), "POST", path, token, body).await {
            ResponseOutcome::Done(response) => Some(response),
            _ => None,
        }
    }

    /// Returns the token of a new user, who must approve their own updates of the new secret `name`.
    async fn controlled_user(&self, cluster: usize, name: &str, rng: &mut Rng) -> Option<String> {
        let factor = format!(r#"factor "f" {{ identity {{ group_names = ["{name}"] approvals = 1 }} }}"#);
        let policy = format!(
            r#"path "kv/data/{name}" {{ capabilities = ["update"] control_group = {{ self_auth_allowed = true {factor} }} }}
               path "sys/control-group/authorize" {{ capabilities = ["update"] }}"#
        );
        let root = self.token(cluster);
        let mut post = async |path: &str, body| self.try_post(cluster, &format!("{path}/{name}"), &root, &body, rng).await;
        post("kv/data", json!({ "data": {} })).await?;
        post("sys/policies/acl", json!({ "policy": policy })).await?;
        post("auth/up/users", json!({ "password": PASSWORD, "policies": name })).await?;
        let login = post("auth/up/login", json!({ "password": PASSWORD })).await?;
        post("identity/group/name", json!({ "member_entity_ids": [login["auth"]["entity_id"]] })).await?;
        login["auth"]["client_token"].as_str().map(str::to_owned)
    }

    /// Defers a write, and unwraps it several times, usually after an approval. Requires that the first cluster stays the primary.
    pub async fn race_approved_writes(self: Arc<Self>, cluster: usize, mut rng: Rng) {
        let (name, trust_epoch) = (format!("approved{}", self.unique_value()), self.world.trust_epoch(cluster));
        let Some(token) = self.controlled_user(cluster, &name, &mut rng).await else { return };
        let Some(deferred) = self.try_post(cluster, &format!("kv/data/{name}"), &token, &json!({ "data": {} }), &mut rng).await else {
            return;
        };
        let [accessor, wrapping_token] = ["accessor", "token"].map(|field| json!({ field: deferred["wrap_info"][field] }));
        let is_approved = rng.permille(800);
        if is_approved {
            self.try_post(cluster, "sys/control-group/authorize", &token, &accessor, &mut rng).await;
        }
        let delay_max_ms = *rng.pick(&[0, 3000]);
        let unwrap = async |mut rng: Rng| {
            random_delay(&mut rng, delay_max_ms).await;
            self.try_post(cluster, UNWRAP, &token, &wrapping_token, &mut rng).await
        };
        let acknowledged = join_all([(); UNWRAPS].map(|()| unwrap(Rng::new(rng.number(), "unwrap")))).await.iter().flatten().count();
        let metadata = format!("kv/metadata/{name}");
        let outcome = self.send_and_classify(self.any_host(0, &mut rng), "GET", &metadata, &self.token(0), &Value::Null).await;
        let ResponseOutcome::Done(response) = outcome else { return };
        let updates = response["data"]["versions"].as_object().map_or(0, |versions| versions.len() - 1);
        if !(acknowledged..=usize::from(is_approved)).contains(&updates) && self.world.is_still_trusted(cluster, trust_epoch) {
            self.world.fail(format!("{name} has {updates} updates after {acknowledged} successful unwraps; approved: {is_approved}"));
        }
    }
}
