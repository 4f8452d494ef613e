//! A FreeRADIUS server with three users.

use std::fs;
use std::ops::Deref;
use std::path::Path;

use super::{Running, command, folder, require_programs};

/// The server answers the user `old` without Message-Authenticator, as servers before 2024 do.
const CONFIG: &str = r#"
prefix = /usr
libdir = /usr/lib/freeradius
logdir = .
run_dir = .
proxy_requests = no
security {
    reject_delay = 0
}
client test {
    ipaddr = 127.0.0.1
    secret = s3cret
    require_message_authenticator = yes
}
modules {
    pap {
    }
    files {
        filename = ./users
    }
}
server default {
    listen {
        type = auth
        ipaddr = 127.0.0.1
        port = PORT
    }
    authorize {
        if (NAS-Identifier != "coffer" || NAS-Port != 7) {
            update control {
                Auth-Type := Reject
            }
        }
        files
        pap
    }
    authenticate {
        Auth-Type PAP {
            pap
        }
    }
    post-auth {
        if (User-Name != "old") {
            update reply {
                Message-Authenticator := 0x00
            }
        }
        Post-Auth-Type REJECT {
            update reply {
                Message-Authenticator := 0x00
            }
        }
    }
}
"#;
const USERS: &str = "ann Cleartext-Password := \"a password of more than 16 bytes: ä\"\nAnn Cleartext-Password := \"typed\"\nold Cleartext-Password := \"pw\"\n";

pub struct FreeRadius(Running);

impl FreeRadius {
    /// Starts a server.
    pub fn start() -> Self {
        Self::start_with(CONFIG.to_owned())
    }

    /// Starts a server that accepts requests without Message-Authenticator, as Vault sends them.
    pub fn start_lenient() -> Self {
        Self::start_with(CONFIG.replace("require_message_authenticator = yes", "require_message_authenticator = no"))
    }

    fn start_with(config: String) -> Self {
        let [program] = require_programs("freeradius", ["freeradius"]);
        let start = move |folder: &Path, port: u16| {
            fs::write(folder.join("radiusd.conf"), config.replace("PORT", &port.to_string())).unwrap();
            fs::write(folder.join("users"), USERS).unwrap();
            let mut server = command(&program, folder);
            server.args(["-f", "-l", "stdout", "-d", ".", "-D", "/usr/share/freeradius"]);
            server
        };
        Self(Running::serve(folder(), start, |running| running.log().contains("Ready to process requests")))
    }
}

impl Deref for FreeRadius {
    type Target = Running;
    fn deref(&self) -> &Running {
        &self.0
    }
}
