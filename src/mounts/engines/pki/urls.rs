//! URLs in certificates: the issuer's certificate, its revocation lists and its OCSP server (authority information access, AIA).

use serde::{Deserialize, Serialize};

use super::fields;
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{BarrierError, Call, EngineError, Reply, Storage};

pub(super) const ROW: &str = "config/urls";
/// Row with the URLs of the mount on this cluster.
pub(super) const CLUSTER: &str = "cluster/path";

/// URLs for certificates. The fields are those of the API.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Urls {
    pub(super) issuing_certificates: Vec<String>,
    pub(super) crl_distribution_points: Vec<String>,
    pub(super) delta_crl_distribution_points: Vec<String>,
    pub(super) ocsp_servers: Vec<String>,
    /// Whether the URLs have templates such as `{{issuer_id}}`.
    pub(super) enable_templating: bool,
}

/// URLs of the mount on this cluster.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct ClusterPath {
    path: String,
    aia_path: String,
}

impl Urls {
    pub(super) fn is_empty(&self) -> bool {
        self.lists().iter().all(|(_, urls)| urls.is_empty())
    }

    fn lists(&self) -> [(&'static str, &Vec<String>); 4] {
        [
            ("issuing_certificates", &self.issuing_certificates),
            ("crl_distribution_points", &self.crl_distribution_points),
            ("delta_crl_distribution_points", &self.delta_crl_distribution_points),
            ("ocsp_servers", &self.ocsp_servers),
        ]
    }

    /// Rejects invalid URLs. Those with templates are checked after the templates are filled in.
    ///
    /// # Errors
    /// With a text for the client.
    pub(super) fn check(&self) -> Result<(), EngineError> {
        for (field, urls) in self.lists() {
            if let Some(error) = urls.iter().find(|url| !self.enable_templating && !is_url(url)) {
                let text = format!("invalid URL found in Authority Information Access (AIA) parameter {field}: {error}");
                return Err(EngineError::Invalid(text));
            }
        }
        Ok(())
    }

    /// Returns the URLs for certificates of the issuer `id`, with templates filled in.
    ///
    /// # Errors
    /// If a template needs a URL that `config/cluster` does not have.
    pub(super) fn filled(&self, storage: &mut Storage<'_>, id: &str) -> Result<Self, EngineError> {
        if !self.enable_templating {
            return Ok(self.clone());
        }
        let ClusterPath { path, aia_path } = storage.get_json(CLUSTER)?.unwrap_or_default();
        let values = [("{{issuer_id}}", id), ("{{cluster_path}}", path.as_str()), ("{{cluster_aia_path}}", aia_path.as_str())];
        let fill = |url: &String| {
            let mut url = url.clone();
            for (name, value) in values {
                if url.contains(name) && value.is_empty() {
                    let field = name.trim_matches(['{', '}']).trim_start_matches("cluster_");
                    return Err(EngineError::invalid(format!(
                        "unable to template AIA URLs as we lack local cluster address information ({field}): set it at config/cluster"
                    )));
                }
                url = url.replace(name, value);
            }
            if is_url(&url) {
                Ok(url)
            } else {
                Err(EngineError::invalid(format!("an AIA template results in {url:?}, which is not a valid URL")))
            }
        };
        let all = |urls: &Vec<String>| urls.iter().map(fill).collect::<Result<Vec<_>, _>>();
        Ok(Self {
            issuing_certificates: all(&self.issuing_certificates)?,
            crl_distribution_points: all(&self.crl_distribution_points)?,
            delta_crl_distribution_points: all(&self.delta_crl_distribution_points)?,
            ocsp_servers: all(&self.ocsp_servers)?,
            enable_templating: false,
        })
    }
}

/// Reports whether a text is a URL for certificates: it has a scheme and a host, and only ASCII.
fn is_url(text: &str) -> bool {
    let parts = text.split_once("://");
    let is_scheme = |scheme: &str| !scheme.is_empty() && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
    text.bytes().all(|byte| byte.is_ascii_graphic()) && parts.is_some_and(|(scheme, rest)| is_scheme(scheme) && !rest.is_empty())
}

/// Returns the URLs of the mount.
pub(super) fn load(storage: &mut Storage<'_>) -> Result<Urls, BarrierError> {
    Ok(storage.get_json(ROW)?.unwrap_or_default())
}

/// `GET config/urls`.
pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(Reply::fields(&load(storage)?))
}

/// `POST config/urls`: fields that are left out stay the same.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let urls = with_fields(&load(storage)?, fields::OF_URLS, call.data())?;
    urls.check()?;
    storage.put_json(ROW, &urls);
    let reply = Reply::fields(&urls);
    // Only a warning: `config/cluster` may be written later.
    Ok(match urls.filled(storage, "issuer") {
        Err(EngineError::Invalid(why)) => reply.warn(format!("issuance may fail: {why}")),
        _ => reply,
    })
}

/// Returns the URL of the mount on this cluster; empty if it is not configured.
pub(super) fn cluster_path(storage: &mut Storage<'_>) -> Result<String, BarrierError> {
    Ok(storage.get_json::<ClusterPath>(CLUSTER)?.unwrap_or_default().path)
}

/// `GET config/cluster`.
pub(super) fn read_cluster(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(Reply::fields(&storage.get_json::<ClusterPath>(CLUSTER)?.unwrap_or_default()))
}

/// `POST config/cluster`.
pub(super) fn write_cluster(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let before: ClusterPath = storage.get_json(CLUSTER)?.unwrap_or_default();
    let path = with_fields(&before, fields::OF_CLUSTER, call.data())?;
    for url in [&path.path, &path.aia_path] {
        if !url.is_empty() && !is_url(url) {
            return Err(EngineError::invalid(format!("invalid, non-URL path given to cluster: {url}")));
        }
    }
    storage.put_json(CLUSTER, &path);
    Ok(Reply::fields(&path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_distinguished_from_other_texts() {
        for (text, expected) in [
            ("http://example.com/crl", true),
            ("ldap://x", true),
            ("example.com", false),
            ("http://", false),
            ("://x", false),
            ("http://a b", false),
            ("http://ü", false),
        ] {
            assert_eq!(is_url(text), expected, "{text}");
        }
    }
}
