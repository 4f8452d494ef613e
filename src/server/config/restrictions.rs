//! Keys of a listener that exclude clients or requests: the PROXY protocol, limits for JSON, and endpoints without a token.

use super::ConfigError;
use coffer_config_file::{StanzaReader, Warnings};
use coffer_core::UnauthenticatedAccess;
use coffer_http::{ProxyProtocol, ShapeLimits};
use coffer_types::Cidr;

pub fn proxy_protocol(
    fields: &mut StanzaReader<'_>,
    file: &str,
    line: usize,
    warnings: &mut Warnings,
) -> Result<ProxyProtocol, ConfigError> {
    const ADDRS: &str = "proxy_protocol_authorized_addrs";
    let invalid = |text: String| ConfigError::at(file, line, text);
    let networks: Result<Vec<Cidr>, _> = fields.texts(ADDRS)?.iter().map(|text| text.parse()).collect();
    let networks = networks.map_err(|error| invalid(format!("{ADDRS}: {error}")))?;
    let behavior = fields.text("proxy_protocol_behavior")?.unwrap_or_default();
    if matches!(&*behavior, "" | "use_always") && !networks.is_empty() {
        warnings.push(format!(
            "{ADDRS} applies only to the behaviors allow_authorized and deny_unauthorized, in the listener at {file}:{line}"
        ));
    }
    match &*behavior {
        "" => Ok(ProxyProtocol::Off),
        "use_always" => Ok(ProxyProtocol::UseAlways),
        "allow_authorized" | "deny_unauthorized" if networks.is_empty() => Err(invalid(format!("{behavior} needs {ADDRS}"))),
        "allow_authorized" => Ok(ProxyProtocol::AllowAuthorized(networks)),
        "deny_unauthorized" => Ok(ProxyProtocol::DenyUnauthorized(networks)),
        _ => Err(invalid("proxy_protocol_behavior must be use_always, allow_authorized or deny_unauthorized".to_owned())),
    }
}

pub fn shape_limits(fields: &mut StanzaReader<'_>, warnings: &mut Warnings) -> Result<ShapeLimits, ConfigError> {
    // OpenBao's limits, with their defaults.
    fields.refuse_below("max_request_json_memory", 34_078_720, "lower max_request_size")?;
    fields.refuse_below("max_request_json_strings", 1000, "lower max_json_token")?;
    let mut limits = ShapeLimits::default();
    for (name, limit) in [
        ("max_json_depth", &mut limits.depth),
        ("max_json_string_value_length", &mut limits.string_bytes),
        ("max_json_object_entry_count", &mut limits.entries),
        ("max_json_array_element_count", &mut limits.elements),
        ("max_json_token", &mut limits.json_tokens),
        ("max_token_header_size", &mut limits.token_bytes),
    ] {
        match fields.bound(name)?.map(|value| usize::try_from(value).ok().filter(|value| *value > 0).unwrap_or(usize::MAX)) {
            Some(value) if value > *limit => warnings.push(format!("{name} can only be lowered: the limit is {limit}")),
            Some(value) => *limit = value,
            None => {}
        }
    }
    Ok(limits)
}

/// Reads OpenBao's `disable_unauthed_*_endpoints`.
pub fn needs_token_for(fields: &mut StanzaReader<'_>, warnings: &mut Warnings) -> Result<UnauthenticatedAccess, ConfigError> {
    let mut is_disabled = |name: &str| {
        let flag = fields.flag(name)?;
        if flag == Some(false) {
            warnings.push(format!("{name} = false has no effect: use enable_unauthenticated_access"));
        }
        Ok::<_, ConfigError>(flag == Some(true))
    };
    Ok(UnauthenticatedAccess {
        generate_root: is_disabled("disable_unauthed_generate_root_endpoints")?,
        rekey: is_disabled("disable_unauthed_rekey_endpoints")?,
    })
}
