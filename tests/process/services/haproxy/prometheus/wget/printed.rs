//! The configurations that `site config` prints, in the real programs. Debian's `wget` verifies certificates with GnuTLS.

use std::fs;
use std::path::Path;

use crate::support::machines::{CREATE, NEW_SET};
use crate::support::operator::Operator;
use coffer_testkit::cluster::{Process, program};
use coffer_testkit::{WithoutCloud, checkout, free_ports, require_programs};

#[test]
fn the_printed_configurations_work_in_front_of_a_set() {
    let ([haproxy], [prometheus]) = (require_programs("haproxy", ["haproxy"]), require_programs("prometheus", ["prometheus"]));
    let ([wget], operator) = (require_programs("wget", ["wget"]), Operator::new(3));
    operator.run(&format!("coffer {CREATE} {NEW_SET} -admin=admin eu $m0 && coffer {CREATE} us $m1 && coffer {CREATE} ap $m2"));
    operator.run("coffer login -method=userpass username=admin password=@.config/coffer/set-keys/admin-password");
    operator.run("coffer secrets enable kv && coffer kv put kv/a v=served");
    let get = format!("{} --no-proxy -O- --ca-certificate .config/coffer/set/ca.crt", wget.display());
    operator.prints(&format!("{get} https://$m1/v1/sys/health"), "\"initialized\":true");

    let (home, [balancer, proxy, scraper]) = (operator.home.path(), [(); 3].map(|()| format!("127.0.0.1:{}", free_ports())));
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    fs::write(home.join("coffer.pem"), identity.cert.pem()).unwrap();
    fs::write(home.join("coffer.pem.key"), identity.signing_key.serialize_pem()).unwrap();
    fs::copy(checkout().join("deploy/monitoring/alerts.yaml"), home.join("alerts.yaml")).unwrap();
    operator.run(&format!(
        "coffer site config haproxy | sed 's|/etc/haproxy/||; s/bind :8200/bind {balancer}/' >haproxy.cfg
         coffer site config proxy | sed 's/127.0.0.1:8100/{proxy}/' >proxy.hcl
         echo 'global: {{ scrape_interval: 1s }}' >prometheus.yml
         coffer site config prometheus | sed 's|/etc/prometheus/coffer-token|.vault-token|' >>prometheus.yml"
    ));
    let start = |name: &str, program: &Path, args: &[&str]| {
        let mut process = Process::new(home.join(format!("{name}.log")));
        let mut command = process.command(program);
        process.start(command.without_cloud().env("HOME", home).current_dir(home).args(args));
        process
    };
    let _processes = [
        start("haproxy", &haproxy, &["-db", "-f", "haproxy.cfg"]),
        start("proxy", &program(), &["proxy", "-config=proxy.hcl"]),
        start("prometheus", &prometheus, &["--config.file=prometheus.yml", "--storage.tsdb.path=series", "--web.listen-address", &scraper]),
    ];
    operator.eventually(&format!("{get} 'http://{scraper}/api/v1/query?query=sum(up)'"), ",\"3\"]");
    for stop in ["", "ssh $m0 sudo systemctl stop coffer"] {
        operator.run(stop);
        operator.eventually(&format!("coffer kv get -address=https://{balancer} -ca-cert=coffer.pem kv/a"), "served");
        operator.eventually(&format!("coffer kv get -address=http://{proxy} kv/a"), "served");
    }
}
