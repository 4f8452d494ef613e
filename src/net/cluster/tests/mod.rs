//! Tests of the cluster port over real TLS on loopback.

mod group;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;

use super::connection::{Connection, PATIENT, origin};
use super::testing::{FixedClock, ListenerFixture, authority, dialer, expired, node, secondary, status};
use super::wire::raft::CallRequest;
use super::wire::raft::raft_client::RaftClient;
use super::wire::replication::WhoIsActiveRequest;
use super::{Forwarder, GrpcDialer, PrimaryApi, PrimaryLink, RaftTransport, SiteClient, SiteTransport};
use crate::probe::probe;
use crate::wire::replication::replication_client::ReplicationClient;
use coffer_core::node::seal::join::JoinTarget;
use coffer_core::set::{CallError, MemberClient, PortCheckError, PromotionNotice, SuccessorCluster};
use coffer_core::{AuditTrialResult, FORWARDED_HEADER, ForwardError, PrimaryContact, PrimaryWriteRequest, RawRequest, Upstream};
use coffer_crypto::cert::{PeerCredentials, PeerId};
use coffer_raft::Member;
use coffer_raft::transport::{RaftRpc, Transport, TransportError};
use coffer_sdk::Operation;
use coffer_shipping::link::{FilteredRecords, FromPrimary, FromSecondary, Link, LinkError};
use coffer_shipping::page_hashes::{Differences, PageHashes};
use coffer_shipping::{AuditReport, AuditTrial};
use coffer_state_machine::{HISTORY_PROBES_MAX, Op, PageId, WalLog};
use coffer_types::Secret;
use coffer_types::{Clock, Generation, HistoryHash, NodeId, Position, RowKey, Scope, SetId, SystemClock, Timestamp, WalIndex};
use serde_json::Value;

/// Calls the Raft service at `addr` as `identity`. Returns the error if there is no response.
async fn reaches_raft(addr: &str, identity: &PeerCredentials) -> Result<(), String> {
    let connection = Connection::dial(addr, identity, None, PATIENT).await.map_err(|error| error.to_string())?;
    let mut client = RaftClient::with_origin(connection, origin());
    let request = CallRequest { kind: 1, message: Bytes::new() };
    client.call(request).await.map(|_| ()).map_err(|status| format!("{:?}", status.code()))
}

async fn reaches_replication(addr: &str, identity: &PeerCredentials) -> Result<(), String> {
    let connection = Connection::dial(addr, identity, None, PATIENT).await.map_err(|error| error.to_string())?;
    ReplicationClient::with_origin(connection, origin())
        .who_is_active(WhoIsActiveRequest {})
        .await
        .map(|_| ())
        .map_err(|status| format!("{:?}", status.code()))
}

#[tokio::test]
async fn a_certificate_permits_only_the_services_of_its_class() {
    let (ours, theirs) = (authority(), authority());
    let rig = ListenerFixture::active(&ours, "a").await;
    assert_eq!(reaches_raft(&rig.addr, &node(&ours, "b")).await, Ok(()));
    assert_eq!(reaches_replication(&rig.addr, &secondary(&ours, "s")).await, Ok(()));
    assert_eq!(reaches_raft(&rig.addr, &secondary(&ours, "s")).await, Err("Unimplemented".to_owned()));
    assert_eq!(reaches_replication(&rig.addr, &node(&ours, "b")).await, Err("Unimplemented".to_owned()));
    // Certificates of another authority, on either side; also one that claims to trust ours.
    assert!(reaches_raft(&rig.addr, &node(&theirs, "b")).await.is_err());
    let stranger = PeerCredentials { ca_pem: ours.cert_pem.clone(), ..(*node(&theirs, "b")).clone() };
    assert!(reaches_raft(&rig.addr, &stranger).await.is_err());
    assert!(reaches_raft(&rig.addr, &expired(&ours, "b")).await.is_err());
    // Servers are verified too: a secondary's certificate is not valid for a node's port.
    let posing = ListenerFixture::with(&ours, Some(secondary(&ours, "s")), Arc::new(SystemClock)).await;
    assert!(reaches_raft(&posing.addr, &node(&ours, "b")).await.is_err());
}

#[tokio::test]
async fn clients_without_a_certificate_get_no_response() {
    let ours = authority();
    let rig = ListenerFixture::active(&ours, "a").await;
    // Plain TCP: the server closes the connection, with only a TLS alert.
    let mut tcp = TcpStream::connect(&rig.addr).await.unwrap();
    tcp.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
    let mut response = Vec::new();
    let _ = tcp.read_to_end(&mut response).await;
    assert!(response.len() < 16, "{response:?}");
    // TLS without a certificate.
    let mut roots = rustls::RootCertStore::empty();
    roots.add(rustls_pki_types::pem::PemObject::from_pem_slice(ours.cert_pem.as_bytes()).unwrap()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let tcp = TcpStream::connect(&rig.addr).await.unwrap();
    let greeted = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(super::tls::server_name(), tcp).await;
    // In TLS 1.3, the client completes the handshake before the server has verified the certificate. So the test checks that nothing can be
    // read.
    if let Ok(mut stream) = greeted {
        let _ = stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await;
        let mut response = Vec::new();
        assert!(stream.read_to_end(&mut response).await.is_err(), "{response:?}");
    }
    assert!(rig.fakes.heard.lock().is_empty());
}

#[tokio::test]
async fn silent_connections_are_closed() {
    let rig = ListenerFixture::active(&authority(), "a").await;
    let mut silent = TcpStream::connect(&rig.addr).await.unwrap();
    let ended = tokio::time::timeout(Duration::from_secs(10), silent.read_to_end(&mut Vec::new())).await;
    assert!(ended.is_ok(), "the connection is closed in time");
}

#[tokio::test]
async fn a_new_identity_is_used_without_a_restart() {
    let (first, second) = (authority(), authority());
    let rig = ListenerFixture::with(&first, None, Arc::new(SystemClock)).await;
    let peer = watch::Sender::new(Some(node(&first, "b")));
    let transport = RaftTransport::new(super::Dialer::new(peer.subscribe()));
    let member = rig.member("a");
    let call = || transport.call(NodeId(1), &member, RaftRpc::Vote, Bytes::new());
    assert!(matches!(call().await, Err(TransportError::Unreachable(_))), "nothing is served without an identity");
    rig.identity.send_replace(Some(node(&first, "a")));
    assert!(call().await.is_ok());
    rig.identity.send_replace(Some(node(&second, "a")));
    peer.send_replace(Some(node(&second, "b")));
    assert!(call().await.is_ok(), "the new identity is used for a new connection");
}

#[tokio::test]
async fn the_response_to_a_cancelled_confirmation_is_not_returned_to_the_next() {
    let ours = authority();
    let rig = ListenerFixture::active(&ours, "a").await;
    let (transport, member) = (RaftTransport::new(dialer(&node(&ours, "b"))), rig.member("a"));
    let confirm = |message: &'static str| transport.call(NodeId(1), &member, RaftRpc::ConfirmLeader, Bytes::from(message));
    assert_eq!(confirm("1").await.unwrap(), "ConfirmLeader 1");
    assert_eq!(confirm("2").await.unwrap(), "ConfirmLeader 2");
    assert!(futures::poll!(confirm("cancelled")).is_pending());
    assert_eq!(confirm("3").await.unwrap(), "ConfirmLeader 3");
}

#[tokio::test]
async fn responses_to_raft_messages_are_in_order() {
    let ours = authority();
    let rig = ListenerFixture::active(&ours, "a").await;
    let transport = RaftTransport::new(dialer(&node(&ours, "b")));
    let member = rig.member("a");
    for (call, expected) in [(RaftRpc::Vote, "Vote m"), (RaftRpc::PreVote, "PreVote m"), (RaftRpc::TransferLeader, "TransferLeader m")] {
        assert_eq!(transport.call(NodeId(1), &member, call, Bytes::from_static(b"m")).await.unwrap(), expected);
    }
    let sent: Vec<Bytes> = (0..500).map(|n| Bytes::from(vec![u8::try_from(n % 251).unwrap(); 4096])).collect();
    // A long stream that stays open, with short streams at the same time.
    let long = transport.append(NodeId(1), &member, futures::stream::pending().boxed()).await.unwrap();
    for _ in 0..3 {
        let responses = transport.append(NodeId(1), &member, futures::stream::iter(sent.clone()).boxed()).await.unwrap();
        let responses: Vec<Bytes> = responses.map(Result::unwrap).collect().await;
        assert_eq!(responses, sent);
    }
    drop(long);
    let bad = vec![Bytes::from_static(b"good"), Bytes::from_static(b"bad")];
    let responses = transport.append(NodeId(1), &member, futures::stream::iter(bad).boxed()).await.unwrap();
    let responses: Vec<_> = responses.collect().await;
    assert!(matches!(&responses[..], [Ok(_), Err(TransportError::Broken(_))]), "{responses:?}");
}

#[tokio::test]
async fn a_broken_stream_is_reported_and_a_closed_one_is_not() {
    let ours = authority();
    let rig = ListenerFixture::active(&ours, "a").await;
    let has_broken = || rig.fakes.heard.lock().iter().any(|heard| heard == "broke");
    let (identity, member) = (node(&ours, "b"), rig.member("a"));
    // Dropping a runtime closes its sockets, as killing a process does.
    let process = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let opened = process.spawn(async move {
        let transport = RaftTransport::new(dialer(&identity));
        let short = futures::stream::iter([Bytes::from_static(b"m")]).boxed();
        assert!(transport.append(NodeId(1), &member, short).await.unwrap().next().await.is_some());
        transport.append(NodeId(1), &member, futures::stream::pending().boxed()).await.unwrap()
    });
    let _long = opened.await.unwrap();
    assert!(!has_broken());
    process.shutdown_background();
    let reported = async {
        while !has_broken() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), reported).await.expect("it is reported");
}

#[tokio::test]
async fn raft_reconnects_and_verifies_the_name_of_the_node() {
    let ours = authority();
    let rig = ListenerFixture::active(&ours, "a").await;
    let transport = RaftTransport::new(dialer(&node(&ours, "b")));
    let wrong_name = Member { name: "c".to_owned(), ..rig.member("a") };
    let call = transport.call(NodeId(2), &wrong_name, RaftRpc::Vote, Bytes::new()).await;
    assert!(matches!(call, Err(TransportError::Unreachable(_))), "another node answers there: {call:?}");
    let member = rig.member("a");
    assert!(transport.call(NodeId(1), &member, RaftRpc::Vote, Bytes::new()).await.is_ok());
    let addr = rig.addr.clone();
    rig.handle.shutdown().await;
    let call = transport.call(NodeId(1), &member, RaftRpc::Vote, Bytes::new()).await;
    assert!(matches!(call, Err(TransportError::Unreachable(_))), "{call:?}");
    assert!(TcpStream::connect(&addr).await.is_err());
}

#[tokio::test]
async fn a_snapshot_arrives_file_by_file() {
    let ours = authority();
    let rig = ListenerFixture::active(&ours, "a").await;
    let transport = RaftTransport::new(dialer(&node(&ours, "b")));
    let folder = tempfile::tempdir().unwrap();
    let large: Vec<u8> = (0..1_000_003_u32).map(|n| n.to_le_bytes()[0]).collect();
    std::fs::create_dir(folder.path().join("sub")).unwrap();
    let files: [(&str, &[u8]); 4] = [("CURRENT", b"x"), ("000012.sst", &large), ("empty", b""), ("sub/OPTIONS-7", b"o")];
    for (name, content) in files {
        std::fs::write(folder.path().join(name), content).unwrap();
    }
    let head = Bytes::from_static(b"head");
    let response = transport.snapshot(NodeId(1), &rig.member("a"), head.clone(), folder.path().to_owned()).await.unwrap();
    assert_eq!(response, head);
    let installed = rig.fakes.folder.path().join("installed");
    for (name, content) in files {
        assert!(std::fs::read(installed.join(name)).unwrap() == content, "{name}");
    }
    // While another snapshot is being received, the peer rejects it temporarily.
    std::fs::create_dir(rig.fakes.folder.path().join("stage")).unwrap();
    let refused = transport.snapshot(NodeId(1), &rig.member("a"), head.clone(), folder.path().to_owned()).await;
    assert!(matches!(refused, Err(TransportError::Unreachable(_))), "{refused:?}");
    // A folder that cannot be read is an error of the sender, and leaves no files at the receiver.
    std::fs::remove_dir(rig.fakes.folder.path().join("stage")).unwrap();
    let broken = transport.snapshot(NodeId(1), &rig.member("a"), head, folder.path().join("missing")).await;
    assert!(matches!(broken, Err(TransportError::Broken(_))), "{broken:?}");
    assert!(!rig.fakes.folder.path().join("stage").exists());
}

/// Returns the forwarder of a standby to `rig`, the active node `a`.
fn standby(ours: &coffer_crypto::cert::ClusterCa, rig: &ListenerFixture) -> Forwarder {
    let known = watch::Sender::new(status("b", false, &[rig.member("a")]));
    Forwarder::new(dialer(&node(ours, "b")), known.subscribe(), primary_link(watch::Sender::new(None).subscribe()))
}

#[tokio::test]
async fn a_standby_forwards_requests_once() {
    let ours = authority();
    let rig = ListenerFixture::active(&ours, "a").await;
    let forwarder = standby(&ours, &rig);
    let request = RawRequest {
        method: "POST".to_owned(),
        uri: "/v1/secret/data/a?x=1".to_owned(),
        headers: vec![("x-vault-token".to_owned(), b"t\xff".to_vec())],
        body: Bytes::from(vec![7; 9 * 1024 * 1024]),
        remote: "127.0.0.1:1".to_owned(),
        certificates: [Bytes::from_static(b"leaf"), Bytes::from_static(b"issuer")].into(),
        upload: None,
    };
    let response = forwarder.to_active(request.clone()).await.unwrap();
    assert_eq!(response.status, 207);
    assert!(response.body == request.body);
    assert_eq!(response.headers, [request.headers[0].clone(), (FORWARDED_HEADER.to_owned(), b"1".to_vec())]);
    assert_eq!(*rig.fakes.heard.lock(), ["POST /v1/secret/data/a?x=1 of 127.0.0.1:1, who showed leaf issuer"]);
    // A forwarded request is not forwarded again.
    let again = RawRequest { headers: response.headers, ..request };
    assert_eq!(forwarder.to_active(again).await.unwrap_err(), ForwardError::NoActive);
    // A node that is not active does not execute the request.
    rig.fakes.is_active.store(false, Ordering::SeqCst);
    assert!(matches!(forwarder.to_active(RawRequest::default()).await, Err(ForwardError::Unreachable(_))));
    assert_eq!(rig.fakes.heard.lock().len(), 1);
}

#[tokio::test]
async fn nodes_that_are_not_active_return_only_their_seal_status() {
    let ours = authority();
    let rig = ListenerFixture::active(&ours, "a").await;
    rig.fakes.is_active.store(false, Ordering::SeqCst);
    let forwarder = standby(&ours, &rig);
    let ask = async |uri: &str| forwarder.to_node(&rig.member("a"), RawRequest { uri: uri.to_owned(), ..RawRequest::default() }).await;
    assert_eq!(ask("/v1/sys/seal-status").await.unwrap().status, 207);
    assert!(matches!(ask("/v1/sys/mounts").await, Err(ForwardError::Refused(_))));
    assert_eq!(rig.fakes.heard.lock().len(), 1);
}

#[tokio::test]
async fn a_request_without_a_response_has_an_unknown_outcome() {
    let ours = authority();
    let rig = ListenerFixture::active(&ours, "a").await;
    let forwarder = Arc::new(standby(&ours, &rig));
    rig.fakes.hangs.store(true, Ordering::SeqCst);
    let waiting = tokio::spawn({
        let forwarder = forwarder.clone();
        async move { forwarder.to_active(RawRequest::default()).await }
    });
    while rig.fakes.heard.lock().is_empty() {
        tokio::task::yield_now().await;
    }
    rig.handle.shutdown().await;
    let outcome = waiting.await.unwrap();
    assert!(matches!(outcome, Err(ForwardError::Unknown(_))), "{outcome:?}");
    let outcome = forwarder.to_active(RawRequest::default()).await;
    assert!(matches!(outcome, Err(ForwardError::Unreachable(_))), "{outcome:?}");
}

fn at(wal: u64) -> Position {
    Position { wal: WalIndex(wal), history: HistoryHash([u8::try_from(wal).unwrap(); 32]) }
}

struct NoApi;

#[async_trait::async_trait]
impl PrimaryApi for NoApi {
    async fn request(&self, _: &JoinTarget, _: &str, _: Option<&Secret<String>>, _: Option<Value>) -> Result<Value, String> {
        Err("these tests have no API".to_owned())
    }
}

fn client() -> SiteClient {
    SiteClient { transport: SiteTransport::new(Arc::new(GrpcDialer::default())), api: Arc::new(NoApi) }
}

fn primary_link(contact: watch::Receiver<Option<PrimaryContact>>) -> PrimaryLink {
    PrimaryLink::new(client().transport, WalLog::Performance, contact)
}

fn contact(identity: &Arc<PeerCredentials>, addrs: &[&str]) -> watch::Receiver<Option<PrimaryContact>> {
    let cluster_addrs = addrs.iter().map(|addr| (*addr).to_owned()).collect();
    watch::Sender::new(Some(PrimaryContact { cluster_addrs, identity: (**identity).clone() })).subscribe()
}

#[tokio::test]
async fn all_messages_of_a_link_arrive_unchanged() {
    let ours = authority();
    let mut rig = ListenerFixture::active(&ours, "a").await;
    // The known address belongs to a standby, which returns that of the active node.
    let other = ListenerFixture::with(&ours, Some(node(&ours, "b")), Arc::new(SystemClock)).await;
    other.status.send_replace(status("b", false, &[rig.member("a"), other.member("b")]));
    let link = primary_link(contact(&secondary(&ours, "emea"), &["127.0.0.1:1"]));
    let mut here = link.connect(&[format!("https://{}", other.addr)]).await.unwrap();
    let (id, mut there) = rig.links.recv().await.unwrap();
    assert_eq!(id, "emea");
    let (generation, api_addr, cluster_addr) = (Generation(4), "https://s:8200".to_owned(), "s:8201".to_owned());
    let up = [
        FromSecondary::Hello {
            have: at(1),
            generation,
            filling: true,
            api_addr: api_addr.clone(),
            cluster_addr: cluster_addr.clone(),
            site: bytes::Bytes::new(),
        },
        FromSecondary::Ack { upto: at(2) },
        FromSecondary::ComparePages {
            scope: Scope::Local,
            hashes: PageHashes { round: 2, part_pages: 256, ranges: vec![(PageId(0), [[1; 16]; 16]), (PageId(4096), [[2; 16]; 16])] },
        },
        FromSecondary::FetchPages { scope: Scope::Local, pages: vec![PageId(0), PageId(65535)] },
        FromSecondary::Heartbeat { sent: Timestamp(9), audit: AuditReport::default(), diverged_writes: 3 },
        FromSecondary::Heartbeat {
            sent: Timestamp(9),
            audit: AuditReport {
                failing: [("file/".to_owned(), "no space".to_owned())].into(),
                is_blocked: true,
                tried: Some((3, Some("no folder".to_owned()))),
            },
            diverged_writes: 0,
        },
    ];
    for message in up {
        here.out.send(message.clone()).await.unwrap();
        assert!(there.incoming.next().await.unwrap().unwrap() == message);
    }
    let down = [
        FromPrimary::Streaming { generation, position: at(3), timelines: Bytes::from_static(b"[1]") },
        FromPrimary::Resync {
            why: "trimmed".to_owned(),
            generation,
            snapshot: at(4),
            promotions: Bytes::from_static(b"[]"),
            timelines: Bytes::from_static(b"[2]"),
            state: Some(Box::default()),
            history_start: WalIndex(3),
            used_pages: 7,
        },
        FromPrimary::Records { generation, after: at(5), records: vec![Bytes::from_static(b"\0\xff"), Bytes::from(vec![1; 1_000_000])] },
        FromPrimary::Filtered {
            generation,
            records: FilteredRecords {
                after: at(5),
                upto: at(8),
                at: Timestamp(7),
                ops: vec![
                    Op::Put { key: RowKey::shared("a"), value: Bytes::from_static(b"\0") },
                    Op::Put { key: RowKey::shared("b"), value: Bytes::new() },
                    Op::Delete { key: RowKey::shared("c") },
                ],
            },
        },
        FromPrimary::Differing(Differences { round: 2, pages: vec![PageId(7)] }),
        FromPrimary::Rows { page: PageId(7), rows: vec![("a/b".to_owned(), Bytes::from_static(b"c"))], is_last: true },
        FromPrimary::Heartbeat {
            now: Timestamp(1),
            echo: Timestamp(2),
            position: at(6),
            generation,
            cluster_addrs: vec!["a:1".to_owned(), "b:2".to_owned()],
            api_addr,
            cluster_addr,
            trial: Some(AuditTrial { id: 3, kind: "file".to_owned(), options: [("file_path".to_owned(), "/a".to_owned())].into() }),
            is_demoted: true,
            filter: Bytes::from_static(b"{}"),
        },
    ];
    for message in down {
        there.out.send(message.clone()).await.unwrap();
        assert!(here.incoming.next().await.unwrap().unwrap() == message);
    }
    // The other side detects a closed stream.
    drop(here);
    assert!(matches!(there.incoming.next().await, None | Some(Err(LinkError::Broken(_)))));
}

#[tokio::test]
async fn a_secondary_uses_only_the_announced_addresses() {
    let ours = authority();
    let active = ListenerFixture::active(&ours, "a").await;
    let standby = ListenerFixture::with(&ours, Some(node(&ours, "b")), Arc::new(SystemClock)).await;
    standby.status.send_replace(status("b", false, &[active.member("a"), standby.member("b")]));
    let link = primary_link(contact(&secondary(&ours, "emea"), &[&standby.addr]));
    *standby.fakes.told.lock() = Some(vec!["127.0.0.1:1".to_owned()]);
    let refused = link.connect(&[]).await.err();
    assert!(matches!(&refused, Some(LinkError::Unreachable(why)) if why.contains("127.0.0.1:1")), "{refused:?}");
    // In the formats of operators and of stored rows. A secondary receives them as URLs.
    for told in [active.addr.clone(), format!("https://{}", active.addr), format!("https://{}/", active.addr)] {
        *standby.fakes.told.lock() = Some(vec![told]);
        link.connect(&[]).await.unwrap();
    }
}

/// The check of `secondary/enable dry_run=true`, which has no certificate.
#[tokio::test]
async fn a_client_without_a_certificate_recognizes_the_port_of_a_node() {
    let rig = ListenerFixture::active(&authority(), "a").await;
    assert_eq!(probe(&format!("https://{}/", rig.addr)).await, Ok(()));
    assert!(matches!(probe("127.0.0.1:1").await, Err(PortCheckError::Unreachable(_))));
    let other = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = other.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let (mut plain, _) = other.accept().await.unwrap();
        plain.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
    });
    let result = probe(&addr).await;
    assert!(matches!(&result, Err(PortCheckError::NoNode(why)) if why.contains("must forward TCP unchanged")), "{result:?}");
}

#[tokio::test]
async fn a_revoked_secondary_is_disconnected() {
    let ours = authority();
    let mut rig = ListenerFixture::active(&ours, "a").await;
    let link = primary_link(contact(&secondary(&ours, "emea"), &[&rig.addr]));
    let mut here = link.connect(&[]).await.unwrap();
    let _there = rig.links.recv().await.unwrap();
    rig.fakes.admits.store(false, Ordering::SeqCst);
    let last = tokio::time::timeout(Duration::from_secs(5), here.incoming.next()).await.expect("the link is cut in time");
    assert!(matches!(last, Some(Err(LinkError::Refused(_)))), "{last:?}");
    assert!(matches!(link.connect(&[]).await, Err(LinkError::Refused(_))));
}

#[tokio::test]
async fn a_step_down_of_the_primary_closes_the_link_without_revoking_it() {
    let ours = authority();
    let mut rig = ListenerFixture::active(&ours, "a").await;
    let link = primary_link(contact(&secondary(&ours, "emea"), &[&rig.addr]));
    let mut here = link.connect(&[]).await.unwrap();
    let _there = rig.links.recv().await.unwrap();
    rig.fakes.is_active.store(false, Ordering::SeqCst);
    let last = tokio::time::timeout(Duration::from_secs(5), here.incoming.next()).await.expect("the link is cut in time");
    assert!(matches!(last, Some(Err(LinkError::Unreachable(_)))), "{last:?}");
    assert!(matches!(link.connect(&[]).await, Err(LinkError::Unreachable(_))));
}

fn a_write() -> PrimaryWriteRequest {
    PrimaryWriteRequest {
        request_id: "r".into(),
        operation: Operation::Update,
        path: "secret/data/a".into(),
        data: serde_json::from_str(r#"{"data": {"k": "v"}}"#).unwrap(),
        namespace: String::new(),
        payload: bytes::Bytes::new(),
        policies: vec!["dev".into()],
        display_name: String::new(),
        entity_id: String::new(),
        entity_epoch: None,
        condition: None,
        exact_numbers: None,
        portable_key: None,
        accessor: String::new(),
        remote: String::new(),
        wrap_ttl: Some(coffer_types::Ttl(60)),
        approval: None,
        offer: coffer_core::Offer::default(),
    }
}

#[tokio::test]
async fn every_node_tests_an_audit_device_for_the_active_node() {
    let ours = authority();
    let rig = ListenerFixture::active(&ours, "a").await;
    rig.fakes.is_active.store(false, Ordering::SeqCst);
    let forwarder = standby(&ours, &rig);
    let options = [("file_path".to_owned(), "/a".to_owned())].into();
    assert_eq!(forwarder.try_audit(&rig.member("a"), "file", &options).await, AuditTrialResult::Works);
    let failed = forwarder.try_audit(&rig.member("a"), "pigeon", &options).await;
    assert_eq!(failed, AuditTrialResult::Fails("pigeon with {\"file_path\": \"/a\"}".to_owned()));
    let gone = Member { cluster_addr: "127.0.0.1:1".to_owned(), ..rig.member("a") };
    assert!(matches!(forwarder.try_audit(&gone, "file", &options).await, AuditTrialResult::Unknown(_)));
}

#[tokio::test]
async fn writes_are_forwarded_to_the_current_primary() {
    let ours = authority();
    let (before, now) = (ListenerFixture::active(&ours, "a").await, ListenerFixture::active(&ours, "b").await);
    let identity = secondary(&ours, "emea");
    // The first known node is down.
    let addrs = |rig: &ListenerFixture| vec!["127.0.0.1:1".to_owned(), rig.addr.clone()];
    let contact = |rig: &ListenerFixture| Some(PrimaryContact { cluster_addrs: addrs(rig), identity: (*identity).clone() });
    let followed = watch::Sender::new(contact(&before));
    let nobody = watch::Sender::new(status("s", true, &[]));
    let forwarder = Forwarder::new(dialer(&node(&authority(), "s")), nobody.subscribe(), primary_link(followed.subscribe()));
    forwarder.to_primary(a_write()).await.unwrap();
    followed.send_replace(contact(&now));
    now.fakes.admits.store(false, Ordering::SeqCst);
    let response = forwarder.to_primary(a_write()).await;
    assert!(matches!(response, Err(ForwardError::Refused(_))), "{response:?}");
}

#[tokio::test]
async fn a_secondary_receives_its_bootstrap_package_and_its_writes_are_run() {
    let ours = authority();
    let rig = ListenerFixture::active(&ours, "a").await;
    let identity = secondary(&ours, "emea");
    let package = client().bootstrap(std::slice::from_ref(&rig.addr), &identity).await.unwrap();
    assert_eq!((package.set.as_str(), package.generation, package.root_key.expose().as_slice()), ("emea", Generation(3), &[1, 2, 3][..]));
    assert_eq!(package.raw_rows, [("keyring".to_owned(), Bytes::from_static(b"\0raw"))]);
    let nobody = watch::Sender::new(status("s", true, &[]));
    let forwarder = Forwarder::new(dialer(&node(&authority(), "s")), nobody.subscribe(), primary_link(contact(&identity, &[&rig.addr])));
    let call = a_write();
    let reply = forwarder.to_primary(call.clone()).await.unwrap();
    assert_eq!((reply.status, reply.errors, reply.warnings), (200, vec!["emea".to_owned()], vec!["dev".to_owned()]));
    assert_eq!((reply.data.as_ref(), reply.position.wal), (Some(&call.data), WalIndex(7)));
    rig.fakes.admits.store(false, Ordering::SeqCst);
    assert!(matches!(forwarder.to_primary(call).await, Err(ForwardError::Refused(_))));
    assert!(
        client().bootstrap(std::slice::from_ref(&rig.addr), &identity).await.is_err_and(|reason| reason.contains("rejects this secondary"))
    );
}

#[tokio::test]
async fn a_replaced_primary_is_notified() {
    let ours = authority();
    let rig = ListenerFixture::active(&ours, "a").await;
    let (identity, addrs) = (secondary(&ours, "emea"), [rig.addr.clone()]);
    let successor = SuccessorCluster { cluster_id: "c".to_owned(), cluster_addrs: vec!["s:1".to_owned()], api_addr: "http://s".to_owned() };
    let said = PromotionNotice { set: SetId::new("set"), generation: Generation(4), successor, last_common_wal: Some(7) };
    let heard = client().fence(&addrs, &identity, &said).await.unwrap();
    assert_eq!((heard.latest, heard.is_accepted, heard.position.wal), (Generation(4), true, WalIndex(7)));
    assert_eq!(*rig.fakes.heard.lock(), [format!("emea tells of {:?}", said.successor)]);

    rig.fakes.admits.store(false, Ordering::SeqCst);
    assert!(matches!(client().fence(&addrs, &identity, &said).await, Err(CallError::Rejected(why)) if why.to_string().contains("revoked")));
    rig.fakes.is_active.store(false, Ordering::SeqCst);
    assert!(matches!(client().fence(&addrs, &identity, &said).await, Err(CallError::NotSent(_))));
}

#[tokio::test]
async fn positions_of_the_history_are_limited_and_for_secondaries_only() {
    let ours = authority();
    let rig = ListenerFixture::active(&ours, "a").await;
    let (identity, addrs) = (secondary(&ours, "emea"), [rig.addr.clone()]);
    let wals: Vec<WalIndex> = (0..=HISTORY_PROBES_MAX as u64).map(WalIndex).collect();
    let history = client().history(&addrs, &identity, &wals[1..]).await.unwrap();
    assert_eq!((history.range.first.wal, history.range.last.wal), (WalIndex(2), WalIndex(7)));
    assert_eq!(history.positions.iter().map(|position| position.wal).collect::<Vec<_>>(), wals[1..]);
    let refused = client().history(&addrs, &identity, &wals).await;
    assert!(matches!(&refused, Err(CallError::NotSent(why)) if why.contains("65 records, the limit is 64")), "{refused:?}");
    rig.fakes.admits.store(false, Ordering::SeqCst);
    assert!(matches!(client().history(&addrs, &identity, &[]).await, Err(CallError::Rejected(_))));
}

#[tokio::test]
async fn a_certificate_is_renewed_at_half_of_its_lifetime() {
    let ours = authority();
    let active = ListenerFixture::active(&ours, "a").await;
    let (now, day) = (SystemClock.now(), 24 * 3600 * 1000);
    // Sixteen of thirty days have passed.
    let old = ours.issue(&PeerId::Node("b".to_owned()), Timestamp(now.0 - 16 * day), coffer_crypto::cert::NODE_LIFE).unwrap();
    let members = [active.member("a"), Member { name: "b".to_owned(), ..Member::default() }];
    active.status.send_replace(status("a", true, &members));
    let mut aging = ListenerFixture::with(&ours, None, Arc::new(FixedClock(now))).await;
    aging.status.send_replace(status("b", false, &members));
    aging.identity.send_replace(Some(Arc::new(old)));
    let kept = tokio::time::timeout(Duration::from_secs(10), aging.kept.recv()).await.unwrap().unwrap();
    let described = kept.describe().unwrap();
    assert_eq!(described.peer, PeerId::Node("b".to_owned()));
    assert!(described.not_after.0 > now.0 + 29 * day);
    assert_eq!(*active.fakes.heard.lock(), ["issue b"]);
    assert!(aging.fakes.heard.lock().is_empty());
}

#[tokio::test]
async fn a_node_whose_certificate_is_expired_or_lost_issues_its_own_once_it_is_unsealed() {
    let ours = authority();
    for (old, name) in [(Some(expired(&ours, "b")), "b"), (None, "rig")] {
        let mut rig = ListenerFixture::with(&ours, old, Arc::new(SystemClock)).await;
        // A sealed node cannot issue a certificate.
        tokio::task::yield_now().await;
        assert!(rig.kept.try_recv().is_err() && rig.fakes.heard.lock().is_empty());
        rig.node_state.send_replace(coffer_core::NodeState::Standby { active: None });
        let kept = tokio::time::timeout(Duration::from_secs(10), rig.kept.recv()).await.unwrap().unwrap();
        let described = kept.describe().unwrap();
        assert!(described.peer == PeerId::Node(name.to_owned()) && described.not_after > SystemClock.now(), "{described:?}");
        assert_eq!(rig.fakes.heard.lock()[0], format!("issue {name}"));
    }
}

#[tokio::test]
async fn a_removed_node_gets_no_new_certificate() {
    let ours = authority();
    let active = ListenerFixture::active(&ours, "a").await;
    let connection = Connection::dial(&active.addr, &node(&ours, "b"), Some("a"), PATIENT).await.unwrap();
    let mut client = super::wire::cluster::renewal_client::RenewalClient::with_origin(connection, origin());
    let refused = client.renew(super::wire::cluster::RenewRequest {}).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::PermissionDenied);
    assert!(active.fakes.heard.lock().is_empty());
}
