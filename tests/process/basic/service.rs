//! Starting a server like init systems and container images do.

use std::fs::File;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use coffer_testkit::cluster::Server;

/// The arguments are those of Vault's official image, and the socket is that of its systemd unit.
#[test]
fn a_service_without_configuration_notifies_systemd_and_logs_to_both_outputs() {
    let home = tempfile::tempdir().unwrap();
    let [config, socket, log, errors] = ["config", "notify", "log", "errors"].map(|name| home.path().join(name));
    std::fs::create_dir(&config).unwrap();
    let systemd = UnixDatagram::bind(&socket).unwrap();
    systemd.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let receive = || {
        let mut text = [0; 64];
        let length = systemd.recv(&mut text).unwrap();
        String::from_utf8_lossy(&text[..length]).into_owned()
    };

    let (config, log_file) = (format!("-config={}", config.display()), format!("-log-file={}", log.display()));
    let args = [&config, "-dev-root-token-id=", "-dev-listen-address=127.0.0.1:0", "-dev", &log_file];
    let server = Server::start_as(&args, home.path(), |command| {
        command.env("NOTIFY_SOCKET", &socket).stderr(File::create(&errors).unwrap());
    });
    assert!(server.printed("Root Token: ").starts_with("hvs."));
    assert_eq!([receive(), receive()], ["READY=1", "STATUS=active"]);
    assert!(server.end());
    assert_eq!(std::iter::repeat_with(receive).find(|text| text != "STATUS=active").unwrap(), "STOPPING=1");
    for path in [log, errors] {
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.contains("node started"), "{}: {text}", path.display());
    }
}
