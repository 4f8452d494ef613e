//! The properties of all routes of the core, as one table: a change of any of them shows in `tests/golden/routes.txt`.

use crate::mounts::MountBackend;
use crate::testing::TestCore;
use coffer_sdk::{CatchUp, ReadScope, Route};

const GOLDEN: &str = "../../tests/golden/routes.txt";

fn row(mount: &str, route: &Route) -> String {
    let operations = Vec::from_iter(route.operations.iter().map(|operation| operation.name()));
    let mut columns = vec![format!("{mount}{}", route.pattern), operations.join(","), format!("writes={:?}", route.writes)];
    if route.reads != ReadScope::ActiveNode {
        columns.push(format!("reads={:?}", route.reads));
    }
    if route.catch_up != CatchUp::ForCaller {
        columns.push(format!("catch_up={:?}", route.catch_up));
    }
    columns.extend(route.revocation.map(|target| format!("revokes={target:?}")));
    let flags = [
        ("idempotent", route.is_idempotent),
        ("critical", route.is_critical),
        ("reads_mount_table", route.reads_mount_table),
        ("hides_token", route.hides_token),
        ("streams", route.is_stream),
        ("undoes", route.is_undo),
        ("spans_mounts", route.spans_mounts),
        ("rejects_unknown_fields", route.rejects_unknown_fields),
        ("present_only", route.is_present_only),
    ];
    columns.extend(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| name.to_owned()));
    columns.join(" ") + "\n"
}

#[tokio::test]
async fn routes_have_their_recorded_properties() {
    let test = TestCore::new(&[]).await;
    let mut rows = Vec::new();
    for (mount, backend) in [("auth/token/", MountBackend::Token), ("identity/", MountBackend::Identity), ("sys/", MountBackend::System)] {
        rows.extend(test.core.endpoints.routes(&backend).into_iter().map(|route| row(mount, route)));
    }
    rows.sort();
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(GOLDEN, rows.concat()).unwrap();
    }
    let golden = std::fs::read_to_string(GOLDEN).unwrap();
    let changed = Vec::from_iter(rows.iter().filter(|row| !golden.contains(row.as_str())));
    assert!(golden == rows.concat(), "check these routes, then run this test with UPDATE_GOLDEN=1: {changed:#?}");
}
