//! The calls between members: the reply of each, whether it may be repeated, and its messages.

use super::call::{Call, Delivery};
use super::plugin_files::FileReports;
use super::requests::{DrillRequest, HealthScope, MemberRequest as Request, MemberResponse as Response};
use super::status::MemberStatus;
use super::switchover::{Handoff, SwitchoverReport, SwitchoverRequest};
use crate::base::NodeCheck;
use crate::node::drill::Drill;
use crate::set::record::{Member, Site};
use coffer_plugin::PluginFile;
use coffer_rules::LogTip;
use coffer_types::{Generation, release};

/// The MTU of Ethernet.
const FULL_PACKET_BYTES: usize = 1500;

/// Returns text that fills a packet although the transport compresses it.
fn full_packet() -> String {
    let mut noise = [0; FULL_PACKET_BYTES];
    blake3::Hasher::new().finalize_xof().fill(&mut noise);
    data_encoding::BASE64.encode(&noise)
}

/// A call that travels in an exchange of states.
pub trait MemberCall: Call {
    /// Returns the message of the call.
    fn into_request(self) -> Request;
    /// Returns `None` for the response to another call.
    fn reply(response: Response) -> Option<Self::Reply>;
}

macro_rules! member_calls {
    ($(
        $(#[$doc:meta])*
        $call:ident $(($argument:ident: $type:ty))? -> $reply:ty, $delivery:ident { $request:expr; $response:pat => $value:expr }
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug)]
        pub struct $call $((pub $type))?;

        impl Call for $call {
            type Reply = $reply;
            const DELIVERY: Delivery = Delivery::$delivery;
        }

        impl MemberCall for $call {
            fn into_request(self) -> Request {
                let Self $(($argument))? = self;
                $request
            }

            fn reply(response: Response) -> Option<$reply> {
                if let $response = response { Some($value) } else { None }
            }
        }
    )*};
}

member_calls! {
    /// Requests the member's status.
    GetStatus -> MemberStatus, Idempotent {
        Request::Status; Response::Status(status) => status
    }
    /// Requests the facts for a health report.
    GetHealth(scope: HealthScope) -> Vec<coffer_health::Site>, Idempotent {
        Request::Health(scope); Response::Health(sites) => sites
    }
    /// Requests the member and its DR secondaries, as voters of the failover group.
    GetClusters -> Vec<(String, Member)>, Idempotent {
        Request::Clusters; Response::Clusters(clusters) => clusters
    }
    /// Checks that a request of more than one packet reaches the member.
    SendFullPacket -> (), Idempotent {
        Request::FullPacket(full_packet()); Response::Accepted => ()
    }
    /// Requests the root key that is in force at the member, encoded for the transfer.
    GetRootKey -> Vec<u8>, Idempotent {
        Request::RootKey; Response::RootKey(encoded) => encoded
    }
    /// Requests the end of the member's log, before a promotion.
    GetTip -> LogTip, Idempotent {
        Request::Tip { fence: None }; Response::Tip(tip) => tip
    }
    /// As [`GetTip`], after the member has accepted the generation.
    ReserveGeneration(generation: Generation) -> LogTip, AtMostOnce {
        Request::Tip { fence: Some(generation.0) }; Response::Tip(tip) => tip
    }
    /// Passes an operator's switchover on to the primary.
    RequestSwitchover(request: SwitchoverRequest) -> SwitchoverReport, AtMostOnce {
        Request::Switchover(request); Response::Switchover(report) => report
    }
    /// Makes the target of a switchover the primary.
    HandOff(handoff: Handoff) -> (), AtMostOnce {
        Request::Handoff(handoff); Response::Accepted => ()
    }
    /// Passes an operator's drill on to the primary. A dry run returns `None`.
    RequestDrill(request: DrillRequest) -> Option<Drill>, Idempotent {
        Request::Drill(request); Response::Drill(drill) => drill
    }
    /// Of the primary: starts a drill of the member.
    BeginDrill(request: DrillRequest) -> Option<Drill>, Idempotent {
        Request::BeginDrill(request); Response::Drill(drill) => drill
    }
    /// Of the primary: requests the fingerprint of a new certificate of the member, which keeps its key.
    IssueCertificate -> String, Idempotent {
        Request::IssueCertificate; Response::Certificate(fingerprint) => fingerprint
    }
    /// Of the primary: lets the member use the new certificate with this fingerprint.
    UseCertificate(fingerprint: String) -> (), Idempotent {
        Request::UseCertificate(fingerprint); Response::Accepted => ()
    }
    /// Requests which of the member's nodes have these binaries.
    CheckPlugins(files: Vec<PluginFile>) -> FileReports, Idempotent {
        Request::CheckPlugins(files); Response::Plugins(reports) => reports
    }
    /// Of a cluster that is being activated: checks that the primary reaches it at its addresses.
    CheckAddrs(site: Site) -> (), Idempotent {
        Request::CheckAddrs(site); Response::Accepted => ()
    }
    /// Checks that no DR secondary has replaced the member.
    CheckNotReplaced -> (), Idempotent {
        Request::CheckNotReplaced; Response::Accepted => ()
    }
    /// Checks the member's nodes, and those of its DR secondaries.
    CheckNodes(check: NodeCheck) -> (), Idempotent {
        match check {
            NodeCheck::Responds => Request::CheckSupport,
            NodeCheck::Upgraded => Request::CheckFeature(release::OWN_NAME.to_owned()),
            NodeCheck::RootKey => Request::CheckFeature(release::ROOT_KEY_NAME.to_owned()),
        };
        Response::Accepted => ()
    }
    /// Checks nothing. A member of a supported release rejects the empty name at once, and others can't read the request.
    ProbeRelease -> (), Idempotent {
        Request::CheckFeature(String::new()); Response::Accepted => ()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse<T: serde::de::DeserializeOwned>(text: &str) -> T {
        serde_json::from_str(text).unwrap()
    }

    /// Checks the bytes of a call and of its reply. A rolling upgrade depends on them.
    #[track_caller]
    fn check<C: MemberCall>(call: C, request: &str, response: &str) {
        assert_eq!(serde_json::to_string(&call.into_request()).unwrap(), request);
        let decoded: Response = parse(response);
        assert_eq!(serde_json::to_string(&decoded).unwrap(), response);
        assert!(C::reply(decoded).is_some(), "{response}");
        assert!(C::reply(Response::Invalid(String::new())).is_none());
    }

    #[test]
    fn calls_and_replies_keep_their_bytes() {
        const ACCEPTED: &str = r#""accepted""#;
        const TIP: &str = r#"{"tip":{"generation":1,"wal":7,"latest":2}}"#;
        const SITE: &str = r#"{"cluster_id":"c","cluster_addrs":["a:1"],"api_addr":"https://a","ca_pem":"pem"}"#;
        const DRILL: &str = r#"{"site":"eu","seconds":9,"is_dry_run":false}"#;
        const SWITCHOVER: &str = r#"{"to":"eu","primary_cluster_addr":"","is_dry_run":true}"#;
        const HANDOFF: &str = r#"{"to":"eu","generation":2,"wal":7,"history":"ab","primary_cluster_addr":""}"#;
        const FILES: &str = r#"[{"command":"p","sha256":"ab"}]"#;
        let status = concat!(
            r#"{"status":{"cluster_id":"c","state":"streaming","generation":1,"last_wal":7,"lag_ms":3,"is_filtered":false,"#,
            r#""version":"v","api_addr":"https://a","dr_secondaries":[],"in_sync":[],"local_data":null,"now_ms":5}}"#
        );
        let report = r#"{"switchover":{"from":"us","api_addr":"https://a","generation":2,"pause_ms":null,"warnings":[]}}"#;
        let tagged = |tag: &str, value: &str| format!(r#"{{"{tag}":{value}}}"#);

        check(GetStatus, r#""status""#, status);
        check(GetHealth(HealthScope::Copies), r#"{"health":"copies"}"#, r#"{"health":[]}"#);
        check(GetClusters, r#""clusters""#, &tagged("clusters", &format!(r#"[["eu",{{"fingerprint":"ab","site":{SITE}}}]]"#)));
        check(GetRootKey, r#""root_key""#, r#"{"root_key":[1,2]}"#);
        check(GetTip, r#"{"tip":{"fence":null}}"#, TIP);
        check(ReserveGeneration(Generation(2)), r#"{"tip":{"fence":2}}"#, TIP);
        check(RequestSwitchover(parse(SWITCHOVER)), &tagged("switchover", SWITCHOVER), report);
        check(HandOff(parse(HANDOFF)), &tagged("handoff", HANDOFF), ACCEPTED);
        check(RequestDrill(parse(DRILL)), &tagged("drill", DRILL), r#"{"drill":null}"#);
        check(BeginDrill(parse(DRILL)), &tagged("begin_drill", DRILL), r#"{"drill":{"start_ms":1,"end_ms":2}}"#);
        check(IssueCertificate, r#""issue_certificate""#, r#"{"certificate":"ab"}"#);
        check(UseCertificate("ab".to_owned()), r#"{"use_certificate":"ab"}"#, ACCEPTED);
        check(CheckPlugins(parse(FILES)), &tagged("check_plugins", FILES), r#"{"plugins":{"node a":{"problems":[""]}}}"#);
        check(CheckAddrs(parse(SITE)), &tagged("check_addrs", SITE), ACCEPTED);
        check(CheckNotReplaced, r#""check_not_replaced""#, ACCEPTED);
        check(CheckNodes(NodeCheck::Responds), r#""check_support""#, ACCEPTED);
        check(CheckNodes(NodeCheck::RootKey), r#"{"check_feature":"replacement of the root key"}"#, ACCEPTED);
        check(ProbeRelease, r#"{"check_feature":""}"#, ACCEPTED);
    }

    #[test]
    fn each_form_of_the_check_that_nodes_respond_is_read() {
        for name in ["check_support", "check_portable", "check_history"] {
            assert_eq!(serde_json::from_value::<Request>(json!(name)).unwrap(), Request::CheckSupport);
        }
    }
}
