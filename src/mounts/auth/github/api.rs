//! Calls to GitHub's API.

use http::{HeaderValue, header};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use url::Url;

use super::GitHub;
use super::config::Config;
use coffer_sdk::EngineError;
use coffer_sdk::external::{Connector, ExternalRequest, TlsTrust, call};
use coffer_types::Secret;

const GITHUB: &str = "https://api.github.com/";
/// Entries per page, the maximum of GitHub.
const PAGE: usize = 100;
/// Maximum number of pages of a list.
const PAGES_MAX: usize = 20;

pub(super) struct Api<'a> {
    connector: &'a dyn Connector,
    base: &'a str,
    token: Option<&'a Secret<String>>,
}

#[derive(Deserialize)]
pub(super) struct User {
    pub(super) login: String,
}

#[derive(Deserialize)]
pub(super) struct Organization {
    pub(super) id: i64,
    #[serde(default)]
    pub(super) login: String,
}

#[derive(Deserialize)]
pub(super) struct Team {
    pub(super) name: String,
    pub(super) slug: String,
    pub(super) organization: Organization,
}

impl<'a> Api<'a> {
    /// Creates a client. Without a token, GitHub returns public data only.
    pub(super) fn new(github: &'a GitHub, config: &'a Config, token: Option<&'a Secret<String>>) -> Self {
        let base = if config.base_url.is_empty() { GITHUB } else { &config.base_url };
        Self { connector: github.connector.as_ref(), base, token }
    }

    /// Returns the id of an organization.
    pub(super) async fn organization(&self, name: &str) -> Result<i64, EngineError> {
        let result: Organization = self.get(&["orgs", name], &[]).await?;
        Ok(result.id)
    }

    /// Returns the owner of the token.
    pub(super) async fn user(&self) -> Result<User, EngineError> {
        self.get(&["user"], &[]).await
    }

    pub(super) async fn organizations(&self) -> Result<Vec<Organization>, EngineError> {
        self.all(&["user", "orgs"]).await
    }

    pub(super) async fn teams(&self) -> Result<Vec<Team>, EngineError> {
        self.all(&["user", "teams"]).await
    }

    async fn all<T: DeserializeOwned>(&self, path: &[&str]) -> Result<Vec<T>, EngineError> {
        let mut all = Vec::new();
        for page in 1..=PAGES_MAX {
            // Omit the number of the first page, because some compatible servers compare the whole query.
            let query = [("per_page", PAGE), ("page", page)];
            let result: Vec<T> = self.get(path, &query[..page.min(2)]).await?;
            let is_last = result.len() < PAGE;
            all.extend(result);
            if is_last {
                break;
            }
        }
        Ok(all)
    }

    async fn get<T: DeserializeOwned>(&self, path: &[&str], query: &[(&str, usize)]) -> Result<T, EngineError> {
        let error = |why: &str| EngineError::Unavailable(format!("{}: {why}", self.base));
        let mut url = Url::parse(self.base).map_err(|_| error("base_url is not a URL"))?;
        url.path_segments_mut().map_err(|()| error("base_url is not a URL"))?.pop_if_empty().extend(path);
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query.iter().map(|(name, value)| (name, value.to_string())));
        }
        let mut headers = vec![(header::ACCEPT, HeaderValue::from_static("application/vnd.github+json"))];
        if let Some(token) = self.token {
            let bearer = HeaderValue::try_from(format!("Bearer {}", token.expose()));
            let mut bearer = bearer.map_err(|_| EngineError::invalid("the token contains invalid characters"))?;
            bearer.set_sensitive(true);
            headers.push((header::AUTHORIZATION, bearer));
        }
        let response =
            call(self.connector, ExternalRequest { url: url.into(), headers, ..ExternalRequest::default() }, &TlsTrust::default()).await?;
        match response.status {
            // Some compatible servers return an empty body for an empty list.
            200 if response.body.is_empty() => serde_json::from_str("[]").map_err(|_| error("the response is empty")),
            200 => serde_json::from_slice(&response.body).map_err(|_| error("the response is not that of GitHub's API")),
            401 => Err(EngineError::invalid("GitHub does not accept this token")),
            404 => Err(EngineError::invalid("GitHub returned not found: it may require a token")),
            status => Err(error(&format!("the server returned status {status}"))),
        }
    }
}
