//! Serves secondaries on the cluster port. `Core` serves the forwarded writes of performance secondaries.

use async_trait::async_trait;

use crate::set::Replication;
use crate::set::protocol::{
    BootstrapPackage, CallError, HistoryResponse, PrimaryWriteRequest, PrimaryWriteResponse, PromotionAck, PromotionNotice,
    SecondaryService, SiteState,
};
use coffer_types::WalIndex;
use coffer_types::release::Release;

#[async_trait]
impl SecondaryService for Replication {
    fn admits(&self, secondary_id: &str, certificate: &str) -> Result<(), &'static str> {
        self.site.admits(secondary_id, certificate)
    }
    async fn note_use(&self, secondary_id: &str) -> Result<(), String> {
        self.activation.note_use(secondary_id).await.map_err(|error| error.to_string())
    }
    /// A DR secondary has no clients: it only hands over diverged writes.
    async fn serve_call(&self, _: &str, call: PrimaryWriteRequest) -> Option<PrimaryWriteResponse> {
        Some(self.divergence.serve_dr_hand_over(call).await)
    }
    async fn bootstrap(&self, secondary_id: &str, release: Release) -> Result<BootstrapPackage, String> {
        self.ctx.raft.read_barrier().await.map_err(|error| error.to_string())?;
        // The secondary deletes its data once it has the package.
        self.ctx.admit_release("the secondary", release).map_err(|error| error.to_string())?;
        self.activation.note_use(secondary_id).await.map_err(|error| error.to_string())?;
        self.activation.bootstrap(secondary_id)
    }
    fn is_in_service(&self) -> bool {
        self.site.is_in_service()
    }
    fn is_secondary(&self) -> bool {
        self.site.role().is_secondary()
    }
    fn outer_addrs(&self) -> Option<Vec<String>> {
        self.site.outer_addrs()
    }

    fn configured_cluster_addrs(&self) -> Option<Vec<String>> {
        self.site.configured_cluster_addrs()
    }
    async fn fence(&self, secondary_id: &str, certificate: &str, notice: PromotionNotice) -> Result<PromotionAck, CallError> {
        self.controller.handle_promotion_notice(secondary_id, certificate, notice).await
    }
    fn knows_certificate(&self, id: &str, certificate: &str) -> bool {
        self.peers.knows_certificate(id, certificate)
    }
    async fn discover(&self, id: &str, certificate: &str, state: SiteState) -> Result<SiteState, CallError> {
        self.handle_discovery(id, certificate, state).await
    }
    fn history(&self, wals: &[WalIndex]) -> Result<HistoryResponse, String> {
        self.reconciler.history(wals).map_err(|error| error.to_string())
    }
}
