//! `coffer setup` and `coffer site`, as an operator runs them. In the scripts, `$m0`, `$m1`, … are the addresses of machines.

mod advice;
mod create;
mod second_day;

use std::fs;

use crate::support::TIMEOUT;
use crate::support::advice::advice;
use crate::support::machines::EXEC;
use crate::support::operator::Operator;
use coffer_authority::{Authority, NODE_LIFE, NodeAddress, NodeCertificate};
use coffer_testkit::wait_until;
use coffer_types::{Clock as _, Secret, SystemClock, Timestamp};

#[test]
fn nodes_with_auto_unseal_may_all_start_at_once() {
    let operator = Operator::with_first_node(4, "-include=seal.hcl");
    operator.prints("cat keys", "Recovery Key 1: … Initial Root Token:");
    operator.run(
        "coffer site invite us $m1 $m2 $m3 >us
         for machine in $m1 $m2 $m3; do join $machine us -include=seal.hcl & pids+=($!); done
         for pid in ${pids[@]}; do wait $pid; done",
    );
    operator.prints("coffer site invite list", "us eu … none");
    operator
        .eventually("login -address=$m2; coffer operator raft list-peers -address=$m2 | grep -c true | sed 's/^/voters: /'", "voters: 3");
    operator.prints("join $m1 us -include=seal.hcl", "is a node of the site \"us\"");
    for machine in 1..4 {
        operator.run(&format!("ssh $m{machine} sudo systemctl restart coffer"));
    }
    operator.eventually("coffer read -address=$m3 -field=state sys/replication/performance/status", "stream-wals");
}

#[test]
fn commands_for_a_cluster_work_without_its_first_node_and_the_manual_replaces_that() {
    let operator = Operator::with_first_node(4, "-include=seal.hcl");
    operator.fails("coffer site invite -add eu $m1 $m2 >eu; join $m1 eu -include=seal.hcl; coffer health", "It has not joined");
    operator.run("join $m2 eu -include=seal.hcl");
    let voters = "coffer operator raft list-peers | grep -c true | sed 's/^/voters: /'";
    operator.eventually(voters, "voters: 3");
    operator.run("ssh $m0 sudo systemctl stop coffer");
    operator.eventually(
        "coffer operator raft snapshot save backup.snap; coffer operator raft snapshot verify backup.snap && echo intact",
        "intact",
    );
    operator.fails("coffer operator raft list-peers -address=$m0", "connection refused");

    operator.run("cp seal.hcl .config/coffer/set/eu.hcl");
    let examples = [("10.0.1.1", &*format!("{EXEC} $m0")), ("10.0.1.4", "$m3")];
    operator.run(&crate::support::manual::page_blocks("tasks/setup", &examples)[0]);
    operator.eventually(voters, "voters: 3");
}

#[test]
fn an_invalid_invitation_names_its_cause_and_changes_nothing() {
    let operator = Operator::with_first_node(4, "");
    operator.run("coffer site invite -ttl=1s old $m3 >old; coffer site invite us $m1 >replaced; coffer site invite us $m1 >us");
    operator.fails("head -c 500 us >short; join $m1 short", "cut short");
    operator.fails("join $m1 keys", "no invitation");
    operator.fails("join $m1 replaced", "was replaced by a later one");
    operator.fails("join $m2 us", "the invitation does not name");
    operator.fails("sleep 1; join $m3 old", "has expired");
    operator.fails("coffer site invite eu $m2", "The name \"eu\" is taken");
    operator.fails("coffer site invite ap $m1", "is taken by a node of another site");
    operator.fails("coffer site invite ap $m2 $m2", "named twice");
    operator.run("coffer site invite sa sa.site.localhost >sa");
    operator.fails("coffer site invite ap site.localhost", "a name below the other");
    operator.prints("coffer site invite -dry-run ap sa.site.localhost:9200; coffer site invite revoke sa", "can impersonate the other");
    operator.fails("VAULT_TOKEN=$(coffer token create -policy=default -field=token) coffer site invite ap $m2", "permission denied");
    operator.prints("coffer site invite -dry-run us $m2; join $m1 us -dry-run", "dry run … cluster_name = \"us\"");
    operator.run("coffer site invite revoke old; coffer site invite ap $m2 >ap; coffer site invite revoke ap");
    operator.fails("join $m2 ap", "was revoked");
    assert_eq!(operator.run("coffer site nodes -format=json | grep -c https").trim(), "2");
    (1..4).for_each(|machine| operator.check_untouched(machine));

    operator.fails("mkdir $d1/data; touch $d1/data/vault.db; join $m1 us", "this machine has data: … \"vault.db\"");
    operator
        .fails("rm -r $d1/data; cp $d1/etc/coffer.hcl sample; echo 'ui = false' >>$d1/etc/coffer.hcl; join $m1 us", "has a configuration");
    operator.run("cp sample $d1/etc/coffer.hcl; join $m1 us");
    operator.fails("coffer site invite us $m2", "The name \"us\" is taken");
    operator.fails("ssh $m2 sudo coffer setup -join=@us -address=$m1", "another program listens");
    operator.fails("ssh $m1 sudo systemctl stop coffer; ssh $m2 sudo coffer setup -join=@us -address=$m1", "the invitation is spent");
    operator.fails("ssh $m0 sudo coffer setup -site=eu -address=$m0", "set up already");
    operator.check_untouched(2);

    operator.run(
        "ssh $m2 sudo coffer setup -site=other -address=$m2 -key-shares=1 >other.keys
         COFFER_SET=$d2/.config/coffer/set VAULT_TOKEN=$(sed -n 's/^Initial Root Token: //p' other.keys) coffer site invite us $m1 >foreign",
    );
    operator.fails("join $m1 foreign", "the invitation is of another set");
    operator.fails("COFFER_SET=$d2/.config/coffer/set coffer site invite -address=$m0 ap $m3", "failed to verify certificate");
}

/// The rules that the server enforces for callers other than `coffer setup`.
#[test]
fn only_the_first_node_gets_an_activation_token_and_only_in_time() {
    let operator = Operator::with_first_node(3, "");
    operator.run(
        "coffer site invite ap $m1 >ap; join $m1 ap; coffer read -field=cluster_id sys/replication/performance/status >set
         coffer write -field=secret sys/sites/invitations/us addresses=us1,us2 >secret
         coffer write -field=secret sys/sites/invitations/old addresses=old1 ttl=1s >old
         login -address=$m1
         coffer write -address=$m1 -f -field=secondary_public_key sys/replication/performance/secondary/generate-public-key >key",
    );
    let redeem = |fields: &str| format!("VAULT_TOKEN=none coffer write -address=$m0 sys/sites/redeem/us set=@set secret=@secret {fields}");
    operator.prints(&redeem("address=us1 claim=a secondary_public_key=@key"), "coffer-key-1.");
    operator.fails(&redeem("address=us2 claim=b secondary_public_key=@key"), "only the first node");
    operator.fails(&redeem("address=us1 claim=b secondary_public_key=@key"), "is spent");
    operator.fails(&redeem("address=us1 claim=a").replace("@secret", "@old"), "is unknown");
    operator.fails(&redeem("address=us1 claim=a").replace("@set", "other"), "of another set");
    operator.fails("sleep 1; coffer write sys/sites/redeem/old set=@set secret=@old address=old1 claim=a", "has expired");

    operator.run("login; coffer write sys/replication/performance/primary/revoke-secondary id=us");
    operator.fails(&redeem("address=us1 claim=a secondary_public_key=@key"), "has activated the site");
    operator.run(
        r#"coffer policy write no-sudo - <<<'path "*" { capabilities = ["create", "read", "update", "list"] }'
           coffer token create -policy=no-sudo -field=token >token"#,
    );
    operator.fails("VAULT_TOKEN=$(cat token) coffer write sys/sites/invitations/sa addresses=$m2", "permission denied");
}

#[test]
fn an_interrupted_activation_discards_only_its_own_cluster() {
    let operator = Operator::with_first_node(3, "");
    operator.run("coffer site invite us $m1 $m2 >us; coffer site invite list");
    operator.fails("START=false join $m1 us", "The server has not started");
    // The primary is lost after the node has its certificate, so the activation fails with an initialized node.
    operator.fails("START=\"sh $MACHINES/unit $d0 stop; sh $MACHINES/unit $d1 restart\" join $m1 us", "No node of the cluster");
    operator.prints("coffer operator init -status -address=$m1", "is initialized");
    operator.run("ssh $m0 sudo systemctl restart coffer");
    operator.eventually("unseal $m0; coffer token lookup", "admin");
    operator.fails("join $m2 us -timeout=1s", "until the first node has copied the data: … is not activated");
    operator.prints("join $m1 us", "Discarding the empty cluster … is a node of the site");

    // An interruption just before the end leaves an activated node.
    operator.run("login -address=$m1; coffer secrets enable -address=$m1 -local kv; coffer write -address=$m1 kv/a b=retained");
    operator
        .prints("sed -i s/done/initializing/ $d1/data/setup.json; ssh $m1 sudo systemctl stop coffer; join $m1 us", "once you unseal it");
    operator.eventually("unseal $m1; coffer read -address=$m1 kv/a", "retained");
    operator.prints("join $m2 us", "once you unseal it");
    operator.eventually("unseal $m2; coffer read -address=$m2 kv/a", "retained");
}

#[test]
fn keys_and_invitations_that_were_not_written_fail_the_command() {
    let operator = Operator::new(2);
    let setup = "ssh $m0 sudo coffer setup -site=eu -address=$m0 -admin=admin -key-shares=1";
    operator.fails(&format!("{setup} >/dev/full"), "Error writing to standard output … Run this command again");
    operator.prints(&format!("{setup} >keys; mv $d0/.config . && login"), "Discarding the empty cluster … Success!");
    operator.fails("coffer site invite us $m1 >/dev/full", "Error writing to standard output");
    operator.prints("coffer site invite us $m1 >us; join $m1 us", "is a node of the site");
}

#[test]
fn a_cluster_that_an_operator_has_initialized_is_never_discarded() {
    let operator = Operator::new(1);
    let setup = "ssh $m0 sudo coffer setup -site=eu -address=$m0";
    operator.fails(&format!("START=\"sh $MACHINES/unit $d0 restart; false\" {setup}"), "The server has not started");
    operator.eventually("mv -n $d0/.config . || true; coffer operator init -key-shares=1 -key-threshold=1 | tee keys", "Unseal Key");
    operator.fails(&format!("cp -r .config $d0; {setup}"), "this machine has data");
    operator.prints("unseal $m0", "Sealed false");
}

#[test]
fn nodes_renew_their_certificates_and_the_operator_renews_an_expired_one() {
    let operator = Operator::with_first_node(2, "");
    operator.run("coffer site invite us $m1 >us; join $m1 us");
    let read = |name: &str| fs::read_to_string(operator.home.path().join(".config/coffer/set").join(name)).unwrap();
    let root = Authority::from_pem(read("ca.crt"), Secret::new(read("ca.key"))).unwrap();
    let file = |machine: usize| operator.machines[machine].folder.join("data/api.crt");
    let certificate = |machine: usize| NodeCertificate::parse(&fs::read_to_string(file(machine)).unwrap()).unwrap();
    let restart_aged = |machine: usize, secs: u64| {
        let current = certificate(machine);
        let issued = Timestamp::from_secs(SystemClock.now().secs() - secs);
        fs::write(file(machine), root.issue(&current.host, &current.public_key, issued).unwrap()).unwrap();
        operator.run(&format!("ssh $m{machine} sudo systemctl restart coffer"));
    };
    for machine in 0..2 {
        restart_aged(machine, NODE_LIFE.0 / 2);
        operator.eventually(&format!("unseal $m{machine}"), "Sealed false");
        wait_until("the node renews its certificate", TIMEOUT, || operator.machines[machine].log().contains("renewed the API certificate"));
        assert!(!certificate(machine).needs_renewal(SystemClock.now()));
        operator.prints(&format!("coffer status -address=$m{machine}"), "Sealed false");
    }

    restart_aged(1, NODE_LIFE.0 + 60);
    operator.eventually("unseal $m1", "certificate expired");
    operator.fails("coffer site renew 127.0.0.2 $d1/data/api.crt", "is not among the nodes");
    operator.run("coffer site renew $m1 - <$d1/data/api.crt >new.crt; cp new.crt $d1/data/api.crt; ssh $m1 sudo systemctl restart coffer");
    operator.eventually("unseal $m1", "Sealed false");

    restart_aged(1, NODE_LIFE.0 + 60);
    assert!(advice(&operator, "certificate_expires", "of its API has expired").starts_with("Run `coffer site renew -all`"));
    operator.prints(&format!("coffer site renew -all -dry-run -format=json {EXEC}"), "still valid … would be renewed");
    operator.prints(&format!("coffer site renew -all {EXEC}"), "still valid … renewed");
    operator.prints("unseal $m1", "Sealed false");
}

#[test]
fn the_authority_is_replaced_while_clients_of_either_root_work() {
    let operator = Operator::with_first_node(4, "-include=seal.hcl");
    operator.run(
        "coffer site invite -add eu $m1 >eu; join $m1 eu -include=seal.hcl; coffer site invite us $m2 >us; join $m2 us -include=seal.hcl",
    );
    operator.run("cp -r .config/coffer/set former; ssh $m2 sudo systemctl stop coffer");
    operator.fails("coffer site replace-authority", &format!("Nothing was changed … {}", operator.machines[2].address));
    operator.run("ssh $m2 sudo systemctl restart coffer");
    operator.eventually("coffer status -address=$m2", "Sealed false");
    let with_line_deleted = |line: usize| {
        format!("cp -r former short{line}; sed -i {line}d short{line}/nodes; COFFER_SET=short{line} coffer site replace-authority -dry-run")
    };
    operator.fails(&with_line_deleted(2), "eu: its node … would be locked out");
    operator.fails(&with_line_deleted(3), "lacks the site \"us\"");

    // Without portable tokens, each run reaches one site.
    operator.fails("coffer site replace-authority", "All nodes of \"eu\" … not replaced yet … us: … permission denied");
    operator.run("cmp former/ca.crt .config/coffer/set/ca.crt; login -address=$m2");
    operator.prints("coffer site replace-authority; test ! -e .config/coffer/set/next", "Success! The set has a new authority");
    operator.fails("cmp former/ca.key .config/coffer/set/ca.key", "differ");
    operator.run(
        "for file in former/ca.crt .config/coffer/set/ca.crt; do for machine in $m0 $m1 $m2; do
           coffer status -ca-cert=$file -address=$machine
           curl -sS --cacert $file https://$machine/v1/sys/health
         done; done",
    );
    operator.prints("login; coffer site invite ap $m3 >ap; join $m3 ap -include=seal.hcl", "is a node of the site");

    let foreign = Authority::generate_root(SystemClock.now()).unwrap();
    let foreign = foreign.generate_intermediate("eu", &[NodeAddress::parse("127.0.0.1").unwrap()], SystemClock.now()).unwrap();
    for (name, text) in [("foreign.crt", foreign.certificate()), ("foreign.key", foreign.key().expose())] {
        fs::write(operator.home.path().join(name), text).unwrap();
    }
    operator.fails("coffer write sys/sites/authority addresses=$m0 certificate=@foreign.crt private_key=@foreign.key", "of another root");
}

#[test]
fn operators_keep_their_own_authority() {
    let operator = Operator::new(2);
    let root = Authority::generate_root(SystemClock.now()).unwrap();
    let key = coffer_authority::generate_key().unwrap();
    let certificate = root.issue("127.0.0.1", &coffer_authority::public_key_of(&key).unwrap(), SystemClock.now()).unwrap();
    for (name, text) in [("ca.pem", root.certificate()), ("tls.key", key.expose()), ("tls.crt", &certificate)] {
        fs::write(operator.home.path().join(name), text).unwrap();
    }
    let flags = "-tls-cert-file=tls.crt -tls-key-file=tls.key";
    operator.fails(&format!("ssh $m0 sudo coffer setup -site=eu -address=localhost {flags} -dry-run"), "not valid for name \"localhost\"");
    if nix::unistd::geteuid().is_root() {
        operator.prints(
            &format!("ssh $m0 sudo coffer setup -site=eu -address=$m0 -user=nobody {flags} -dry-run"),
            "gets a copy … data/own.key\"",
        );
    }
    operator.run(&format!(
        "ssh $m0 sudo coffer setup -site=eu -address=$m0 -admin=admin {flags} -tls-ca-file=ca.pem >keys; mv $d0/.config .; login"
    ));
    operator.fails("coffer site invite us $m1", "use -own-certificates");
    operator.fails("coffer site invite -own-certificates us $m1 >us; join $m1 us", "use -tls-cert-file");
    operator.prints(&format!("join $m1 us {flags}; test ! -e $d1/data/api.crt"), "is a node of the site");
}

mod alone {
    use super::*;
    use crate::support::agent::Agent;
    use crate::support::manual::page_blocks;
    use coffer_testkit::free_ports;

    #[test]
    fn the_last_site_replaces_the_two_others() {
        let operator = Operator::with_first_node(5, "");
        operator.run("coffer site invite us $m1 >us; join $m1 us; coffer site invite ap $m2 >ap; join $m2 ap");
        operator.run("coffer site protect; login; coffer secrets enable -path=app kv; coffer kv put app/a v=retained");
        operator.eventually("coffer kv get -address=$m1 app/a", "retained");
        operator.run("ssh $m2 sudo systemctl stop coffer; ssh $m0 sudo systemctl stop coffer");
        operator.eventually("coffer health", "#most-sites-are-lost");
        operator.run("coffer write -address=$m1 sys/replication/performance/secondary/promote force=true");
        operator.prints("coffer site replace -force eu $m3 >eu", "does not respond either");
        operator.run("coffer site replace -force ap $m4 >ap; join $m3 eu; join $m4 ap");
        operator.eventually("coffer health", "Most voters were replaced");
        operator.prints("coffer write sys/replication/config auto_failover=false; coffer site protect", "Success! The set survives");
        operator.prints("coffer kv put app/b v=1; coffer kv get -address=$m4 app/a", "retained");
    }

    #[test]
    fn a_lost_primary_is_replaced_and_a_site_removed_without_a_trace() {
        let operator = Operator::with_first_node(5, "");
        operator.fails("coffer site protect", "Only one site has all data");
        operator.fails("coffer site invite us $m1 >us; join $m1 us; coffer site protect", "Two sites … -witness");
        operator.run("coffer site invite ap $m2 >ap; join $m2 ap");
        operator.prints(
            "coffer site protect -dry-run; coffer read -field=durability sys/replication/config",
            "sync-strict … ms … dry run. Earlier tokens and leases stay … Lost with eu: local tokens 2, … async",
        );
        operator.prints("coffer site protect -priority=us,ap; login", "Success! The set survives");
        operator.fails("coffer site remove eu", "is the primary");
        operator.fails("coffer site remove ap", "Automatic failover needs 3 voters");
        operator.fails("coffer site remove -force nowhere", "The set has no site");
        operator.fails("coffer site replace -force ap $m3", "responds");

        operator.run("ssh $m0 sudo systemctl stop coffer");
        let untold = "coffer read -address=$m1 -format=json sys/metrics | grep -A3 untold_primaries | grep Value";
        operator.eventually(untold, "\"Value\": 1");
        operator.fails("coffer site replace eu", "use -force");
        operator.run("coffer site replace -force eu $m3 >eu; join $m3 eu");
        operator.run("sed -n 's/^Unseal Key 1: //p' keys | coffer operator unseal -all");
        operator
            .eventually("coffer replication topology", "Automatic failover: ready … Voters: ap (candidate), eu (candidate), us Portable");
        operator.eventually(untold, "\"Value\": 0");
        assert!(!operator.run("coffer site nodes").contains(&operator.machines[0].address));

        operator.run("coffer site invite sa $m4 >sa; join $m4 sa");
        operator.eventually("coffer replication topology", "sa (candidate)");
        operator.prints("coffer site remove ap; coffer read -field=failover_priority sys/replication/config", "is removed … [us]");
        operator.eventually(
            "coffer replication topology -address=$m1",
            "failover: ready … Voters: eu (candidate), sa (candidate), us Portable",
        );
        let remains =
            operator.run("coffer site nodes; coffer site invite list; coffer read -address=$m1 sys/replication/performance/status");
        assert!([0, 2].iter().all(|former| !remains.contains(&operator.machines[*former].address)), "{remains}");
        assert!(!remains.contains("replaced_primaries"), "{remains}");
    }

    #[test]
    fn a_stolen_site_is_shut_out_as_in_the_runbook() {
        let operator = Operator::with_first_node(4, "");
        operator.run("coffer site invite us $m1 >us; join $m1 us; coffer site invite ap $m2 >ap; join $m2 ap");
        operator.run("coffer site protect; login; coffer secrets enable -path=app kv; coffer site invite sa $m3 >sa");
        operator.run("login -address=$m2 -token-only >stolen-token");
        let use_stolen_token = "VAULT_TOKEN=$(tail -n 1 stolen-token) coffer token lookup -address=$m1";
        operator.run(use_stolen_token);
        let without_tls = "cp -r .config/coffer/set http; sed -i '1s/https/http/' http/nodes; COFFER_SET=http coffer operator unseal -all";
        operator.fails(without_tls, "unseal keys go only to verified nodes");
        let without_sites =
            "cp -r .config/coffer/set plain; sed -i 's/#.*//' plain/nodes; COFFER_SET=plain coffer site remove -compromised ap";
        operator.fails(without_sites, "Nothing was changed … Append `# SITE`");
        operator.prints(
            "cp -r .config/coffer/set keyless; rm keyless/ca.key; COFFER_SET=keyless coffer site remove -compromised -dry-run ap",
            &format!("Without ca.key … out of all clients: https://{}", operator.machines[2].address),
        );
        operator.fails("coffer site remove -compromised nowhere", "has revoked no site");
        operator.prints("curl -sk https://$m0/v1/sys/sites/removals", r#""notes":[]"#);
        operator.prints("coffer site remove -compromised -dry-run ap", "dry run … app/: all secrets");

        // An application's proxy, and a colleague's command line, prefer the stolen site.
        operator.run("mkdir proxy; cp .config/coffer/set/ca.crt former.crt; cp -r .config/coffer/set colleague");
        operator.run("sed -i '3!d' colleague/nodes; head -n 2 .config/coffer/set/nodes >>colleague/nodes");
        let proxy_address = format!("127.0.0.1:{}", free_ports());
        let sites = [2, 0, 1].map(|machine| format!("https://{}", operator.machines[machine].address)).join(",");
        let config = format!(
            "vault {{\naddress = {sites:?}\nca_cert = \"../former.crt\"\n}}\napi_proxy {{}}\ncache {{}}\n\
             listener \"tcp\" {{\naddress = {proxy_address:?}\ntls_disable = true\n}}"
        );
        let start_proxy = || Agent::start_with(&operator.home.path().join("proxy"), &config, &[("COFFER_SET", "state")]);
        let proxy = start_proxy();
        let site_behind = |client: &str| format!("{client} coffer read -field=cluster_name sys/health | sed 's/^/site: /'");
        let behind_proxy = site_behind(&format!("VAULT_ADDR=http://{proxy_address}"));
        operator.eventually(&behind_proxy, "site: ap");

        let runbook = page_blocks("runbooks/stolen-site", &[]);
        operator.prints(&runbook[0], "is shut out. All portable tokens are revoked … app/: all secrets");
        operator.fails(use_stolen_token, "permission denied");
        operator.fails("join $m3 sa", "was revoked");
        operator.eventually("coffer read -tls-skip-verify -address=$m2 sys/replication/performance/status", "was revoked");
        operator.run(
            "export VAULT_ADDR=https://$m2 VAULT_SKIP_VERIFY=1 VAULT_TOKEN=$(tail -n 1 stolen-token)
             coffer write sys/replication/performance/secondary/promote force=true",
        );
        operator.eventually("curl -sk https://$m2/v1/sys/ready", "\"ready\":true");
        operator.eventually(&behind_proxy, "site: eu");
        operator.prints(&site_behind("COFFER_SET=colleague"), "was removed as stolen … site: eu");
        operator.fails("COFFER_SET=colleague coffer status -address=$m2", "which was removed as stolen");
        operator.eventually("login", "Success!");
        assert!(advice(&operator, "root_key_exposed", "root key: ap").contains("coffer operator rekey"));
        operator.prints(&runbook[1], "Replaces Root Key true");
        operator.prints(
            r#"coffer operator rekey "$(sed -n 's/^Unseal Key 1: //p' keys)" >new-keys
               for key in $(sed -n 's/^Key [123]: //p' new-keys); do coffer operator rekey -verify $key; done"#,
            "The new keys are active",
        );
        operator.prints(&runbook[3], "\"root_key_exposed\": false");
        operator.eventually("coffer kv put app/new v=later; coffer kv get -address=$m1 -field=v app/new", "later");
        operator.eventually("coffer read -address=$m1 -field=root_key_epoch sys/key-status", "1");
        assert!(!operator.attempt("coffer health").1.contains("compromised"));
        assert_eq!(operator.run("coffer read -address=$m0 -field=generation sys/replication/performance/status").trim(), "1");

        operator.fails(&runbook[2], "would lock out a node … delete its line");
        operator.run("sed -i '/# *sa$/d' .config/coffer/set/nodes");
        operator.prints(&runbook[2], "Success! The set has a new authority");
        let curl = |file: &str, machine: &str| format!("curl -sS --cacert {file} https://{machine}/v1/sys/health");
        for (file, machine) in [("former.crt", "$m0"), ("former.crt", "$m2"), (".config/coffer/set/ca.crt", "$m1")] {
            operator.prints(&curl(file, machine), "\"sealed\":false");
        }
        operator.fails(&curl(".config/coffer/set/ca.crt", "$m2"), "certificate");

        // A proxy that reaches only the thief has stored the note.
        drop(proxy);
        operator.run("ssh $m0 sudo systemctl stop coffer; ssh $m1 sudo systemctl stop coffer");
        let _proxy = start_proxy();
        operator.eventually(
            &format!("curl -s http://{proxy_address}/v1/sys/health; curl -s http://{proxy_address}/v1/sys/seal-status"),
            "error",
        );
        assert!(!operator.attempt(&behind_proxy).1.contains("site: ap"));
    }
}
