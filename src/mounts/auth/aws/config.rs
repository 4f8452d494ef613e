//! `config/client`: Coffer's credentials, endpoints of AWS, and headers of signed requests.

use serde::{Deserialize, Serialize};
use serde_json::json;
use url::Url;

use coffer_sdk::external::aws::endpoint_in;
use coffer_sdk::mount_identity::{AWS, Federation};
use coffer_sdk::root_rotation::aws::RetiredKey;
use coffer_sdk::{BarrierError, Call, EngineError, Field, FieldData, FieldType, Reply, Storage};

/// Row of the configuration.
pub(super) const ROW: &str = "config/client";

pub(super) const FIELDS: &[Field] = &[
    Field::new("access_key", FieldType::Text, "Id of the access key with which Coffer looks up instances, IAM users and IAM roles."),
    Field::new("secret_key", FieldType::Text, "Secret of the access key. Never returned. Required with access_key."),
    Field::new("endpoint", FieldType::Text, "URL of EC2. Default: that of the instance's region."),
    Field::new("iam_endpoint", FieldType::Text, "URL of IAM. Default: that of AWS."),
    Field::new("sts_region", FieldType::Text, "Region in which Coffer assumes the roles of config/sts. Default: the instance's."),
    Field::new("max_retries", FieldType::Integer, "Retries of a lookup while AWS is busy or unreachable, at most 10. Below zero: 3.")
        .with_default("-1"),
    Field::new(
        "sts_endpoint",
        FieldType::Text,
        "URL of the AWS Security Token Service. Default: the endpoint that the client signed the request for.",
    ),
    Field::new(
        "iam_server_id_header_value",
        FieldType::Text,
        "Value that clients must sign in the header X-Vault-AWS-IAM-Server-ID, so that a request for another server can't be used here. Empty: not checked.",
    ),
    Field::new("allowed_sts_header_values", FieldType::List, "Names of further headers that signed requests can contain."),
    Field::new("use_sts_region_from_client", FieldType::Flag, "Sends requests for an endpoint of AWS there, even with sts_endpoint."),
];

/// Stored configuration of the client.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Config {
    pub(super) access_key: String,
    pub(super) secret_key: String,
    pub(super) ec2_endpoint: String,
    pub(super) iam_endpoint: String,
    pub(super) sts_endpoint: String,
    pub(super) sts_region: String,
    max_retries: Option<i64>,
    pub(super) server_id: String,
    pub(super) allowed_headers: Vec<String>,
    use_sts_region_from_client: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) retired: Option<RetiredKey>,
    #[serde(skip_serializing_if = "Federation::is_default")]
    pub(super) federation: Federation,
}

/// Reports whether `text` has the form of a region. Regions become parts of host names.
pub(super) fn is_region(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
}

/// Reports whether a host is a global or regional endpoint of the AWS Security Token Service.
fn is_sts(host: &str) -> bool {
    let Some(rest) = host.strip_prefix("sts.") else { return false };
    let region = [".amazonaws.com", ".amazonaws.com.cn", ".amazonaws.eu"].iter().find_map(|domain| rest.strip_suffix(*domain));
    rest == "amazonaws.com" || region.is_some_and(is_region)
}

impl Config {
    /// Loads the configuration, or the default.
    pub(super) fn load(storage: &mut Storage<'_>) -> Result<Self, BarrierError> {
        Ok(storage.get_json(ROW)?.unwrap_or_default())
    }

    /// Reports whether lookups are configured. The server's identity doesn't count: it may be missing, or lack the rights.
    pub(super) fn has_credentials(&self) -> bool {
        self.has_key() || self.federation.is_enabled()
    }

    pub(super) fn has_key(&self) -> bool {
        !self.access_key.is_empty()
    }

    /// Returns the configured number of retries. Below zero: the default.
    pub(super) fn max_retries(&self) -> i64 {
        self.max_retries.unwrap_or(-1)
    }

    /// Updates the fields that `data` contains.
    ///
    /// # Errors
    /// If a field is invalid.
    pub(super) fn update(&mut self, data: &FieldData) -> Result<(), EngineError> {
        if let Some(given) = data.text("sts_endpoint")? {
            let is_url = Url::parse(&given).is_ok_and(|url| ["http", "https"].contains(&url.scheme()) && matches!(url.path(), "" | "/"));
            if !given.is_empty() && !is_url {
                return Err(EngineError::invalid("sts_endpoint must be a URL without a path"));
            }
            given.trim_end_matches('/').clone_into(&mut self.sts_endpoint);
        }
        for (setting, value) in [
            (&mut self.access_key, data.text("access_key")?),
            (&mut self.secret_key, data.text("secret_key")?),
            (&mut self.ec2_endpoint, endpoint_in(data, "endpoint")?),
            (&mut self.iam_endpoint, endpoint_in(data, "iam_endpoint")?),
            (&mut self.sts_region, data.text("sts_region")?),
            (&mut self.server_id, data.text("iam_server_id_header_value")?),
        ] {
            *setting = value.unwrap_or(std::mem::take(setting));
        }
        self.use_sts_region_from_client = data.flag("use_sts_region_from_client")?.unwrap_or(self.use_sts_region_from_client);
        self.max_retries = data.integer("max_retries")?.or(self.max_retries);
        self.allowed_headers = data.texts("allowed_sts_header_values")?.unwrap_or(std::mem::take(&mut self.allowed_headers));
        if self.access_key.is_empty() != self.secret_key.is_empty() {
            return Err(EngineError::invalid("access_key and secret_key must be set together"));
        }
        if !self.access_key.chars().all(|c| c.is_ascii_alphanumeric()) {
            return Err(EngineError::invalid("access_key must consist of letters and digits"));
        }
        if !self.sts_region.is_empty() && !is_region(&self.sts_region) {
            return Err(EngineError::invalid("sts_region must be a region, such as eu-west-1"));
        }
        Ok(())
    }

    /// Returns the endpoint for a request that was signed for `host`, or `None` if that is not an endpoint of AWS.
    pub(super) fn endpoint_for(&self, host: &str) -> Option<String> {
        let own = self.sts_endpoint.split_once("://").map(|(_, own)| own);
        match (own, is_sts(host)) {
            (_, true) if self.use_sts_region_from_client => Some(format!("https://{host}")),
            (Some(own), is_sts) => (is_sts || own == host).then(|| self.sts_endpoint.clone()),
            (None, true) => Some(format!("https://{host}")),
            (None, false) => None,
        }
    }
}

pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(config) = storage.get_json::<Config>(ROW)? else { return Ok(Reply::not_found()) };
    let data = json!({
        "access_key": config.access_key,
        "allowed_sts_header_values": config.allowed_headers,
        "endpoint": config.ec2_endpoint,
        "iam_endpoint": config.iam_endpoint,
        "iam_server_id_header_value": config.server_id,
        "max_retries": config.max_retries(),
        "sts_endpoint": config.sts_endpoint,
        "sts_region": config.sts_region,
        "use_sts_region_from_client": config.use_sts_region_from_client,
    });
    Ok(config.federation.to_reply(&AWS, data))
}

/// Does not call AWS, which may not be reachable yet.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let mut config = Config::load(storage)?;
    config.update(call.data())?;
    let reply = config.federation.update(&AWS, call.data(), !config.access_key.is_empty())?;
    storage.put_json(ROW, &config);
    Ok(reply)
}

pub(super) fn delete(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    storage.delete(ROW);
    Ok(Reply::empty())
}
