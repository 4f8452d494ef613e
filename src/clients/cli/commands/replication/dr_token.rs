//! `replication dr-token`: creates the batch token that promotes a DR secondary after a disaster.

use serde_json::{Value, json};

use crate::call::ApiCall;
use crate::failure::{Failure, Outcome};
use crate::invocation::Invocation;

const POLICY_NAME: &str = "coffer-dr-token";
const POLICY: &str = r#"path "sys/replication/dr/secondary/*" { capabilities = ["read", "update"] }
path "sys/replication/dr/switchover" { capabilities = ["update"] }
path "sys/replication/topology" { capabilities = ["read"] }
path "sys/storage/raft/*" { capabilities = ["read", "update"] }
"#;
const TUNE: &str = "sys/auth/token/tune";
const TTL_SECS_DEFAULT: u64 = 365 * 24 * 3600;

pub(super) fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let client = run.client()?;
    if client.explains() || client.connection().namespace.is_some() {
        return Err(Failure::local("a DR token takes several requests in the root namespace: omit -namespace and -output-…"));
    }
    let ttl = run.parsed.time("ttl").map(|ttl| ttl.0).filter(|seconds| *seconds > 0).unwrap_or(TTL_SECS_DEFAULT);
    let send = |call| client.data(call).map_err(|error| error.during("Error creating the DR token"));
    let seconds = |value: &Value| value.as_u64().ok_or_else(|| Failure::remote("the server has not reported the maximum TTL of tokens"));
    let effective = seconds(&send(ApiCall::get(TUNE))?["max_lease_ttl"])?;
    // Zero if the mount follows the server's configuration.
    let configured = seconds(&send(ApiCall::get("sys/auth/token"))?["config"]["max_lease_ttl"])?;
    send(ApiCall::put(format!("sys/policies/acl/{POLICY_NAME}"), json!({ "policy": POLICY })))?;

    let body = json!({ "type": "batch", "no_parent": true, "policies": [POLICY_NAME], "ttl": format!("{ttl}s") });
    let create = || client.envelope(&ApiCall::put("auth/token/create", body)).map_err(|error| error.during("Error creating the DR token"));
    let created = if ttl <= effective {
        create()
    } else {
        let tune = |limit: &str| send(ApiCall::put(TUNE, json!({ "max_lease_ttl": limit })));
        let former = if configured == 0 { "system".to_owned() } else { format!("{configured}s") };
        // A failed request may have raised the limit too.
        let created = tune(&format!("{ttl}s")).and_then(|_| create());
        if let Err(failure) = tune(&former) {
            let remedy = format!("The maximum TTL of tokens may still be raised: {} auth tune -max-lease-ttl={former} token/", run.program);
            return Err(Failure::remote(format!("{}\n\n{remedy}", failure.text)));
        }
        created
    };
    run.show_one_time_secret(&created?.unwrap_or_default())
}
