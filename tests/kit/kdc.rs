//! Key distribution center of MIT Kerberos for one test, on loopback, and `curl` as its client. Stops when it is dropped.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

pub const REALM: &str = "EXAMPLE.ORG";
/// Service principal that `curl` derives from the address.
pub const SERVICE: &str = "HTTP/127.0.0.1";

pub struct Kdc {
    folder: TempDir,
    server: Option<Child>,
}

impl Kdc {
    /// Starts a realm with the service and the users.
    pub fn start(users: &[&str]) -> Self {
        let features = Command::new("curl").arg("--version").output().map(|output| output.stdout).unwrap_or_default();
        let is_installed = ["/usr/sbin/krb5kdc", "/usr/sbin/kadmin.local", "/usr/bin/kinit"].iter().all(|path| Path::new(path).exists());
        let is_usable = is_installed && String::from_utf8_lossy(&features).contains("SPNEGO");
        crate::require("kerberos", is_usable.then_some(()));
        let mut kdc = Self { folder: tempfile::tempdir().unwrap(), server: None };
        kdc.configure();
        kdc.run("kdb5_util", &["create", "-s", "-P", "master"]);
        for principal in users.iter().chain([&SERVICE]) {
            kdc.admin(&format!("addprinc -randkey {principal}"));
            kdc.admin(&format!("ktadd -k users.keytab {principal}"));
        }
        // Another process may take the port before the server binds it.
        let deadline = Instant::now() + Duration::from_secs(60);
        while Instant::now() < deadline {
            if kdc.server.as_mut().is_none_or(|server| server.try_wait().unwrap().is_some()) {
                kdc.configure();
                kdc.server = Some(kdc.command("krb5kdc").arg("-n").stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
            }
            if kdc.log().contains("commencing operation") {
                return kdc;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        panic!("the KDC does not start: {}", kdc.log());
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// Writes the configuration of server and clients, with a free port and without DNS.
    fn configure(&self) {
        let (address, folder) = (TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap(), self.folder.path().display());
        let config = format!(
            "[libdefaults]\ndefault_realm = {REALM}\ndns_lookup_kdc = false\ndns_lookup_realm = false\ndns_uri_lookup = false\n\
             dns_canonicalize_hostname = false\nrdns = false\nqualify_shortname = \"\"\nudp_preference_limit = 1\nextra_addresses = 127.0.0.1,192.0.2.1\n\
             [realms]\n{REALM} = {{\nkdc = {address}\nkdc_listen = {address}\nkdc_tcp_listen = {address}\n\
             database_name = {folder}/database\nkey_stash_file = {folder}/stash\nacl_file = {folder}/acl\n}}\n\
             [logging]\ndefault = FILE:{folder}/log\n"
        );
        fs::write(self.folder.path().join("krb5.conf"), config).unwrap();
    }

    fn command(&self, program: &str) -> Command {
        let (mut command, folder) = (Command::new(program), self.folder.path());
        command
            .current_dir(folder)
            .stdin(Stdio::null())
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin")
            .env("KRB5CCNAME", folder.join("cache"));
        command.env("KRB5_CONFIG", folder.join("krb5.conf")).env("KRB5_KDC_PROFILE", folder.join("krb5.conf"));
        command
    }

    fn run(&self, program: &str, args: &[&str]) {
        let output = self.command(program).args(args).output().unwrap();
        assert!(output.status.success(), "{program} {args:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    pub fn admin(&self, query: &str) {
        self.run("kadmin.local", &[&["-p", "admin"][..], &query.split(' ').collect::<Vec<_>>()].concat());
    }

    /// Creates a new key of one type for the service, and returns a keytab with this and the earlier keys.
    pub fn new_service_key(&self, encryption_type: &str) -> Vec<u8> {
        self.admin(&format!("ktadd -k service.keytab -e {encryption_type}:normal {SERVICE}"));
        self.file("service.keytab")
    }

    /// Reads a keytab or the configuration.
    pub fn file(&self, name: &str) -> Vec<u8> {
        fs::read(self.folder.path().join(name)).unwrap()
    }

    /// Runs `kinit` with `args`, and returns the header `Authorization` that `curl --negotiate` then sends.
    pub fn authorization(&self, args: &[&str]) -> String {
        self.run("kinit", &[&["-k", "-t", "users.keytab"][..], args].concat());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let head: Vec<String> = BufReader::new(&stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
            stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").unwrap();
            head.iter().find_map(|line| line.strip_prefix("Authorization: ").map(str::to_owned))
        });
        self.run("curl", &["-q", "--silent", "--show-error", "--negotiate", "--user", ":", &url]);
        server.join().unwrap().expect("curl gets a ticket")
    }
}

impl Drop for Kdc {
    fn drop(&mut self) {
        if let Some(mut server) = self.server.take() {
            let _ = server.kill();
            let _ = server.wait();
        }
    }
}
