//! The notes of removed sites that a client has. A stolen site withholds its own, so the client asks all its addresses, and stores them.

use std::fs;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::Value;

use super::client::Client;
use super::failure::Failure;
use super::runtime::block_on;
use super::set_folder::SetFolder;
use super::sites::decisions::PROBE_TIMEOUT;
use super::{files, tls};
use coffer_authority::{REMOVAL_NOTES_MAX, RemovalNote, is_root_of_set};

/// Time after which a client asks its addresses again.
pub const REMOVALS_INTERVAL: Duration = Duration::from_secs(5);
/// File whose time is that of a command's last query, and whose text has the addresses.
const LAST_QUERY: &str = "last-query";

/// The notes of a process.
#[derive(Debug, Default)]
pub struct Removals(OnceLock<Mutex<Vec<RemovalNote>>>);

fn folder() -> Result<PathBuf, Failure> {
    Ok(SetFolder::locate()?.path().join("removals"))
}

/// A service may run without a home folder, so a missing one is no error.
fn stored_notes() -> Vec<RemovalNote> {
    let entries = folder().ok().and_then(|folder| fs::read_dir(folder).ok()).into_iter().flatten().flatten();
    entries.filter_map(|entry| RemovalNote::parse(&files::read_if_present(&entry.path()).ok()??).ok()).collect()
}

impl Removals {
    fn notes(&self) -> &Mutex<Vec<RemovalNote>> {
        self.0.get_or_init(|| Mutex::new(stored_notes()))
    }

    pub(crate) fn all(&self) -> Vec<RemovalNote> {
        self.notes().lock().clone()
    }

    /// Notes are only added, so their number is a version.
    pub(crate) fn count(&self) -> usize {
        self.0.get().map_or(0, |notes| notes.lock().len())
    }

    /// Adds a verified note. It holds for this process even if it can't be stored.
    pub(crate) fn add(&self, note: &RemovalNote) -> Result<(), Failure> {
        self.notes().lock().push(note.clone());
        let folder = folder()?;
        files::create_folder(&folder, 0o700)?;
        files::replace(&folder.join(note.file_name()), &note.pem(), 0o644, None)
    }
}

impl Client {
    /// Returns the authorities of this client, if one of them is the root of a set. Others sign no notes.
    fn set_authorities(&self) -> Option<Vec<rustls_pki_types::CertificateDer<'static>>> {
        let connection = self.connection();
        let authorities = (connection.has_own_authorities() && !connection.skip_verify).then(|| tls::authorities(connection).ok())??;
        authorities.iter().any(is_root_of_set).then_some(authorities)
    }

    /// Asks all addresses for notes, in parallel and without a token. Returns a message for each note that is new or invalid.
    pub fn learn_removals(&self) -> Vec<String> {
        let Some(authorities) = self.set_authorities() else { return Vec::new() };
        let (removals, sites) = (&self.connection().removals, self.connection().sites.all());
        let responses = block_on(join_all(sites.iter().map(|site| self.at_site(site).probe("sys/sites/removals", PROBE_TIMEOUT))));
        let mut messages = Vec::new();
        for (site, response) in sites.iter().zip(responses) {
            let body: Value = response.and_then(|response| serde_json::from_slice(&response.body).ok()).unwrap_or_default();
            let texts = body["notes"].as_array().into_iter().flatten().take(REMOVAL_NOTES_MAX);
            for note in texts.map(|text| RemovalNote::parse(text.as_str().unwrap_or_default()).ok()) {
                match note {
                    Some(note) if removals.all().contains(&note) => {}
                    Some(note) if note.is_signed_by(&authorities) => {
                        messages.push(format!("The site {:?} was removed as stolen, and gets no more requests.", note.site()));
                        messages.extend(
                            removals.add(&note).err().map(|failure| format!("That is not stored: {}. Set COFFER_SET.", failure.text)),
                        );
                    }
                    _ => messages.push(format!("Ignored a note of a removal from {}: no trusted root has signed it.", site.address)),
                }
            }
        }
        messages.dedup();
        messages
    }

    /// As [`Self::learn_removals`], for a command that chooses among sites, unless another command has just asked them.
    pub(crate) fn learn_removals_once(&self) -> Vec<String> {
        if !self.fails_over() || self.explains() || self.set_authorities().is_none() {
            return Vec::new();
        }
        let addresses = Vec::from_iter(self.connection().sites.all().iter().map(|site| site.address.clone())).join("\n");
        let Ok(folder) = folder() else { return self.learn_removals() };
        let file = folder.join(LAST_QUERY);
        let age = fs::metadata(&file).and_then(|metadata| metadata.modified()).ok().and_then(|modified| modified.elapsed().ok());
        if age.is_some_and(|age| age < REMOVALS_INTERVAL) && fs::read_to_string(&file).is_ok_and(|asked| asked == addresses) {
            return Vec::new();
        }
        let messages = self.learn_removals();
        // Without the file, the next command asks again.
        let _ = files::create_folder(&folder, 0o700).and_then(|()| files::replace(&file, &addresses, 0o644, None));
        messages
    }
}
