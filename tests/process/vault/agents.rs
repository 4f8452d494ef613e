//! Vault's agent and Coffer's on the same files, across restarts.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use serde_json::json;

use crate::support::agent::enable_pki;
use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::{Cluster, Process};
use coffer_testkit::{WithoutCloud, require_programs, wait_until};

/// The method `ldap` sends the request that `userpass` takes, so the test needs no directory.
const CONFIG: &str = r#"
exit_after_auth = true
auto_auth {
  method "ldap" {
    mount_path  = "auth/userpass"
    exit_on_err = true
    config = { username = "app", password_file_path = "password" }
  }
  sink "file" { config = { path = "token" } }
}
template_config { exit_on_retry_failure = true }
template { source = "functions.tpl" destination = "out/functions" }
template {
  destination       = "out/app.env"
  perms             = "0600"
  function_denylist = ["plugin"]
  command           = "echo app.env >> commands"
  contents          = <<EOT
{{ with secret "kv/app" -}}
{{ if not .Data.data.user }}{{ sprig_fail "empty" }}{{ end -}}
{{ range $key, $value := .Data.data }}{{ $key | sprig_snakecase | toUpper }}={{ $value | sprig_quote }}
{{ end }}{{ sprig_omit .Data.data "user" | toTOML }}
{{ .Data.data | sprig_toPrettyJson | sprig_indent 2 }}
{{ sprig_add .Data.data.dbPort 1 }} {{ secrets "kv/" }} {{ file "functions.tpl" | md5sum }}
{{ end }}
EOT
}
template {
  destination = "out/alone.pem"
  command     = "echo alone.pem >> commands"
  contents    = "{{ with pkiCert \"pki/issue/web\" \"common_name=a.example.com\" \"ttl=100h\" }}{{ .Cert }}{{ end }}"
}
template {
  destination = "out/bundle.pem"
  command     = "echo bundle.pem >> commands"
  contents    = <<EOT
{{ with pkiCert "pki/issue/web" "common_name=b.example.com" "ttl=100h" -}}
{{ .Cert }}{{ .Key }}{{ range .CAChain }}{{ . }}{{ end }}{{ .Key | writeToFile "key.pem" "" "" "0600" }}
{{- end }}
EOT
}
"#;

/// Runs an agent until it exits. Returns mode and content of its files, and the destinations whose commands have run.
fn run(program: &Path, folder: &Path) -> (BTreeMap<&'static str, (u32, String)>, Vec<String>) {
    fs::write(folder.join("password"), "changeme").unwrap();
    fs::write(folder.join("commands"), "").unwrap();
    let mut process = Process::new(folder.join("agent.log"));
    let mut command = process.command(program);
    command.env_clear().without_cloud().env("HOME", folder).env("PATH", "/usr/bin:/bin").env("CHECKPOINT_DISABLE", "1");
    process.start(command.current_dir(folder).args(["agent", "-config=agent.hcl"]));
    let mut status = None;
    wait_until("the agent has exited", TIMEOUT, || {
        status = process.try_wait();
        status.is_some()
    });
    assert!(status.unwrap().success() && !folder.join("password").exists(), "{}", process.log_tail());
    let read = |name: &str| fs::read_to_string(folder.join(name)).unwrap();
    let mode = |name: &str| folder.join(name).metadata().unwrap().permissions().mode() & 0o777;
    assert!(read("token").starts_with("hvs.") && mode("token") == 0o640);
    let files = ["out/functions", "out/app.env", "out/alone.pem", "out/bundle.pem", "key.pem"].map(|name| (name, (mode(name), read(name))));
    let mut commands: Vec<String> = read("commands").lines().map(str::to_owned).collect();
    commands.sort();
    (files.into(), commands)
}

#[test]
fn either_agent_continues_on_the_files_of_the_other() {
    let [vault] = require_programs("vault", ["vault"]);
    let (vault, coffer) = (vault.as_path(), Path::new(env!("CARGO_BIN_EXE_coffer")));
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "two-agents", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    enable_pki(node, root);
    node.put_ok("sys/mounts/kv", root, &json!({"type": "kv-v2"}));
    node.put_ok("sys/auth/userpass", root, &json!({"type": "userpass"}));
    node.put_ok("sys/policies/acl/app", root, &json!({"policy": r#"path "*" { capabilities = ["read", "list", "update"] }"#}));
    node.put_ok("auth/userpass/users/app", root, &json!({"password": "changeme", "token_policies": "app"}));
    let put = |user: &str| node.put_ok("kv/data/app", root, &json!({"data": {"user": user, "dbPassword": "a<\"b\n", "dbPort": 5432}}));
    let recorded =
        include_str!("../../../src/clients/agent/render/functions.txt").lines().skip(1).map(|line| line.split_once(" => ").unwrap());
    let (template, expected): (String, String) =
        recorded.map(|(call, output)| (format!("{{{{ {call} }}}}\n"), serde_json::from_str::<String>(output).unwrap() + "\n")).unzip();

    for (first, second) in [(vault, coffer), (coffer, vault)] {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        fs::write(folder.join("agent.hcl"), format!("vault {{ address = \"http://{}\" }}{CONFIG}", node.address)).unwrap();
        fs::write(folder.join("functions.tpl"), &template).unwrap();
        put("bob");
        let (files, commands) = run(first, folder);
        assert_eq!(files["out/functions"].1, expected, "{}", first.display());
        assert_eq!(commands, ["alone.pem", "app.env", "bundle.pem"]);
        for program in [first, second] {
            assert_eq!(run(program, folder), (files.clone(), Vec::new()), "{} after {}", program.display(), first.display());
        }
        put("eve");
        let (changed, commands) = run(second, folder);
        assert!(changed["out/app.env"].1.contains("USER=\"eve\"") && commands == ["app.env"], "{commands:?}");
        assert_eq!(changed["out/bundle.pem"], files["out/bundle.pem"]);
    }
}
