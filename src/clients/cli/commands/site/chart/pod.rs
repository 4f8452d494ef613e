//! `setup pod`: the init container of a node. Issues its first certificate, which the node then renews as on a machine.

use std::path::Path;
use std::time::Duration;

use super::persist;
use super::release::{CA_CERT, Entries, Object, Release, SETUP_PASSWORD, Settings};
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::files::{self, read_if_present};
use crate::invocation::Invocation;
use coffer_authority::{NODE_CERT_FILE, NODE_KEY_FILE, NodeCertificate, generate_key, public_key_of};
use coffer_types::{Clock as _, Secret, SystemClock};

pub const COMMAND: Command = Command {
    name: "setup pod",
    summary: "Prepare the data folder of a pod. The Helm chart runs this",
    arguments: "RELEASE DATA-FOLDER PASSWORD-FILE",
    examples: &["setup pod eu /volume/node /run/coffer/setup-password"],
    flags: &[],
    prints: OutputKind::Log,
    run,
};

/// A certificate with less time left is replaced. Its node has not run for two months.
const VALIDITY_MIN: Duration = Duration::from_secs(24 * 3600);

fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(3, 3)?;
    let (release, folder) = (Release::of_pod(run.arg(0))?, Path::new(run.arg(1)));
    files::create_folder(folder, 0o700)?;
    let is_new = !folder.join(NODE_CERT_FILE).exists();
    let prepare = || {
        let (settings, secret) = (release.read(Object::Site)?.settings()?, release.read(Object::Authority)?);
        if !has_certificate(folder, &settings)? {
            issue_certificate(&release, folder, &settings, &secret)?;
        }
        Ok(secret)
    };
    let secret = persist(prepare, |reason| run.warn(&format!("Waiting: {reason}")));
    secret.get(CA_CERT).map_or(Ok(()), |pem| files::replace(&folder.join(CA_CERT), pem, 0o644, None))?;
    match secret.get(SETUP_PASSWORD) {
        Some(password) => files::replace(Path::new(run.arg(2)), password, 0o600, None)?,
        None if is_new => {
            run.warn("This pod has no data, and joins the others. If all volumes are lost: docs/tasks/kubernetes.md#a-lost-site")
        }
        None => {}
    }
    Ok(Ending::Complete)
}

fn has_certificate(folder: &Path, settings: &Settings) -> Result<bool, Failure> {
    let certificate = read_if_present(&folder.join(NODE_CERT_FILE))?.and_then(|chain| NodeCertificate::parse(&chain).ok());
    Ok(certificate.is_some_and(|it| settings.is_covered_by(&it.host, &it.names) && it.not_after.since(SystemClock.now()) > VALIDITY_MIN))
}

fn issue_certificate(release: &Release, folder: &Path, settings: &Settings, secret: &Entries) -> Result<(), Failure> {
    let attach = release.attach_command();
    let missing = if settings.joins { format!("the site has no invitation yet: run {attach}") } else { "the job has not begun".to_owned() };
    let authority = secret.authority()?.ok_or_else(|| Failure::local(missing))?;
    settings.check_authority(&authority).map_err(|failure| Failure::local(format!("{}: run {attach}", failure.text)))?;
    let key_file = folder.join(NODE_KEY_FILE);
    let key = read_if_present(&key_file)?.map(Secret::new).map_or_else(generate_key, Ok)?;
    files::replace(&key_file, key.expose(), 0o600, None)?;
    let chain = authority.issue(settings.address()?.host(), &public_key_of(&key)?, SystemClock.now())?;
    files::replace(&folder.join(NODE_CERT_FILE), &chain, 0o600, None)
}
