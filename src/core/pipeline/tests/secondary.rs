//! Requests between a secondary and its primary.

use super::*;
use crate::access::lease::TaskOwner;
use crate::pipeline::remote::{CommitOutcome, Commits, PrimaryCall as _, ReceivedCall, SharedRow, SharedWrites};
use coffer_rules::Delegation;
use coffer_state_machine::{ApplyOutcome, Command, PrimaryState};
use coffer_types::NamespaceId;

/// A secondary's active node.
async fn following() -> TestCore {
    let test = mounted().await;
    test.take_role(secondary()).await;
    test
}

#[tokio::test]
async fn each_outage_of_the_primary_has_its_own_duration() {
    let test = following().await;
    let here = test.core.context().store.positions().performance;
    let back = async {
        while test.core.pipeline.stages.primary.circuit_breaker.lost_since().is_none() {
            tokio::task::yield_now().await;
        }
        *test.upstream.primary.lock() = Some(PrimaryWriteResponse { status: 204, position: here, ..PrimaryWriteResponse::default() });
    };
    let (told, ()) = tokio::join!(retry_while_restarting(&test, "num/n/a"), back);
    told.unwrap();
    assert!(test.core.pipeline.stages.primary.circuit_breaker.lost_since().is_none());
}

/// The clusters switch roles: this cluster runs the request that waited for a primary.
#[tokio::test]
async fn a_waiting_write_runs_here_after_a_promotion() {
    let test = following().await;
    let promoted = async {
        while test.core.pipeline.stages.primary.circuit_breaker.lost_since().is_none() {
            tokio::task::yield_now().await;
        }
        test.take_role(ReplicationRole::Primary { set: SetId::new("s"), generation: Generation(2), state: PrimaryState::Active }).await;
    };
    let both = async { tokio::join!(retry_while_restarting(&test, "num/add/a"), promoted) };
    let (told, ()) = tokio::time::timeout(std::time::Duration::from_secs(3), both).await.expect("it goes on at once");
    assert_eq!(told.unwrap().data.unwrap()["number"], 1);
}

/// During a demotion, the last records are sent to the other clusters before the role changes.
#[tokio::test]
async fn a_write_during_a_demotion_goes_to_the_next_primary() {
    let test = mounted().await;
    let here = test.core.context().store.positions().performance;
    *test.upstream.primary.lock() = Some(PrimaryWriteResponse { status: 204, position: here, ..PrimaryWriteResponse::default() });
    test.take_role(ReplicationRole::Primary { set: SetId::new("s"), generation: Generation(1), state: PrimaryState::Demoting }).await;
    let written = retry_while_restarting(&test, "num/n/a");
    let (told, ()) = tokio::join!(written, async {
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        test.take_role(secondary()).await;
    });
    told.unwrap();
    assert_eq!(test.upstream.requests.lock().len(), 1);

    // A replaced primary rejects the write immediately.
    test.take_role(ReplicationRole::Primary {
        set: SetId::new("s"),
        generation: Generation(2),
        state: PrimaryState::Fenced(Generation(3)),
    })
    .await;
    refused(retry_while_restarting(&test, "num/n/a").await, "generation 3 took over");
}

#[tokio::test]
async fn a_demoted_cluster_runs_no_external_task_of_shared_data() {
    let test = mounted().await;
    let (leases, mounted) =
        (&test.core.pipeline.stages.leases, test.core.mounts().router().unwrap().at(&NamespaceId::ROOT, "num/").cloned());
    let (mount, context) = (&mounted.unwrap().mount, test.core.context());
    let mut ids = Vec::new();
    for owner in [TaskOwner::Primary, TaskOwner::Cluster] {
        let task = ExternalTask(coffer_types::object(json!({ "name": if owner == TaskOwner::Primary { "x" } else { "seen/x" } })));
        ids.push(
            context.write(|txn| Ok(leases.add_task(txn, mount, owner, task.clone(), Default::default(), context.now()))).await.unwrap(),
        );
    }
    test.take_role(secondary()).await;
    assert!(leases.run_task(&ids[0]).await.unwrap_err().to_string().contains("no longer the primary"));
    assert_eq!(leases.run_task(&ids[1]).await.unwrap()["secret"], "made outside");
    test.take_role(ReplicationRole::Primary { set: SetId::new("s"), generation: Generation(2), state: PrimaryState::Active }).await;
    leases.run_task(&ids[0]).await.unwrap();
    assert_eq!(test.data(Operation::Read, "num/n/x", Value::Null).await, json!({ "number": 1 }));
}

#[tokio::test]
async fn a_record_of_a_filtered_secondary_leaves_engines_open() {
    let test = following().await;
    let opened = || test.core.mounts().router().unwrap().at(&NamespaceId::ROOT, "num/").unwrap().clone();
    // A filtered secondary applies each record like this.
    let apply = || {
        let done = Some(test.core.context().store.positions().performance);
        let repair = Command::Repair { ops: Vec::new(), done, at: Timestamp(0), set: SetId::new("s"), generation: Generation(1) };
        assert!(matches!(test.node.raft.apply(&repair), ApplyOutcome::Committed(_)));
        opened()
    };
    assert!(std::sync::Arc::ptr_eq(&apply(), &apply()));
}

#[tokio::test]
async fn a_forwarded_reload_includes_the_local_mounts_of_the_secondary() {
    let test = following().await;
    test.call(Operation::Update, "sys/mounts/own", json!({ "type": "numbers", "local": true })).await.unwrap();
    let position = test.core.context().store.positions().performance;
    *test.upstream.primary.lock() = Some(PrimaryWriteResponse { status: 202, position, ..PrimaryWriteResponse::default() });
    let opened = || test.core.mounts().router().unwrap().at(&NamespaceId::ROOT, "own/").unwrap().clone();
    let before = opened();
    test.call(Operation::Update, "sys/plugins/reload/backend", json!({ "plugin": "numbers", "scope": "global" })).await.unwrap();
    assert_eq!(test.upstream.requests.lock().len(), 1);
    assert!(!std::sync::Arc::ptr_eq(&before, &opened()));
}

#[tokio::test]
async fn a_secondary_that_cannot_confirm_its_write_asks_the_primary_or_fails() {
    let test = following().await;
    let here = test.core.context().store.positions().performance;
    let own_copy = Delegation { generation: 1, wal: here.wal.0, history: here.history.0, ..Delegation::default() };
    let write = async |delegation: &Delegation, status| {
        let response =
            PrimaryWriteResponse { status, position: here, delegation: Some(delegation.clone()), ..PrimaryWriteResponse::default() };
        *test.upstream.primary.lock() = Some(response);
        let result = retry_while_restarting(&test, "num/n/a").await;
        let sent = std::mem::take(&mut *test.upstream.requests.lock());
        assert!(sent[0].offer.confirms);
        (result, Vec::from_iter(sent.into_iter().skip(1).map(|call| call.path)))
    };
    let (result, calls) = write(&own_copy, 204).await;
    assert!(result.is_ok() && calls.is_empty(), "{result:?} {calls:?}");

    let missing = Delegation { wal: here.wal.0 + 1, ..own_copy.clone() };
    let diverged = Delegation { history: [9; 32], ..own_copy.clone() };
    let fenced = Delegation { generation: 0, ..own_copy.clone() };
    for delegation in [missing, diverged, fenced] {
        let (result, calls) = write(&delegation, 204).await;
        assert!(result.is_ok() && calls == ["sys/internal/replication/confirm"], "{result:?} {calls:?}");
        // The call has this status too.
        refused(write(&delegation, 404).await.0, "the outcome of the request is not known");
    }
}

#[tokio::test]
async fn only_an_idempotent_call_is_repeated_after_a_lost_response() {
    let test = following().await;
    let data = Some(coffer_types::object(json!({ "sites": ["eu"], "entity_id": "e" })));
    *test.upstream.primary.lock() = Some(PrimaryWriteResponse { status: 200, data, ..PrimaryWriteResponse::default() });
    test.upstream.loses_response.store(true, Ordering::Relaxed);
    assert_eq!(test.core.pipeline.stages.primary.missing_sites(None).await.unwrap().late, ["eu"]);

    test.upstream.loses_response.store(true, Ordering::Relaxed);
    let admitted = test.core.pipeline.stages.primary.call(&crate::access::identity::Login::default()).await;
    assert!(matches!(admitted, Err(crate::set::CallError::Unknown(_))));
    assert_eq!(test.upstream.requests.lock().len(), 3);
}

#[tokio::test]
async fn a_secondary_sends_shared_writes_to_its_primary() {
    let test = following().await;
    let here = test.core.context().store.positions().performance;
    *test.upstream.primary.lock() = Some(PrimaryWriteResponse { status: 204, position: here, ..PrimaryWriteResponse::default() });

    for path in ["num/n/a", "num/either"] {
        retry_while_restarting(&test, path).await.unwrap();
    }
    let asked: Vec<String> = test.upstream.requests.lock().iter().map(|call| call.path.clone()).collect();
    assert_eq!(asked, ["num/n/a", "num/either"]);

    test.call(Operation::Update, "num/seen", Value::Null).await.unwrap();
    assert_eq!(test.upstream.requests.lock().len(), 2, "local writes stay");

    // A cluster that was promoted has its own history, with the same WAL index.
    let elsewhere = Position { history: coffer_types::HistoryHash([9; 32]), ..here };
    *test.upstream.primary.lock() = Some(PrimaryWriteResponse { status: 204, position: elsewhere, ..PrimaryWriteResponse::default() });
    let response = test.call(Operation::Update, "num/n/a", Value::Null).await.unwrap();
    assert!(response.warnings[0].contains("may encounter stale reads"), "{:?}", response.warnings);

    let ahead = Position { wal: WalIndex(here.wal.0 + 1), ..here };
    *test.upstream.primary.lock() = Some(PrimaryWriteResponse { status: 204, position: ahead, ..PrimaryWriteResponse::default() });
    let response = test.call(Operation::Update, "num/n/a", Value::Null).await.unwrap();
    assert!(response.warnings[0].contains("may encounter stale reads"), "{:?}", response.warnings);
    assert_eq!(response.written.unwrap().performance, ahead, "the position of the write, not of this cluster");
    // A client that sends the index of this write gets no older data.
    let (name, index) = response.headers.iter().find(|(name, _)| *name == "x-vault-index").unwrap();
    let mut request = test.request(Operation::Read, "num/n/a", Value::Null);
    request.headers.insert((*name).to_owned(), vec![index.clone()]);
    assert!(matches!(test.core.serve(request.clone()).await, Err(RequestError::BehindClient)));
    request.headers.insert((*name).to_owned(), vec!["not an index".to_owned()]);
    refused(test.core.serve(request).await, "invalid state header format");

    *test.upstream.primary.lock() =
        Some(PrimaryWriteResponse { status: 403, errors: vec!["permission denied".to_owned()], ..PrimaryWriteResponse::default() });
    assert!(matches!(test.call(Operation::Update, "num/n/a", Value::Null).await, Err(RequestError::Upstream { status: 403, .. })));
    *test.upstream.primary.lock() = None;
    let before = test.upstream.requests.lock().len();
    refused(test.call(Operation::Update, "num/n/a", Value::Null).await, "cannot write to readonly storage");
    let asked = test.upstream.requests.lock().len();
    assert!(asked > before + 10, "a request without effect is retried for the duration of a failover");
    // The outage is longer than a failover: requests fail immediately until the primary is back.
    for _ in 0..3 {
        refused(test.call(Operation::Update, "num/n/a", Value::Null).await, "the primary has been unreachable for a while");
    }
    assert_eq!(test.upstream.requests.lock().len(), asked, "no request is sent");
    *test.upstream.primary.lock() = Some(PrimaryWriteResponse { status: 204, position: here, ..PrimaryWriteResponse::default() });
    let back = async {
        while test.call(Operation::Update, "num/n/a", Value::Null).await.is_err() {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(20), back).await.unwrap();
    // A rejection by the primary is not retried.
    test.upstream.is_revoked.store(true, Ordering::Relaxed);
    let asked = test.upstream.requests.lock().len();
    refused(test.call(Operation::Update, "num/n/a", Value::Null).await, "cannot write to readonly storage: the primary rejects");
    assert_eq!(test.upstream.requests.lock().len(), asked + 1);
}

#[tokio::test]
async fn a_login_with_shared_writes_runs_on_the_primary_and_returns_a_token_of_the_secondary() {
    let test = mounted().await;
    test.call(Operation::Update, "sys/auth/door", json!({ "type": "door" })).await.unwrap();
    test.take_role(secondary()).await;
    let here = test.core.context().store.positions().performance;
    *test.upstream.primary.lock() = Some(PrimaryWriteResponse { status: 204, position: here, ..PrimaryWriteResponse::default() });
    let token = retry_while_restarting(&test, "auth/door/login").await.unwrap().auth.unwrap().client_token;
    assert_eq!(test.upstream.requests.lock().last().unwrap().path, "auth/door/login");
    let own = test.call_as(&token, Operation::Read, "auth/token/lookup-self", Value::Null).await.unwrap();
    assert_eq!(own.data.unwrap()["display_name"], "guest");

    let request = Request { wrap_ttl: Some(Ttl(60)), ..test.request(Operation::Update, "auth/door/login", Value::Null) };
    assert!(!test.core.serve(request).await.unwrap().wrap_info.unwrap().wrapped_accessor.is_empty(), "its token is wrapped");

    let refusal = PrimaryWriteResponse { status: 400, errors: vec!["no use is left".to_owned()], ..PrimaryWriteResponse::default() };
    *test.upstream.primary.lock() = Some(refusal);
    refused(test.call(Operation::Update, "auth/door/login", Value::Null).await, "no use is left");
}

#[tokio::test]
async fn a_primary_creates_no_token_for_a_login_at_a_secondary() {
    let test = mounted().await;
    test.call(Operation::Update, "sys/auth/door", json!({ "type": "door" })).await.unwrap();
    test.take_role(primary()).await;
    let local_rows = || test.node.store.reader().list(&KeyPrefix::new(Scope::Local, String::new()), None, 1000).unwrap().len();
    let before = local_rows();
    let uuid = test.data(Operation::Read, "sys/auth/door", Value::Null).await["uuid"].as_str().unwrap().to_owned();
    let login = PrimaryWriteRequest { data: serde_json::Map::new(), ..call("auth/door/login", &[]) };
    assert_eq!(test.core.pipeline.serve_secondary("b", login).await.unwrap().status, 204);
    assert_eq!((rows_of(&test, Scope::Shared, &uuid), local_rows()), (1, before));
}

#[tokio::test]
async fn a_secondary_consumes_the_last_use_of_a_token_once() {
    let test = following().await;
    let here = test.core.context().store.positions().performance;
    *test.upstream.primary.lock() = Some(PrimaryWriteResponse { status: 204, position: here, ..PrimaryWriteResponse::default() });
    retry_while_restarting(&test, "num/either").await.unwrap();
    for path in ["num/either", "num/n/a"] {
        let make = json!({ "policies": ["root"], "num_uses": 1 });
        let token = test.call(Operation::Update, "auth/token/create", make).await.unwrap().auth.unwrap().client_token;
        test.call_as(&token, Operation::Update, path, Value::Null).await.unwrap();
        assert!(matches!(test.call_as(&token, Operation::Update, path, Value::Null).await, Err(RequestError::BadToken)), "{path}");
    }
}

/// Retries while a role change restarts the services of the active node, which rejects requests then.
async fn retry_while_restarting(test: &TestCore, path: &str) -> Result<crate::base::Response, RequestError> {
    loop {
        match test.call(Operation::Update, path, Value::Null).await {
            Err(RequestError::NoActive) => tokio::task::yield_now().await,
            other => return other,
        }
    }
}

fn call(path: &str, policies: &[&str]) -> PrimaryWriteRequest {
    PrimaryWriteRequest {
        condition: None,
        exact_numbers: None,
        request_id: "r".to_owned(),
        operation: Operation::Update,
        path: path.to_owned(),
        namespace: String::new(),
        data: Map::from_iter([("number".to_owned(), json!(5))]),
        policies: policies.iter().map(|name| (*name).to_owned()).collect(),
        payload: bytes::Bytes::new(),
        display_name: "from afar".to_owned(),
        entity_id: String::new(),
        entity_epoch: None,
        portable_key: None,
        accessor: String::new(),
        remote: String::new(),
        wrap_ttl: None,
        approval: None,
        offer: crate::Offer::default(),
    }
}

#[tokio::test]
async fn a_primary_authorizes_again_and_runs_only_what_is_shared() {
    let test = mounted().await;
    test.call(Operation::Update, "sys/mounts/here", json!({ "type": "numbers", "local": true })).await.unwrap();
    assert!(test.core.pipeline.serve_secondary("b", call("num/n/a", &["root"])).await.is_none(), "it is no primary");
    test.take_role(primary()).await;
    let reply = test.core.pipeline.serve_secondary("b", call("num/n/a", &["root"])).await.unwrap();
    assert_eq!(reply.status, 204);
    assert_eq!(reply.position, test.core.context().store.positions().performance);
    assert_eq!(test.data(Operation::Read, "num/n/a", Value::Null).await, json!({ "number": 5 }));
    for (path, policies) in [("num/n/a", ["default"]), ("here/n/a", ["root"]), ("num/seen", ["root"]), ("auth/token/create", ["root"])] {
        assert_eq!(test.core.pipeline.serve_secondary("b", call(path, &policies)).await.unwrap().status, 403, "{path}");
    }
    // A local and a shared mount have the same path: secondaries access the shared one.
    let shared = keys::mount(Scope::Shared, &NamespaceId::ROOT, MountClass::Secret, "here");
    let row = default_row("numbers");
    let put = |txn: &mut coffer_barrier::Txn| {
        txn.put_json(shared.clone(), &row);
        Ok(())
    };
    test.core.context().write(put).await.unwrap();
    let disable = PrimaryWriteRequest { operation: Operation::Delete, ..call("sys/mounts/here", &["root"]) };
    assert_eq!(test.core.pipeline.serve_secondary("b", disable).await.unwrap().status, 204);
    let store = &test.core.context().store;
    assert!(store.get(&shared).unwrap().is_none());
    assert!(store.get(&keys::mount(Scope::Local, &NamespaceId::ROOT, MountClass::Secret, "here")).unwrap().is_some());
}

#[tokio::test]
async fn a_primary_commits_nothing_for_a_secondary_with_another_time() {
    let test = mounted().await;
    test.take_role(primary()).await;
    let now_ms = test.core.context().now().0;
    for (time_ms, expected) in
        [(Some(now_ms - 299_000), false), (None, false), (Some(now_ms - 301_000), true), (Some(now_ms + 301_000), true)]
    {
        let commit = Commits { time_ms, durability: "async".to_owned(), ..Commits::default() }.encode();
        let response = test.core.pipeline.serve_secondary("b", commit).await;
        let is_refused = response.is_some_and(|response| response.errors.concat().contains("correct the clocks"));
        assert_eq!(is_refused, expected, "{time_ms:?}");
    }
}

/// Sends concurrent commits with values of these sizes to a primary that reports `outcomes`. Returns the number of commits in each call,
/// and the result of each commit.
async fn commit_concurrently(sizes: &[usize], outcomes: Value) -> (Vec<usize>, Vec<Option<CommitOutcome>>) {
    let test = following().await;
    let data = Some(Map::from_iter([("outcomes".to_owned(), outcomes)]));
    *test.upstream.primary.lock() = Some(PrimaryWriteResponse { status: 200, data, ..PrimaryWriteResponse::default() });
    let commit = async |size: &usize| {
        let written = vec![SharedRow { path: "a".to_owned(), value: Some(vec![0; *size].into()) }];
        let reply = test.core.pipeline.sites.commits.send(&SharedWrites { written, ..SharedWrites::default() }, false).await;
        reply.ok().map(|(outcome, _)| outcome)
    };
    let results = futures::future::join_all(sizes.iter().map(commit)).await;
    let count = |message: &mut PrimaryWriteRequest| match ReceivedCall::decode(message)? {
        Ok(ReceivedCall::Commits(commits)) => Some(commits.parts.len()),
        _ => None,
    };
    let counts = test.upstream.requests.lock().iter_mut().filter_map(count).collect();
    (counts, results)
}

#[tokio::test]
async fn concurrent_commits_share_a_call_of_bounded_size_and_have_their_own_outcomes() {
    use CommitOutcome::{Committed, Conflict, Forbidden};
    let outcomes = json!(["committed", "conflict", "forbidden"]);
    assert_eq!(commit_concurrently(&[1; 3], outcomes.clone()).await, (vec![3], vec![Some(Committed), Some(Conflict), Some(Forbidden)]));
    assert_eq!(commit_concurrently(&[1; 2], outcomes).await, (vec![2], vec![None; 2]));
    assert_eq!(commit_concurrently(&[1, 200_000, 1], json!(["committed"])).await, (vec![1; 3], vec![Some(Committed); 3]));
}

#[tokio::test]
async fn a_filtered_site_writes_and_hands_over_only_what_it_receives() {
    let test = mounted().await;
    test.take_role(primary()).await;
    let filter = |txn: &mut coffer_barrier::Txn| {
        txn.put_json(keys::paths_filter("edge"), &json!({ "mode": "deny", "paths": ["num/"] }));
        Ok(())
    };
    test.core.context().write(filter).await.unwrap();
    let status = async |site, request| test.core.pipeline.serve_secondary(site, request).await.unwrap().status;
    assert_eq!([status("edge", call("num/n/a", &["root"])).await, status("b", call("num/n/a", &["root"])).await], [400, 204]);

    let mount_id = test.core.mounts().router().unwrap().at(&NamespaceId::ROOT, "num/").unwrap().mount.id.clone();
    for (row, expected) in [
        (format!("{mount_id}/n/a"), 400),
        (keys::set_filter(&SetId::new("s"), "edge").path.to_string(), 400),
        (keys::policy(&NamespaceId::ROOT, "p").path.to_string(), 200),
    ] {
        let data = coffer_types::object(json!({ "force": true, "items": [{ "path": "any", "rows": [[row, null]] }] }));
        let hand_over = PrimaryWriteRequest { data, ..call("sys/replication/performance/divergence/take-over", &["root"]) };
        assert_eq!(status("edge", hand_over).await, expected, "{row}");
    }
}
