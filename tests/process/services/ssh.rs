//! The SSH engine with OpenSSH: `ssh-keygen` reads the certificates, and an `sshd` of the test accepts them. Also covers a secondary
//! without its primary.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

use crate::support::TIMEOUT;
use crate::support::machines::NEW_SET;
use crate::support::operator::Operator;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{free_ports, require_programs, wait_until};

fn run(program: &str, args: &[&str]) -> (bool, String) {
    let output = Command::new(program).args(args).stdin(Stdio::null()).output().unwrap();
    let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    (output.status.success(), text)
}

fn whoami() -> String {
    run("id", &["-un"]).1.trim().to_owned()
}

fn write(path: &Path, text: &Value) -> String {
    fs::write(path, text.as_str().unwrap()).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Creates a key pair with a certificate. Returns the files of the private key and the certificate.
fn issue(node: &Node, root: &str, path: &str, (folder, name): (&Path, &str), body: &Value) -> (String, String) {
    let issued = node.put_ok(path, root, body)["data"].clone();
    (write(&folder.join(name), &issued["private_key"]), write(&folder.join(format!("{name}-cert.pub")), &issued["signed_key"]))
}

#[test]
fn openssh_reads_certificates_of_all_ca_key_types() {
    require_programs("ssh", ["ssh-keygen"]);
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "primary", 1);
    let (node, root) = (cluster.active(), cluster.root.clone());
    for (key_type, bits, by) in [("rsa", 2048, "rsa-sha2-512"), ("ec", 384, "ecdsa-sha2-nistp384"), ("ed25519", 0, "ssh-ed25519")] {
        node.put_ok(&format!("sys/mounts/{key_type}"), &root, &json!({"type": "ssh"}));
        node.put_ok(&format!("{key_type}/config/ca"), &root, &json!({"key_type": key_type, "key_bits": bits}));
        let signer = if key_type == "rsa" { by } else { "default" };
        let role = json!({"key_type": "ca", "allow_user_certificates": true, "allowed_users": "*", "allowed_extensions": "*", "algorithm_signer": signer});
        node.put_ok(&format!("{key_type}/roles/all"), &root, &role);
        let request = json!({
            "key_type": key_type, "key_bits": bits, "valid_principals": "web,deploy", "ttl": "1h",
            "extensions": {"permit-pty": ""}, "critical_options": {"source-address": "127.0.0.0/8"},
        });
        let (key, certificate) = issue(node, &root, &format!("{key_type}/issue/all"), (folder.path(), key_type), &request);
        // `ssh-keygen` also verifies the signature.
        let (is_read, output) = run("/usr/bin/ssh-keygen", &["-L", "-f", &certificate]);
        let parts = [
            &format!("(using {by})"),
            "user certificate",
            "deploy\n",
            "web\n",
            "permit-pty",
            "source-address 127.0.0.0/8",
            "Key ID: \"vault-",
        ];
        assert!(is_read && parts.iter().all(|part| output.contains(part)), "{output}");
        let (is_read, public) = run("/usr/bin/ssh-keygen", &["-y", "-f", &key]);
        assert!(is_read, "{key_type}: {public}");
    }
}

/// An `sshd` on a free port. Stopped on drop.
struct Server {
    process: Child,
    port: u16,
    log: PathBuf,
}

impl Server {
    fn start(folder: &Path, settings: &str) -> Self {
        Self::start_with_keys(folder, "none", settings)
    }

    fn start_with_keys(folder: &Path, authorized_keys: &str, settings: &str) -> Self {
        // As root, sshd requires this folder, which its service would create.
        if whoami() == "root" {
            fs::create_dir_all("/run/sshd").unwrap();
        }
        let (port, config, log) = (free_ports(), folder.join("sshd_config"), folder.join("sshd.log"));
        let settings_of_test = format!(
            "PidFile none\nUsePAM no\nStrictModes no\nAuthorizedKeysFile {authorized_keys}\nPasswordAuthentication no\nKbdInteractiveAuthentication no\n"
        );
        fs::write(&config, format!("ListenAddress 127.0.0.1\nPort {port}\n{settings_of_test}{settings}")).unwrap();
        let file = fs::File::create(&log).unwrap();
        let process =
            Command::new("/usr/sbin/sshd").args(["-D", "-e", "-f"]).arg(&config).stdin(Stdio::null()).stderr(file).spawn().unwrap();
        let server = Self { process, port, log };
        wait_until("sshd listens", TIMEOUT, || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok());
        server
    }

    /// Runs `command` on the server. Returns whether it succeeded, and the output.
    fn run(&self, folder: &Path, user: &str, (key, certificate): &(String, String), command: &str) -> (bool, String) {
        let known_hosts = format!("UserKnownHostsFile={}", folder.join("known_hosts").display());
        let (port, certificate) = (self.port.to_string(), format!("CertificateFile={certificate}"));
        let mut args = vec!["-F", "none", "-p", &port, "-i", key, "-l", user];
        for option in
            [&certificate, &known_hosts, "HostKeyAlias=web.example.com", "BatchMode=yes", "IdentitiesOnly=yes", "StrictHostKeyChecking=yes"]
        {
            args.extend(["-o", option]);
        }
        args.extend(["127.0.0.1", command]);
        run("/usr/bin/ssh", &args)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        if std::thread::panicking() {
            eprintln!("--- log of sshd\n{}", fs::read_to_string(&self.log).unwrap_or_default());
        }
    }
}

#[test]
fn server_and_users_authenticate_with_certificates_only() {
    require_programs("ssh", ["sshd", "ssh"]);
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    let cluster = Cluster::start(folder, "primary", 1);
    let (node, root) = (cluster.active(), cluster.root.clone());
    let me = whoami();
    node.put_ok("sys/mounts/ssh", &root, &json!({"type": "ssh"}));
    node.put_ok("ssh/config/ca", &root, &json!({"key_type": "ed25519"}));
    let hosts = json!({"key_type": "ca", "allow_host_certificates": true, "allowed_domains": "example.com", "allow_subdomains": true});
    node.put_ok("ssh/roles/hosts", &root, &hosts);
    let users = json!({"key_type": "ca", "allow_user_certificates": true, "allowed_users": format!("{me},other"), "default_user": me});
    node.put_ok("ssh/roles/users", &root, &users);

    let request = json!({"cert_type": "host", "key_type": "ed25519", "valid_principals": "web.example.com"});
    let (host_key, host_certificate) = issue(node, &root, "ssh/issue/hosts", (folder, "host"), &request);
    let authority = node.text("ssh/public_key", &[]);
    fs::write(folder.join("authority.pub"), &authority).unwrap();
    fs::write(folder.join("known_hosts"), format!("@cert-authority *.example.com {authority}")).unwrap();
    let trusted = folder.join("authority.pub");
    let settings = format!("HostKey {host_key}\nHostCertificate {host_certificate}\nTrustedUserCAKeys {}\n", trusted.display());
    let server = Server::start(folder, &settings);

    let issue_for_user = |name: &str, request: Value| issue(node, &root, "ssh/issue/users", (folder, name), &request);
    let own_certificate = issue_for_user("mine", json!({"key_type": "ed25519"}));
    assert_eq!(server.run(folder, &me, &own_certificate, "echo through"), (true, "through\n".to_owned()));
    let bound = issue_for_user("bound", json!({"key_type": "ec", "critical_options": {"force-command": "echo only this"}}));
    assert_eq!(server.run(folder, &me, &bound, "echo through"), (true, "only this\n".to_owned()));
    let other_certificate = issue_for_user("others", json!({"key_type": "ed25519", "valid_principals": "other"}));
    let (is_accepted, output) = server.run(folder, &me, &other_certificate, "echo through");
    assert!(!is_accepted && output.contains("Permission denied"), "{output}");

    // `coffer ssh` does the same for an existing key, and leaves no files.
    let (key, port, path) = (folder.join("own"), server.port.to_string(), std::env::var("PATH").unwrap());
    assert!(run("/usr/bin/ssh-keygen", &["-q", "-t", "ed25519", "-N", "", "-f", key.to_str().unwrap()]).0);
    let (key, temporary) = (format!("-private-key-path={}", key.display()), folder.join("tmp dir"));
    fs::create_dir(&temporary).unwrap();
    let env = [("VAULT_TOKEN", root.as_str()), ("PATH", &path), ("TMPDIR", temporary.to_str().unwrap())];
    let log_in = |host_keys: &str, user: &str| {
        let to = ["127.0.0.1", "-F", "none", "-p", &port, "-l", user, "-o", "HostKeyAlias=web.example.com", "-o", "BatchMode=yes"];
        let args = [&["ssh", "-mode=ca", "-role=users", &key, host_keys][..], &to, &["echo through; exit 3"]].concat();
        node.coffer(&args, &env)
    };
    assert_eq!(log_in("-host-key-mount-point=ssh", &me), (3, "through\n".to_owned()));
    let (code, output) = log_in("-strict-host-key-checking=yes", &me);
    assert!(code == 255 && output.contains("Host key verification failed"), "{output}");
    let (code, output) = log_in("-host-key-mount-point=ssh", "nobody");
    assert!(code == 2 && output.contains("failed to sign public key"), "{output}");
    assert_eq!(fs::read_dir(&temporary).unwrap().count(), 0);
}

/// `SSH_ASKPASS` simulation: reads a password and verifies it like the server's helper.
const OTP_LOGIN: &str = r#"#!/bin/sh
if [ "$1" = -G ]; then exec /usr/bin/ssh "$@"; fi
if [ -z "$SSHPASS" ]; then echo "$@"; exit 4; fi
printf 'password: ' >/dev/tty
read -r password </dev/tty
exec "$COFFER" write -field=username ssh/verify otp="$password"
"#;

#[test]
fn a_one_time_password_is_entered_by_sshpass_or_printed() {
    require_programs("ssh", ["ssh", "sshpass"]);
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "primary", 1);
    let (node, root) = (cluster.active(), cluster.root.clone());
    node.put_ok("sys/mounts/ssh", &root, &json!({"type": "ssh"}));
    node.put_ok("ssh/roles/once", &root, &json!({"key_type": "otp", "default_user": "joe", "cidr_list": "127.0.0.0/8", "port": 2222}));
    let programs = folder.path().join("programs");
    fs::create_dir(&programs).unwrap();
    fs::write(programs.join("ssh"), OTP_LOGIN).unwrap();
    fs::set_permissions(programs.join("ssh"), fs::Permissions::from_mode(0o755)).unwrap();
    let log_in = |path: &str| {
        let env = [("VAULT_TOKEN", root.as_str()), ("PATH", path), ("COFFER", env!("CARGO_BIN_EXE_coffer"))];
        node.coffer(&["ssh", "-role=once", "joe@127.0.0.1", "-F", "none", "uptime"], &env)
    };
    let (code, output) = log_in(programs.to_str().unwrap());
    assert!(code == 4 && output.contains("Port=2222 joe@127.0.0.1 -F none uptime\n"), "{output}");
    let otp = output.lines().find_map(|line| line.rsplit_once("yourself: ")).map(|(_, otp)| otp).unwrap();
    assert_eq!(node.put_ok("ssh/verify", "", &json!({ "otp": otp }))["data"]["username"], "joe");
    let (code, output) = log_in(&format!("{}:/usr/bin", programs.display()));
    assert!(code == 0 && output.ends_with("joe"), "{code} {output}");
}

/// The forced command stands for `sudo`: it finds the machine by the `-address` of `setup`.
#[test]
fn site_create_reaches_its_machines_through_sshd() {
    require_programs("ssh", ["sshd", "ssh"]);
    let operator = Operator::new(3);
    let home = operator.home.path();
    operator.run(
        r#"for key in host user; do ssh-keygen -q -t ed25519 -N '' -f $key; done
        cat >login <<EOF
export PATH=$PATH
eval "set -- \$SSH_ORIGINAL_COMMAND"
[[ "\$*" =~ -address=([^ ]+) ]]
exec bash $MACHINES/ssh \${BASH_REMATCH[1]:-$m0} "\$@"
EOF"#,
    );
    let folder = home.display();
    let server =
        Server::start_with_keys(home, &format!("{folder}/user.pub"), &format!("HostKey {folder}/host\nForceCommand bash {folder}/login\n"));
    let options = format!("-F none -p {} -i user -o BatchMode=yes -o HostKeyAlias=machine -o UserKnownHostsFile=known", server.port);
    operator.run(&format!(
        r#"echo "machine $(cat host.pub)" >known; mkdir bin; printf '#!/bin/sh\nexec /usr/bin/ssh {options} "$@"' >bin/ssh; chmod +x bin/ssh"#
    ));
    let coffer = "PATH=$HOME/bin:$PATH coffer";
    operator.prints(&format!("{coffer} site create {NEW_SET} -admin=admin eu $m0 $m1 && {coffer} site create us $m2"), "\"us\" is running");
    operator.prints(&format!("VAULT_TOKEN=$({coffer} site root-token us) coffer token lookup -site=us"), "[root]");
    operator.eventually("coffer health", "Healthy");
    let log = fs::read_to_string(&server.log).unwrap();
    assert!(log.matches("Accepted publickey").count() > 10, "{log}");
}
