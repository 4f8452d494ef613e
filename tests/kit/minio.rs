//! A MinIO server: S3 storage that verifies signatures and encrypts objects. It makes no connections to other hosts.

use std::ops::Deref;
use std::path::Path;

use super::{Running, command, folder, require_programs};

/// Access key with all rights.
pub const ACCESS_KEY: &str = "AKIDTEST";
pub const SECRET_KEY: &str = "secret-of-the-storage";
/// The only region for which signatures are valid.
pub const REGION: &str = "eu-west-1";

pub struct Minio(Running);

impl Minio {
    /// Starts a server.
    pub fn start() -> Self {
        let [program] = require_programs("minio", ["minio"]);
        let start = move |folder: &Path, port: u16| {
            let mut server = command(&program, folder);
            server.args(["server", "--address", &format!("127.0.0.1:{port}"), "data"]).env("HOME", folder);
            server.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off"), ("MINIO_CALLHOME_ENABLE", "off")]);
            server.envs([("MINIO_ROOT_USER", ACCESS_KEY), ("MINIO_ROOT_PASSWORD", SECRET_KEY), ("MINIO_SITE_REGION", REGION)]);
            // Server-side encryption requires a key of 32 bytes.
            server.env("MINIO_KMS_SECRET_KEY", format!("test:{}=", "A".repeat(43)));
            server
        };
        let is_ready = |running: &Running| ureq::get(format!("http://127.0.0.1:{}/minio/health/cluster", running.port)).call().is_ok();
        Self(Running::serve(folder(), start, is_ready))
    }
}

impl Deref for Minio {
    type Target = Running;
    fn deref(&self) -> &Running {
        &self.0
    }
}
