//! Endpoints of the engine.

use super::role::{self, Role};
use super::{Kubernetes, config, credentials};
use coffer_sdk::FieldType::{Duration, Flag, List as Texts, Map, Text};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::toolkit::{FromRequest, StoredObject};
use coffer_sdk::{Endpoint, Field, Fields, Host, WriteScope};

const CONFIG: Fields = Fields::Typed(&[&[
    Field::new("kubernetes_host", Text, "URL of the cluster's API. Default: the cluster that this node runs in."),
    Field::new("kubernetes_ca_cert", Text, "Certificate authority of the API, in PEM. Default: that of this node's pod."),
    Field::new("service_account_jwt", Text, "Token that may create others. Never returned. Default: that of this node's pod."),
    Field::new("disable_local_ca_jwt", Flag, "Ignores the files of this node's pod.").with_default("false"),
]]);
const ROLE: Fields = Fields::Typed(&[&[
    Field::new("allowed_kubernetes_namespaces", Texts, "Namespaces that tokens may be created in; * for all."),
    Field::new("allowed_kubernetes_namespace_selector", Text, "Selects more namespaces by label: a LabelSelector as JSON or YAML."),
    Field::new("service_account_name", Text, "Existing service account to create tokens for."),
    Field::new(
        "kubernetes_role_name",
        Text,
        "Instead of service_account_name: existing role for a service account that is created for the lease.",
    ),
    Field::new("kubernetes_role_type", Text, "Type of that role: Role or ClusterRole.").with_default("Role"),
    Field::new(
        "generated_role_rules",
        Text,
        "Instead of kubernetes_role_name: rules of a role that is created for the lease, as JSON or YAML.",
    ),
    Field::new("name_template", Text, "Template for names of created objects. Default: Vault's."),
    Field::new("extra_labels", Map, "Labels of created objects."),
    Field::new("extra_annotations", Map, "Annotations of created objects."),
    Field::new("token_default_audiences", Texts, "Default audiences of tokens."),
    Field::new("token_default_ttl", Duration, "Default TTL of tokens."),
    Field::new("token_max_ttl", Duration, "Maximum TTL of tokens."),
]]);
const CREDENTIALS: Fields = Fields::Typed(&[&[
    Field::new("kubernetes_namespace", Text, "Namespace of the service account. Required if the role has several."),
    Field::new("cluster_role_binding", Flag, "Binds the ClusterRole of a created account in all namespaces.").with_default("false"),
    Field::new("ttl", Duration, "TTL of the token."),
    Field::new("audiences", Texts, "Audiences of the token."),
]]);

pub(super) static ENDPOINTS: &[Endpoint<Kubernetes>] = &[
    Endpoint::new("config", &[Read], "Reads the configuration, without the token.", SyncHandler(|_, _, storage| config::read(storage))),
    Endpoint::new("config", &[Update], "Sets the cluster.", SyncHandler(|_, call, storage| config::write(call, storage))).fields(CONFIG),
    Endpoint::new(
        "config",
        &[Delete],
        "Deletes the configuration: the node's own cluster is used.",
        SyncHandler(|_, _, storage| config::delete(storage)),
    ),
    Endpoint::new(
        "check",
        &[Read],
        "Checks whether this node runs in a pod, and so needs no kubernetes_host.",
        SyncHandler(|_, call, _| config::check(|name| Host::of(call.mount).has_variable(name))),
    )
    .id("kubernetes-check-configuration"),
    Endpoint::new("roles", &[List], "Lists roles.", SyncHandler(Role::list)),
    Endpoint::new("roles/:name", &[Read], "Reads a role.", SyncHandler(|_, call, storage| role::read(call, storage))),
    Endpoint::new("roles/:name", &[Update], "Creates or updates a role.", SyncHandler(Role::write)).fields(ROLE).exists(Role::exists),
    Endpoint::new("roles/:name", &[Delete], "Deletes a role.", SyncHandler(Role::delete)),
    Endpoint::new(
        "creds/:name",
        &[Update],
        "Creates a token of a service account for the lifetime of a lease.",
        AsyncHandler(|engine, call, storage| Box::pin(credentials::create(engine, call, storage))),
    )
    .fields(CREDENTIALS)
    .writes(WriteScope::Local),
];
