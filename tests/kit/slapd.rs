//! OpenLDAP server for one test, with its own folder and ports. Stops when it is dropped.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

const SCHEMAS: &str = "/etc/ldap/schema";
/// Entries of the directory. Groups are nested, and two of them contain each other.
const DATA: &str = r"
dn: dc=example,dc=org
objectClass: dcObject
objectClass: organization
dc: example
o: Example

dn: ou=people,dc=example,dc=org
objectClass: organizationalUnit
ou: people

dn: ou=groups,dc=example,dc=org
objectClass: organizationalUnit
ou: groups

dn: cn=reader,dc=example,dc=org
objectClass: organizationalRole
objectClass: simpleSecurityObject
cn: reader
userPassword: of-the-reader

dn: cn=rotated1,dc=example,dc=org
objectClass: organizationalRole
objectClass: simpleSecurityObject
cn: rotated1
userPassword: aaaaaaaaaaaa

dn: cn=rotated2,dc=example,dc=org
objectClass: organizationalRole
objectClass: simpleSecurityObject
cn: rotated2
userPassword: aaaaaaaaaaaa

dn: uid=Alice,ou=people,dc=example,dc=org
objectClass: inetOrgPerson
uid: Alice
cn: Alice Example
sn: Example
userPassword: of-alice

dn: uid=j\2c smith (ops)*,ou=people,dc=example,dc=org
objectClass: inetOrgPerson
uid: j, smith (ops)*
cn: J Smith
sn: Smith
userPassword: of-smith

dn: uid=twin,ou=people,dc=example,dc=org
objectClass: inetOrgPerson
uid: twin
cn: Twin
sn: Twin
userPassword: of-twin

dn: uid=twin2,ou=people,dc=example,dc=org
objectClass: inetOrgPerson
uid: twin2
cn: Twin
sn: Twin
userPassword: of-twin

dn: cn=Devs,ou=groups,dc=example,dc=org
objectClass: groupOfNames
cn: Devs
member: uid=alice,ou=people,dc=example,dc=org

dn: cn=by-uid,ou=groups,dc=example,dc=org
objectClass: posixGroup
cn: by-uid
gidNumber: 7
memberUid: alice

dn: cn=staff,ou=groups,dc=example,dc=org
objectClass: groupOfNames
cn: staff
member: cn=devs,ou=groups,dc=example,dc=org
member: cn=everybody,ou=groups,dc=example,dc=org

dn: cn=everybody,ou=groups,dc=example,dc=org
objectClass: groupOfUniqueNames
cn: everybody
uniqueMember: cn=staff,ou=groups,dc=example,dc=org
";

pub struct Slapd {
    folder: TempDir,
    server: Option<Child>,
    pub port: u16,
    pub tls_port: u16,
    /// Certificate of the server, for `ldap.example`.
    pub certificate: String,
    /// Client certificate that the server requires, and its key.
    pub client: (String, String),
}

fn program() -> Option<PathBuf> {
    let in_path = std::env::var_os("PATH").map(|path| std::env::split_paths(&path).collect::<Vec<_>>()).unwrap_or_default();
    let folders = in_path.into_iter().chain([PathBuf::from("/usr/sbin")]);
    folders.map(|folder| folder.join("slapd")).find(|program| program.exists() && Path::new(SCHEMAS).exists())
}

/// Self-signed certificate, and its key.
fn certificate(name: &str) -> (String, String) {
    let created = rcgen::generate_simple_self_signed(vec![name.to_owned()]).unwrap();
    (created.cert.pem(), created.signing_key.serialize_pem())
}

impl Slapd {
    /// Starts a server.
    pub fn start() -> Self {
        let program = crate::require("slapd", program());
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        let (fields, client) = (certificate("ldap.example"), certificate("coffer"));
        write("shown.pem", &fields.0);
        write("shown.key", &fields.1);
        write("client.pem", &client.0);
        write("data.ldif", DATA.trim_start());
        fs::create_dir(folder.path().join("data")).unwrap();
        let at = folder.path().display();
        let schemas: String = ["core", "cosine", "inetorgperson", "nis"].map(|name| format!("include {SCHEMAS}/{name}.schema\n")).concat();
        let config = format!(
            "{schemas}modulepath /usr/lib/ldap\nmoduleload back_mdb\npidfile {at}/pid\nargsfile {at}/args\n\
             TLSCertificateFile {at}/shown.pem\nTLSCertificateKeyFile {at}/shown.key\n\
             TLSCACertificateFile {at}/client.pem\nTLSVerifyClient demand\n\
             database mdb\nmaxsize 16777216\nsuffix dc=example,dc=org\ndirectory {at}/data\n\
             access to dn.regex=^cn=rotated attrs=userPassword by self =w by anonymous auth by * none\n\
             access to attrs=userPassword by dn.exact=cn=reader,dc=example,dc=org =w by anonymous auth by * none\naccess to * by * read\n"
        );
        write("slapd.conf", &config);
        let mut add = Command::new(&program);
        add.args(["-T", "add", "-f"]).arg(folder.path().join("slapd.conf")).arg("-l").arg(folder.path().join("data.ldif"));
        let added = add.output().unwrap();
        assert!(added.status.success(), "{}", String::from_utf8_lossy(&added.stderr));
        let mut slapd = Self { folder, server: None, port: 0, tls_port: 0, certificate: fields.0, client };
        for _ in 0..5 {
            let free = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
            [slapd.port, slapd.tls_port] = free.map(|listener| listener.local_addr().unwrap().port());
            if slapd.serve() {
                return slapd;
            }
        }
        panic!("OpenLDAP does not start: {}", fs::read_to_string(slapd.folder.path().join("log")).unwrap_or_default());
    }

    /// Starts the server again, and waits until it responds.
    pub fn serve(&mut self) -> bool {
        let folder = self.folder.path();
        let log = fs::File::create(folder.join("log")).unwrap();
        let mut server = Command::new(program().unwrap());
        server.args(["-d", "0", "-h", &format!("ldap://127.0.0.1:{} ldaps://127.0.0.1:{}", self.port, self.tls_port), "-f"]);
        server.arg(folder.join("slapd.conf")).stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        let server = self.server.insert(server.spawn().unwrap());
        let deadline = Instant::now() + Duration::from_secs(30);
        while Instant::now() < deadline && server.try_wait().unwrap().is_none() {
            if TcpStream::connect(("127.0.0.1", self.tls_port)).is_ok() {
                return true;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        self.stop();
        false
    }

    /// Stops the server, which closes all connections.
    pub fn stop(&mut self) {
        if let Some(mut server) = self.server.take() {
            let _ = server.kill();
            let _ = server.wait();
        }
    }
}

impl Drop for Slapd {
    fn drop(&mut self) {
        self.stop();
    }
}
