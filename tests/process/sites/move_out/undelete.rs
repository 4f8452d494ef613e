//! `-undelete` leaves no version undeleted, however a run ends.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use std::{io, thread};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;

use crate::support::move_out::{Api, copy, start, subjects};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Forwards connections to `port`. Holds back a read of version 1 and reports it, with a sender that releases it. Returns its own port.
fn pausing_relay(port: u16) -> (u16, Receiver<Sender<()>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (own_port, (paused, pauses)) = (listener.local_addr().unwrap().port(), channel());
    let forward = move |mut client: TcpStream, paused: Sender<Sender<()>>| -> io::Result<()> {
        let mut server = TcpStream::connect(("127.0.0.1", port))?;
        let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
        thread::spawn(move || io::copy(&mut from, &mut to));
        let mut buffer = [0; 8192];
        while let count @ 1.. = client.read(&mut buffer)? {
            if String::from_utf8_lossy(&buffer[..count]).contains("?version=1 ") {
                let (release, released) = channel();
                paused.send(release).unwrap();
                // Dropping the sender releases the request.
                let _ = released.recv();
            }
            server.write_all(&buffer[..count])?;
        }
        server.shutdown(Shutdown::Both)
    };
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let paused = paused.clone();
            thread::spawn(move || forward(client, paused));
        }
    });
    (own_port, pauses)
}

#[test]
fn a_deleted_version_is_deleted_again_after_a_signal() {
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (start(folder.path(), "from"), start(folder.path(), "to"));
    let (node, source, target) = (&from.nodes[0], Api::of(&from), Api::of(&to));
    let (port, pauses) = pausing_relay(source.port);
    source.fill("sys/mounts/kv {\"type\":\"kv-v2\"}");
    let interrupt = |name: &str, signal: Signal| {
        source.put(&format!("kv/data/{name}"), json!({ "data": { "password": "s3cr3t" } }));
        source.put(&format!("kv/delete/{name}"), json!({ "versions": [1] }));
        let mut command = Command::new(&node.program);
        command.args(["operator", "copy", &format!("-target=http://127.0.0.1:{}", target.port), "-accept=all", "-undelete"]);
        command.env_clear().env("VAULT_ADDR", format!("http://127.0.0.1:{port}")).env("VAULT_TOKEN", source.token);
        let mut child = command.env("VAULT_TARGET_TOKEN", target.token).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let release = pauses.recv_timeout(TIMEOUT).unwrap();
        assert_eq!(source.status(&format!("kv/data/{name}")), 200);
        kill(Pid::from_raw(child.id().try_into().unwrap()), signal).unwrap();
        drop(release);
        child.wait().unwrap().code()
    };

    assert!(interrupt("terminated", Signal::SIGTERM).is_some());
    assert_eq!(source.status("kv/data/terminated"), 404);
    assert_eq!((interrupt("killed", Signal::SIGKILL), source.status("kv/data/killed")), (None, 200));
    let report = copy(node, source.token, target, &["-dry-run", "-accept=all"], 0);
    assert!(report["updated"].to_string().contains("left it undeleted") && source.status("kv/data/killed") == 200, "{report:#}");
    copy(node, source.token, target, &["-accept=all", "-undelete"], 0);
    copy(node, source.token, target, &["-verify", "-accept=all"], 0);
    assert_eq!((source.status("kv/data/killed"), target.status("kv/data/killed")), (404, 404));
    target.put("kv/undelete/killed", json!({ "versions": [1] }));
    assert_eq!(target.get("kv/data/killed")["data"]["password"], "s3cr3t");
    assert!(!target.get("kv/metadata/killed").to_string().contains("coffer_undeleted"));

    // A token that can't delete a version again doesn't undelete it.
    source.fill("kv/data/guarded {\"data\":{\"a\":\"b\"}}\n kv/delete/guarded {\"versions\":[1]}");
    let policy = r#"path "*" { capabilities = ["read", "list", "sudo"] } path "kv/undelete/*" { capabilities = ["update"] }"#;
    source.put("sys/policies/acl/reader", json!({ "policy": policy }));
    let reader =
        source.put("auth/token/create", json!({ "policies": ["reader"], "no_default_policy": true }))["auth"]["client_token"].take();
    let report = copy(node, reader.as_str().unwrap(), target, &["-accept=all", "-undelete"], 1);
    assert_eq!((subjects(&report, "errors"), source.status("kv/data/guarded")), (vec!["kv/guarded"], 404));
}
