//! Clock jumps: changes the wall clocks of nodes. Timers are not affected.

use crate::core::Value;

use super::context::{Context, Installed, change_preload};
use super::target::Target;

/// Changes the clocks of these nodes by a number of seconds. They are corrected at the end.
///
/// # Errors
/// If the run has no preloaded library.
pub fn jump(context: &Context, cluster: &str, target: Target, seconds: i64, dice: u64) -> Result<Installed, String> {
    let nodes = target.nodes(context.cluster(cluster)?, dice);
    // The checker of leases needs to know the error of the clock.
    context.note("lease", "clock", Value::Int(seconds));
    change_preload(&nodes, |preload| preload.shift_wall_clock(seconds), |preload| preload.shift_wall_clock(0))
}
