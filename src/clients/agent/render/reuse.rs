//! Reuses valid certificates from rendered files, so that a restart or a new token issues none.
//!
//! A destination may lack the key or the authority. A trial rendering shows whether the templates need them: if a file would change, the
//! certificate is read again from all files of its templates. If parts are still missing, a new certificate is issued.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use super::certificate::{self, IssuedCertificate};
use super::secrets::SecretQuery;
use coffer_config_file::read_text;

/// Certificates of one round that come from files.
pub struct Reuse {
    /// Fraction of the lifetime after which a certificate is replaced.
    threshold: f64,
    now: u64,
    candidates: HashMap<SecretQuery, Candidate>,
}

struct Candidate {
    certificate: Option<IssuedCertificate>,
    is_from_all_files: bool,
}

/// Result of rendering a template without writing its files.
pub struct Trial {
    /// Certificates that came from files.
    pub reused: HashSet<SecretQuery>,
    /// The destination, and the files of `writeToFile`.
    pub files: Vec<PathBuf>,
    /// Whether the template rendered what its files contain.
    pub is_unchanged: bool,
}

impl Reuse {
    /// Begins a round at the Unix time `now`.
    pub fn new(threshold: f64, now: u64) -> Self {
        Self { threshold, now, candidates: HashMap::new() }
    }

    /// Returns the certificate for a query. The first template with the query decides: its destination must contain the certificate.
    pub fn find(&mut self, query: &SecretQuery, destination: Option<&Path>) -> Option<Value> {
        if !self.candidates.contains_key(query) {
            let certificate = self.read(query, destination);
            self.candidates.insert(query.clone(), Candidate { certificate, is_from_all_files: false });
        }
        Some(self.candidates.get(query)?.certificate.as_ref()?.value.clone())
    }

    /// Completes or drops the certificates with which files would change. Reports whether another trial is needed.
    pub fn revise(&mut self, trials: &[Trial]) -> bool {
        let changed: HashSet<&SecretQuery> = trials.iter().filter(|trial| !trial.is_unchanged).flat_map(|trial| &trial.reused).collect();
        let mut is_revised = false;
        for query in changed {
            let certificate = match self.candidates.get(query) {
                Some(Candidate { is_from_all_files: false, .. }) => {
                    let files = trials.iter().filter(|trial| trial.reused.contains(query)).flat_map(|trial| &trial.files);
                    self.read(query, files.map(PathBuf::as_path))
                }
                Some(Candidate { certificate: Some(certificate), .. }) if !certificate.is_complete() => None,
                _ => continue,
            };
            self.candidates.insert(query.clone(), Candidate { certificate, is_from_all_files: true });
            is_revised = true;
        }
        is_revised
    }

    /// Returns the time until the first of the certificates must be replaced.
    pub fn valid_for(&self) -> Option<Duration> {
        self.candidates.values().filter_map(|candidate| candidate.certificate.as_ref()?.valid_for(self.threshold)).min()
    }

    fn read<'p>(&self, query: &SecretQuery, files: impl IntoIterator<Item = &'p Path>) -> Option<IssuedCertificate> {
        let SecretQuery::Certificate(_, data) = query else { return None };
        let field = |name: &str| data.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        // The server may take the name from the request for a signature, and converts other names than ASCII.
        let common_name = field("common_name").filter(|name| name.is_ascii() && field("csr").is_none());
        let texts: Vec<String> = files.into_iter().filter_map(|file| read_text(file).ok()).collect();
        certificate::of_files(&texts, common_name, self.now).filter(|certificate| certificate.valid_for(self.threshold).is_some())
    }
}
