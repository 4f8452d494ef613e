//! `sys/quotas/config`: settings of all rate limits.

use serde_json::json;

use crate::access::quota::rules::QuotaConfig;
use crate::base::keys;
use coffer_barrier::Txn;
use coffer_sdk::{Call, EngineError, Field, FieldType, Reply};

/// Maximum number of exempt paths: each request is compared with all of them.
const EXEMPT_MAX: usize = 100;

pub(super) const FIELDS: &[Field] = &[
    Field::new(
        "enable_rate_limit_audit_logging",
        FieldType::Flag,
        "Whether audit records are written for requests that a rate limit rejects. Default: unchanged, initially false.",
    ),
    Field::new(
        "enable_rate_limit_response_headers",
        FieldType::Flag,
        "Whether responses have headers with the remaining requests. Default: unchanged, initially false.",
    ),
    Field::new(
        "rate_limit_exempt_paths",
        FieldType::List,
        "Paths without rate limits, including all paths below them. Default: unchanged, initially none.",
    ),
    Field::new(
        "absolute_rate_limit_exempt_paths",
        FieldType::List,
        "Absolute paths without rate limits. Without namespaces, the effect is that of rate_limit_exempt_paths.",
    ),
];

pub(super) fn read(txn: &mut Txn) -> Result<Reply, EngineError> {
    let config: QuotaConfig = txn.get_json(&keys::quota_config())?.unwrap_or_default();
    Ok(Reply::json(json!({
        "enable_rate_limit_audit_logging": config.audits,
        "enable_rate_limit_response_headers": config.tells,
        "rate_limit_exempt_paths": config.exempt_paths,
        "absolute_rate_limit_exempt_paths": config.absolute_exempt_paths,
    })))
}

/// Fields that aren't sent keep their values.
pub(super) fn write(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (data, mut config) = (call.data(), txn.get_json::<QuotaConfig>(&keys::quota_config())?.unwrap_or_default());
    for (field, flag) in
        [("enable_rate_limit_audit_logging", &mut config.audits), ("enable_rate_limit_response_headers", &mut config.tells)]
    {
        *flag = data.flag(field)?.unwrap_or(*flag);
    }
    for (field, paths) in
        [("rate_limit_exempt_paths", &mut config.exempt_paths), ("absolute_rate_limit_exempt_paths", &mut config.absolute_exempt_paths)]
    {
        let Some(sent) = data.texts(field)? else { continue };
        if sent.len() > EXEMPT_MAX {
            return Err(EngineError::invalid(format!("{field} has more than {EXEMPT_MAX} paths: use paths that include others")));
        }
        *paths = sent.iter().map(|path| path.trim_start_matches('/').to_owned()).filter(|path| !path.is_empty()).collect();
    }
    txn.put_json(keys::quota_config(), &config);
    Ok(Reply::empty())
}
