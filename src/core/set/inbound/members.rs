//! Handles the calls of other members.

use futures::future::try_join;

use crate::set::Replication;
use crate::set::peers::RESPONSE_TIME;
use crate::set::protocol::{FenceError, MemberRequest, MemberResponse, SiteState};
use coffer_sdk::EngineError;
use coffer_types::Feature;

const UNKNOWN_FEATURE: &str = "the active node runs an earlier version without support for this: upgrade the node first";

impl Replication {
    /// Handles the state of another member, and returns this cluster's. Must run on the active node.
    ///
    /// # Errors
    /// `Refused` if the caller is no member; `Unreachable` if its state could not be stored.
    pub async fn handle_discovery(&self, id: &str, fingerprint: &str, theirs: SiteState) -> Result<SiteState, FenceError> {
        let exchange = async {
            if !self.site.is_in_service() || !self.peers.is_member(&mut self.site.begin()?, id, fingerprint)? {
                return Ok(None);
            }
            self.controller.observe_request(&theirs).await?;
            let candidacy_response = match &theirs.candidacy {
                Some(candidacy) => Some(self.peers.handle_candidacy(id, candidacy).await?),
                None => None,
            };
            let response = match theirs.request.clone() {
                Some(request) if self.site.belongs_to(&theirs.set) => Some(Box::new(self.handle_request(id, *request).await)),
                _ => None,
            };
            Ok(Some(SiteState { candidacy_response, response, ..self.site.site_state()? }))
        };
        let ours: Result<_, EngineError> = exchange.await;
        ours.map_err(|error| FenceError::Unreachable(error.to_string()))?
            .ok_or_else(|| FenceError::Refused("this cluster is not a member of that replication set".to_owned()))
    }

    async fn handle_request(&self, sender: &str, request: MemberRequest) -> MemberResponse {
        let response = match request {
            MemberRequest::Status => self.own_status().map(MemberResponse::Status),
            MemberRequest::Health(scope) => self.serve_health(scope).await.map(MemberResponse::Health),
            MemberRequest::Drill(request) => Box::pin(self.decide_drill(request)).await.map(MemberResponse::Drill),
            MemberRequest::BeginDrill(request) => self.begin_drill(&request).await.map(MemberResponse::Drill),
            MemberRequest::Switchover(request) => {
                tracing::info!(member = sender, ?request, "a member requests a switchover");
                self.controller.switch_to(request).await.map(MemberResponse::Switchover)
            }
            MemberRequest::Tip { fence } => self.controller.handle_tip_request(fence).await.map(MemberResponse::Tip),
            MemberRequest::Clusters => self.supervisor.own_clusters().map(MemberResponse::Clusters),
            MemberRequest::CheckPlugins(files) => Ok(MemberResponse::Plugins(self.check_nodes(&files).await)),
            MemberRequest::CheckAddrs(site) => Box::pin(self.peers.check_addrs(sender, &site)).await.map(|()| MemberResponse::Accepted),
            MemberRequest::CheckFeature(name) => match Feature::named(&name) {
                Some(feature) => self.check_feature(feature).await,
                None => Err(EngineError::Unavailable(UNKNOWN_FEATURE.to_owned())),
            },
            MemberRequest::RootKey => self.serve_root_key().map(MemberResponse::RootKey),
            MemberRequest::IssueCertificate => self.peers.issue_next_certificate().await.map(MemberResponse::Certificate),
            MemberRequest::UseCertificate(fingerprint) => {
                self.peers.use_next_certificate(&fingerprint).await.map(|()| MemberResponse::Accepted)
            }
            MemberRequest::CheckSupport => self.check_feature(Feature::ReplicationConfig).await,
            MemberRequest::CheckPortable => self.check_feature(Feature::Portable).await,
            MemberRequest::CheckHistory => self.check_feature(Feature::History).await,
            // Boxed: the compiler limits the depth of nested futures.
            MemberRequest::CheckNotReplaced => self.supervisor.dr.check_not_replaced().await.map(|()| MemberResponse::Accepted),
            MemberRequest::Handoff(handoff) => {
                Box::pin(self.controller.accept_handoff(sender, &handoff)).await.map(|()| MemberResponse::Accepted)
            }
        };
        response.unwrap_or_else(|error| match error {
            EngineError::Invalid(reason) => MemberResponse::Invalid(reason),
            error => MemberResponse::Unavailable(error.to_string()),
        })
    }

    async fn check_feature(&self, feature: Feature) -> Result<MemberResponse, EngineError> {
        // A silent node must not hold the response until the primary has given up.
        let own_nodes = self.ctx.require_for_primary(feature, RESPONSE_TIME * 2 / 3);
        let dr_secondaries = async {
            match self.dr() {
                Some(dr) => dr.peers.require_feature(feature).await,
                None => Ok(()),
            }
        };
        try_join(own_nodes, dr_secondaries).await?;
        if feature == Feature::RootKeyEpochs {
            self.activation.seal.check_auto_seal().await.map_err(|error| EngineError::Unavailable(error.to_string()))?;
        }
        Ok(MemberResponse::Accepted)
    }
}
