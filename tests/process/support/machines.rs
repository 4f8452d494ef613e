//! Machines for `coffer setup`: a folder, a pair of ports on loopback, and a thread that restarts the server on request.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;
use parking_lot::Mutex;

use super::scripts::run;
use coffer_testkit::cluster::{Process, program};
use coffer_testkit::{WithoutCloud, free_ports};

/// `ssh ADDRESS sudo COMMAND`, for machines in `$MACHINES`. Adds the flags to `coffer setup` that replace the package's paths and unit.
const SSH: &str = r#"ssh() {
  local machine=$MACHINES/${1##*:}
  [[ -d $machine && $2 == sudo ]] || { echo "ssh: unexpected arguments: $*" >&2; return 255; }
  shift 2
  set -- "${@//\/var\/lib\/coffer/$machine/data}"
  set -- "${@/#\/root/$machine}"
  [[ "$*" != *-step=* ]] || set -- "$@" -reload="sh $MACHINES/unit $machine reload"
  case "$1 $2" in
    "coffer setup") HOME=$machine "$@" -config=$machine/etc/coffer.hcl -data=$machine/data -exec="${START:-sh $MACHINES/unit $machine restart}" ;;
    "systemctl stop") sh $MACHINES/unit $machine stop ;;
    "systemctl restart")
      sh $MACHINES/unit $machine restart
      for _ in {1..600}; do (: <>/dev/tcp/127.0.0.1/${machine##*/}) 2>/dev/null && return; sleep 0.1; done
      return 1 ;;
    *) "$@" ;;
  esac
}
"#;
/// Passes a request to the machine's thread, and waits until it has run.
const UNIT: &str = r#"touch "$1/$2"; while [ -e "$1/$2" ]; do sleep 0.05; done"#;

/// The file that `preload.c` of `jepsen` maps.
const SETTINGS: &str = "preload";

pub struct Machine {
    /// `127.0.0.1:PORT`.
    pub address: String,
    pub folder: PathBuf,
    server: Arc<Mutex<Process>>,
}

/// Returns Bash code that defines `ssh` for the machines in `folder`.
pub fn ssh_function(folder: &Path) -> String {
    format!("MACHINES={}\n{SSH}", folder.join("machines").display())
}

/// The flags with which `site create` reaches these machines, and those that replace the package's folders in a new set.
pub const CREATE: &str = r#"site create -exec="bash $MACHINES/ssh {address} sudo coffer""#;
pub const EXEC: &str = r#"-exec="bash $MACHINES/ssh {address} sudo coffer""#;
pub const NEW_SET: &str = "-new -audit-file=$HOME/audit.log -backup-folder=$HOME/backups";

impl Machine {
    /// Creates a machine that has the package, and has never run a server.
    pub fn new(folder: &Path) -> Self {
        let port = free_ports();
        let machines = folder.join("machines");
        let folder = machines.join(port.to_string());
        fs::create_dir_all(folder.join("etc")).unwrap();
        fs::copy("deploy/package/coffer.hcl", folder.join("etc/coffer.hcl")).unwrap();
        fs::write(machines.join("unit"), UNIT).unwrap();
        fs::write(machines.join("ssh"), format!("MACHINES={}\n{SSH}ssh \"$@\"", machines.display())).unwrap();
        let server = Arc::new(Mutex::new(Process::new(folder.join("server.log"))));
        let (weak, home) = (Arc::downgrade(&server), folder.clone());
        thread::spawn(move || {
            while let Some(server) = weak.upgrade() {
                serve_request(&mut server.lock(), &home);
                drop(server);
                thread::sleep(Duration::from_millis(50));
            }
        });
        Self { address: format!("127.0.0.1:{port}"), folder, server }
    }

    pub fn signal(&self, signal: Signal) {
        self.server.lock().signal(signal);
    }

    /// Shifts the wall clock of the server, and delays its syncs. The first call takes effect at its next start.
    pub fn distort(&self, clock_offset: Duration, sync_delay: Duration) {
        let (file, library) = (self.folder.join(SETTINGS), self.folder.join("preload.so"));
        if !file.exists() {
            run(Command::new("cc").args(["-shared", "-fPIC", "jepsen/src/world/preload.c", "-o"]).arg(library));
        }
        let settings = [Duration::ZERO, clock_offset, sync_delay].map(|time| i64::try_from(time.as_nanos()).unwrap().to_ne_bytes());
        fs::File::options().write(true).create(true).truncate(false).open(file).unwrap().write_all(settings.as_flattened()).unwrap();
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.join("server.log")).unwrap_or_default()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.server.lock().kill();
    }
}

/// Kills the server, as a crash of the machine would.
fn serve_request(server: &mut Process, folder: &Path) {
    for request in ["stop", "restart", "reload"].into_iter().filter(|request| folder.join(request).exists()) {
        if request == "reload" {
            server.signal(Signal::SIGHUP);
        } else {
            server.kill();
        }
        if request == "restart" {
            let mut command = server.command(&program());
            if folder.join(SETTINGS).exists() {
                command.env("LD_PRELOAD", folder.join("preload.so")).env("PRELOAD_FILE", folder.join(SETTINGS));
            }
            server.start(command.without_cloud().arg("server").arg(format!("-config={}", folder.join("etc/coffer.hcl").display())));
        }
        fs::remove_file(folder.join(request)).unwrap();
    }
}
