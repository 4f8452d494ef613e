//! The names of a site: hosts that the certificates of all its nodes have, such as that of a load balancer.
//!
//! The operator's folder stores them, so that each later certificate gets them too.

use std::collections::BTreeSet;

use crate::args::Flag;
use crate::failure::Failure;
use crate::files::{self, read_if_present};
use crate::invocation::Invocation;
use crate::set_folder::{ListedNode, SetFolder};
use coffer_authority::{Authority, NodeAddress};

const NAMES_MAX: usize = 16;

pub const FLAG: Flag =
    Flag::text("names", "Further hosts for the certificates of the site, with commas between them, at most 16. Default: its present ones.");

/// The names of one site.
pub struct SiteNames {
    site: String,
    pub hosts: Vec<NodeAddress>,
}

impl SiteNames {
    /// Returns the names in the folder.
    pub fn stored(folder: &SetFolder, site: &str) -> Result<Self, Failure> {
        let file = folder.site_file(site, "names");
        Self::parse(site, &read_if_present(&file)?.unwrap_or_default(), &file.display().to_string())
    }

    /// Returns the names in the flag, or else those in the folder.
    pub fn chosen(run: &Invocation, folder: &SetFolder, site: &str) -> Result<Self, Failure> {
        run.text("names").map_or_else(|| Self::stored(folder, site), |text| Self::parse(site, text, "-names"))
    }

    /// `place` names the text in errors.
    pub fn parse(site: &str, text: &str, place: &str) -> Result<Self, Failure> {
        let mut hosts = Vec::new();
        for name in text.split(|letter: char| letter == ',' || letter.is_whitespace()).filter(|name| !name.is_empty()) {
            let host = NodeAddress::parse(name).ok().filter(|host| host.host().eq_ignore_ascii_case(name));
            let invalid = || format!("{place}: {:?} is no host name or IP address", coffer_types::without_credentials(name));
            hosts.push(host.ok_or_else(|| Failure::local(invalid()))?);
        }
        if hosts.len() > NAMES_MAX {
            return Err(Failure::local(format!("{place} has {} names, the limit is {NAMES_MAX}", hosts.len())));
        }
        Ok(Self { site: site.to_owned(), hosts })
    }

    pub fn store(&self, folder: &SetFolder) -> Result<(), Failure> {
        let file = folder.site_file(&self.site, "names");
        if self.hosts.is_empty() {
            return files::remove(&file);
        }
        files::create_folder(folder.path(), 0o700)?;
        files::replace(&file, &String::from_iter(self.hosts.iter().flat_map(|name| [name.host(), "\n"])), 0o644, None)
    }

    /// Returns `root` as an issuer for this site.
    pub fn issuer(&self, root: &Authority) -> Authority {
        root.with_names(&self.hosts)
    }

    /// Checks that the site can't impersonate one of `others`, nor the reverse. Its authority is valid for all ports of its `nodes` and
    /// names, and for all names below them.
    pub fn check_overlap(&self, run: &Invocation, folder: &SetFolder, nodes: &[NodeAddress], others: &[ListedNode]) -> Result<(), Failure> {
        let mut foreign = Vec::from_iter(others.iter().filter_map(|listed| Some((NodeAddress::parse(&listed.url).ok()?, &listed.site))));
        for site in BTreeSet::from_iter(others.iter().map(|listed| &listed.site)) {
            foreign.extend(Self::stored(folder, site)?.hosts.into_iter().map(|name| (name, site)));
        }
        let (own, mut shared_hosts) = (nodes.iter().chain(&self.hosts), BTreeSet::new());
        for (other, site) in foreign {
            if let Some(host) = own.clone().find(|host| host.is_above(&other) || other.is_above(host)) {
                return Err(Failure::local(format!(
                    "One of {} and {}, a host of {site:?}, is a name below the other, so one site could impersonate the other. Choose \
                     another name.",
                    host.host(),
                    other.host()
                )));
            }
            shared_hosts.extend(own.clone().map(NodeAddress::host).filter(|host| *host == other.host()));
        }
        for host in shared_hosts {
            run.warn(&format!("WARNING! Another site uses {host} too. If one of them is stolen, it can impersonate the other."));
        }
        Ok(())
    }
}
