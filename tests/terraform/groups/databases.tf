# A connection of each database plugin, and roles. The static role changes a password in Redis.

resource "vault_mount" "database" {
  path = "database"
  type = "database"
}

resource "vault_password_policy" "database" {
  name   = "database"
  policy = "length = 20\nrule \"charset\" { charset = \"abcdef0123456789\" }"
}

resource "vault_database_secret_backend_connection" "postgresql" {
  backend                  = vault_mount.database.path
  name                     = "postgresql"
  allowed_roles            = local.policies
  verify_connection        = false
  password_policy          = vault_password_policy.database.name
  root_rotation_statements = ["ALTER ROLE \"{{username}}\" ${var.changed ? "WITH " : ""}PASSWORD '{{password}}'"]
  postgresql {
    connection_url          = "postgresql://{{username}}:{{password}}@${local.closed}/${local.text}"
    username                = "admin"
    password                = "secret"
    max_open_connections    = var.changed ? 8 : 4
    max_idle_connections    = 2
    max_connection_lifetime = local.ttl
    username_template       = "${local.text}-{{random 8}}"
    password_authentication = var.changed ? "password" : "scram-sha-256"
    disable_escaping        = !var.changed
    tls_ca                  = local.certificate
    tls_certificate         = local.certificate
    private_key             = local.private_key
  }
}

resource "vault_database_secret_backend_connection" "mysql" {
  backend           = vault_mount.database.path
  name              = "mysql"
  allowed_roles     = local.policies
  verify_connection = false
  mysql {
    connection_url          = "{{username}}:{{password}}@tcp(${local.closed})/${local.text}"
    username                = "admin"
    password                = "secret"
    max_connection_lifetime = local.ttl
    tls_ca                  = local.certificate
    tls_certificate_key     = "${local.certificate}${local.private_key}"
  }
}

resource "vault_database_secret_backend_connection" "mysql_aurora" {
  backend           = vault_mount.database.path
  name              = "mysql_aurora"
  allowed_roles     = local.policies
  verify_connection = false
  mysql_aurora {
    connection_url = "{{username}}:{{password}}@tcp(${local.closed})/${local.text}"
    username       = "admin"
    password       = "secret"
  }
}

resource "vault_database_secret_backend_connection" "mysql_rds" {
  backend           = vault_mount.database.path
  name              = "mysql_rds"
  allowed_roles     = local.policies
  verify_connection = false
  mysql_rds {
    connection_url = "{{username}}:{{password}}@tcp(${local.closed})/${local.text}"
    username       = "admin"
    password       = "secret"
  }
}

resource "vault_database_secret_backend_connection" "mysql_legacy" {
  backend           = vault_mount.database.path
  name              = "mysql_legacy"
  allowed_roles     = local.policies
  verify_connection = false
  mysql_legacy {
    connection_url = "{{username}}:{{password}}@tcp(${local.closed})/${local.text}"
    username       = "admin"
    password       = "secret"
  }
}

resource "vault_database_secret_backend_connection" "mssql" {
  backend           = vault_mount.database.path
  name              = "mssql"
  allowed_roles     = local.policies
  verify_connection = false
  mssql {
    connection_url = "sqlserver://{{username}}:{{password}}@${local.closed}?database=${local.text}"
    username       = "admin"
    password       = "secret"
    contained_db   = var.changed
  }
}

resource "vault_database_secret_backend_connection" "mongodb" {
  backend           = vault_mount.database.path
  name              = "mongodb"
  allowed_roles     = local.policies
  verify_connection = false
  mongodb {
    connection_url = "mongodb://{{username}}:{{password}}@${local.closed}/${local.text}"
    username       = "admin"
    password       = "secret"
    write_concern  = jsonencode({ wmode = "majority", wtimeout = local.ttl })
    tls_ca         = local.certificate
  }
}

resource "vault_database_secret_backend_connection" "cassandra" {
  backend           = vault_mount.database.path
  name              = "cassandra"
  allowed_roles     = local.policies
  verify_connection = false
  cassandra {
    hosts            = ["127.0.0.1"]
    port             = 18459
    username         = "admin"
    password         = "secret"
    tls              = var.changed
    protocol_version = 4
    connect_timeout  = var.changed ? 10 : 5
    consistency      = "QUORUM"
    local_datacenter = local.text
  }
}

resource "vault_database_secret_backend_connection" "elasticsearch" {
  backend           = vault_mount.database.path
  name              = "elasticsearch"
  allowed_roles     = local.policies
  verify_connection = false
  elasticsearch {
    url               = "http://${local.closed}"
    username          = "admin"
    password          = "secret"
    insecure          = var.changed
    username_template = "${local.text}-{{random 8}}"
  }
}

resource "vault_database_secret_backend_connection" "redis" {
  backend       = vault_mount.database.path
  name          = "redis"
  allowed_roles = var.changed ? ["*"] : ["static*"]
  redis {
    host     = "127.0.0.1"
    port     = 18453
    username = "admin"
    password = "secret"
    ca_cert  = ""
  }
}

# Without a ca_cert, the provider sends "0" for it.
resource "vault_database_secret_backend_connection" "redis_defaults" {
  backend       = vault_mount.database.path
  name          = "redis-defaults"
  allowed_roles = local.policies
  redis {
    host     = "127.0.0.1"
    port     = 18453
    username = "admin"
    password = "secret"
  }
}

resource "vault_database_secret_backend_static_role" "main" {
  backend         = vault_mount.database.path
  db_name         = vault_database_secret_backend_connection.redis.name
  name            = "static"
  username        = "ann"
  rotation_period = local.ttl
}

resource "vault_database_secret_backend_static_role" "scheduled" {
  backend           = vault_mount.database.path
  db_name           = vault_database_secret_backend_connection.redis.name
  name              = "static-scheduled"
  username          = "bob"
  rotation_schedule = var.changed ? "0 1 * * SUN" : "0 0 * * SAT"
  rotation_window   = var.changed ? 7200 : 3600
}

resource "vault_database_secret_backend_role" "main" {
  backend               = vault_mount.database.path
  db_name               = vault_database_secret_backend_connection.postgresql.name
  name                  = "main"
  creation_statements   = ["CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'", "GRANT ${local.text}, shop TO \"{{name}}\""]
  revocation_statements = var.changed ? null : ["DROP ROLE \"{{name}}\""]
  renew_statements      = ["ALTER ROLE \"{{name}}\" VALID UNTIL '{{expiration}}'"]
  rollback_statements   = ["DROP ROLE IF EXISTS \"{{name}}\""]
  default_ttl           = local.ttl
  max_ttl               = 7200
}

resource "vault_database_secret_backend_role" "password_policy" {
  backend             = vault_mount.database.path
  db_name             = vault_database_secret_backend_connection.postgresql.name
  name                = "password-policy"
  creation_statements = ["CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'"]
  credential_type     = "password"
  credential_config   = { password_policy = vault_password_policy.database.name }
}

resource "vault_database_secret_backend_role" "rsa" {
  backend             = vault_mount.database.path
  db_name             = vault_database_secret_backend_connection.postgresql.name
  name                = "rsa"
  creation_statements = ["SELECT create_user('{{name}}', '{{public_key}}')"]
  credential_type     = "rsa_private_key"
  credential_config   = { key_bits = var.changed ? "3072" : "2048", format = "pkcs8" }
}

resource "vault_database_secrets_mount" "main" {
  path        = "databases"
  description = local.text
  postgresql {
    name              = "postgresql"
    connection_url    = "postgresql://{{username}}:{{password}}@${local.closed}/${local.text}"
    username          = "admin"
    password          = "secret"
    allowed_roles     = local.policies
    verify_connection = false
  }
  dynamic "mysql" {
    for_each = var.changed ? [] : ["mysql"]
    content {
      name              = mysql.value
      connection_url    = "{{username}}:{{password}}@tcp(${local.closed})/"
      username          = "admin"
      password          = "secret"
      verify_connection = false
    }
  }
}
