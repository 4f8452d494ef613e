# Workload identity federation and scheduled rotation, which the provider configures only for a version with `+ent`.

locals {
  rotated_key = jsonencode({
    type           = "service_account"
    client_email   = "coffer@shop.iam.gserviceaccount.com"
    private_key_id = "of-the-engine"
    private_key    = local.private_key
    token_uri      = "http://${local.closed}"
  })
}

resource "vault_identity_oidc_key" "federation" {
  name               = "federation"
  allowed_client_ids = ["*"]
}

resource "vault_aws_secret_backend" "federated" {
  path                    = "aws-federated"
  identity_token_key      = vault_identity_oidc_key.federation.name
  role_arn                = "arn:aws:iam::123456789012:role/coffer"
  identity_token_audience = local.text
  identity_token_ttl      = local.ttl
}

resource "vault_azure_secret_backend" "federated" {
  path                    = "azure-federated"
  identity_token_key      = vault_identity_oidc_key.federation.name
  subscription_id         = "subscription"
  tenant_id               = "tenant"
  client_id               = "client"
  identity_token_audience = local.text
  identity_token_ttl      = local.ttl
}

resource "vault_gcp_secret_backend" "federated" {
  path                    = "gcp-federated"
  identity_token_key      = vault_identity_oidc_key.federation.name
  service_account_email   = "coffer@shop.iam.gserviceaccount.com"
  identity_token_audience = local.text
  identity_token_ttl      = local.ttl
}

resource "vault_gcp_auth_backend" "federated" {
  path                    = "gcp-federated"
  identity_token_key      = vault_identity_oidc_key.federation.name
  service_account_email   = "coffer@shop.iam.gserviceaccount.com"
  identity_token_audience = local.text
  identity_token_ttl      = local.ttl
}

resource "vault_auth_backend" "aws_federated" {
  type               = "aws"
  path               = "aws-federated"
  identity_token_key = vault_identity_oidc_key.federation.name
}

resource "vault_aws_auth_backend_client" "federated" {
  backend                 = vault_auth_backend.aws_federated.path
  role_arn                = "arn:aws:iam::123456789012:role/coffer"
  identity_token_audience = local.text
  identity_token_ttl      = local.ttl
}

resource "vault_auth_backend" "azure_federated" {
  type               = "azure"
  path               = "azure-federated"
  identity_token_key = vault_identity_oidc_key.federation.name
}

resource "vault_azure_auth_backend_config" "federated" {
  backend                 = vault_auth_backend.azure_federated.path
  tenant_id               = "tenant"
  client_id               = "client"
  resource                = "https://coffer.example"
  identity_token_audience = local.text
  identity_token_ttl      = local.ttl
}

resource "vault_aws_secret_backend" "rotated" {
  path                       = "aws-rotated"
  access_key                 = "AKIA0"
  secret_key                 = "of-the-engine"
  rotation_period            = var.changed ? null : 86400
  rotation_schedule          = var.changed ? "0 3 1 * *" : null
  rotation_window            = var.changed ? 3600 : null
  disable_automated_rotation = var.changed
}

resource "vault_azure_secret_backend" "rotated" {
  path                       = "azure-rotated"
  subscription_id            = "subscription"
  tenant_id                  = "tenant"
  client_id                  = "client"
  client_secret              = "of-the-engine"
  rotation_period            = var.changed ? null : 86400
  rotation_schedule          = var.changed ? "0 3 1 * *" : null
  rotation_window            = var.changed ? 3600 : null
  disable_automated_rotation = var.changed
}

resource "vault_gcp_secret_backend" "rotated" {
  path                       = "gcp-rotated"
  credentials                = local.rotated_key
  rotation_period            = var.changed ? null : 86400
  rotation_schedule          = var.changed ? "0 3 1 * *" : null
  rotation_window            = var.changed ? 3600 : null
  disable_automated_rotation = var.changed
}

resource "vault_gcp_auth_backend" "rotated" {
  path                       = "gcp-rotated"
  credentials                = jsonencode(merge(jsondecode(local.rotated_key), { private_key_id = "of-the-method" }))
  rotation_period            = var.changed ? null : 86400
  rotation_schedule          = var.changed ? "0 3 1 * *" : null
  rotation_window            = var.changed ? 3600 : null
  disable_automated_rotation = var.changed
}

resource "vault_auth_backend" "aws_rotated" {
  type = "aws"
  path = "aws-rotated"
}

resource "vault_aws_auth_backend_client" "rotated" {
  backend                    = vault_auth_backend.aws_rotated.path
  access_key                 = "AKIA1"
  secret_key                 = "of-the-method"
  rotation_period            = var.changed ? null : 86400
  rotation_schedule          = var.changed ? "0 3 1 * *" : null
  rotation_window            = var.changed ? 3600 : null
  disable_automated_rotation = var.changed
}

resource "vault_auth_backend" "azure_rotated" {
  type = "azure"
  path = "azure-rotated"
}

resource "vault_azure_auth_backend_config" "rotated" {
  backend                    = vault_auth_backend.azure_rotated.path
  tenant_id                  = "tenant"
  client_id                  = "client"
  resource                   = "https://coffer.example"
  client_secret              = "of-the-method"
  rotation_period            = var.changed ? null : 86400
  rotation_schedule          = var.changed ? "0 3 1 * *" : null
  rotation_window            = var.changed ? 3600 : null
  disable_automated_rotation = var.changed
}

resource "vault_ldap_secret_backend" "rotated" {
  path                       = "ldap-rotated"
  url                        = "ldap://${local.closed}"
  binddn                     = "cn=coffer,dc=example"
  bindpass                   = "of-the-engine"
  rotation_period            = var.changed ? null : 86400
  rotation_schedule          = var.changed ? "0 3 1 * *" : null
  rotation_window            = var.changed ? 3600 : null
  disable_automated_rotation = var.changed
}

resource "vault_ldap_auth_backend" "rotated" {
  path                       = "ldap-rotated"
  url                        = "ldap://${local.closed}"
  binddn                     = "cn=logins,dc=example"
  bindpass                   = "of-the-method"
  rotation_period            = var.changed ? null : 86400
  rotation_schedule          = var.changed ? "0 3 1 * *" : null
  rotation_window            = var.changed ? 3600 : null
  disable_automated_rotation = var.changed
}

resource "vault_mount" "rotated" {
  path = "database-rotated"
  type = "database"
}

resource "vault_database_secret_backend_connection" "rotated" {
  backend                    = vault_mount.rotated.path
  name                       = "pg"
  verify_connection          = false
  rotation_period            = var.changed ? null : 86400
  rotation_schedule          = var.changed ? "0 3 1 * *" : null
  rotation_window            = var.changed ? 3600 : null
  disable_automated_rotation = var.changed

  postgresql {
    connection_url = "postgresql://{{username}}:{{password}}@${local.closed}/shop"
    username       = "coffer"
    password       = "of-the-engine"
  }
}
