//! HAProxy with the shipped configuration.

use std::fs;
use std::process::Command;

use coffer_testkit::{checkout, require_programs};

/// No name resolves in a new network namespace. `haproxy -c` resolves the names of servers as a start does.
#[test]
fn haproxy_starts_while_the_names_of_sites_do_not_resolve() {
    let [haproxy] = require_programs("haproxy", ["haproxy"]);
    let [unshare] = require_programs("netns", ["unshare"]);
    let folder = tempfile::tempdir().unwrap();
    let identity = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let config = fs::read_to_string(checkout().join("deploy/haproxy.cfg")).unwrap().replace("/etc/haproxy/", "");
    let (certificate, key) = (identity.cert.pem(), identity.signing_key.serialize_pem());
    for (name, text) in [("haproxy.cfg", &config), ("coffer.pem", &certificate), ("coffer.pem.key", &key), ("coffer-ca.pem", &certificate)]
    {
        fs::write(folder.path().join(name), text).unwrap();
    }
    let mut command = Command::new(unshare);
    command.args(["--map-root-user", "--net"]).arg(haproxy).args(["-c", "-f", "haproxy.cfg"]).current_dir(folder.path());
    let output = command.output().unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && log.contains("could not resolve address 'first.example.com'"), "{log}");
}
