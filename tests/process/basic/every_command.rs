//! Every command of the command line, without a terminal: with each of its requests refused, and with output that can't be written.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Output, Stdio};
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::json;

use crate::support::scripted_server::{ScriptedServer, json_response};
use coffer_testkit::cluster::Cluster;

/// Each line has the exit code at a cluster of one node, after the lines above it.
const SCRIPT: &str = "
    0 version
    0 man
    0 completion bash
    0 print token
    0 status
    0 version-history
    0 health
    0 path-help sys/mounts
    0 write sys/config/history retention=1h
    0 audit enable file file_path=discard
    0 audit list
    0 audit disable file
    0 auth enable userpass
    0 auth tune -description=people userpass
    0 auth move auth/userpass auth/people
    0 auth list
    0 auth help userpass
    0 write auth/people/users/ann password=secret
    0 login -no-store -method=userpass -path=people username=ann password=secret
    0 lease list -role=ann auth/people
    0 lease top
    2 lease lookup none/1
    2 lease renew none/1
    0 lease revoke -prefix auth/people
    2 lease revoke-entity none
    0 auth disable people
    0 policy fmt policy.hcl
    0 policy write app policy.hcl
    0 policy list
    0 policy read app
    0 policy explain read kv/data/a
    0 policy who-can read kv/data/a
    0 token create -id=app-token -policy=app -ttl=1h
    0 token lookup app-token
    0 token renew app-token
    0 token capabilities app-token kv/data/a
    0 token revoke app-token
    0 policy delete app
    0 secrets enable -path=old kv
    0 secrets tune -description=apps old
    0 secrets move old kv
    0 secrets list
    0 write kv/a v=1
    0 read kv/a
    0 list kv
    0 delete kv/a
    0 kv enable-versioning kv
    0 kv put kv/a v=1
    0 kv patch kv/a w=2
    0 patch kv/metadata/a max_versions=20
    0 kv get kv/a
    0 kv list kv
    0 kv diff kv/a
    0 kv rollback -version=1 kv/a
    0 kv delete -versions=1 kv/a
    0 kv undelete -versions=1 kv/a
    0 kv destroy -versions=2 kv/a
    0 kv restore -mount=kv -time=0s a
    0 kv metadata put -max-versions=30 kv/a
    0 kv metadata patch -max-versions=40 kv/a
    0 kv metadata get kv/a
    0 agent generate-config -type=env-template -path=kv/a agent.hcl
    0 operator raft snapshot save saved.snap
    0 operator raft snapshot inspect saved.snap
    0 kv metadata delete kv/a
    0 history -from=1m
    0 undo -from=0s -dry-run
    0 history purge kv/data/a
    0 jobs
    0 sync accept kv/copies/
    2 sync add shop kv/a/
    0 sync status
    2 sync check shop
    2 sync remove shop
    2 unwrap none
    0 namespace create team
    0 namespace list
    0 namespace lookup team
    0 namespace patch -custom-metadata=a=b team
    2 namespace unlock -unlock-key=none team
    0 namespace create locked
    0 namespace lock locked
    0 namespace delete team
    0 secrets enable pki
    0 write pki/root/generate/internal common_name=root issuer_name=root key_type=ec
    0 secrets enable -path=sub pki
    0 pki issue -issuer_name=first pki/issuer/root sub common_name=first key_type=ec
    0 pki reissue -issuer_name=second pki/issuer/root sub/issuer/first sub
    0 pki verify-sign pki/issuer/root sub/issuer/first
    0 pki list-intermediates pki/issuer/root sub
    0 pki health-check -return-indicator=permission sub
    0 secrets disable sub
    2 transit import transit/keys/a AAAAAAAAAAAAAAAAAAAAAA== type=aes128-gcm96
    2 transit import-version transit/keys/a AAAAAAAAAAAAAAAAAAAAAA==
    2 ssh -mode=otp -role=none -no-exec ann@127.0.0.1
    0 plugin list
    0 plugin info secret kv
    2 plugin register -sha256=00 secret none
    0 plugin deregister secret none
    0 plugin reload -plugin=kv
    2 plugin reload-status none
    0 plugin status
    0 plugin runtime list
    0 operator init -status
    0 operator key-status
    0 operator rotate
    0 operator members
    0 operator usage
    0 operator finish-upgrade -non-interactive
    0 operator generate-root -status
    0 operator rekey -status
    0 operator raft list-peers
    0 operator raft autopilot state
    0 operator raft autopilot set-config -max-trailing-logs=2000
    0 operator raft autopilot get-config
    2 operator raft promote none
    2 operator raft demote none
    2 operator raft remove-peer none
    0 operator raft join
    1 operator raft recover
    3 operator diagnose
    1 operator migrate none.snap
    1 operator copy
    1 operator restart
    2 operator raft snapshot unload none
    2 recover -snapshot-id=none kv/a
    0 replication status
    0 operator replication status
    0 replication topology
    2 replication lag
    0 replication dr-token
    2 replication switchover -to=none
    1 setup
    1 setup pod
    1 setup release
    1 site attach
    1 site nodes
    2 site protect
    2 site drill none
    2 site invite list
    2 site invite revoke none
    1 node add eu
    1 node move old new
    1 site configure none.hcl
    1 node remove none
    1 node replace old new
    1 site create
    1 site invite
    1 site remove
    1 site replace
    1 site replace-authority
    1 site renew
    1 site root-token eu
    1 site resume eu
    1 site config proxy
    0 backup save saved.snap
    0 backup list
    0 operator step-down
    0 operator seal
    1 operator unseal
";

/// These run until they are stopped, or send a stream, which the proxy can't pass. Each has tests of its own.
const NOT_RUN: &str = "agent, proxy, server, witness, monitor, debug, events subscribe, operator raft snapshot load, \
                       operator raft snapshot restore, operator raft snapshot verify, backup restore, backup verify";

/// Requests without which a command still does all of its work: a patch is read and written, an undo sends its pages instead of starting
/// a job, and a check needs no certificate to recognize its mount.
const OPTIONAL: &[(&str, &str)] =
    &[("kv patch", "PATCH /v1/kv/data/"), ("undo", "PUT /v1/sys/history/undo"), ("pki health-check", "/cert/ca")];

fn script() -> impl Iterator<Item = (i32, &'static str)> {
    SCRIPT.lines().filter_map(|line| line.trim().split_once(' ')).map(|(code, line)| (code.parse().unwrap(), line))
}

fn start(folder: &std::path::Path) -> Cluster {
    std::fs::write(folder.join("policy.hcl"), r#"path "kv/*" { capabilities = ["read"] }"#).unwrap();
    Cluster::start(folder, "commands", 1)
}

fn run(cluster: &Cluster, folder: &std::path::Path, address: &str, line: &str, stdout: Stdio) -> Output {
    let mut command = cluster.nodes[0].command(&Vec::from_iter(line.split(' ')));
    command.env("VAULT_ADDR", address).env("VAULT_TOKEN", &cluster.root).current_dir(folder);
    command.stdin(Stdio::null()).stdout(stdout).output().unwrap()
}

/// The number of requests to pass before the next refusal, and the refused request.
type Refusal = Arc<Mutex<(usize, Option<String>)>>;

fn refusing_proxy(port: u16, refusal: Refusal) -> ScriptedServer {
    ScriptedServer::start_binary(move |request| {
        let (left, refused) = &mut *refusal.lock();
        if *left == 0 && refused.is_none() {
            *refused = request.split(" HTTP/").next().map(str::to_owned);
            return json_response(403, &json!({ "errors": ["permission denied"] })).into_bytes();
        }
        *left = left.saturating_sub(1);
        let (mut server, mut response) = (TcpStream::connect(("127.0.0.1", port)).unwrap(), Vec::new());
        server.write_all(request.replacen("\r\n", "\r\nconnection: close\r\n", 1).as_bytes()).unwrap();
        server.read_to_end(&mut response).unwrap();
        response
    })
}

#[test]
fn the_script_has_every_command() {
    let reference = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/commands.md")).unwrap();
    let table = reference.split("## Flags of all commands").next().unwrap();
    let name = |line: &str| {
        line.split([' ', '`'])
            .take_while(|word| word.starts_with(|c: char| c.is_ascii_lowercase()) && !word.contains('|'))
            .collect::<Vec<_>>()
            .join(" ")
    };
    let commands = BTreeSet::from_iter(table.lines().filter_map(|line| line.strip_prefix("| `").or(line.strip_prefix("| [`"))).map(name));
    let is_run = |command: &str| script().any(|(_, line)| format!("{line} ").starts_with(&format!("{command} ")));
    let missing =
        Vec::from_iter(commands.iter().filter(|command| !is_run(command) && !NOT_RUN.split(", ").any(|name| name == command.as_str())));
    assert!(commands.len() > 100 && missing.is_empty(), "{missing:?}");
}

#[test]
fn no_command_succeeds_without_a_part_of_its_work() {
    let folder = tempfile::tempdir().unwrap();
    let (cluster, refusal) = (start(folder.path()), Refusal::default());
    let proxy = refusing_proxy(cluster.nodes[0].port, refusal.clone());
    let mut faults = Vec::new();
    for (_, line) in script() {
        for passed in 0.. {
            *refusal.lock() = (passed, None);
            let output = run(&cluster, folder.path(), &proxy.url, line, Stdio::piped());
            let Some(refused) = refusal.lock().1.take() else { break };
            let is_optional = OPTIONAL.iter().any(|(command, request)| line.starts_with(command) && refused.contains(request));
            if output.status.success() && !is_optional {
                faults.push(format!("{line} succeeds without {refused}"));
            } else if !output.status.success() && output.stderr.is_empty() && output.stdout.is_empty() {
                faults.push(format!("{line} fails silently without {refused}"));
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn no_command_succeeds_without_its_output() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let clusters = [0, 1].map(|number| start(folders[number].path()));
    let mut faults = Vec::new();
    for (code, line) in script() {
        let run = |number: usize, stdout| {
            let address = format!("http://127.0.0.1:{}", clusters[number].nodes[0].port);
            run(&clusters[number], folders[number].path(), &address, line, stdout)
        };
        let (printed, lost) = (run(0, Stdio::piped()), run(1, File::options().write(true).open("/dev/full").unwrap().into()));
        if printed.status.code() != Some(code) {
            faults.push(format!("{line}: {}: {}", printed.status, String::from_utf8_lossy(&printed.stderr)));
        } else if lost.status.success() && !printed.stdout.is_empty() {
            faults.push(format!("{line} succeeds without its output"));
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}
