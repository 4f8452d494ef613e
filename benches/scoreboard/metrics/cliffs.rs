//! Metric 31: processor time of one operation in an installation of some size, and in one of ten times that size.

use anyhow::Context;
use serde_json::{Value, json};

use super::operator::{Operator, concurrently, operator};
use crate::cluster::vault::MOUNT;
use crate::cluster::{Cluster, System, coffer};
use crate::counters::Counters;
use crate::metric::Metric;
use crate::result::{CaseRun, Measurement, MetricResult, TableRow};
use crate::rounds::{Rounds, slowly};
use crate::stage::BenchContext;

pub(super) const SMALL: &str = "cpu us at a tenth of the size";
pub(super) const LARGE: &str = "cpu us";

impl Operator {
    fn write_policy(&self, name: &str, paths: impl IntoIterator<Item = String>) -> anyhow::Result<Value> {
        let rules: Vec<String> = paths.into_iter().map(|path| format!("path {path:?} {{ capabilities = [\"read\"] }}")).collect();
        self.call("POST", &format!("sys/policies/acl/{name}"), json!({"policy": rules.join("\n")}))
    }

    fn read_as(&self, login: &Value) -> anyhow::Result<Value> {
        self.0.must("GET", &secret(), login["auth"]["client_token"].as_str().context("no token")?, &Value::Null)
    }
}

pub(super) struct Dimension {
    pub name: &'static str,
    pub size: usize,
    pub operations: usize,
    /// Creates the object with this number.
    pub grow: fn(&Operator, usize) -> anyhow::Result<Value>,
    /// Runs the operation with the results of `grow` in any order, and a unique number.
    pub operate: fn(&Operator, &[Value], usize) -> anyhow::Result<Value>,
}

fn secret() -> String {
    format!("{MOUNT}/data/a")
}

pub(super) fn enable_mount(operator: &Operator, number: usize) -> anyhow::Result<Value> {
    operator.call("POST", &format!("sys/mounts/m{number}"), json!({"type": "kv"}))
}

/// Returns no response, because a million of them would fill the memory.
pub(super) fn create_entity(operator: &Operator, _: usize) -> anyhow::Result<Value> {
    operator.call("POST", "identity/entity", json!({})).map(|_| Value::Null)
}

pub(super) fn create_token(operator: &Operator, _: usize) -> anyhow::Result<Value> {
    operator.call("POST", "auth/token/create", json!({"policies": ["default"], "ttl": "24h"})).map(|_| Value::Null)
}

/// A token role with an alias creates the entity as an auth method does, and needs no user.
pub(super) fn log_in_first(operator: &Operator, number: usize) -> anyhow::Result<Value> {
    let request = json!({"policies": ["default"], "entity_alias": format!("user{number}")});
    operator.call("POST", "auth/token/create/people", request).map(|_| Value::Null)
}

fn write_quota(operator: &Operator, number: usize) -> anyhow::Result<Value> {
    operator.call("POST", &format!("sys/quotas/lease-count/q{number}"), json!({"path": format!("m{number}"), "max_leases": 10}))
}

const DIMENSIONS: &[Dimension] = &[
    Dimension {
        name: "read, applications with a policy each",
        size: 10_000,
        operations: 10_000,
        grow: |operator, number| {
            let name = format!("app{number}");
            operator.write_policy(&name, [format!("{name}/*"), secret()])?;
            operator.call("POST", "auth/token/create", json!({"policies": [name, "shared"]}))
        },
        operate: |operator, logins, number| operator.read_as(&logins[number % logins.len()]),
    },
    Dimension {
        name: "read, entities with a templated rule",
        size: 10_000,
        operations: 10_000,
        grow: |operator, number| {
            operator.call(
                "POST",
                "auth/token/create/people",
                json!({"policies": ["shared", "own"], "entity_alias": format!("user{number}")}),
            )
        },
        operate: |operator, logins, number| operator.read_as(&logins[number % logins.len()]),
    },
    Dimension {
        name: "enable a mount, mounts",
        size: 5000,
        operations: 200,
        grow: enable_mount,
        operate: |operator, _, number| enable_mount(operator, number),
    },
    Dimension {
        name: "write a quota, quotas",
        size: 3000,
        operations: 5000,
        grow: |operator, number| enable_mount(operator, number).and_then(|_| write_quota(operator, number)),
        operate: |operator, _, number| write_quota(operator, number % 30),
    },
    Dimension {
        name: "read the newest, versions of a secret",
        size: 1000,
        operations: 20_000,
        grow: |operator, number| operator.call("POST", &secret(), json!({"data": {"v": number}})),
        operate: |operator, _, _| operator.call("GET", &secret(), Value::Null),
    },
    Dimension {
        name: "list a page of 100, entities",
        size: 10_000,
        operations: 2000,
        grow: create_entity,
        operate: |operator, _, _| operator.call("LIST", "identity/entity/id?limit=100&after=8", Value::Null),
    },
    Dimension {
        name: "first login, entities",
        size: 50_000,
        operations: 1000,
        grow: log_in_first,
        operate: |operator, _, number| log_in_first(operator, number),
    },
    Dimension {
        name: "read in a namespace, namespaces",
        size: 2000,
        operations: 20_000,
        grow: |operator, number| {
            operator.call("POST", &format!("sys/namespaces/n{number}"), json!({}))?;
            operator.call("POST", &format!("n{number}/sys/mounts/m"), json!({"type": "kv"}))?;
            operator.call("POST", &format!("n{number}/m/a"), json!({"v": 0}))
        },
        operate: |operator, namespaces, number| operator.call("GET", &format!("n{}/m/a", number % namespaces.len()), Value::Null),
    },
    Dimension {
        name: "list a page of 100, token accessors",
        size: 10_000,
        operations: 2000,
        grow: create_token,
        operate: |operator, _, _| operator.call("LIST", "auth/token/accessors?limit=100", Value::Null),
    },
    Dimension {
        name: "read after an unrelated write of a policy, policies of the token",
        size: 1000,
        operations: 3000,
        grow: |operator, number| {
            operator.write_policy(&format!("p{number}"), [secret(), format!("p{number}/*")])?;
            operator.call("POST", "auth/token/create", json!({"policies": Vec::from_iter((0..=number).map(|number| format!("p{number}")))}))
        },
        operate: |operator, logins, number| {
            // Reading with all tokens would square the size: ten times the tokens, with ten times the policies each.
            let largest = logins.iter().max_by_key(|login| login["auth"]["policies"].as_array().map(Vec::len));
            operator.write_policy("unrelated", [format!("{number}/*")])?;
            operator.read_as(largest.context("no token")?)
        },
    },
];

pub struct Cliffs;

impl Metric for Cliffs {
    fn number(&self) -> u8 {
        31
    }
    fn name(&self) -> &'static str {
        "cliffs"
    }
    fn title(&self) -> &'static str {
        "Processor time of one operation at ten times the size"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        compare_sizes(stage, DIMENSIONS)
    }
}

/// Returns a tenth of `count` with `--quick`.
pub(super) fn scaled(stage: &BenchContext, count: usize) -> usize {
    if stage.settings.quick { count / 10 } else { count }
}

pub(super) fn compare_sizes(stage: &BenchContext, dimensions: &[Dimension]) -> anyhow::Result<MetricResult> {
    let scale = |full: &Dimension| Dimension { size: scaled(stage, full.size), operations: scaled(stage, full.operations), ..*full };
    let dimensions: Vec<Dimension> = dimensions.iter().map(scale).collect();
    let rounds = slowly(stage, &[System::Coffer], |_| dimensions.iter().map(|dimension| measure(stage, dimension)).collect())?;
    let lines = dimensions.iter().map(|dimension| factor_row(&rounds, dimension.name, dimension.size)).collect();
    Ok(MetricResult { lines, ..rounds.measured() })
}

pub(super) fn factor_row(rounds: &Rounds, name: &str, size: usize) -> TableRow {
    let [small, large] = [SMALL, LARGE].map(|value| rounds.reading(System::Coffer, name, value).value());
    let factor = Measurement::from(large.zip(small).map(|(large, small)| large / small));
    TableRow::new(format!("{name}: {size}"), "times the processor time at a tenth", false, factor).bar("gate", 1.5)
}

fn measure(stage: &BenchContext, dimension: &Dimension) -> anyhow::Result<CaseRun> {
    stage.show_progress(dimension.name);
    let cluster = coffer::start(&stage.single_node("cliffs"))?;
    prepare(&operator(&cluster)?)?;
    let mut objects = Vec::new();
    let mut numbers = dimension.size..dimension.size;
    let mut costs = Vec::new();
    for (name, size) in [(SMALL, dimension.size / 10), (LARGE, dimension.size)] {
        objects.extend(concurrently(&cluster, objects.len()..size, dimension.grow)?);
        let mut run_pass = || {
            numbers = numbers.end..numbers.end + dimension.operations;
            concurrently(&cluster, numbers.clone(), |operator, number| (dimension.operate)(operator, &objects, number))
        };
        // Fills the caches.
        run_pass()?;
        let before = Counters::of(&cluster.pids(), None);
        run_pass()?;
        costs.push((name, Counters::of(&cluster.pids(), None).since(&before).cpu_us / dimension.operations as f64));
    }
    Ok(CaseRun::of_coffer(dimension.name, costs))
}

fn prepare(operator: &Operator) -> anyhow::Result<()> {
    operator.write_policy("shared", (0..200).map(|number| format!("team{number}/*")))?;
    operator.write_policy("own", [secret(), format!("{MOUNT}/data/{{{{identity.entity.id}}}}/*")])?;
    operator.call("POST", "auth/token/roles/people", json!({"allowed_entity_aliases": "*"}))?;
    operator.call("POST", &format!("{MOUNT}/config"), json!({"max_versions": 24_000}))?;
    operator.call("POST", &secret(), json!({"data": {"v": 0}})).map(drop)
}
