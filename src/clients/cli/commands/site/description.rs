//! The description of a set that its servers store. Commands copy the operator's list of nodes into it, and never the other way.

use serde_json::{Value, json};

use super::live_sites::LiveSite;
use crate::call::ApiCall;
use crate::failure::Failure;
use crate::set_folder::ListedNode;
use coffer_authority::{NodeAddress, check_site_id};

pub(super) const CONFIG: &str = "sys/replication/config";
const NODES: &str = "intended_nodes";

/// Returns the fields of a write to [`CONFIG`] that describe `site`. Without `urls`, they remove it.
pub(super) fn of_site(site: &str, urls: &[String]) -> Value {
    json!({ NODES: { site: urls.join(" ") } })
}

/// Returns the field that describes each listed site which `setup` could have made.
pub(super) fn of_list(listed: &[ListedNode]) -> Value {
    let describe = |site: &str| {
        let urls = Vec::from_iter(listed.iter().filter(|node| node.site == site).map(|node| node.url.as_str()));
        let is_valid = check_site_id(site).is_ok() && urls.iter().all(|url| NodeAddress::parse(url).is_ok());
        is_valid.then(|| (site.to_owned(), json!(urls.join(" "))))
    };
    listed.iter().filter_map(|node| describe(&node.site)).collect()
}

/// Reports whether the settings in `config` describe `site`.
pub(super) fn has_site(config: &Value, site: &str) -> bool {
    !config[NODES][site].is_null()
}

/// Reports whether the settings in `config` describe a site.
pub(super) fn has_any_site(config: &Value) -> bool {
    config[NODES].as_object().is_some_and(|sites| !sites.is_empty())
}

/// Replaces the nodes of `site`, if the set has a description of it.
pub(super) fn update(primary: &LiveSite, site: &str, urls: &[String]) -> Result<(), Failure> {
    const FAILED: &str = "Error updating the description of the set";
    if has_site(&primary.call(FAILED, ApiCall::get(CONFIG))?, site) {
        primary.call(FAILED, ApiCall::put(CONFIG, of_site(site, urls)))?;
    }
    Ok(())
}
