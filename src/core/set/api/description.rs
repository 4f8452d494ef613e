//! The fields of `sys/replication/config` that describe what the set should be.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use crate::set::site::cannot;
use coffer_authority::{INVITED_NODES_MAX, NodeAddress, check_site_id};
use coffer_health::Description;
use coffer_sdk::{Call, EngineError};
use coffer_types::limits::SECONDARIES_MAX;
use coffer_types::object;

/// Findings repeat these names in commands, so only checked ones are stored.
pub(super) fn update(call: &Call<'_>, description: &mut Description) -> Result<(), EngineError> {
    let invalid = |error: String| cannot(&format!("intended_nodes: {error}"));
    for (site, addresses) in call.data().text_map("intended_nodes")?.unwrap_or_default() {
        let urls = addresses.split_whitespace().map(|text| NodeAddress::parse(text).map(|address| address.api_url()));
        let urls = urls.collect::<Result<BTreeSet<_>, _>>().map_err(|error| invalid(error.to_string()))?;
        if urls.is_empty() {
            description.nodes.remove(&site);
            continue;
        }
        check_site_id(&site).map_err(|error| invalid(error.to_string()))?;
        description.nodes.insert(site, urls);
    }
    if description.nodes.len() > SECONDARIES_MAX + 1 || description.nodes.values().any(|urls| urls.len() > INVITED_NODES_MAX) {
        return Err(invalid(format!("the limits are {} sites, and {INVITED_NODES_MAX} nodes for each", SECONDARIES_MAX + 1)));
    }
    if let Some(features) = call.data().texts("intended_features")? {
        if let Some(other) = features.iter().find(|feature| !Description::FEATURES.contains(&feature.as_str())) {
            return Err(cannot(&format!("intended_features has {}, and no {other:?}", Description::FEATURES.join(", "))));
        }
        description.features = features.into_iter().collect();
    }
    Ok(())
}

pub(super) fn describe(description: &Description) -> Map<String, Value> {
    if description.is_empty() {
        return Map::new();
    }
    let nodes = BTreeMap::from_iter(description.nodes.iter().map(|(site, urls)| (site, Vec::from_iter(urls.iter().cloned()).join(" "))));
    object(json!({ "intended_nodes": nodes, "intended_features": description.features }))
}
