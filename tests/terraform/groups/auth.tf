# Auth methods for machines: AppRole, certificates, JWT and Kubernetes.

resource "vault_auth_backend" "approle" {
  type = "approle"
}

resource "vault_approle_auth_backend_role" "main" {
  backend                 = vault_auth_backend.approle.path
  role_name               = "main"
  role_id                 = "Role-${local.text}"
  secret_id_bound_cidrs   = local.removed_cidrs
  secret_id_num_uses      = var.changed ? null : 5
  secret_id_ttl           = local.removed_ttl
  token_policies          = local.removed_list
  token_bound_cidrs       = local.removed_cidrs
  token_ttl               = local.ttl
  token_max_ttl           = local.removed_ttl
  token_explicit_max_ttl  = local.removed_ttl
  token_period            = local.removed_ttl
  token_num_uses          = var.changed ? null : 5
  token_no_default_policy = !var.changed
  token_type              = var.changed ? "batch" : "service"
}

resource "vault_approle_auth_backend_role" "alias_metadata" {
  backend        = vault_auth_backend.approle.path
  role_name      = "alias-metadata"
  alias_metadata = { team = local.text }
}

resource "vault_approle_auth_backend_role" "login" {
  backend   = vault_auth_backend.approle.path
  role_name = "login"
}

resource "vault_approle_auth_backend_role_secret_id" "main" {
  backend           = vault_auth_backend.approle.path
  role_name         = vault_approle_auth_backend_role.login.role_name
  metadata          = jsonencode({ team = local.text })
  cidr_list         = ["127.0.0.0/8"]
  token_bound_cidrs = ["127.0.0.0/8"]
  ttl               = 3600
}

resource "vault_approle_auth_backend_role_secret_id" "wrapped" {
  backend               = vault_auth_backend.approle.path
  role_name             = vault_approle_auth_backend_role.login.role_name
  wrapping_ttl          = "1h"
  with_wrapped_accessor = true
}

resource "vault_approle_auth_backend_login" "main" {
  backend   = vault_auth_backend.approle.path
  role_id   = vault_approle_auth_backend_role.login.role_id
  secret_id = vault_approle_auth_backend_role_secret_id.main.secret_id
}

resource "vault_auth_backend" "cert" {
  type = "cert"
}

resource "vault_cert_auth_backend_role" "main" {
  backend                      = vault_auth_backend.cert.path
  name                         = "main"
  certificate                  = local.certificate
  display_name                 = local.text
  allowed_common_names         = local.policies
  allowed_dns_sans             = ["${local.text}.test"]
  allowed_email_sans           = ["ann@${local.text}.test"]
  allowed_uri_sans             = ["spiffe://${local.text}.test/*"]
  allowed_organizational_units = local.removed_list
  required_extensions          = ["1.2.3.4:${local.text}"]
  ocsp_enabled                 = !var.changed
  ocsp_fail_open               = !var.changed
  ocsp_query_all_servers       = !var.changed
  ocsp_servers_override        = ["http://${local.closed}"]
  ocsp_max_retries             = 2
  ocsp_this_update_max_age     = local.ttl
  token_policies               = local.removed_list
  token_ttl                    = local.ttl
}

resource "vault_jwt_auth_backend" "keys" {
  path                   = "jwt"
  description            = local.text
  jwt_validation_pubkeys = [trimspace(local.public_key)]
  jwt_supported_algs     = var.changed ? null : ["RS256"]
  bound_issuer           = local.removed_text
  default_role           = local.removed_text
  tune {
    default_lease_ttl = var.changed ? "20m" : "10m"
  }
}

resource "vault_jwt_auth_backend" "pairs" {
  path       = "jwt-pairs"
  jwks_pairs = [{ jwks_url = "http://127.0.0.1:18458/keys" }]
}

resource "vault_jwt_auth_backend" "oidc" {
  path                = "oidc"
  type                = "oidc"
  oidc_discovery_url  = "http://127.0.0.1:18458"
  oidc_client_id      = local.text
  oidc_client_secret  = "secret"
  oidc_response_mode  = var.changed ? "form_post" : "query"
  oidc_response_types = ["code"]
  namespace_in_state  = !var.changed
  provider_config     = { provider = "azure" }
}

resource "vault_jwt_auth_backend_role" "jwt" {
  backend                 = vault_jwt_auth_backend.keys.path
  role_name               = "main"
  role_type               = "jwt"
  user_claim              = var.changed ? "/user/name" : "sub"
  user_claim_json_pointer = var.changed
  groups_claim            = local.removed_text
  bound_audiences         = local.policies
  bound_subject           = local.removed_text
  bound_claims_type       = var.changed ? "string" : "glob"
  bound_claims            = var.changed ? null : { team = "a,b*" }
  claim_mappings          = { team = local.text }
  clock_skew_leeway       = 30
  expiration_leeway       = local.ttl
  not_before_leeway       = -1
  token_policies          = local.removed_list
}

resource "vault_jwt_auth_backend_role" "oidc" {
  backend               = vault_jwt_auth_backend.oidc.path
  role_name             = "main"
  user_claim            = "sub"
  allowed_redirect_uris = ["https://${local.text}.test/callback"]
  oidc_scopes           = local.policies
  max_age               = local.ttl
}

resource "vault_auth_backend" "kubernetes" {
  type = "kubernetes"
}

resource "vault_kubernetes_auth_backend_config" "main" {
  backend                           = vault_auth_backend.kubernetes.path
  kubernetes_host                   = "https://${local.closed}"
  kubernetes_ca_cert                = local.certificate
  token_reviewer_jwt                = local.jwt
  pem_keys                          = var.changed ? null : [trimspace(local.public_key)]
  issuer                            = local.text
  disable_iss_validation            = var.changed
  disable_local_ca_jwt              = true
  use_annotations_as_alias_metadata = !var.changed
}

resource "vault_kubernetes_auth_backend_role" "main" {
  backend                          = vault_auth_backend.kubernetes.path
  role_name                        = "main"
  bound_service_account_names      = local.policies
  bound_service_account_namespaces = local.policies
  audience                         = local.removed_text
  alias_name_source                = var.changed ? "serviceaccount_name" : "serviceaccount_uid"
  token_policies                   = local.removed_list
  token_ttl                        = local.ttl
}
