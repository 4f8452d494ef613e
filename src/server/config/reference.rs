//! Keys of the server's configuration, for `docs/reference/configuration.md`.

use coffer_config_file::reference::{StanzaKeys, key};

/// All stanzas.
pub const STANZAS: &[StanzaKeys] = &[
    StanzaKeys {
        title: "",
        help: "Addresses may contain templates of go-sockaddr, such as `http://{{ GetPrivateIP }}:8200`.",
        keys: &[
            key(
                "api_addr",
                "",
                "URL of this node's API for clients and standbys. Default: the first TCP listener that serves the API. `VAULT_API_ADDR`",
            ),
            key(
                "cluster_addr",
                "",
                "Address of this node for other nodes and clusters. Default: `api_addr` with the next port. `VAULT_CLUSTER_ADDR`",
            ),
            key(
                "site_addr",
                "",
                "`host:port` of a TCP load balancer before the cluster ports of all nodes. Other sites then use only this. `COFFER_SITE_ADDR`",
            ),
            key("cluster_name", "", "Name of the cluster. Default: generated"),
            key("default_lease_ttl", "768h", "TTL of leases and tokens that request none"),
            key("max_lease_ttl", "768h", "Maximum TTL of leases and tokens"),
            key("default_max_request_duration", "90s", "Default of a listener's `max_request_duration`"),
            key("log_level", "info", "`trace`, `debug`, `info`, `warn` or `error`. Reloaded on SIGHUP. `VAULT_LOG_LEVEL`, `-log-level`"),
            key("log_format", "standard", "`standard` or `json`. `VAULT_LOG_FORMAT`, `-log-format`"),
            key(
                "log_file",
                "",
                "File that receives a copy of standard error, or a folder for `vault.log`. Reopened on SIGHUP. `VAULT_LOG_FILE`, `-log-file`",
            ),
            key("log_rotate_bytes", "0", "Size at which `log_file` is renamed to `NAME-TIME.log`. 0: no limit. `-log-rotate-bytes`"),
            key("log_rotate_duration", "0", "Time after which it is renamed. 0: no limit. `-log-rotate-duration`"),
            key("log_rotate_max_files", "0", "Number of renamed files to keep. 0: all, -1: none. `-log-rotate-max-files`"),
            key("pid_file", "", "File for the process id"),
            key("ui", "true", "Serves the web interface at `/ui/`. `VAULT_UI`"),
            key(
                "report_enterprise",
                "true",
                "Reports the API version with `+ent`, without which Terraform omits fields of Vault Enterprise",
            ),
            key(
                "cloud_identity_namespaces",
                "",
                "Namespaces besides root that may use the server's [cloud identity](../tasks/cloud-identity.md), such as `[\"team\", \"team/*\"]`",
            ),
            key("plugin_directory", "", "Folder with the binaries of [external plugins](../tasks/plugins.md). Without it, none runs"),
            key(
                "plugin_tmpdir",
                "",
                "Folder for the sockets of plugins, with a short path. Default: `TMPDIR`, or `/tmp`. `VAULT_PLUGIN_TMPDIR`",
            ),
            key(
                "disable_performance_standby",
                "false",
                "Forwards all requests to the active node while this node is a standby, reads included",
            ),
            key("disable_standby_reads", "false", "OpenBao's name of `disable_performance_standby`"),
            key("disable_clustering", "false", "Rejects settings that open a cluster port to other machines, such as `storage \"raft\"`"),
            key(
                "max_concurrent_requests",
                "0",
                "Short requests that run at the same time, while others [queue](../concepts/overload.md). 0: 64 for each core",
            ),
            key(
                "drain_time",
                "3s",
                "Time for which a node [keeps serving](../tasks/autopilot.md#stop-a-node) after SIGTERM, while its probes fail. At most 30s. `COFFER_DRAIN_TIME`",
            ),
            key(
                "memory_limit",
                "",
                "[Memory](sizing.md#memory) that caches and buffers are sized for, at least `256MiB`. Default and maximum: the limit of the container",
            ),
            key(
                "disable_linearizable_reads",
                "false",
                "A standby serves reads without a message to the active node. They may miss the last writes: a revoked token stays valid until this node has applied the revocation",
            ),
            key(
                "enable_unauthenticated_access",
                "",
                "`generate-root`, `rekey` or both: key shares are enough for these operations, without a token. For clusters whose tokens are lost. Unauthenticated clients can then disturb an attempt. Set it on all nodes. Reloaded on SIGHUP",
            ),
        ],
    },
    StanzaKeys {
        title: "listener \"tcp\"",
        help: "Required. Can be repeated. In timeouts, `0` means no limit.",
        keys: &[
            key("address", "127.0.0.1:8200", "Address of the API. `:8200` is that port on all interfaces"),
            key("cluster_address", "", "Address of the cluster port. Default: `address` with the next port"),
            key("tls_cert_file", "", "PEM certificate with its chain. Required unless `tls_disable` is set. Reloaded on SIGHUP"),
            key("tls_key_file", "", "PEM key of the certificate. Required with it. Reloaded on SIGHUP"),
            key("tls_disable", "false", "Serves plain HTTP"),
            key("tls_min_version", "tls12", "`tls12` or `tls13`"),
            key("tls_max_version", "tls13", "`tls12` or `tls13`"),
            key("tls_cipher_suites", "", "Restricts the suites of TLS 1.2, by Go's names. Only those with ECDHE and an AEAD exist"),
            key(
                "proxy_protocol_behavior",
                "",
                "Reads the client's address from a PROXY header: `use_always`, `allow_authorized` or `deny_unauthorized`",
            ),
            key("proxy_protocol_authorized_addrs", "", "CIDR blocks of the load balancers, for the last two behaviors"),
            key("max_json_depth", "100", "Lowers the limit for the nesting of a body"),
            key("max_json_string_value_length", "1048576", "Lowers the limit for a string, in bytes"),
            key("max_json_object_entry_count", "10000", "Lowers the limit for the entries of an object"),
            key("max_json_array_element_count", "50000", "Lowers the limit for the elements of an array"),
            key("max_json_token", "", "Limit for the values, keys and punctuation marks of a body"),
            key("max_token_header_size", "8192", "Lowers the limit for a token, in bytes"),
            key("tls_disable_client_certs", "false", "Does not request client certificates, which logins with `cert` need"),
            key("tls_require_and_verify_client_cert", "false", "Requires a client certificate from `tls_client_ca_file`"),
            key("tls_client_ca_file", "", "PEM certificates of the authorities of required client certificates"),
            key("max_request_size", "32MiB", "Maximum size of a request body. Cannot be disabled"),
            key("max_request_duration", "", "Maximum duration of a request. Default: `default_max_request_duration`"),
            key("http_read_header_timeout", "10s", "Timeout for the head of a request"),
            key("http_read_timeout", "30s", "Timeout for the body of a request"),
            key("http_idle_timeout", "5m", "Idle timeout of a connection between requests"),
            key("http_write_timeout", "", "How long a client may stop reading a response. Default: `http_idle_timeout`"),
            key("x_forwarded_for_authorized_addrs", "", "CIDR blocks of load balancers whose `X-Forwarded-For` header is trusted"),
            key(
                "x_forwarded_for_hop_skips",
                "0",
                "Number of addresses to skip from the end of the header, one for each further load balancer",
            ),
            key(
                "x_forwarded_for_reject_not_authorized",
                "false",
                "Rejects requests with the header from other addresses, instead of ignoring the header",
            ),
            key("x_forwarded_for_reject_not_present", "false", "Rejects requests without the header, health checks too"),
            key("x_forwarded_for_client_cert_header", "", "Header in which a TLS-terminating load balancer sends the client's certificate"),
            key("chroot_namespace", "", "Serves only this namespace and those below it: clients see it as the root namespace"),
            key("redact_addresses", "false", "Hides the addresses in `sys/leader` from clients without a valid token"),
            key(
                "redact_cluster_name",
                "false",
                "Hides the cluster's name in `sys/health` and `sys/seal-status` from those clients. Set it before you enable replication: the site then gets a generated id instead of that name",
            ),
            key("redact_version", "false", "Hides the version and the build date there"),
            key("disable_replication_status_endpoints", "false", "Responds with 404 if those clients request the status of replication"),
            key("x_forwarded_for_client_cert_header_decoders", "", "Steps that decode the header: `URL`, `BASE64`, `DER` (from PEM)"),
            key(
                "custom_response_headers",
                "",
                "Headers of responses, for `default`, a class such as `4xx`, or one status: `{ \"default\" = { \"Pragma\" = [\"no-cache\"] } }`. The most specific one applies, and replaces the server's own",
            ),
            key("disable_unauthed_rekey_endpoints", "false", "Rejects a configuration with `rekey` in `enable_unauthenticated_access`"),
            key("disable_unauthed_generate_root_endpoints", "false", "The same for `generate-root`"),
        ],
    },
    StanzaKeys {
        title: "listener \"unix\"",
        help: "Plain HTTP on a Unix socket, in addition to a TCP listener. Has the keys of that listener, except those for TLS and load balancers. Its clients have no address, so credentials that are bound to CIDR blocks don't work.",
        keys: &[
            key("address", "", "Path of the socket. Required. Clients use `VAULT_ADDR=unix://PATH`"),
            key("socket_mode", "700", "Permissions of the socket, in octal"),
            key("socket_user", "", "Name or id of its owner"),
            key("socket_group", "", "Name or id of its group"),
        ],
    },
    StanzaKeys {
        title: "listener \"tcp\" / telemetry",
        help: "",
        keys: &[
            key("unauthenticated_metrics_access", "false", "Serves `sys/metrics` without a token"),
            key("metrics_only", "false", "Serves only `sys/metrics`. Other paths get 404, health checks too"),
            key("disallow_metrics", "false", "Responds to `sys/metrics` with 403"),
            key("metrics_path", "", "A further path of `sys/metrics`, such as `/metrics`"),
        ],
    },
    StanzaKeys {
        title: "storage \"raft\"",
        help: "Required. `storage \"file\"` and `storage \"inmem\"` run a single node on the same storage engine, in `path` or in a temporary folder.",
        keys: &[
            key("path", "", "Data folder. Required. `VAULT_RAFT_PATH`"),
            key("node_id", "", "Name of the node. Default: generated. `VAULT_RAFT_NODE_ID`"),
            key(
                "retry_join_as_non_voter",
                "false",
                "Joins the cluster as a learner, which replicates and does not vote. `VAULT_RAFT_RETRY_JOIN_AS_NON_VOTER`",
            ),
            key("autopilot_redundancy_zone", "", "One node of each [zone](../tasks/autopilot.md#zones) votes. At most 128 bytes"),
            key(
                "autopilot_upgrade_version",
                "",
                "Nodes with the highest [version](../tasks/autopilot.md#replace-all-machines) take the votes. At most 128 bytes",
            ),
            key("disable_clustering", "false", "As at the top level, for `file` and `inmem`"),
            key("performance_multiplier", "1", "Multiplies heartbeat and election timeouts, for slow networks. At most 10"),
            key(
                "lease_reads",
                "false",
                "Serves reads under the leader lease, which saves a round trip. A paused virtual machine may then return stale data",
            ),
            key("snapshot_threshold", "100000", "Number of log entries between two Raft snapshots"),
            key(
                "trailing_logs",
                "100000",
                "Number of log entries that log compaction keeps. Up to eight times `snapshot_threshold` more stay for reachable followers",
            ),
        ],
    },
    StanzaKeys {
        title: "storage \"raft\" / retry_join",
        help: "A node to join, or how to discover the nodes. One stanza for each node.",
        keys: &[
            key("leader_api_addr", "", "URL of the node's API. Required without `auto_join`"),
            key(
                "auto_join",
                "",
                "Discovers the pods of a Kubernetes cluster: `provider=k8s namespace=vault label_selector=\"component=server\"`. Other keys: `field_selector`, `host_network`",
            ),
            key("auto_join_scheme", "https", "Scheme of discovered nodes"),
            key("auto_join_port", "8200", "API port of discovered nodes"),
            key("leader_tls_servername", "", "Name in the node's certificate, if it is not the host"),
            key("leader_ca_cert", "", "PEM certificate of the node's authority"),
            key("leader_ca_cert_file", "", "The same as a file"),
            key("leader_client_cert", "", "PEM client certificate"),
            key("leader_client_cert_file", "", "The same as a file"),
            key("leader_client_key", "", "PEM key of the client certificate"),
            key("leader_client_key_file", "", "The same as a file"),
        ],
    },
    StanzaKeys {
        title: "seal",
        help: "Keys of all seals. For [several seals](../tasks/seals.md#several-seals), the stanza must contain all values: `VAULT_…` variables have no effect.",
        keys: &[
            key("disabled", "false", "Marks the seal that the cluster is migrated from"),
            key("name", "", "Name of one of several seals. Default: the type"),
            key("priority", "", "Order in which several seals are tried: the lowest number is first. Required for several seals"),
        ],
    },
    StanzaKeys {
        title: "seal \"transit\"",
        help: "Auto-unseal by the transit engine of another cluster. The stanza overrides the environment for `address`, `token` and `tls_…`; for other keys, the environment overrides the stanza.",
        keys: &[
            key("address", "", "URL of the other cluster. Required. `VAULT_ADDR`"),
            key("token", "", "Token, also as `file://PATH` or `env://NAME`. Required. `VAULT_TOKEN`"),
            key("key_name", "", "Name of the transit key. Required. `VAULT_TRANSIT_SEAL_KEY_NAME`"),
            key("mount_path", "", "Path of the transit engine. Required. `VAULT_TRANSIT_SEAL_MOUNT_PATH`"),
            key("namespace", "", "Namespace of the transit engine. `VAULT_NAMESPACE`"),
            key("disable_renewal", "false", "Does not renew the token. `VAULT_TRANSIT_SEAL_DISABLE_RENEWAL`"),
            key("tls_ca_cert", "", "PEM file with the authority of the other cluster. `VAULT_CACERT`"),
            key("tls_client_cert", "", "PEM file with a client certificate. `VAULT_CLIENT_CERT`"),
            key("tls_client_key", "", "PEM file with its key. `VAULT_CLIENT_KEY`"),
            key("tls_server_name", "", "Name in the other cluster's certificate, if it is not the host. `VAULT_TLS_SERVER_NAME`"),
            key("tls_skip_verify", "false", "Accepts every certificate. `VAULT_SKIP_VERIFY`"),
        ],
    },
    StanzaKeys {
        title: "seal \"awskms\"",
        help: "Auto-unseal by a key of AWS KMS. Credentials may also be `file://PATH` or `env://NAME`. They need `kms:Encrypt` and `kms:Decrypt`. Without them, the node uses the [role of its pod or instance](../tasks/seals.md#cloud-identities).",
        keys: &[
            key("kms_key_id", "", "Id, ARN or alias of a symmetric key. Required. `VAULT_AWSKMS_SEAL_KEY_ID` overrides it"),
            key("region", "us-east-1", "Region of the key, or of a replica of a multi-Region key. `AWS_REGION`, `AWS_DEFAULT_REGION`"),
            key("access_key", "", "Access key. `AWS_ACCESS_KEY_ID`"),
            key("secret_key", "", "Secret of the access key. `AWS_SECRET_ACCESS_KEY`"),
            key("session_token", "", "Session token of temporary credentials. `AWS_SESSION_TOKEN`"),
            key("web_identity_token_file", "", "File with an OIDC token for `role_arn`. `AWS_WEB_IDENTITY_TOKEN_FILE`"),
            key(
                "role_arn",
                "",
                "Role to assume, with the web identity or else with the other credentials. For a web identity also `AWS_ROLE_ARN`",
            ),
            key("role_session_name", "coffer", "Name of the role's sessions. `AWS_ROLE_SESSION_NAME`"),
            key(
                "endpoint",
                "",
                "URL of the service, for VPC endpoints. Default: that of the region. `AWS_KMS_ENDPOINT`, `AWS_ENDPOINT_URL_KMS`",
            ),
        ],
    },
    StanzaKeys {
        title: "seal \"azurekeyvault\"",
        help: "Auto-unseal by an RSA key of Azure Key Vault or a managed HSM. The identity needs the key permissions `wrapKey` and `unwrapKey`. Without `client_secret`, the node uses its [workload identity or managed identity](../tasks/seals.md#cloud-identities).",
        keys: &[
            key("vault_name", "", "Name of the vault. Required. `VAULT_AZUREKEYVAULT_VAULT_NAME` overrides it"),
            key("key_name", "", "Name of the key. Required. `VAULT_AZUREKEYVAULT_KEY_NAME` overrides it"),
            key("tenant_id", "", "Id of the tenant. Not needed for a managed identity. `AZURE_TENANT_ID`"),
            key("client_id", "", "Id of the application, or of a user-assigned managed identity. `AZURE_CLIENT_ID`"),
            key("client_secret", "", "Secret of the application, also as `file://PATH` or `env://NAME`. `AZURE_CLIENT_SECRET`"),
            key(
                "environment",
                "AzurePublicCloud",
                "`AzurePublicCloud`, `AzureUSGovernmentCloud` or `AzureChinaCloud`. `AZURE_ENVIRONMENT`",
            ),
            key(
                "resource",
                "",
                "Domain of the vault, such as `managedhsm.azure.net`. Default: that of the environment. `AZURE_AD_RESOURCE`",
            ),
        ],
    },
    StanzaKeys {
        title: "seal \"gcpckms\"",
        help: "Auto-unseal by a symmetric key of Google Cloud KMS. The service account needs the role Cloud KMS CryptoKey Encrypter/Decrypter. Without `credentials`, the node uses the [service account of its pod or instance](../tasks/seals.md#cloud-identities).",
        keys: &[
            key("project", "", "Project of the key. Required. `GOOGLE_PROJECT`"),
            key("region", "", "Location of the key ring, such as `global`. Required. `GOOGLE_REGION`"),
            key("key_ring", "", "Name of the key ring. Required. `VAULT_GCPCKMS_SEAL_KEY_RING` overrides it"),
            key("crypto_key", "", "Name of the key. Required. `VAULT_GCPCKMS_SEAL_CRYPTO_KEY` overrides it"),
            key("credentials", "", "Path of the service account's key file. `GOOGLE_CREDENTIALS`, `GOOGLE_APPLICATION_CREDENTIALS`"),
        ],
    },
    StanzaKeys {
        title: "seal \"ocikms\"",
        help: "Auto-unseal by a key of Oracle Cloud. User and API signing key are those of the profile `DEFAULT` in `~/.oci/config`, or in the file that `OCI_CONFIG_FILE` names. Instance principals are not supported.",
        keys: &[
            key("key_id", "", "OCID of the key. Required. `VAULT_OCIKMS_SEAL_KEY_ID` overrides it"),
            key("crypto_endpoint", "", "Cryptographic endpoint of the vault. Required. `VAULT_OCIKMS_CRYPTO_ENDPOINT` overrides it"),
            key("auth_type_api_key", "false", "Must be `true`"),
        ],
    },
    StanzaKeys {
        title: "seal \"pkcs11\"",
        help: "Auto-unseal by an AES key of a hardware security module. `VAULT_HSM_…` variables override the stanza.",
        keys: &[
            key("lib", "", "Path of the vendor's PKCS #11 library. Required. `VAULT_HSM_LIB`"),
            key("token_label", "", "Label of the token. Required, unless `slot` is set. `VAULT_HSM_TOKEN_LABEL`"),
            key("slot", "", "Number of the slot. `VAULT_HSM_SLOT`"),
            key("pin", "", "PIN of the user, also as `file://PATH` or `env://NAME`. Required. `VAULT_HSM_PIN`"),
            key("key_label", "", "Label of the key. Required. `VAULT_HSM_KEY_LABEL`"),
            key("generate_key", "false", "Generates the key if it is missing. `VAULT_HSM_GENERATE_KEY`"),
            key("module_generates_iv", "false", "Passes a zeroed IV that the module fills, as AWS CloudHSM requires"),
            key(
                "mechanism",
                "CKM_AES_GCM",
                "`CKM_AES_GCM` (`0x1087`), or `CKM_AES_CBC_PAD` (`0x1085`) with an HMAC. `VAULT_HSM_MECHANISM`",
            ),
            key("hmac_key_label", "", "Label of the HMAC key. Required with `CKM_AES_CBC_PAD`. `VAULT_HSM_HMAC_KEY_LABEL`"),
            key("hmac_mechanism", "CKM_SHA256_HMAC", "Only `CKM_SHA256_HMAC` (`0x0251`) is supported. `VAULT_HSM_HMAC_MECHANISM`"),
        ],
    },
    StanzaKeys {
        title: "seal \"static\"",
        help: "Auto-unseal with a key of 32 bytes: raw, in hexadecimal or in base64, as a value, `file://PATH` or `env://NAME`.",
        keys: &[
            key("current_key_id", "", "Name of the key. Required"),
            key("current_key", "", "The key. Required"),
            key("previous_key_id", "", "Name of the previous key, while the key is replaced"),
            key("previous_key", "", "The previous key"),
        ],
    },
    StanzaKeys {
        title: "replication",
        help: "",
        keys: &[
            key(
                "logshipper_buffer_size",
                "",
                "WAL retention: maximum size of the records that are kept for unreachable secondaries. Default: 1 GiB, but at most an eighth of the data disk",
            ),
            key("keep", "72h", "WAL retention: maximum age of these records"),
            key("best_effort_wal_wait_duration", "2s", "How long a write that a secondary forwards waits until the secondary has it"),
            key("outage_wait", "10s", "How long a primary that returns after an outage waits for its secondaries"),
            key(
                "outage_unheard",
                "write",
                "Whether the primary then accepts writes (`write`) or not (`refuse`), if no secondary has responded",
            ),
            key(
                "kept_snapshots_path",
                "",
                "Folder for the snapshots before a restore, or before becoming a secondary. Default: `kept-snapshots` in the data folder",
            ),
            key("kept_snapshots_max_age", "720h", "Maximum age of these snapshots"),
            key("kept_snapshots_max_count", "5", "Maximum number of these snapshots, of each kind"),
        ],
    },
    StanzaKeys {
        title: "initialize \"NAME\"",
        help: "Requests that configure a new cluster: see [self-initialization](../tasks/self-init.md). May be repeated. Requires auto-unseal.",
        keys: &[key("when", "true", "Whether the requests run")],
    },
    StanzaKeys {
        title: "initialize \"NAME\" / request \"NAME\"",
        help: "May be repeated. Each value may come from a [source](../tasks/self-init.md#sources).",
        keys: &[
            key("operation", "", "`create`, `update`, `patch`, `read`, `list` or `delete`. Required"),
            key("path", "", "Path of the API, without `/v1/`. Required"),
            key("data", "", "Fields of the request"),
            key("headers", "", "HTTP headers, each with a list of values"),
            key("token", "", "Token of the request; empty for none. Default: the temporary root token"),
            key("allow_failure", "false", "Continues if the API returns an error"),
            key("when", "true", "Whether the request runs"),
        ],
    },
    StanzaKeys {
        title: "egress",
        help: "The [networks that namespaces may reach](../tasks/namespaces.md#limit-a-tenants-connections). May be repeated.",
        keys: &[
            key("namespaces", "", "Namespaces other than root, such as `[\"team\", \"shop-*\"]`. Required"),
            key("networks", "", "Addresses and CIDR blocks. Without any, the namespaces connect to nothing"),
        ],
    },
    StanzaKeys {
        title: "kms_library \"pkcs11\"",
        help: "A PKCS #11 library for [managed keys](../tasks/managed-keys.md). May be repeated.",
        keys: &[
            key("name", "", "Name that keys have in `library`. Required"),
            key("library", "", "Path of the vendor's library. Required"),
            key("namespaces", "", "Namespaces besides root that may use the library, such as `[\"team\", \"team/*\"]`"),
        ],
    },
    StanzaKeys {
        title: "user_lockout \"TYPE\"",
        help: "User lockout for one type of auth method, such as `userpass`, or for `all`. Reloaded on SIGHUP. `user_lockout_config` of a mount overrides it.",
        keys: &[
            key("lockout_threshold", "5", "Number of failed logins after which a user is locked out"),
            key("lockout_duration", "15m", "Duration of a lockout"),
            key("lockout_counter_reset", "15m", "Time without failed logins after which the counter is reset"),
            key(
                "disable_lockout",
                "false",
                "Disables the lockout, and ends existing ones. `VAULT_DISABLE_USER_LOCKOUT` applies to all types",
            ),
        ],
    },
    StanzaKeys {
        title: "service_registration \"consul\"",
        help: "Registers each node as a service with the tags `active` or `standby`, and `initialized`. Its check is `passing` unless the node is sealed. A stanza `service_meta` has metadata of the service.",
        keys: &[
            key("address", "127.0.0.1:8500", "Address of the Consul agent. Unix sockets are not supported"),
            key("scheme", "http", "`http` or `https`"),
            key("token", "", "ACL token. `CONSUL_HTTP_TOKEN`"),
            key("service", "vault", "Name of the service"),
            key("service_tags", "", "Further tags, separated by commas"),
            key("service_address", "", "Address of the service. Default: the host of `api_addr`"),
            key("check_timeout", "5s", "Time after which Consul considers a silent node critical"),
            key("disable_registration", "false", "Disables the stanza"),
            key("tls_ca_file", "", "PEM file with the authority of the Consul agent"),
            key("tls_cert_file", "", "PEM file with a client certificate"),
            key("tls_key_file", "", "PEM file with its key"),
            key("tls_skip_verify", "false", "Accepts every certificate"),
        ],
    },
    StanzaKeys {
        title: "service_registration \"kubernetes\"",
        help: "Sets the labels `vault-active`, `vault-sealed`, `vault-initialized`, `vault-perf-standby` and `vault-version` of the node's own pod. Its service account needs the permission to `patch` pods.",
        keys: &[
            key("namespace", "", "Namespace of the pod. Required. `VAULT_K8S_NAMESPACE`"),
            key("pod_name", "", "Name of the pod. Required. `VAULT_K8S_POD_NAME`"),
        ],
    },
    StanzaKeys {
        title: "telemetry",
        help: "",
        keys: &[
            key("prometheus_retention_time", "", "`0` disables `sys/metrics`"),
            key("usage_gauge_period", "5m", "Interval at which the active node counts tokens, leases, entities and secrets"),
        ],
    },
];

#[test]
fn every_key_is_declared() {
    let text = r#"
        kms_library "pkcs11" { name = "hsm" library = "libhsm.so" }
listener "tcp" { tls_disable = true
  telemetry { } }
listener "unix" { address = "s" }
storage "raft" { path = "/d"
  retry_join { leader_api_addr = "http://a" } }
seal "transit" { }
seal "awskms" { }
seal "azurekeyvault" { }
seal "gcpckms" { }
seal "ocikms" { }
seal "pkcs11" { }
seal "static" { }
replication { }
egress { namespaces = ["a"] }
initialize "a" { request "b" { operation = "read" path = "c" } }
user_lockout "all" { }
service_registration "consul" { }
service_registration "kubernetes" { }
telemetry { }
"#;
    coffer_config_file::reference::check(STANZAS, &["tls_ca_path"], || {
        let root = coffer_config_file::parse_except("c.hcl", text, &super::SHAPE, super::UNPARSED).unwrap();
        super::read::merge(&mut super::Config::default(), "c.hcl", &root).unwrap();
    });
}
