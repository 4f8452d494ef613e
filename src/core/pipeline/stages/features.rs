//! Request fields that a node of an earlier release would ignore or misread. They are refused until all nodes are upgraded.

use crate::api::deletion_protection;
use crate::pipeline::prepare::{AuthorizedRequest, TargetHandler};
use coffer_sdk::toolkit::Schedule;
use coffer_types::Feature;

const SCHEDULE: &str = "rotation_schedule";

/// Returns the feature that all nodes and secondaries need for this request.
pub fn required_feature(request: &AuthorizedRequest<'_>) -> Option<Feature> {
    if !request.operation.is_write() {
        return None;
    }
    let data = &request.ctx.request.data;
    let is_declared = |name: &str| request.target.route.fields.declared().any(|field| field.name == name);
    if matches!(request.target.handler, TargetHandler::System(_)) {
        let protects = is_declared(deletion_protection::FIELD.name) && matches!(deletion_protection::requested(data), Ok(Some(true)));
        return protects.then_some(Feature::DeletionProtection);
    }
    let schedule = data.get(SCHEDULE)?.as_str()?;
    (is_declared(SCHEDULE) && Schedule::is_extended(schedule)).then_some(Feature::ExtendedSchedules)
}
