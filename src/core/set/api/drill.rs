//! Starts drills. The primary decides on all of them, one at a time, so that two never overlap.

use coffer_health::Set;
use coffer_sdk::EngineError;
use coffer_types::Ttl;

use crate::base::keys;
use crate::node::drill::Drill;
use crate::set::Replication;
use crate::set::protocol::{BeginDrill, CallError, DrillRequest, HealthScope, RequestDrill};
use crate::set::record::members;

/// A drill can't be stopped, because its site doesn't respond.
const DURATION_MAX: Ttl = Ttl(15 * 60);
/// Time for the response to reach the operator, and for the row to reach all nodes.
const START_DELAY: Ttl = Ttl(3);

impl Replication {
    /// Starts a drill, or only checks it. A secondary passes the request on to its primary.
    pub(crate) async fn drill(&self, request: DrillRequest) -> Result<Option<Drill>, EngineError> {
        if !(1..=DURATION_MAX.0).contains(&request.seconds) {
            return Err(EngineError::Invalid(format!("the duration of a drill must be between 1s and {}", DURATION_MAX.go_string())));
        }
        let Some(primary) = self.site.role_record()?.primary else { return self.decide_drill(request).await };
        self.peers.call_primary(&primary, RequestDrill(request)).await.map_err(|error| match error {
            CallError::NotSent(reason) => {
                EngineError::Unavailable(format!("the primary can't be reached, so no drill was started: {reason}"))
            }
            CallError::Unknown(reason) => {
                EngineError::Unavailable(format!("the primary has not responded, so a drill may start: {reason}"))
            }
            CallError::Rejected(error) => error,
        })
    }

    pub(in crate::set) async fn decide_drill(&self, request: DrillRequest) -> Result<Option<Drill>, EngineError> {
        let refused =
            |reason: &dyn std::fmt::Display| EngineError::Invalid(format!("no drill of {:?} was started: {reason}", request.site));
        let _drill_guard = self.drill_lock.try_lock().map_err(|_| refused(&"another drill is being started"))?;
        let set = Set { sites: self.serve_health(HealthScope::Set).await?, ..Set::default() };
        if let Some(site) = set.sites.iter().find(|site| site.drill_until_ms.is_some()) {
            return Err(refused(&format_args!("{} is in a drill", site.id)));
        }
        set.may_lose(&request.site).map_err(|refusal| refused(&refusal))?;
        let (own_id, member) = {
            let mut txn = self.site.begin()?;
            (self.site.own_id(&mut txn)?, members(&mut txn, self.log)?.remove(&request.site))
        };
        if set.primary().is_none_or(|primary| primary.id != own_id) {
            return Err(refused(&"this site is not the primary"));
        }
        if request.site == own_id {
            return self.begin_drill(&request).await;
        }
        let member = member.ok_or_else(|| refused(&"it is a DR secondary, which serves no clients"))?;
        let drill = self.peers.call(&member.site, BeginDrill(request.clone())).await;
        drill.map_err(|error| EngineError::Unavailable(format!("{:?} has not confirmed the drill: {}", request.site, error.reason())))
    }

    pub(in crate::set) async fn begin_drill(&self, request: &DrillRequest) -> Result<Option<Drill>, EngineError> {
        if request.is_dry_run {
            return Ok(None);
        }
        let start = self.ctx.now().plus(START_DELAY);
        let drill = Drill { start_ms: start.0, end_ms: start.plus(Ttl(request.seconds).min(DURATION_MAX)).0 };
        let write = self.ctx.write(|txn| {
            txn.put_json(keys::drill(), &drill);
            Ok(())
        });
        write.await?;
        tracing::warn!(start = start.rfc3339(), seconds = request.seconds, "a drill of this site is scheduled");
        Ok(Some(drill))
    }
}
