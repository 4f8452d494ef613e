//! The operator's folder of a set, `COFFER_SET`: the authority of the nodes' certificates, and the confirmed list of nodes.
//!
//! Only commands of the operator write the list. A response of a server never adds to it, because key shares go to its nodes.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::config::server_url;
use super::failure::Failure;
use coffer_types::text;

/// File with one API URL on each line. `#` begins a comment. A comment after a URL is the id of the node's site.
const NODES: &str = "nodes";
const CA_CERT: &str = "ca.crt";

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

/// Returns the confirmed URLs of all nodes.
///
/// # Errors
/// If the list is missing, empty or invalid.
pub fn nodes() -> Result<Vec<String>, Failure> {
    let folder = SetFolder::locate()?;
    let nodes = folder.nodes()?;
    if nodes.is_empty() {
        let file = folder.0.join(NODES);
        return Err(Failure::local(format!("{} lists no nodes: write the API URL of each node into it, one per line", file.display())));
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

    /// Returns the path of the folder.
    pub fn path(&self) -> &Path {
        &self.0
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

/// Reads a text file. Returns `None` if it is missing.
pub fn read_if_present(file: &Path) -> Result<Option<String>, Failure> {
    let failed = |reason: String| Failure::local(format!("cannot read {}: {reason}", file.display()));
    match fs::read(file) {
        Ok(bytes) => text::decode(bytes).map(Some).map_err(|error| failed(error.to_string())),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
        Err(error) => Err(failed(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_has_comments_and_no_node_twice() {
        let path = tempfile::tempdir().unwrap();
        let folder = SetFolder(path.path().to_owned());
        assert_eq!(folder.nodes().unwrap(), []);
        fs::write(path.path().join(NODES), "# mine\n\nhttps://a:8200/ # eu\r\n b:8200\nhttps://a:8200\n").unwrap();
        let node = |url: &str, site: &str| ListedNode { url: url.to_owned(), site: site.to_owned() };
        assert_eq!(folder.nodes().unwrap(), [node("https://a:8200", "eu"), node("https://b:8200", "")]);
        fs::write(path.path().join(NODES), "https://a:8200\nftp://b\n").unwrap();
        assert!(folder.nodes().unwrap_err().text.starts_with("line 2 of "));
    }
}
