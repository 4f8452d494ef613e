//! Tests of the rules, on a protected set of three sites with three nodes each.

use std::collections::BTreeSet;

use super::*;

const NOW_MS: u64 = 1_800_000_000_000;
const DAY_MS: u64 = 86_400_000;

fn site(id: &str, state: SiteState, voters: usize) -> Site {
    let machine = Machine { disk_free_bytes: Some(1 << 34), ..Machine::default() };
    let node = |number| Node {
        name: format!("{id}{number}"),
        state: if number == 1 { NodeState::Active } else { NodeState::Standby },
        is_voter: true,
        is_caught_up: true,
        process: Some(Process { release: "1".into(), now_ms: NOW_MS, machine: machine.clone(), ..Process::default() }),
        ..Node::default()
    };
    let settings = Settings {
        durability: "sync-strict".into(),
        auto_failover: true,
        portable_tokens: true,
        history: true,
        audit_devices: 2,
        ..Settings::default()
    };
    let backup = Backup { name: "daily".into(), follows_primary: true, interval_ms: DAY_MS, ..Backup::default() };
    Site {
        id: id.into(),
        state,
        settings: Some(settings),
        backups: vec![backup],
        nodes: (1..=voters).map(node).collect(),
        ..Site::default()
    }
}

fn protected(voters: usize) -> Set {
    let failover_voters = ["eu", "us", "ap"].map(|id| (id.to_owned(), true)).into();
    let primary =
        Site { failover_voters, in_sync: ["us".into(), "ap".into()].into(), generation: 2, ..site("eu", SiteState::Primary, voters) };
    let sites = vec![primary, site("us", SiteState::Streaming, voters), site("ap", SiteState::Streaming, voters)];
    Set { observer: "eu".into(), now_ms: NOW_MS, sites }
}

fn process(set: &mut Set) -> &mut Process {
    set.sites[1].nodes[2].process.as_mut().unwrap()
}

fn settings(set: &mut Set) -> &mut Settings {
    set.sites[0].settings.as_mut().unwrap()
}

fn lose(set: &mut Set, index: usize) {
    set.sites[index] = Site { id: set.sites[index].id.clone(), state: SiteState::Unreachable, ..Site::default() };
}

fn soon(name: &str) -> Vec<Expiry> {
    vec![Expiry { name: name.into(), expires_ms: NOW_MS + DAY_MS }]
}

fn failover() -> Option<Takeover> {
    Some(Takeover { at_ms: NOW_MS - 1500, from: Some("us".into()), cause: TakeoverCause::Election, is_lossless: true, lag_ms: None })
}

#[test]
fn a_protected_set_has_no_finding() {
    let report = Report::of(protected(3));
    assert_eq!((report.severity, report.findings), (Severity::Ok, vec![]));
    assert_eq!(report.survives, "The set survives the loss of one node at each site, and of any one site.");
}

#[test]
fn each_fault_has_its_findings_and_no_others() {
    type Fault = fn(&mut Set);
    let cases: &[(Fault, &[Kind])] = &[
        (|set| set.sites[0].takeover = failover(), &[Kind::Failover]),
        (|set| lose(set, 0), &[Kind::NoPrimary, Kind::SiteUnreachable]),
        (|set| set.sites[1].state = SiteState::Primary, &[Kind::TwoPrimaries]),
        (
            |set| {
                set.sites[1].state = SiteState::Primary;
                set.sites[1].nodes[0].process.as_mut().unwrap().machine.disk_free_bytes = Some(0);
            },
            &[Kind::DiskFull],
        ),
        (|set| set.sites[1].drill_until_ms = Some(NOW_MS), &[Kind::Drill]),
        (|set| set.sites[1].closed_reason = Some("stale".into()), &[Kind::SiteClosed]),
        (|set| set.sites[0].lacks_in_sync_secondary = true, &[Kind::NoSecondaryInSync]),
        (|set| set.sites[1].nodes[1].state = NodeState::Unreachable, &[Kind::NodeUnreachable, Kind::NoFailureTolerance]),
        (|set| set.sites[1].nodes[1].api_probe = Some(crate::ApiProbe::Responds), &[]),
        (|set| set.sites[1].nodes[1].api_probe = Some(crate::ApiProbe::Blocked), &[Kind::NodeUnreachable]),
        (|set| set.sites[1].nodes[1].api_probe = Some(crate::ApiProbe::CertificateExpired), &[Kind::CertificateExpires]),
        (|set| set.sites[1].nodes.clear(), &[Kind::NodeUnreachable]),
        (|set| set.sites[1].nodes[1].state = NodeState::Sealed, &[Kind::NodeSealed, Kind::NoFailureTolerance]),
        (|set| set.sites[1].nodes[1].is_caught_up = false, &[Kind::NodeBehind, Kind::NoFailureTolerance]),
        (|set| process(set).machine.disk_free_bytes = Some(1 << 29), &[Kind::DiskFull]),
        (|set| process(set).failing_audit_devices = vec!["file/".into()], &[Kind::AuditDeviceFailing]),
        (|set| set.sites[0].nodes[0].process.as_mut().unwrap().lacks_audit_fallback = true, &[Kind::AuditIncomplete]),
        (|set| process(set).machine.unknown_keys = vec!["uii at a.hcl:1".into()], &[Kind::UnknownSetting]),
        (|set| set.sites[0].nodes[0].process.as_mut().unwrap().lacks_recovery_keys = true, &[Kind::NoRecoveryKeys]),
        (
            |set| set.sites.iter_mut().flat_map(|site| &mut site.settings).for_each(|of| of.unmet_intent = vec!["portable=true".into()]),
            &[Kind::ProtectionLowered],
        ),
        (|set| settings(set).description.nodes = [("sa".into(), ["a".into()].into())].into(), &[Kind::ProtectionLowered]),
        (
            |set| settings(set).description.nodes = [("us".into(), ["a", "b", "c", "d"].map(Into::into).into())].into(),
            &[Kind::ProtectionLowered],
        ),
        (|set| settings(set).description.nodes = [("us".into(), ["a", "b", "c"].map(Into::into).into())].into(), &[]),
        (|set| set.sites[0].awaited_sites = vec!["us".into()], &[Kind::NoPrimary]),
        (|set| process(set).reload_error = Some("a.hcl:1: is no HCL".into()), &[Kind::ReloadFailed]),
        (|set| process(set).renewal_error = Some("no authority".into()), &[Kind::CertificateExpires]),
        (|set| process(set).machine.certificates = soon("listener"), &[Kind::CertificateExpires]),
        (|set| set.sites[1].state = SiteState::Disconnected, &[Kind::SecondaryDisconnected]),
        (|set| set.sites[1].state = SiteState::Fenced, &[Kind::SecondaryDisconnected]),
        (|set| set.sites[1].lag_ms = Some(61_000), &[Kind::ReplicationLag]),
        (|set| set.sites[1].diverged_writes = 1, &[Kind::DivergedWrites]),
        (|set| set.sites[0].compromised_sites = vec!["ap".into()], &[Kind::RootKeyExposed]),
        (|set| set.sites[0].unfenced_primaries = 1, &[Kind::UnfencedPrimary]),
        (|set| set.sites[1].failover_obstacle = Some("no candidate responds".into()), &[Kind::FailoverNotReady]),
        (|set| process(set).auto_unseal_error = Some("denied".into()), &[Kind::AutoUnsealFailing]),
        (|set| set.sites[1].clock_skew_ms = Some(-11_000), &[Kind::ClockSkew]),
        (|set| set.sites[1].nodes[1].clock_skew_ms = Some(11_000), &[Kind::ClockSkew]),
        (|set| set.sites[0].backups[0].error = Some("disk full".into()), &[Kind::BackupFailing]),
        (|set| set.sites[1].backups[0].verified_ms = Some(NOW_MS - 3 * DAY_MS), &[Kind::BackupOld]),
        (|set| set.sites[1].backups[0].obstacle = Some("no credentials".into()), &[Kind::BackupNotReady]),
        (|set| set.sites[1].work.failing_jobs = 1, &[Kind::JobFailing]),
        (|set| set.sites[0].work.failing_rotations = vec!["auth/ldap/config".into()], &[Kind::RotationFailing]),
        (|set| set.sites[0].work.sync_faults = vec![SyncFault { is_refusal: true, ..SyncFault::default() }], &[Kind::SecretsSyncRefused]),
        (|set| set.sites[0].work.sync_faults = vec![SyncFault::default()], &[Kind::SecretsSyncBehind]),
        (|set| set.sites[1].work.irrevocable_leases = 1, &[Kind::IrrevocableLeases]),
        (|set| set.sites[1].work.is_held = true, &[Kind::RotationsHeld]),
        (|set| set.sites[1].dr_token_expires_ms = Some(NOW_MS - 1), &[Kind::DrTokenExpires]),
        (|set| set.sites[0].issuers = soon("pki/"), &[Kind::IssuerExpires]),
        (|set| set.sites[0].is_upgrade_unfinished = true, &[Kind::UpgradeUnfinished]),
        (|set| set.sites[1].nodes[1].process.as_mut().unwrap().release.push('1'), &[Kind::MixedReleases]),
        (|set| settings(set).portable_tokens = false, &[Kind::Checklist]),
        (|set| set.sites[1].nodes[1].process.as_mut().unwrap().machine.lacks_bbr = true, &[Kind::Checklist]),
    ];
    for (fault, expected) in cases {
        let mut set = protected(3);
        fault(&mut set);
        let names: Vec<String> = Report::of(set).findings.into_iter().map(|finding| finding.name).collect();
        assert_eq!(names, Vec::from_iter(expected.iter().map(|kind| kind.name())));
    }
    let covered: BTreeSet<&Kind> = cases.iter().flat_map(|(_, kinds)| *kinds).collect();
    assert_eq!(covered, Kind::ALL.iter().collect());
}

#[test]
fn after_a_failover_the_first_finding_explains_it() {
    let mut set = protected(3);
    lose(&mut set, 1);
    set.sites[0].takeover = failover();
    let report = Report::of(set);
    assert_eq!(report.severity, Severity::Critical);
    assert_eq!(
        report.findings[0].message,
        "eu took over from us at 2027-01-15 07:59:58 UTC, because us had stopped responding. No acknowledged write was lost."
    );
    assert_eq!(report.survives, "The set can't spare a site.");
}

#[test]
fn a_site_that_is_cut_off_or_lacks_its_quorum_has_one_finding_with_that_cause() {
    let findings = |states: [NodeState; 3]| {
        let mut set = protected(3);
        lose(&mut set, 1);
        set.sites[1].error = Some("its disk is full".into());
        set.sites[1].nodes = states.map(|state| Node { state, is_voter: true, ..Node::default() }).into();
        Vec::from_iter(Report::of(set).problems().map(|finding| format!("{} {}", finding.message, finding.advice)))
    };
    let cut_off = findings([NodeState::Active, NodeState::Standby, NodeState::Standby]);
    assert!(matches!(&cut_off[..], [only] if only.starts_with("us runs, but eu gets no report from it: its disk is full.")), "{cut_off:?}");
    let without_quorum = findings([NodeState::Standby, NodeState::Unreachable, NodeState::Unreachable]);
    assert!(without_quorum[0].starts_with("us has no quorum. Unsealed nodes: 1 of 3."), "{without_quorum:?}");
    assert!(without_quorum[1..].iter().all(|finding| finding.ends_with("does not respond. Start it.")), "{without_quorum:?}");
}

#[test]
fn the_advice_for_a_failover_names_a_broken_link_or_a_missing_voter() {
    let mut set = protected(3);
    set.sites[1].failover_obstacle = Some("too few voters respond".into());
    set.sites[1].failover_voters = [("ap".into(), false)].into();
    let advice = |set: &Set| Report::of(set.clone()).findings.remove(0).advice;
    assert!(advice(&set).starts_with("us can't reach ap."));
    set.sites[0].failover_voters.remove("ap");
    assert!(advice(&set).starts_with("The set has 2 voters, and needs 3"));
}

#[test]
fn the_advice_names_the_address_of_its_site() {
    let mut set = protected(3);
    set.sites[1].nodes[0].api_address = "https://us1".into();
    set.sites[1].nodes[2].state = NodeState::Unreachable;
    let advice = Report::of(set).findings.remove(0).advice;
    assert!(advice.ends_with("`coffer operator raft remove-peer -address=https://us1 us3`."), "{advice}");
}

#[test]
fn a_node_may_stop_only_if_the_set_keeps_serving() {
    let may_stop = |set: &Set, site: usize, node: usize| set.may_stop(&set.sites[site], &set.sites[site].nodes[node]);
    let mut set = protected(3);
    assert_eq!(may_stop(&set, 0, 0), Ok(Clearance::StepDown));
    assert_eq!(may_stop(&set, 0, 1), Ok(Clearance::Stop));
    set.sites[0].nodes[2].state = NodeState::Sealed;
    assert_eq!(may_stop(&set, 0, 1), Err(Refusal::NoQuorum("eu".into())));
    assert_eq!(may_stop(&set, 0, 2), Ok(Clearance::Stop));

    let mut set = protected(1);
    assert_eq!(may_stop(&set, 0, 0), Ok(Clearance::SwitchOver("us".into())));
    assert_eq!(may_stop(&set, 1, 0), Ok(Clearance::Stop));
    set.sites[0].failover_voters.insert("witness".into(), false);
    assert_eq!(may_stop(&set, 1, 0), Err(Refusal::NoMajority));
    set.sites[0].in_sync.remove("ap");
    assert_eq!(may_stop(&set, 1, 0), Err(Refusal::LastInSync));
    set.sites.truncate(1);
    assert_eq!(may_stop(&set, 0, 0), Err(Refusal::OnlySite("eu".into())));
}

#[test]
fn the_primary_may_be_lost_only_without_a_loss_of_writes() {
    let refusal = |fault: fn(&mut Set)| {
        let mut set = protected(3);
        fault(&mut set);
        set.may_lose("eu").unwrap_err()
    };
    assert_eq!(refusal(|set| settings(set).durability = "sync".into()), Refusal::MayLoseWrites);
    assert_eq!(refusal(|set| settings(set).auto_failover = false), Refusal::NoAutoFailover);
    assert_eq!(refusal(|set| lose(set, 2)), Refusal::NotStreaming("ap".into()));
    assert_eq!(refusal(|set| set.sites[2].drill_until_ms = Some(NOW_MS)), Refusal::NotStreaming("ap".into()));
    assert_eq!(refusal(|set| set.sites[2].failover_obstacle = Some("x".into())), Refusal::FailoverNotReady("x".into()));
    assert_eq!(protected(3).may_lose("sa"), Err(Refusal::UnknownSite("sa".into())));
}

#[test]
fn each_kind_has_a_runbook_and_each_problem_an_alert() {
    let runbook = std::fs::read_to_string("../../../docs/runbooks/findings.md").unwrap();
    let alerts = std::fs::read_to_string("../../../deploy/monitoring/alerts.yaml").unwrap();
    let rules: Vec<&str> = alerts.split("- alert: ").skip(1).collect();
    for kind in Kind::ALL {
        assert!(runbook.contains(&format!("\n### {}\n", kind.name())), "{kind:?}");
        let is_its_rule = |rule: &&str| rule.contains(&format!("finding=\"{}\"", kind.name())) && rule.contains(&kind.runbook());
        assert_eq!(rules.iter().any(is_its_rule), !matches!(kind, Kind::MixedReleases | Kind::Checklist), "{kind:?}");
    }
    let anchors: Vec<String> =
        runbook.lines().filter_map(|line| line.strip_prefix("### ")).map(|it| it.to_lowercase().replace(' ', "-")).collect();
    for rule in rules {
        assert!(anchors.iter().any(|anchor| rule.contains(&format!("runbook: docs/runbooks/findings.md#{anchor}\n"))), "{rule}");
    }
}
