//! The configuration as `sys/config/state/sanitized` returns it: without secrets, and with durations in seconds.

use serde_json::{Map, Value, json};

use super::{Config, Registration};
use crate::server::addresses::AdvertisedAddresses;

impl Config {
    /// Returns the configuration for clients.
    pub(in crate::server) fn sanitized(&self, addresses: &AdvertisedAddresses) -> Map<String, Value> {
        let listeners: Vec<Value> = self
            .listeners
            .iter()
            .map(|listener| {
                json!({"type": listener.kind(), "config": {
                    "address": listener.address,
                    "cluster_address": listener.cluster_address,
                    "tls_disable": listener.tls.is_none(),
                }})
            })
            .collect();
        let seals = [(Some(&self.seals.current), false), (self.seals.former.as_ref(), true)];
        let seals = seals.into_iter().filter_map(|(seal, is_disabled)| Some(json!({"type": seal?.kind(), "disabled": is_disabled})));
        let seals: Vec<Value> = seals.collect();
        let value = json!({
            "api_addr": addresses.api,
            "cluster_addr": format!("https://{}", addresses.cluster),
            "cluster_name": self.cluster_name.clone().unwrap_or_default(),
            "default_lease_ttl": self.default_lease_ttl.0,
            "max_lease_ttl": self.max_lease_ttl.0,
            "default_max_request_duration": self.default_max_request_duration.as_secs(),
            "disable_cache": false,
            "disable_clustering": false,
            "disable_mlock": true,
            "disable_performance_standby": self.disable_performance_standby,
            "disable_sealwrap": true,
            "enable_ui": self.ui,
            "listeners": listeners,
            "log_format": if self.log.is_json { "json" } else { "standard" },
            "log_level": self.log.level.clone().unwrap_or_default(),
            "plugin_directory": self.plugins.directory.as_ref().map(|path| path.display().to_string()).unwrap_or_default(),
            "pid_file": self.pid_file.as_ref().map(|path| path.display().to_string()).unwrap_or_default(),
            "raw_storage_endpoint": false,
            "seals": seals,
            "storage": {"type": "raft", "redirect_addr": addresses.api, "cluster_addr": addresses.cluster, "disable_clustering": false},
        });
        let Value::Object(mut map) = value else { return Map::new() };
        let registry = self.registration.as_ref().map(|registration| match registration {
            Registration::Consul(_) => "consul",
            Registration::Kubernetes(_) => "kubernetes",
        });
        if let Some(registry) = registry {
            map.insert("service_registration".to_owned(), json!({ "type": registry }));
        }
        map
    }
}
