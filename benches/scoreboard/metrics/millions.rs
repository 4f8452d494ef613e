//! Metric 36: as `cliffs`, at sizes that take minutes to reach.

use super::cliffs::{Dimension, compare_sizes, create_entity, create_token};
use crate::metric::Metric;
use crate::result::MetricResult;
use crate::stage::BenchContext;

const DIMENSIONS: &[Dimension] = &[
    Dimension {
        name: "create an entity, entities",
        size: 1_000_000,
        operations: 10_000,
        grow: create_entity,
        operate: |operator, _, number| create_entity(operator, number),
    },
    Dimension {
        name: "create a token, leases",
        size: 1_000_000,
        operations: 10_000,
        grow: create_token,
        operate: |operator, _, number| create_token(operator, number),
    },
];

pub struct Millions;

impl Metric for Millions {
    fn number(&self) -> u8 {
        36
    }
    fn name(&self) -> &'static str {
        "millions"
    }
    fn title(&self) -> &'static str {
        "A million entities, and a million leases"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        compare_sizes(stage, DIMENSIONS)
    }
}
