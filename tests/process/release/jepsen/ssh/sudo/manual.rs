//! The tutorial and the runbooks of a set, exactly as printed, on distant hosts with `sshd`.

use std::fs;
use std::time::Instant;

use crate::support::TIMEOUT;
use crate::support::advice::{advice, advice_within, ends, quoted};
use crate::support::hosts::PRELUDE;
use crate::support::manual::page_blocks;
use crate::support::operator::Operator;
use crate::support::tutorial::{blocks, run};
use coffer_testkit::cluster::Process;

const KEYS: &str = "cat .config/coffer/set-keys/key-*";
/// Logs in, reads and renews through the proxy, and repeats no request.
const APPLICATION: &str = r#"coffer site config proxy >proxy.hcl
setpriv --pdeathsig KILL coffer proxy -config=proxy.hcl >proxy.log 2>&1 &
until curl -s 127.0.0.1:8100/v1/sys/health >/dev/null; do sleep 0.1; done
call() { curl -sS -w ' %{http_code}' -H "X-Vault-Token: $token" "127.0.0.1:8100/v1/$1" "${@:2}" 2>&1 | tr -d '\n' | tee -a calls; echo >>calls; }
while sleep 0.2; do
  token=$(token= call auth/userpass/login/app -d '{"password": "app"}' | grep -o 'hvs[^"]*')
  for _ in 1 2 3; do call secret/data/shop/db; call auth/token/renew-self -X POST; done >/dev/null
done"#;

fn hosts(sites: &[&[u8]]) -> Operator {
    let of_site = |(site, nodes): (u8, &&[u8])| Vec::from_iter(nodes.iter().map(|node| format!("10.0.{site}.{node}")));
    Operator::with_hosts(&Vec::from_iter((1..).zip(sites).flat_map(of_site)))
}

fn stop(hosts: &str) -> String {
    format!("for host in {hosts}; do ssh $host sudo systemctl stop coffer & done; wait")
}

fn start_application(operator: &Operator) -> Process {
    operator.run(
        r#"coffer policy write app - <<<'path "secret/*" { capabilities = ["read"] }'
           coffer write auth/userpass/users/app password=app token_policies=app token_ttl=5m"#,
    );
    let (home, mut process) = (operator.home.path(), Process::new(operator.home.path().join("application.log")));
    let path = format!("{}:/usr/bin", coffer_testkit::cluster::program().parent().unwrap().display());
    let mut command = process.command("bash".as_ref());
    process
        .start(command.args(["-c", &format!("{PRELUDE}{APPLICATION}")]).env_clear().env("HOME", home).env("PATH", path).current_dir(home));
    operator.eventually("cat calls", "s3cr3t");
    process
}

#[test]
fn an_application_gets_no_error_through_the_second_day_of_the_tutorial() {
    let operator = hosts(&[&[1, 2, 3, 4], &[1, 2, 3], &[1, 2, 3, 4, 5, 6]]);
    for block in blocks("three-sites") {
        let began = Instant::now();
        run(operator.home.path(), &format!("{PRELUDE}{}", block.code), &block.expected_output);
        eprintln!("{:.1?} for {}", began.elapsed(), block.code.lines().next().unwrap());
    }
    operator.run(quoted(&advice(&operator, "protection_lowered", "lost with their machines"))[0]);
    ends(&operator);
    let application = start_application(&operator);

    for (port, problem, remedy) in
        [(8200, "can't use its API: no packet returns", "Check its listener"), (8201, "not to its cluster", "Open")]
    {
        let rule = |change: &str| format!("ssh 10.0.2.3 sudo ip rule {change} sport {port} blackhole");
        operator.run(&rule("add"));
        assert!(advice(&operator, "node_unreachable", problem).starts_with(remedy));
        operator.run(&rule("delete"));
        ends(&operator);
    }

    operator.run(&format!("{}; {}", stop("10.0.1.1"), page_blocks("tasks/setup", &[])[0]));
    ends(&operator);
    operator.run("coffer node move 10.0.2.2 10.0.2.2:8300");
    ends(&operator);
    operator.run(&format!("{KEYS} | {}", page_blocks("runbooks/upgrade", &[])[0]));
    operator.run(&format!("sed -i \"s|file://[^\\\"]*|$(cat seal.key)|\" seal.hcl; {KEYS} | {}", page_blocks("tasks/setup", &[])[1]));
    ends(&operator);
    operator.run(&stop("10.0.3.1 10.0.3.2 10.0.3.3"));
    let replace = quoted(&advice(&operator, "site_unreachable", "ap"))[1].replace("ADDRESS…", "10.0.3.4 10.0.3.5 10.0.3.6");
    operator.run(&replace);
    ends(&operator);

    drop(application);
    let calls = fs::read_to_string(operator.home.path().join("calls")).unwrap();
    let complete = calls.rsplit_once('\n').unwrap().0;
    let errors = Vec::from_iter(complete.lines().filter(|call| !call.ends_with(" 200")));
    eprintln!("The application has made {} calls.", complete.lines().count());
    assert!(errors.is_empty() && complete.lines().count() > 100, "{errors:#?}");
}

#[test]
fn the_runbook_leads_back_from_the_loss_of_one_site_of_most_and_of_all() {
    let operator = hosts(&[&[1, 4, 5, 6, 7, 8, 9, 10], &[1, 7, 8, 9], &[1, 4, 7, 8, 9]]);
    operator.run("coffer site create -new -admin=admin eu 10.0.1.1; coffer site create us 10.0.2.1; coffer site create ap 10.0.3.1");
    operator.run("coffer secrets enable kv; coffer kv put kv/a v=retained; coffer write sys/replication/config intended_features=audit");
    let is_whole = || {
        operator.eventually("coffer health", "any one site");
        operator.eventually("coffer kv put kv/b v=new && coffer kv get -site=eu kv/a", "retained");
    };
    let [one, most, all, ..] = &page_blocks("runbooks/replace-site", &[])[..] else { panic!("the page has fewer blocks") };

    operator.run(&stop("10.0.1.1"));
    advice(&operator, "failover", "from eu");
    operator.run(one);
    is_whole();

    // Either site may have taken over, and the runbook's example has lost its primary.
    operator.eventually("coffer replication switchover -to=eu", "");
    is_whole();
    operator.run(&stop("10.0.1.4 10.0.1.5 10.0.1.6 10.0.3.1"));
    operator.run(&most.replace("10.0.1.4", "10.0.1.10"));
    is_whole();

    operator.run(&format!("coffer backup save set.snap; {}", stop("10.0.1.10 10.0.2.1 10.0.3.4")));
    operator.run(all);
    operator.run(quoted(&advice(&operator, "protection_lowered", "lost with their machines"))[0]);
    is_whole();
}

#[test]
fn the_advice_for_two_primaries_works() {
    let operator = hosts(&[&[1], &[1]]);
    operator.run("coffer site create -new -admin=admin eu 10.0.1.1; coffer site create us 10.0.2.1");
    operator.run("coffer write sys/replication/config portable=true intended_features=audit");
    operator.run("coffer login -method=userpass username=admin password=@.config/coffer/set-keys/admin-password");
    let rule = |change: &str| {
        format!(
            "for host in 10.0.1.1 10.0.2.1; do for end in sport dport; do ssh $host sudo ip rule {change} $end 8201 blackhole; done; done"
        )
    };
    operator.run(&rule("add"));
    operator.run("coffer write -site=us sys/replication/performance/secondary/promote force=true");
    let demote = advice_within(&operator, "two_primaries", "eu still accepts writes", "-site=us", TIMEOUT);
    operator.run(quoted(&demote)[0]);
    operator.run(&rule("delete"));
    ends(&operator);
}
