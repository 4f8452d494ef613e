//! Leadership: fast elections, the leader lease, the read index, and the choice of a faster leader.

pub(crate) mod fast_election;
pub(crate) mod latency;
pub(crate) mod lease;
pub(crate) mod quorum;
pub(crate) mod quorum_rounds;
pub(crate) mod read_index;
