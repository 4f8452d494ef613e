# Resources with few attributes. For the others, the provider sends its own defaults, and on a change the values that it has read.

resource "vault_auth_backend" "minimal_approle" {
  type        = "approle"
  path        = "minimal-approle"
  description = local.text
}

resource "vault_auth_backend" "minimal_aws" {
  type = "aws"
  path = "minimal-aws"
}

resource "vault_auth_backend" "minimal_azure" {
  type = "azure"
  path = "minimal-azure"
}

resource "vault_auth_backend" "minimal_cert" {
  type = "cert"
  path = "minimal-cert"
}

resource "vault_auth_backend" "minimal_kubernetes" {
  type = "kubernetes"
  path = "minimal-kubernetes"
}

resource "vault_mount" "minimal_database" {
  type = "database"
  path = "minimal-database"
}

resource "vault_mount" "minimal_pki" {
  type = "pki"
  path = "minimal-pki"
}

resource "vault_mount" "minimal_ssh" {
  type = "ssh"
  path = "minimal-ssh"
}

resource "vault_mount" "minimal_transit" {
  type        = "transit"
  path        = "minimal-transit"
  description = local.text
}

resource "vault_token_auth_backend_role" "minimal" {
  role_name    = "minimal"
  token_period = local.ttl
}

resource "vault_approle_auth_backend_role" "minimal" {
  backend   = vault_auth_backend.minimal_approle.path
  role_name = "minimal"
  token_ttl = local.ttl
}

resource "vault_aws_auth_backend_client" "minimal" {
  backend                    = vault_auth_backend.minimal_aws.path
  iam_server_id_header_value = local.text
}

resource "vault_aws_auth_backend_config_identity" "minimal" {
  backend   = vault_auth_backend.minimal_aws.path
  iam_alias = var.changed ? "full_arn" : "role_id"
}

resource "vault_aws_auth_backend_role" "minimal" {
  backend       = vault_auth_backend.minimal_aws.path
  role          = "minimal"
  auth_type     = "ec2"
  bound_ami_ids = ["ami-1"]
  token_ttl     = local.ttl
}

resource "vault_azure_auth_backend_config" "minimal" {
  backend   = vault_auth_backend.minimal_azure.path
  tenant_id = "tenant"
  resource  = "https://${local.text}.test"
}

resource "vault_azure_auth_backend_role" "minimal" {
  backend         = vault_auth_backend.minimal_azure.path
  role            = "minimal"
  bound_group_ids = ["a"]
  token_ttl       = local.ttl
}

resource "vault_cert_auth_backend_role" "minimal" {
  backend     = vault_auth_backend.minimal_cert.path
  name        = "minimal"
  certificate = local.certificate
  token_ttl   = local.ttl
}

resource "vault_kubernetes_auth_backend_config" "minimal" {
  backend              = vault_auth_backend.minimal_kubernetes.path
  disable_local_ca_jwt = true
  kubernetes_host      = "https://${local.closed}/${local.text}"
}

resource "vault_kubernetes_auth_backend_role" "minimal" {
  backend                                  = vault_auth_backend.minimal_kubernetes.path
  role_name                                = "minimal"
  bound_service_account_names              = ["*"]
  bound_service_account_namespace_selector = jsonencode({ matchLabels = { team = "a" } })
  token_ttl                                = local.ttl
}

resource "vault_jwt_auth_backend" "minimal" {
  path         = "minimal-jwt"
  jwks_url     = "http://127.0.0.1:18458/keys"
  bound_issuer = local.text
}

resource "vault_jwt_auth_backend_role" "minimal" {
  backend         = vault_jwt_auth_backend.minimal.path
  role_name       = "minimal"
  role_type       = "jwt"
  user_claim      = "sub"
  bound_audiences = ["a"]
  token_ttl       = local.ttl
}

resource "vault_gcp_auth_backend" "minimal" {
  path      = "minimal-gcp"
  iam_alias = var.changed ? "unique_id" : "role_id"
}

resource "vault_gcp_auth_backend_role" "minimal" {
  backend                = vault_gcp_auth_backend.minimal.path
  role                   = "minimal"
  type                   = "iam"
  bound_service_accounts = ["*"]
  bound_projects         = ["shop"]
  token_ttl              = local.ttl
}

resource "vault_ldap_auth_backend" "minimal" {
  path      = "minimal-ldap"
  url       = "ldap://${local.closed}"
  token_ttl = local.ttl
}

resource "vault_identity_entity" "minimal" {
  policies = local.policies
}

resource "vault_identity_group" "minimal" {
  policies = local.policies
}

resource "vault_identity_mfa_totp" "minimal" {
  issuer = "minimal-${local.text}"
}

resource "vault_identity_oidc_key" "minimal" {
  name               = "minimal"
  allowed_client_ids = local.policies
}

resource "vault_identity_oidc_client" "minimal" {
  name          = "minimal"
  client_type   = "public"
  redirect_uris = ["https://${local.text}.test"]
}

resource "vault_identity_oidc_provider" "minimal" {
  name               = "minimal"
  allowed_client_ids = local.policies
}

resource "vault_aws_secret_backend" "minimal" {
  path       = "minimal-aws"
  access_key = local.text
  secret_key = "secret"
}

resource "vault_aws_secret_backend_role" "minimal" {
  backend         = vault_aws_secret_backend.minimal.path
  name            = "minimal"
  credential_type = "federation_token"
  policy_arns     = ["arn:aws:iam::aws:policy/${local.text}"]
}

resource "vault_azure_secret_backend" "minimal" {
  path            = "minimal-azure"
  subscription_id = local.text
  tenant_id       = "tenant"
}

resource "vault_gcp_secret_backend" "minimal" {
  path = "minimal-gcp"
  ttl  = local.ttl
}

resource "vault_consul_secret_backend" "minimal" {
  path    = "minimal-consul"
  address = local.closed
  token   = local.text
}

resource "vault_consul_secret_backend_role" "minimal" {
  backend         = vault_consul_secret_backend.minimal.path
  name            = "minimal"
  consul_policies = local.policies
}

resource "vault_kubernetes_secret_backend" "minimal" {
  path            = "minimal-kubernetes"
  kubernetes_host = "https://${local.closed}/${local.text}"
}

resource "vault_nomad_secret_backend" "minimal" {
  backend = "minimal-nomad"
  address = "http://${local.closed}"
  token   = local.text
}

resource "vault_nomad_secret_role" "minimal" {
  backend = vault_nomad_secret_backend.minimal.backend
  role    = "minimal"
  type    = "management"
  global  = var.changed
}

resource "vault_rabbitmq_secret_backend" "minimal" {
  path              = "minimal-rabbitmq"
  connection_uri    = "http://${local.closed}"
  username          = "admin"
  password          = local.text
  verify_connection = false
}

resource "vault_rabbitmq_secret_backend_role" "minimal" {
  backend = vault_rabbitmq_secret_backend.minimal.path
  name    = "minimal"
  tags    = local.text
}

resource "vault_database_secret_backend_connection" "minimal" {
  backend           = vault_mount.minimal_database.path
  name              = "minimal"
  verify_connection = false
  allowed_roles     = local.policies
  postgresql {
    connection_url = "postgresql://admin@${local.closed}/shop"
  }
}

resource "vault_database_secret_backend_connection" "minimal_cassandra" {
  backend           = vault_mount.minimal_database.path
  name              = "cassandra"
  verify_connection = false
  allowed_roles     = local.policies
  cassandra {
    hosts    = ["127.0.0.1"]
    port     = 18459
    username = "admin"
    password = "secret"
  }
}

resource "vault_database_secret_backend_role" "minimal" {
  backend             = vault_mount.minimal_database.path
  name                = "minimal"
  db_name             = vault_database_secret_backend_connection.minimal.name
  creation_statements = ["SELECT '${local.text}'"]
}

resource "vault_pki_secret_backend_root_cert" "minimal" {
  backend     = vault_mount.minimal_pki.path
  type        = "internal"
  common_name = "${local.text}.test"
}

resource "vault_pki_secret_backend_role" "minimal" {
  backend        = vault_mount.minimal_pki.path
  name           = "minimal"
  allow_any_name = var.changed
}

resource "vault_pki_secret_backend_config_acme" "minimal" {
  backend                  = vault_mount.minimal_pki.path
  enabled                  = false
  allow_role_ext_key_usage = var.changed
}

resource "vault_pki_secret_backend_config_auto_tidy" "minimal" {
  backend         = vault_mount.minimal_pki.path
  enabled         = var.changed
  tidy_cert_store = true
}

resource "vault_ssh_secret_backend_role" "minimal" {
  backend                 = vault_mount.minimal_ssh.path
  name                    = "minimal"
  key_type                = "ca"
  allow_user_certificates = true
  allowed_users           = local.text
}

resource "vault_transit_secret_backend_key" "minimal" {
  backend          = vault_mount.minimal_transit.path
  name             = "minimal"
  deletion_allowed = var.changed
}
