//! Field schemas of all requests.

use coffer_sdk::FieldType::{Duration, Flag, Integer, Json, List, Map, Text};
use coffer_sdk::{Field, Fields, root_rotation};

const CREDENTIAL_TYPE: &[Field] = &[
    Field::new(
        "credential_type",
        Text,
        "Type of the credentials. A dynamic role with rsa_private_key is stored, but no plugin creates its users. Default: password.",
    ),
    Field::new("credential_config", Map, "password_policy: takes the place of the connection's. For rsa_private_key: key_bits and format."),
];
const DB_NAME: Field = Field::new("db_name", Text, "Name of the connection. Required.");
const NO_CLOUD_SQL: &str = "Not supported: Coffer logs in with a password or a certificate, at the address in connection_url.";

/// Fields of a connection that belong to its plugin.
pub(super) const DETAILS: &[Field] = &[
    Field::new(
        "connection_url",
        Text,
        "Address of a PostgreSQL server: postgresql://{{username}}:{{password}}@HOST:5432/DATABASE; of a MySQL server: {{username}}:{{password}}@tcp(HOST:3306)/; of a SQL Server: sqlserver://{{username}}:{{password}}@HOST:1433; or of a MongoDB server: mongodb://{{username}}:{{password}}@HOST:27017/.",
    ),
    Field::new("host", Text, "Host of a Redis or Valkey server."),
    Field::new("hosts", List, "Nodes of a Cassandra cluster: HOST or HOST:PORT."),
    Field::new("port", Integer, "Port of Redis, Valkey or Cassandra. Default: 6379, or 9042 for Cassandra."),
    Field::new("url", Text, "Address of Elasticsearch: https://HOST:9200."),
    Field::new("username", Text, "User that Coffer logs in with."),
    Field::new("password", Text, "Password of that user. Never returned."),
    Field::new("self_managed", Flag, "Has no such user: each static role logs in as itself to change its password. Default: false."),
    Field::new("disable_escaping", Flag, "Inserts username and password into connection_url without escaping. Default: false."),
    Field::new("max_open_connections", Integer, "Most open connections of a node; -1 for no limit. Default: 4."),
    Field::new("max_idle_connections", Integer, "Most idle connections; -1 for none. Default: max_open_connections."),
    Field::new("max_connection_lifetime", Duration, "How long a connection is reused; 0 for no limit. Default: 0."),
    Field::new("username_template", Text, "Template for names of new users. Default: Vault's."),
    Field::new("password_authentication", Text, "For PostgreSQL: scram-sha-256 sends only a hash of new passwords. Default: password."),
    Field::new("tls_ca", Text, "Certificate authorities to trust, in PEM. Default: those of the system."),
    Field::new("tls_certificate", Text, "Client certificate in PEM."),
    Field::new("private_key", Text, "Key of tls_certificate in PEM. Never returned."),
    Field::new("tls_server_name", Text, "Name in the server's certificate. Default: the host."),
    Field::new("tls_certificate_key", Text, "For MySQL and MongoDB: tls_certificate and private_key in one PEM text. Never returned."),
    Field::new("tls_skip_verify", Flag, "For MySQL: accepts any server certificate. Default: false."),
    Field::new("tls", Flag, "For Redis and Cassandra: uses TLS. Default: true if certificates are set."),
    Field::new("ca_cert", Text, "For Redis and Elasticsearch: certificate authorities to trust, in PEM. Default: those of the system."),
    Field::new("insecure_tls", Flag, "For Redis and Cassandra: accepts any server certificate. Default: false."),
    Field::new("contained_db", Flag, "For SQL Server: manages users of the database instead of logins of the server. Default: false."),
    Field::new(
        "pem_bundle",
        Text,
        "For Cassandra: authorities to trust in PEM, after an optional client certificate and its key. Never returned.",
    ),
    Field::new("pem_json", Text, "For Cassandra: the same as JSON, as the PKI engine issues it. Never returned."),
    Field::new("tls_min_version", Text, "For Cassandra: tls13 requires TLS 1.3. Default: tls12."),
    Field::new("consistency", Text, "For Cassandra: consistency level of statements. Default: QUORUM."),
    Field::new("protocol_version", Integer, "For Cassandra: Coffer always uses version 4. Another version causes a warning."),
    Field::new("connect_timeout", Json, "For Cassandra: time to connect and log in to one node. Default: 5s.").cleared_as(Text),
    Field::new("local_datacenter", Text, "For Cassandra: uses only those hosts that are in this data center. Default: all."),
    Field::new("skip_verification", Flag, "For Cassandra: either value is accepted, as Coffer verifies only the login, not its rights."),
    Field::new("write_concern", Text, "For MongoDB: JSON with w or wmode, wtimeout and j. Default: a majority, within 10 seconds."),
    Field::refused("socket_keep_alive", Duration, "Not supported: Coffer sends no TCP keep-alives, and closes idle connections."),
    Field::new("client_cert", Text, "For Elasticsearch: client certificate in PEM."),
    Field::new("client_key", Text, "For Elasticsearch: key of client_cert in PEM. Never returned."),
    Field::new("insecure", Flag, "For Elasticsearch: accepts any server certificate. Default: false."),
    Field::new("use_old_xpack", Flag, "For Elasticsearch 6: uses the paths below _xpack. Default: false."),
    Field::refused("ca_path", Text, "Not supported: Coffer reads no files for a connection. Set ca_cert."),
    Field::refused("auth_type", Text, NO_CLOUD_SQL),
    Field::refused("service_account_json", Text, NO_CLOUD_SQL),
    Field::refused("use_private_ip", Flag, NO_CLOUD_SQL),
    Field::refused("use_psc", Flag, NO_CLOUD_SQL),
];

pub(super) const LIST: Fields =
    Fields::Typed(&[&[Field::new("after", Text, "Lists names after this one."), Field::new("limit", Integer, "Most names to list.")]]);
pub(super) const CONNECTION: Fields = Fields::Typed(&[root_rotation::FIELDS, DETAILS, COMMON]);
/// An external plugin receives all other fields.
pub(super) const EXTERNAL_CONNECTION: Fields = Fields::Typed(&[root_rotation::FIELDS, COMMON]);
const COMMON: &[Field] = &[
    Field::new(
        "plugin_name",
        Text,
        "Database product: postgresql-database-plugin, mysql-database-plugin, redis-database-plugin, mongodb-database-plugin and others. Required.",
    ),
    Field::new("plugin_version", Text, "Version of an external plugin, or one with +builtin for the built-in product."),
    Field::new("verify_connection", Flag, "Logs in before the connection is stored, also at later writes. Default: true."),
    Field::new("allowed_roles", List, "Roles that may use the connection, with * as a wildcard. Default: none."),
    Field::new("skip_static_role_import_rotation", Flag, "Default of skip_import_rotation for static roles."),
    Field::new("root_rotation_statements", Json, "Statements that change Coffer's own password. Default: the product's.").cleared_as(List),
    Field::new("password_policy", Text, "Password policy for new passwords. Default: 20 letters, digits and a hyphen."),
];
pub(super) const ROLE: Fields = Fields::Typed(&[
    CREDENTIAL_TYPE,
    &[
        DB_NAME,
        Field::new(
            "creation_statements",
            Json,
            "Statements that create a user, with {{name}}, {{password}} and {{expiration}}. For MongoDB and Elasticsearch, JSON with the user's roles.",
        ).cleared_as(List),
        Field::new("revocation_statements", Json, "Statements that remove a user. Default: the product's.").cleared_as(List),
        Field::new("rollback_statements", Json, "Statements that clean up after a failed creation. Default: the product's.").cleared_as(List),
        Field::new("renew_statements", Json, "Statements that extend a user's expiration. Default: the product's.").cleared_as(List),
        Field::new("default_ttl", Duration, "TTL of a lease. Default: the mount's."),
        Field::new("max_ttl", Duration, "Maximum TTL of a lease. Default: the mount's."),
    ],
]);
pub(super) const STATIC_ROLE: Fields = Fields::Typed(&[
    CREDENTIAL_TYPE,
    &[
        DB_NAME,
        Field::new("username", Text, "Existing user of the database. Required."),
        Field::new("rotation_period", Duration, "Interval between rotations, at least 5 seconds."),
        Field::new("rotation_schedule", Text, "Cron schedule of rotations in UTC, instead of rotation_period: 0 3 * * SAT."),
        Field::new("rotation_window", Duration, "How late a scheduled rotation may start, at least an hour. Default: no limit."),
        Field::new("skip_import_rotation", Flag, "Keeps the password until the first scheduled rotation. Default: the connection's."),
        Field::new("password", Text, "Current password of the user, returned until the first rotation."),
        Field::new("self_managed_password", Text, "Current password of the user. Required if the connection has self_managed."),
        Field::new(
            "rotation_statements",
            Json,
            "Statements that change the password, with {{name}} and {{password}}. Default: the product's.",
        )
        .cleared_as(List),
    ],
]);
