//! The operator's folder of a set, `COFFER_SET`: the authority of the nodes' certificates, and the confirmed list of nodes.
//!
//! Only commands of the operator write the list. A response of a server never adds to it, because key shares go to its nodes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::config::server_url;
use super::failure::Failure;
use super::files::{self, read_if_present};
use coffer_authority::Authority;
use coffer_types::Secret;

/// File with one API URL on each line. `#` begins a comment. A comment after a URL is the id of the node's site.
const NODES: &str = "nodes";
const CA_CERT: &str = "ca.crt";
const CA_KEY: &str = "ca.key";
/// Subfolder with the authority that replaces the present one, until all nodes have its certificates.
const NEXT: &str = "next";

/// A line of the list of nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedNode {
    /// URL of the node's API, without a slash at the end.
    pub url: String,
    /// Id of the node's site; empty if the line has none.
    pub site: String,
}

/// The folder, which may be missing.
#[derive(Clone, Debug)]
pub struct SetFolder(PathBuf);

/// Returns the confirmed URLs of the nodes of `site`, or of all sites.
///
/// # Errors
/// If the list is missing, empty or invalid.
pub fn nodes(site: Option<&str>) -> Result<Vec<String>, Failure> {
    let folder = SetFolder::locate()?;
    let nodes = folder.nodes_of(site)?;
    if nodes.is_empty() {
        let file = folder.0.join(NODES);
        return Err(Failure::local(format!("{} lists no nodes: write a line `URL # SITE` for the API of each node", file.display())));
    }
    Ok(nodes.into_iter().map(|node| node.url).collect())
}

impl SetFolder {
    /// Returns `COFFER_SET`, or else `~/.config/coffer/set`.
    ///
    /// # Errors
    /// If neither variable is set.
    pub fn locate() -> Result<Self, Failure> {
        let path_in = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
        let path = path_in("COFFER_SET").or_else(|| Some(path_in("HOME")?.join(".config/coffer/set")));
        path.map(Self).ok_or_else(|| Failure::local("neither COFFER_SET nor HOME is set, so the folder of the set is unknown"))
    }

    /// Returns the file with the authority's certificate, if it exists.
    pub fn ca_cert(&self) -> Option<PathBuf> {
        Some(self.0.join(CA_CERT)).filter(|file| file.exists())
    }

    /// Returns the confirmed nodes; none if the list is missing.
    ///
    /// # Errors
    /// If the list is unreadable or invalid.
    pub fn nodes(&self) -> Result<Vec<ListedNode>, Failure> {
        let file = self.0.join(NODES);
        let lines = read_if_present(&file)?.unwrap_or_default();
        let parse = |(number, line)| parse_line(&format!("line {number} of {}", file.display()), line).transpose();
        let mut nodes: Vec<ListedNode> = Vec::new();
        for node in (1..).zip(lines.lines()).filter_map(parse) {
            let node = node?;
            if nodes.iter().all(|earlier| earlier.url != node.url) {
                nodes.push(node);
            }
        }
        Ok(nodes)
    }

    /// Returns the confirmed nodes of `site`, or of all sites.
    ///
    /// # Errors
    /// If the list is invalid, or lacks `site`.
    pub fn nodes_of(&self, site: Option<&str>) -> Result<Vec<ListedNode>, Failure> {
        let mut nodes = self.nodes()?;
        let Some(site) = site else { return Ok(nodes) };
        let sites = BTreeSet::from_iter(nodes.iter().map(|node| node.site.clone()).filter(|site| !site.is_empty()));
        if !sites.contains(site) {
            return Err(Failure::local(format!("{} has no site {site:?}, only {sites:?}", self.0.join(NODES).display())));
        }
        nodes.retain(|node| node.site == site);
        Ok(nodes)
    }

    /// Returns the URLs of the nodes of `site`, for its removal.
    ///
    /// # Errors
    /// If a line names no site: that node might stay in the list, and keep receiving tokens and key shares.
    pub fn urls_of(&self, site: &str) -> Result<Vec<String>, Failure> {
        let nodes = self.nodes()?;
        if let Some(node) = nodes.iter().find(|node| node.site.is_empty()) {
            let file = self.0.join(NODES);
            return Err(Failure::local(format!(
                "Nothing was changed: {} doesn't name the site of {}. Append `# SITE` to each of its lines.",
                file.display(),
                node.url
            )));
        }
        Ok(nodes.into_iter().filter(|node| node.site == site).map(|node| node.url).collect())
    }

    /// Returns the path of the folder.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Reports whether the folder has a file of any set.
    pub fn is_in_use(&self) -> bool {
        [NODES, CA_CERT, CA_KEY].iter().any(|name| self.0.join(name).exists())
    }

    /// Returns the root authority; `None` without its key or its certificate.
    ///
    /// # Errors
    /// If a file is unreadable or invalid.
    pub fn authority(&self) -> Result<Option<Authority>, Failure> {
        let key = read_if_present(&self.0.join(CA_KEY))?.map(Secret::new);
        let Some((certificate, key)) = read_if_present(&self.0.join(CA_CERT))?.zip(key) else { return Ok(None) };
        Authority::from_pem(certificate, key).map(Some).map_err(|error| Failure::local(format!("{}: {error}", self.0.display())))
    }

    /// Stores the certificate of the set's authority, and its key unless the operator manages that.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn store_authority(&self, certificate: &str, key: Option<&Secret<String>>) -> Result<(), Failure> {
        files::create_folder(&self.0, 0o700)?;
        key.map_or(Ok(()), |key| files::replace(&self.0.join(CA_KEY), key.expose(), 0o600, None))?;
        files::replace(&self.0.join(CA_CERT), certificate, 0o644, None)
    }

    /// Returns the path of a file that belongs to `site`.
    pub fn site_file(&self, site: &str, extension: &str) -> PathBuf {
        self.0.join(format!("{site}.{extension}"))
    }

    /// Returns the text that the nodes of `site` add to their configuration.
    ///
    /// # Errors
    /// If the file is unreadable.
    pub fn site_config(&self, site: &str) -> Result<Option<String>, Failure> {
        read_if_present(&self.site_file(site, "hcl"))
    }

    /// Stores the text of [`Self::site_config`].
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn store_site_config(&self, site: &str, text: &str) -> Result<(), Failure> {
        files::create_folder(&self.0, 0o700)?;
        files::replace(&self.site_file(site, "hcl"), text, 0o600, None)
    }

    /// Returns the folder of the next authority.
    pub fn next(&self) -> Self {
        Self(self.0.join(NEXT))
    }

    /// Deletes the authority of this folder, and the folder if that leaves it empty.
    ///
    /// # Errors
    /// If a file cannot be removed.
    pub fn delete_authority(&self) -> Result<(), Failure> {
        [CA_CERT, CA_KEY].iter().try_for_each(|name| files::remove(&self.0.join(name)))?;
        let _ = std::fs::remove_dir(&self.0);
        Ok(())
    }

    /// Removes the nodes that `is_removed` selects, and appends those of `added` that are missing. Other lines stay as they are.
    ///
    /// # Errors
    /// If the list is invalid, or cannot be written.
    pub fn update_nodes(&self, is_removed: impl Fn(&ListedNode) -> bool, added: &[ListedNode]) -> Result<(), Failure> {
        let file = self.0.join(NODES);
        let before = read_if_present(&file)?.unwrap_or_default();
        let mut missing = Vec::from_iter(added);
        let mut after = String::new();
        for line in before.lines() {
            match parse_line(&file.display().to_string(), line)? {
                Some(node) if is_removed(&node) => continue,
                Some(node) => missing.retain(|added| added.url != node.url),
                None => {}
            }
            after.extend([line, "\n"]);
        }
        after.extend(missing.iter().map(|node| format!("{} # {}\n", node.url, node.site)));
        if after == before {
            return Ok(());
        }
        files::create_folder(&self.0, 0o700)?;
        files::replace(&file, &after, 0o644, None)
    }
}

/// Returns `None` for a line without a URL. `place` names the line in errors.
fn parse_line(place: &str, line: &str) -> Result<Option<ListedNode>, Failure> {
    let (url, comment) = line.split_once('#').unwrap_or((line, ""));
    if url.trim().is_empty() {
        return Ok(None);
    }
    match server_url(place, url.trim())? {
        (url, None) => Ok(Some(ListedNode { url, site: comment.trim().to_owned() })),
        (_, Some(_)) => Err(Failure::local(format!("{place} must not contain credentials"))),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_list_has_comments_and_no_node_twice() {
        let path = tempfile::tempdir().unwrap();
        let folder = SetFolder(path.path().to_owned());
        assert_eq!(folder.nodes().unwrap(), []);
        fs::write(path.path().join(NODES), "# mine\n\nhttps://a:8200/ # eu\r\n b:8200\nhttps://a:8200\n").unwrap();
        let node = |url: &str, site: &str| ListedNode { url: url.to_owned(), site: site.to_owned() };
        assert_eq!(folder.nodes().unwrap(), [node("https://a:8200", "eu"), node("https://b:8200", "")]);
        folder.update_nodes(|node| node.url.contains("//a"), &[node("https://b:8200", "us"), node("https://c:8200", "us")]).unwrap();
        assert_eq!(fs::read_to_string(path.path().join(NODES)).unwrap(), "# mine\n\n b:8200\nhttps://c:8200 # us\n");
        fs::write(path.path().join(NODES), "https://a:8200\nftp://b\n").unwrap();
        assert!(folder.nodes().unwrap_err().text.starts_with("line 2 of "));
    }
}
