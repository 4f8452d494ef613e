//! `config/root`: the AWS user that creates others. `config/lease`: TTLs of these.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::endpoints::ROOT_SETTINGS;
use super::{Aws, naming};
use coffer_sdk::external::aws::{AwsService, endpoint_in};
use coffer_sdk::mount_identity::{AWS, Federation};
use coffer_sdk::root_rotation::aws::RetiredKey;
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{Call, EngineError, FieldData, Reply, Storage};
use coffer_types::{Ttl, object};

const ROOT: &str = "config/root";
const LEASE: &str = "config/lease";
pub(super) const NO_KEY: &str = "AWS is not configured yet: write access_key and secret_key to config/root";
/// Most fallbacks of STS. Each can take the time of all retries.
const FALLBACKS_MAX: usize = 8;

/// Stored configuration of Coffer's user in AWS.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Root {
    pub(super) access_key: String,
    pub(super) secret_key: String,
    region: String,
    iam_endpoint: String,
    sts_endpoint: String,
    sts_region: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    sts_fallback_endpoints: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    sts_fallback_regions: Vec<String>,
    /// Below zero: the default.
    pub(super) max_retries: i64,
    pub(super) username_template: String,
    /// The previous access key.
    pub(super) retired: Option<RetiredKey>,
    #[serde(skip_serializing_if = "Federation::is_default")]
    pub(super) federation: Federation,
}

impl Root {
    pub(super) fn load(storage: &mut Storage<'_>) -> Result<Option<Self>, EngineError> {
        Ok(storage.get_json(ROOT)?)
    }

    fn load_or_default(storage: &mut Storage<'_>) -> Result<Self, EngineError> {
        Ok(Self::load(storage)?.unwrap_or_else(|| Self { max_retries: -1, ..Self::default() }))
    }

    /// Loads a configuration that Coffer can log in with.
    pub(super) fn required(engine: &Aws, storage: &mut Storage<'_>) -> Result<Self, EngineError> {
        let root = Self::load_or_default(storage)?;
        if !root.has_key() {
            engine.login.check(&root.federation, NO_KEY)?;
        }
        Ok(root)
    }

    pub(super) fn has_key(&self) -> bool {
        !self.access_key.is_empty()
    }

    pub(super) fn store(&self, storage: &mut Storage<'_>) {
        storage.put_json(ROOT, self);
    }

    pub(super) fn iam(&self) -> AwsService {
        AwsService::iam(&self.region, &self.iam_endpoint)
    }

    fn sts_region(&self) -> &str {
        if self.sts_region.is_empty() { &self.region } else { &self.sts_region }
    }

    pub(super) fn sts(&self) -> AwsService {
        AwsService::sts(self.sts_region(), &self.sts_endpoint)
    }

    pub(super) fn sts_fallbacks(&self) -> Vec<AwsService> {
        let (endpoints, regions) = (&self.sts_fallback_endpoints, &self.sts_fallback_regions);
        let service = |at: usize| {
            AwsService::sts(regions.get(at).map_or(self.sts_region(), String::as_str), endpoints.get(at).map_or("", String::as_str))
        };
        (0..endpoints.len().max(regions.len())).map(service).collect()
    }
}

/// `POST config/root`. Omitted fields keep their values. Does not connect: AWS may not be reachable yet.
pub(super) fn write_root(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let stored = Root::load_or_default(storage)?;
    let mut root = with_fields(&stored, ROOT_SETTINGS, call.data())?;
    let has_key = root.has_key();
    let reply = root.federation.update(&AWS, call.data(), has_key)?;
    if has_key == root.secret_key.is_empty() {
        return Err(EngineError::invalid("access_key and secret_key are required together"));
    }
    if !root.access_key.chars().all(|c| c.is_ascii_alphanumeric()) {
        return Err(EngineError::invalid("access_key must consist of letters and digits, as in AKIAIOSFODNN7EXAMPLE"));
    }
    let (endpoints, regions) = (root.sts_fallback_endpoints.len(), root.sts_fallback_regions.len());
    if endpoints.max(regions) > FALLBACKS_MAX || (endpoints != regions && endpoints.min(regions) > 0) {
        let text = format!("sts_fallback_endpoints and sts_fallback_regions must have equally many entries, {FALLBACKS_MAX} at most");
        return Err(EngineError::Invalid(text));
    }
    for endpoint in &root.sts_fallback_endpoints {
        endpoint_in(&FieldData(object(json!({ "sts_fallback_endpoints": endpoint }))), "sts_fallback_endpoints")?;
    }
    let fallbacks = root.sts_fallback_regions.iter().map(|region| ("sts_fallback_regions", region));
    for (field, region) in [("region", &root.region), ("sts_region", &root.sts_region)].into_iter().chain(fallbacks) {
        if !region.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-') {
            return Err(EngineError::invalid(format!("{field} must be a region of AWS, as in eu-west-1")));
        }
    }
    for field in ["iam_endpoint", "sts_endpoint"] {
        endpoint_in(call.data(), field)?;
    }
    naming::check(&root.username_template, call)?;
    root.store(storage);
    Ok(reply)
}

/// `GET config/root`, without the secret key.
pub(super) fn read_root(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(root) = Root::load(storage)? else { return Ok(Reply::not_found()) };
    let data = json!({
        "access_key": root.access_key,
        "iam_endpoint": root.iam_endpoint,
        "max_retries": root.max_retries,
        "region": root.region,
        "sts_endpoint": root.sts_endpoint,
        "sts_fallback_endpoints": root.sts_fallback_endpoints,
        "sts_fallback_regions": root.sts_fallback_regions,
        "sts_region": root.sts_region,
        "username_template": root.username_template,
    });
    Ok(root.federation.to_reply(&AWS, data))
}

/// TTLs of users. Zero: the mount's default.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct LeaseTimes {
    pub(super) lease: Ttl,
    pub(super) lease_max: Ttl,
}

impl LeaseTimes {
    pub(super) fn load(storage: &mut Storage<'_>) -> Result<Self, EngineError> {
        Ok(storage.get_json(LEASE)?.unwrap_or_default())
    }
}

/// `POST config/lease`.
pub(super) fn write_lease(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let required = |field: &str| {
        let missing = || EngineError::invalid(format!("'{field}' is a required parameter"));
        call.data().ttl(field)?.filter(|ttl| *ttl != Ttl::ZERO).ok_or_else(missing)
    };
    let times = LeaseTimes { lease: required("lease")?, lease_max: required("lease_max")? };
    if times.lease > times.lease_max {
        return Err(EngineError::invalid("lease must not be longer than lease_max"));
    }
    storage.put_json(LEASE, &times);
    Ok(Reply::empty())
}

/// `GET config/lease`.
pub(super) fn read_lease(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(times) = storage.get_json::<LeaseTimes>(LEASE)? else { return Ok(Reply::not_found()) };
    Ok(Reply::json(json!({ "lease": times.lease.go_string(), "lease_max": times.lease_max.go_string() })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_urls_follow_the_region() {
        for (region, iam, sts) in [
            ("", ("https://iam.amazonaws.com", "us-east-1"), ("https://sts.amazonaws.com", "us-east-1")),
            ("eu-west-1", ("https://iam.amazonaws.com", "us-east-1"), ("https://sts.eu-west-1.amazonaws.com", "eu-west-1")),
            (
                "us-gov-east-1",
                ("https://iam.us-gov.amazonaws.com", "us-gov-west-1"),
                ("https://sts.us-gov-east-1.amazonaws.com", "us-gov-east-1"),
            ),
            (
                "cn-northwest-1",
                ("https://iam.cn-north-1.amazonaws.com.cn", "cn-north-1"),
                ("https://sts.cn-northwest-1.amazonaws.com.cn", "cn-northwest-1"),
            ),
            (
                "eusc-de-east-1",
                ("https://iam.eusc-de-east-1.amazonaws.eu", "eusc-de-east-1"),
                ("https://sts.eusc-de-east-1.amazonaws.eu", "eusc-de-east-1"),
            ),
        ] {
            let root = Root { region: region.to_owned(), ..Root::default() };
            for (result, expected) in [(root.iam(), iam), (root.sts(), sts)] {
                assert_eq!((result.url.as_str(), result.region.as_str()), expected);
            }
        }
    }
}
