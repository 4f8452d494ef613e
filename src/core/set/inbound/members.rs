//! Handles the calls of other members.

use futures::future::try_join;

use crate::base::NodeCheck;
use crate::set::Replication;
use crate::set::peers::RESPONSE_TIME;
use crate::set::protocol::{CallError, MemberRequest, MemberResponse, SiteState};
use coffer_sdk::EngineError;
use coffer_types::release;

impl Replication {
    /// Handles the state of another member, and returns this cluster's. Must run on the active node.
    ///
    /// # Errors
    /// `Rejected` if the caller is no member; `NotSent` if its state could not be stored.
    pub async fn handle_discovery(&self, id: &str, fingerprint: &str, theirs: SiteState) -> Result<SiteState, CallError> {
        let not_run = |error: EngineError| CallError::NotSent(error.to_string());
        let is_member = self.site.begin().and_then(|mut txn| self.peers.is_member(&mut txn, id, fingerprint));
        if !self.site.is_in_service() || !is_member.map_err(not_run)? {
            return Err(CallError::not_admitted("this cluster is not a member of that replication set"));
        }
        self.controller.observe_request(&theirs).await.map_err(not_run)?;
        let candidacy_response = match &theirs.candidacy {
            Some(candidacy) => Some(self.peers.handle_candidacy(id, candidacy).await.map_err(not_run)?),
            None => None,
        };
        let response = match theirs.request {
            Some(request) if self.site.belongs_to(&theirs.set) => Some(Box::new(self.handle_request(id, *request).await)),
            _ => None,
        };
        let ours = self.site.site_state().map_err(|error| CallError::Unknown(error.to_string()))?;
        let follows = self.site.directory().ok().filter(|_| self.site.has_active_primary()).and_then(|directory| directory.primary.clone());
        Ok(SiteState { follows, candidacy_response, response, ..ours })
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
            MemberRequest::FullPacket(_) => Ok(MemberResponse::Accepted),
            MemberRequest::Clusters => self.supervisor.own_clusters().map(MemberResponse::Clusters),
            MemberRequest::CheckPlugins(files) => Ok(MemberResponse::Plugins(self.check_nodes(&files).await)),
            MemberRequest::CheckAddrs(site) => Box::pin(self.peers.check_addrs(sender, &site)).await.map(|()| MemberResponse::Accepted),
            MemberRequest::CheckFeature(name) => self.check_name(&name).await.map(|()| MemberResponse::Accepted),
            MemberRequest::CheckSupport => self.run_node_check(NodeCheck::Responds).await.map(|()| MemberResponse::Accepted),
            MemberRequest::RootKey => self.serve_root_key().map(MemberResponse::RootKey),
            MemberRequest::IssueCertificate => self.peers.issue_next_certificate().await.map(MemberResponse::Certificate),
            MemberRequest::UseCertificate(fingerprint) => {
                self.peers.use_next_certificate(&fingerprint).await.map(|()| MemberResponse::Accepted)
            }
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

    /// Runs the check that a name of a release stands for. Most names need none, because every admitted node has their feature.
    async fn check_name(&self, name: &str) -> Result<(), EngineError> {
        match name {
            release::OWN_NAME => self.run_node_check(NodeCheck::Upgraded).await,
            release::ROOT_KEY_NAME => self.run_node_check(NodeCheck::RootKey).await,
            _ if release::ALL_NODES_NAMES.contains(&name) => self.run_node_check(NodeCheck::Responds).await,
            _ if release::NAMES.contains(&name) => Ok(()),
            _ => Err(EngineError::Unavailable(format!("its active node lacks {name:?}: upgrade it"))),
        }
    }

    async fn run_node_check(&self, check: NodeCheck) -> Result<(), EngineError> {
        let own = async {
            match check {
                // A silent node must not hold the response until the primary has given up.
                NodeCheck::Responds | NodeCheck::Upgraded => self.ctx.require_own_nodes(check, RESPONSE_TIME * 2 / 3).await,
                NodeCheck::RootKey => {
                    self.activation.seal.check_auto_seal().await.map_err(|error| EngineError::Unavailable(error.to_string()))
                }
            }
        };
        let dr_secondaries = async {
            match self.dr() {
                Some(dr) => dr.peers.require_of_secondaries(check).await,
                None => Ok(()),
            }
        };
        try_join(own, dr_secondaries).await.map(drop)
    }
}
