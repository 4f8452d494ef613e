//! Addresses of the services of AWS, by region. An `endpoint` that is not empty replaces the address.

use url::{Position, Url};

use crate::{EngineError, FieldData, Host};

/// Environment variable that selects the endpoints with FIPS 140 validation.
pub const USE_FIPS: &str = "AWS_USE_FIPS_ENDPOINT";
/// Region for signatures of global services.
const REGION: &str = "us-east-1";

/// A service of AWS, with the region for signatures.
#[derive(Debug)]
pub struct AwsService {
    pub(super) name: &'static str,
    /// Version of the API.
    pub(super) version: &'static str,
    /// URL, which has a path only behind a gateway.
    pub url: String,
    /// Region for signatures.
    pub region: String,
}

impl AwsService {
    /// Returns IAM, which has one address for each partition of AWS.
    pub fn iam(region: &str, endpoint: &str) -> Self {
        let home = match region.split_once('-') {
            Some(("cn", _)) => "cn-north-1",
            Some(("eusc", _)) => "eusc-de-east-1",
            Some(("us", rest)) if rest.starts_with("gov-") => "us-gov-west-1",
            _ => REGION,
        };
        let default = default_endpoint("iam", home, Host::demands_fips());
        // A custom endpoint expects the configured region.
        let region = if endpoint.is_empty() { home } else { or(region, REGION) };
        Self { name: "iam", version: "2010-05-08", url: with_scheme(or(endpoint, &default)), region: region.to_owned() }
    }

    /// Returns STS, which has an address for each region, and a global one for an empty region.
    pub fn sts(region: &str, endpoint: &str) -> Self {
        Self::regional("sts", "2011-06-15", region, endpoint)
    }

    /// Returns EC2.
    pub fn ec2(region: &str, endpoint: &str) -> Self {
        Self::regional("ec2", "2016-11-15", region, endpoint)
    }

    /// Returns KMS.
    pub fn kms(region: &str, endpoint: &str) -> Self {
        Self::regional("kms", "2014-11-01", region, endpoint)
    }

    /// Returns Secrets Manager.
    pub fn secrets_manager(region: &str, endpoint: &str) -> Self {
        Self::regional("secretsmanager", "2017-10-17", region, endpoint)
    }

    fn regional(name: &'static str, version: &'static str, region: &str, endpoint: &str) -> Self {
        let default = default_endpoint(name, region, Host::demands_fips());
        Self { name, version, url: with_scheme(or(endpoint, &default)), region: or(region, REGION).to_owned() }
    }
}

/// Returns the URL of a service. An empty `region` selects the global one, if there is any.
pub fn default_endpoint(service: &str, region: &str, is_fips: bool) -> String {
    let is_gov_cloud = region.starts_with("us-gov-");
    let is_always_validated = is_gov_cloud && matches!(service, "ec2" | "iam" | "sts");
    let suffix = if is_fips && !is_always_validated { "-fips" } else { "" };
    let location = match (service, region) {
        ("iam", REGION) => "",
        ("iam", _) if is_gov_cloud => "us-gov",
        (_, "") if is_fips => REGION,
        _ => region,
    };
    let separator = if location.is_empty() { "" } else { "." };
    format!("https://{service}{suffix}{separator}{location}.{}", domain(region))
}

/// Returns the domain of a region. Each partition of AWS has its own.
fn domain(region: &str) -> &'static str {
    match region {
        _ if region.starts_with("cn-") => "amazonaws.com.cn",
        _ if region.starts_with("eusc-") => "amazonaws.eu",
        _ if region.starts_with("us-iso-") => "c2s.ic.gov",
        _ if region.starts_with("us-isob-") => "sc2s.sgov.gov",
        _ if region.starts_with("us-isof-") => "csp.hci.ic.gov",
        _ if region.starts_with("eu-isoe-") => "cloud.adc-e.uk",
        _ => "amazonaws.com",
    }
}

/// Returns the endpoint in a request field, which may be empty.
///
/// # Errors
/// If the value is neither a host nor a URL without a query.
pub fn endpoint_in(data: &FieldData, field: &str) -> Result<Option<String>, EngineError> {
    let Some(endpoint) = data.text(field)? else { return Ok(None) };
    let is_url = |url: &Url| ["http", "https"].contains(&url.scheme()) && url.query().or(url.fragment()).is_none() && url.host().is_some();
    if !endpoint.is_empty() && !Url::parse(&with_scheme(&endpoint)).is_ok_and(|url| is_url(&url)) {
        return Err(EngineError::invalid(format!("{field} must be a URL without a query, as in https://iam.amazonaws.com")));
    }
    Ok(Some(endpoint))
}

/// Returns the URL of requests to `endpoint`, and their header `Host`. The path ends with a slash, as in AWS's SDK for Go.
pub(crate) fn request_target(endpoint: &str) -> Option<(Url, String)> {
    let url = Url::parse(&format!("{}/", endpoint.trim_end_matches('/'))).ok()?;
    let host = url[Position::BeforeHost..Position::AfterPort].to_owned();
    url.has_host().then_some((url, host))
}

fn or<'t>(text: &'t str, default: &'t str) -> &'t str {
    if text.is_empty() { default } else { text }
}

/// Adds `https://` to a host without a scheme.
fn with_scheme(endpoint: &str) -> String {
    if endpoint.contains("://") { endpoint.to_owned() } else { format!("https://{endpoint}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_go_to_the_path_of_the_endpoint() {
        for (endpoint, host, path) in
            [("https://a:443", "a", "/"), ("http://[::1]:81/", "[::1]:81", "/"), ("https://a/b c", "a", "/b%20c/")]
        {
            let target = request_target(endpoint).unwrap();
            assert_eq!((target.1.as_str(), target.0.path()), (host, path));
        }
    }

    #[test]
    fn fips_endpoints_are_those_of_botocore() {
        for (service, region, host) in [
            ("iam", "us-east-1", "iam-fips"),
            ("iam", "us-gov-west-1", "iam.us-gov"),
            ("sts", "us-east-1", "sts-fips.us-east-1"),
            ("sts", "us-gov-west-1", "sts.us-gov-west-1"),
            ("ec2", "us-east-1", "ec2-fips.us-east-1"),
            ("ec2", "us-gov-west-1", "ec2.us-gov-west-1"),
            ("kms", "us-gov-west-1", "kms-fips.us-gov-west-1"),
        ] {
            assert_eq!(default_endpoint(service, region, true), format!("https://{host}.amazonaws.com"));
        }
    }
}
