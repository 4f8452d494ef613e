//! The fields of a destination of the type `aws-sm`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use url::Url;

use super::naming::{Alphabet, NamingRule, TEMPLATE};
use crate::sync::settings::{check_address, is_sent, masked};
use coffer_sdk::FieldType::{self, Duration, Flag, List, Text};
use coffer_sdk::external::AllowedNetworks;
use coffer_sdk::external::aws::AwsService;
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{EngineError, Field, FieldData, Host};
use coffer_types::{Cidr, object};

const SECRET_KEY: &str = "secret_access_key";
const GRANULARITY: &str = "granularity";
const PER_SECRET: &str = "secret-path";
const PER_KEY: &str = "secret-key";
const DEFAULT_TEMPLATE: &str = "vault/{{ .MountAccessor }}/{{ .SecretPath }}";
const DEFAULT_PORTS: [u16; 2] = [80, 443];
/// AWS allows 50 tags, and one marks the copy.
const TAGS_MAX: usize = 49;
const NO_FEDERATION: &str = "Not supported: use an access key, or the server's identity.";

/// The fields of the API.
pub const AWS_FIELDS: &[Field] = &[
    Field::new("access_key_id", Text, "Id of an access key. Default: the server's identity."),
    Field::new(SECRET_KEY, Text, "Secret of that key."),
    Field::new("region", Text, "Region of the copies. Default: the server's AWS_REGION, or us-east-1."),
    Field::new("role_arn", Text, "Role to assume with those credentials."),
    Field::new("external_id", Text, "External ID that the role requires."),
    Field::new("endpoint", Text, "URL of Secrets Manager. Default: the server's AWS_ENDPOINT_URL_SECRETS_MANAGER, or that of the region."),
    Field::new("kms_key_id", Text, "Key of AWS KMS that encrypts the copies. Default: that of the account."),
    Field::new("custom_tags", FieldType::Map, "Tags that each write adds to a copy."),
    Field::new(GRANULARITY, Text, "secret-path for one copy as JSON, or secret-key for one of each field.").with_default(PER_SECRET),
    TEMPLATE.with_default(DEFAULT_TEMPLATE),
    Field::new("allowed_ipv4_addresses", List, "The only networks in which the endpoint may be. Default: all public ones."),
    Field::new("allowed_ipv6_addresses", List, "The same for IPv6."),
    Field::new("allowed_ports", List, "The only ports that the endpoint may have. Default: 80 and 443."),
    Field::new("disable_strict_networking", Flag, "Whether all networks and ports are the default instead.").with_default("false"),
    Field::refused("identity_token_audience", Text, NO_FEDERATION),
    Field::refused("identity_token_key", Text, NO_FEDERATION),
    Field::refused("identity_token_ttl", Duration, NO_FEDERATION),
    Field::refused("replica_regions", FieldType::Map, "Not supported: add a destination for each region."),
];

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AwsSettings {
    pub(super) access_key_id: String,
    pub(super) secret_access_key: String,
    pub(super) region: String,
    pub(super) role_arn: String,
    pub(super) external_id: String,
    endpoint: String,
    pub(super) kms_key_id: String,
    pub(super) custom_tags: BTreeMap<String, String>,
    granularity: String,
    secret_name_template: String,
    allowed_ipv4_addresses: Vec<String>,
    allowed_ipv6_addresses: Vec<String>,
    allowed_ports: Vec<u16>,
    disable_strict_networking: bool,
}

impl AwsSettings {
    pub fn updated(&self, data: &FieldData) -> Result<Self, EngineError> {
        let is_plain = |field: &&Field| !field.is_refused && !["custom_tags", "allowed_ports"].contains(&field.name);
        let mut new = with_fields(self, AWS_FIELDS.iter().filter(is_plain), data)?;
        new.custom_tags = data.text_map("custom_tags")?.unwrap_or(new.custom_tags);
        if let Some(ports) = data.texts("allowed_ports")? {
            let ports = ports.iter().map(|port| port.parse()).collect::<Result<_, _>>();
            new.allowed_ports = ports.map_err(|_| EngineError::invalid("allowed_ports must be numbers up to 65535"))?;
        }
        for text in [&mut new.access_key_id, &mut new.secret_access_key, &mut new.endpoint] {
            *text = text.trim().to_owned();
        }
        // Stored, because the nodes of a set may be in different regions.
        if new.region.is_empty() {
            new.region = Host::aws_region().unwrap_or_else(|| "us-east-1".to_owned());
        }
        new.check()?;
        if new.endpoint != self.endpoint && !new.secret_access_key.is_empty() && !is_sent(data, SECRET_KEY) {
            return Err(EngineError::invalid("send the credentials again with a new endpoint"));
        }
        Ok(new)
    }

    fn check(&self) -> Result<(), EngineError> {
        let is_region = self.region.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        let rules = [
            (
                self.access_key_id.is_empty() == self.secret_access_key.is_empty(),
                "access_key_id and secret_access_key are required together",
            ),
            (is_region, "region must be a region of AWS, as in eu-west-1"),
            (self.external_id.is_empty() || !self.role_arn.is_empty(), "external_id needs role_arn"),
            (["", PER_SECRET, PER_KEY].contains(&self.granularity.as_str()), "granularity must be secret-path or secret-key"),
            (self.custom_tags.len() <= TAGS_MAX, &format!("custom_tags can have {TAGS_MAX} tags")),
        ];
        if let Some((_, text)) = rules.iter().find(|(holds, _)| !holds) {
            return Err(EngineError::invalid(*text));
        }
        if let Some(error) = self.listed_networks().find_map(|network| network.parse::<Cidr>().err()) {
            return Err(EngineError::Invalid(format!("allowed addresses: {error}")));
        }
        if !self.endpoint.is_empty() {
            check_address(&self.endpoint)?;
        }
        self.service().map(drop).map_err(EngineError::Invalid)
    }

    fn listed_networks(&self) -> impl Iterator<Item = &String> {
        self.allowed_ipv4_addresses.iter().chain(&self.allowed_ipv6_addresses)
    }

    /// Returns the networks in which the endpoint may be, if the namespace may reach them.
    pub(super) fn networks(&self) -> AllowedNetworks {
        match self.listed_networks().next() {
            Some(_) => AllowedNetworks::Only(self.listed_networks().filter_map(|network| network.parse().ok()).collect()),
            None if self.disable_strict_networking => AllowedNetworks::All,
            None => AllowedNetworks::Public,
        }
    }

    /// Returns the endpoint, if its port is allowed.
    pub(super) fn service(&self) -> Result<AwsService, String> {
        let endpoint = if self.endpoint.is_empty() { &Host::aws_endpoint("SECRETS_MANAGER") } else { &self.endpoint };
        let service = AwsService::secrets_manager(&self.region, endpoint);
        let port = Url::parse(&service.url).ok().and_then(|url| url.port_or_known_default()).ok_or("the endpoint is no URL")?;
        let is_allowed = match self.allowed_ports.as_slice() {
            [] => self.disable_strict_networking || DEFAULT_PORTS.contains(&port),
            ports => ports.contains(&port),
        };
        if is_allowed { Ok(service) } else { Err(format!("the endpoint has the port {port}: add it to allowed_ports")) }
    }

    pub fn naming(&self) -> NamingRule {
        let is_per_key = self.granularity == PER_KEY;
        let template = match self.secret_name_template.as_str() {
            "" if is_per_key => [DEFAULT_TEMPLATE, "/{{ .SecretKey }}"].concat(),
            "" => DEFAULT_TEMPLATE.to_owned(),
            template => template.to_owned(),
        };
        NamingRule { template, is_per_key, alphabet: Alphabet::Aws }
    }

    pub fn has_place_of(&self, other: &Self) -> bool {
        (&self.region, &self.endpoint) == (&other.region, &other.endpoint)
    }

    pub fn credential(&self) -> &str {
        &self.secret_access_key
    }

    pub fn to_response_data(&self) -> Map<String, Value> {
        let mut fields = masked(self, &["access_key_id", SECRET_KEY]);
        fields.retain(|name, _| ![GRANULARITY, TEMPLATE.name, "custom_tags"].contains(&name.as_str()));
        fields
    }

    /// Terraform has no default for the granularity, so it is returned as it was written.
    pub fn options(&self) -> Map<String, Value> {
        object(json!({ "granularity_level": self.granularity, "custom_tags": self.custom_tags }))
    }
}
