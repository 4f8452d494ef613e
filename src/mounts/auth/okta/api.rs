//! Calls to Okta's API.

use std::collections::BTreeSet;

use http::{HeaderMap, header};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use coffer_sdk::external::ExternalError;
use coffer_sdk::external::okta::OktaClient;

/// Maximum number of pages of a user's groups.
const PAGES_MAX: usize = 20;

pub(super) struct Api<'a>(pub(super) OktaClient<'a>);

/// Result of one step of a login.
pub(super) enum Step {
    /// Okta's response, whose `status` names the next step.
    Next(Value),
    /// Okta refused the password or code.
    Refused,
}

/// Returns the URL of the next page from the header `Link`.
fn next_page(headers: &HeaderMap) -> Option<&str> {
    let links = headers.get_all(header::LINK).iter().filter_map(|link| link.to_str().ok()).flat_map(|links| links.split(','));
    links.filter(|link| link.contains("rel=\"next\"")).find_map(|link| Some(link.split_once('<')?.1.split_once('>')?.0))
}

impl Api<'_> {
    /// Sends one step of a login.
    pub(super) async fn step(&self, path: &str, body: Value) -> Result<Step, ExternalError> {
        let response = self.0.post_without_token(path, &body).await?;
        match response.status {
            200 => Ok(Step::Next(response.body)),
            401 | 403 => Ok(Step::Refused),
            status => Err(ExternalError(format!("Okta returned status {status}"))),
        }
    }

    /// Sends the first step of a login.
    pub(super) async fn authenticate(&self, username: &str, password: &str) -> Result<Step, ExternalError> {
        self.step("authn", json!({ "username": username, "password": password })).await
    }

    /// Reports whether a user can log in to Okta.
    pub(super) async fn is_active(&self, id: &str) -> Result<bool, ExternalError> {
        let user = self.0.get(&format!("users/{}", utf8_percent_encode(id, NON_ALPHANUMERIC))).await?.body;
        Ok(user["status"] == "ACTIVE" || user["status"] == "PASSWORD_EXPIRED")
    }

    /// Returns the names of a user's groups.
    pub(super) async fn groups(&self, id: &str) -> Result<BTreeSet<String>, ExternalError> {
        let (mut groups, mut path) = (BTreeSet::new(), format!("users/{}/groups", utf8_percent_encode(id, NON_ALPHANUMERIC)));
        for _ in 0..PAGES_MAX {
            let page = self.0.get(&path).await?;
            let names = page.body.as_array().into_iter().flatten().filter_map(|group| group["profile"]["name"].as_str());
            groups.extend(names.map(str::to_owned));
            match next_page(&page.headers).and_then(|next| self.0.path_of(next)) {
                Some(next) => path = next.to_owned(),
                None => break,
            }
        }
        Ok(groups)
    }
}
