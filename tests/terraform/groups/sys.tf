# Mounts, policies, tokens and key-value secrets.

resource "vault_mount" "tuned" {
  path                         = "tuned"
  type                         = "kv"
  description                  = local.text
  default_lease_ttl_seconds    = local.ttl
  max_lease_ttl_seconds        = 7200
  listing_visibility           = var.changed ? "hidden" : "unauth"
  audit_non_hmac_request_keys  = local.policies
  audit_non_hmac_response_keys = local.policies
  passthrough_request_headers  = var.changed ? null : ["X-Request"]
  allowed_response_headers     = var.changed ? null : ["X-Response"]
  options                      = { version = "1" }
}

resource "vault_mount" "moved" {
  path      = "moved/${local.text}"
  type      = "kv-v2"
  local     = true
  seal_wrap = true
}

resource "vault_mount" "kv2" {
  path    = "kv2"
  type    = "kv"
  options = { version = "2" }
}

resource "vault_auth_backend" "tuned" {
  type        = "userpass"
  path        = "tuned"
  description = local.text
  tune {
    default_lease_ttl           = var.changed ? "20m" : "10m"
    max_lease_ttl               = "2h"
    listing_visibility          = var.changed ? "hidden" : "unauth"
    token_type                  = var.changed ? "batch" : "default-service"
    audit_non_hmac_request_keys = local.policies
    passthrough_request_headers = var.changed ? null : ["X-Request"]
  }
}

resource "vault_auth_backend" "moved" {
  type  = "userpass"
  path  = "moved-${local.text}"
  local = true
}

resource "vault_policy" "main" {
  name   = "main"
  policy = <<-EOT
    # A comment is part of the policy.
    path "kv2/data/${local.text}/*" {
      capabilities = ["read", "list"]
    }
  EOT
}

resource "vault_password_policy" "main" {
  name   = "main"
  policy = <<-EOT
    length = ${var.changed ? 30 : 20}
    rule "charset" {
      charset   = "abcdef0123456789"
      min-chars = 1
    }
  EOT
}

resource "vault_token_auth_backend_role" "main" {
  role_name                = "main"
  allowed_policies         = local.policies
  allowed_policies_glob    = var.changed ? null : ["team-*"]
  disallowed_policies      = var.changed ? null : ["admin"]
  disallowed_policies_glob = var.changed ? null : ["admin-*"]
  allowed_entity_aliases   = local.removed_list
  orphan                   = var.changed
  renewable                = !var.changed
  path_suffix              = local.removed_text
  token_period             = local.removed_ttl
  token_explicit_max_ttl   = 7200
  token_bound_cidrs        = local.removed_cidrs
  token_num_uses           = var.changed ? null : 5
  token_no_default_policy  = var.changed
}

resource "vault_token" "main" {
  policies         = local.policies
  display_name     = "main"
  ttl              = "1h"
  explicit_max_ttl = "2h"
  renewable        = true
  no_parent        = true
  metadata         = { team = local.text }
}

resource "vault_token" "wrapped" {
  policies     = ["a"]
  ttl          = "1h"
  no_parent    = true
  wrapping_ttl = "1h"
}

resource "vault_generic_endpoint" "user" {
  path                 = "auth/${vault_auth_backend.tuned.path}/users/ann"
  ignore_absent_fields = true
  data_json            = jsonencode({ password = "secret", token_policies = local.policies, token_ttl = local.ttl })
}

resource "vault_generic_secret" "v1" {
  path      = "${vault_mount.tuned.path}/generic"
  data_json = jsonencode({ value = local.text, nested = { list = [1, 2.5, true, null] } })
}

resource "vault_generic_secret" "v2" {
  path                = "${vault_mount.kv2.path}/generic"
  data_json           = jsonencode({ value = local.text })
  delete_all_versions = true
}

resource "vault_kv_secret" "main" {
  path      = "${vault_mount.tuned.path}/team/a"
  data_json = jsonencode({ value = local.text })
}

resource "vault_kv_secret_backend_v2" "main" {
  mount                = vault_mount.kv2.path
  max_versions         = var.changed ? 7 : 5
  delete_version_after = var.changed ? 172800 : 86400
}

resource "vault_kv_secret_v2" "main" {
  mount     = vault_kv_secret_backend_v2.main.mount
  name      = "team/a"
  data_json = jsonencode({ value = local.text })
  custom_metadata {
    max_versions         = var.changed ? 4 : 3
    delete_version_after = 7200
    data                 = { (local.text) = "a" }
  }
}
