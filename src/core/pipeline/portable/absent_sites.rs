//! A revocation is acknowledged once it is stored. Its response names the sites that don't receive it.

use serde_json::{Map, json};

use crate::base::{RequestError, Response, SiteSet as _};
use crate::pipeline::{Pipeline, RequestContext};
use crate::replication::{PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_types::{go_duration, object};

/// Path of the internal message.
pub(in crate::pipeline) const ABSENT_SITES: &str = "sys/internal/portable/absent-sites";

impl Pipeline {
    pub(in crate::pipeline) fn has_revoked_portable_token(&self, ctx: RequestContext<'_>, response: &Response) -> bool {
        response.generation.is_some() && ctx.request.path.as_str().contains("/revoke") && self.is_at(ctx.request, &["auth/token/revoke"])
    }

    pub(in crate::pipeline) async fn warn_of_absent_sites(&self) -> Option<String> {
        let sites: Vec<String> = if self.context.store.role().is_secondary() {
            let message = PrimaryWriteRequest::of_cluster(String::new(), ABSENT_SITES, Map::new());
            let response = tokio::time::timeout(super::CURRENT_AGE_MAX, self.primary.send(message)).await.ok()?.ok()?;
            serde_json::from_value(response.data?.remove("sites")?).ok()?
        } else {
            self.absent_sites()
        };
        let limit = go_duration(self.gate.policy().config.portable.max_staleness());
        (!sites.is_empty())
            .then(|| format!("These sites are not connected, and may accept the token for up to {limit}: {}.", sites.join(", ")))
    }

    pub(in crate::pipeline) fn absent_sites_for_secondary(&self) -> Option<PrimaryWriteResponse> {
        self.respond_to_secondary(Ok::<_, RequestError>(Some(object(json!({ "sites": self.absent_sites() })))))
    }

    fn absent_sites(&self) -> Vec<String> {
        self.replication.site.activated_secondaries().into_iter().filter(|id| !self.is_streaming(id)).collect()
    }
}
