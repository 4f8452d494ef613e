# A root CA, an intermediate CA that issues certificates, and an imported CA.

resource "vault_mount" "pki_root" {
  path                  = "pki-root"
  type                  = "pki"
  max_lease_ttl_seconds = 31536000
}

resource "vault_mount" "pki" {
  path = "pki-intermediate"
  type = "pki"
}

resource "vault_mount" "pki_imported" {
  path = "pki-imported"
  type = "pki"
}

resource "vault_pki_secret_backend_root_cert" "main" {
  backend               = vault_mount.pki_root.path
  type                  = "internal"
  common_name           = "Root"
  issuer_name           = "root"
  key_name              = "root"
  key_type              = "ec"
  key_bits              = 256
  ttl                   = "1000h"
  organization          = "Shop"
  ou                    = "Security"
  country               = "DE"
  max_path_length       = 2
  exclude_cn_from_sans  = true
  permitted_dns_domains = ["shop.test"]
  excluded_dns_domains  = ["bank.shop.test"]
}

resource "vault_pki_secret_backend_root_cert" "replaced" {
  backend     = vault_pki_secret_backend_config_ca.main.backend
  type        = "exported"
  common_name = "Root ${local.text}"
  key_type    = "ed25519"
  ttl         = "100h"
}

resource "vault_pki_secret_backend_issuer" "main" {
  backend                 = vault_mount.pki_root.path
  issuer_ref              = vault_pki_secret_backend_root_cert.main.issuer_id
  issuer_name             = "root"
  leaf_not_after_behavior = var.changed ? "truncate" : "err"
  issuing_certificates    = ["http://${local.text}.test/ca"]
  crl_distribution_points = ["http://${local.text}.test/crl"]
  ocsp_servers            = var.changed ? null : ["http://first.test/ocsp"]
}

resource "vault_pki_secret_backend_config_issuers" "main" {
  backend                       = vault_mount.pki_root.path
  default                       = vault_pki_secret_backend_issuer.main.issuer_id
  default_follows_latest_issuer = var.changed
}

resource "vault_pki_secret_backend_key" "main" {
  backend  = vault_mount.pki_root.path
  type     = "internal"
  key_name = local.text
  key_type = "ec"
  key_bits = 384
}

resource "vault_pki_secret_backend_intermediate_cert_request" "main" {
  backend               = vault_mount.pki.path
  type                  = "internal"
  common_name           = "Intermediate ${local.text}"
  key_type              = "ec"
  key_bits              = 256
  add_basic_constraints = true
  exclude_cn_from_sans  = true
}

resource "vault_pki_secret_backend_root_sign_intermediate" "main" {
  backend              = vault_mount.pki_root.path
  issuer_ref           = vault_pki_secret_backend_root_cert.main.issuer_id
  csr                  = vault_pki_secret_backend_intermediate_cert_request.main.csr
  common_name          = "Intermediate ${local.text}"
  ttl                  = "500h"
  max_path_length      = 0
  exclude_cn_from_sans = true
  revoke               = true
}

resource "vault_pki_secret_backend_intermediate_set_signed" "main" {
  backend     = vault_mount.pki.path
  certificate = vault_pki_secret_backend_root_sign_intermediate.main.certificate
}

resource "vault_pki_secret_backend_config_ca" "main" {
  backend    = vault_mount.pki_imported.path
  pem_bundle = var.changed ? "${local.certificate}${local.private_key}" : "${local.private_key}${local.certificate}"
}

resource "vault_pki_secret_backend_role" "main" {
  backend          = vault_pki_secret_backend_intermediate_set_signed.main.backend
  name             = "main"
  allowed_domains  = ["shop.test"]
  allow_subdomains = true
  key_type         = "any"
}

resource "vault_pki_secret_backend_role" "issue" {
  backend          = vault_pki_secret_backend_intermediate_set_signed.main.backend
  name             = "issue"
  allowed_domains  = ["shop.test"]
  allow_subdomains = true
  key_type         = "ed25519"
}

resource "vault_pki_secret_backend_role" "detailed" {
  backend                            = vault_mount.pki.path
  name                               = "detailed"
  ttl                                = local.ttl
  max_ttl                            = 7200
  key_type                           = var.changed ? "ec" : "rsa"
  key_bits                           = var.changed ? 384 : 3072
  signature_bits                     = var.changed ? 384 : null
  use_pss                            = !var.changed
  allowed_domains                    = var.changed ? null : ["a.test", "*.b.test"]
  allowed_domains_template           = !var.changed
  allow_bare_domains                 = !var.changed
  allow_glob_domains                 = !var.changed
  allow_wildcard_certificates        = var.changed
  allow_localhost                    = var.changed
  allow_ip_sans                      = var.changed
  allowed_uri_sans                   = var.changed ? null : ["spiffe://a.test/*"]
  allowed_other_sans                 = var.changed ? null : ["1.3.6.1.4.1.311.20.2.3;utf8:*"]
  allowed_serial_numbers             = local.removed_list
  allowed_user_ids                   = local.removed_list
  serial_number_source               = var.changed ? "json-csr" : "json"
  cn_validations                     = var.changed ? ["disabled"] : ["hostname"]
  key_usage                          = var.changed ? ["DigitalSignature"] : ["DigitalSignature", "KeyEncipherment"]
  ext_key_usage                      = var.changed ? null : ["TimeStamping"]
  ext_key_usage_oids                 = var.changed ? null : ["1.2.3.4"]
  code_signing_flag                  = !var.changed
  client_flag                        = var.changed
  organization                       = local.removed_list
  ou                                 = local.removed_list
  country                            = ["DE"]
  require_cn                         = var.changed
  generate_lease                     = var.changed
  no_store                           = !var.changed
  not_before_duration                = var.changed ? "50s" : "45s"
  basic_constraints_valid_for_non_ca = !var.changed
  policy_identifier {
    oid    = "1.2.3.5"
    cps    = "https://${local.text}.test/cps"
    notice = local.text
  }
}

resource "vault_pki_secret_backend_cert" "main" {
  backend     = vault_mount.pki.path
  name        = vault_pki_secret_backend_role.issue.name
  common_name = "${local.text}.shop.test"
  alt_names   = ["www.shop.test"]
  ip_sans     = ["127.0.0.1"]
  ttl         = "1h"
  revoke      = true
}

resource "vault_pki_secret_backend_sign" "main" {
  backend     = vault_mount.pki.path
  name        = vault_pki_secret_backend_role.main.name
  csr         = file("request.pem")
  common_name = "${local.text}.shop.test"
  ttl         = "1h"
}

resource "vault_pki_secret_backend_config_urls" "main" {
  backend                 = vault_pki_secret_backend_config_cluster.main.backend
  enable_templating       = var.changed
  issuing_certificates    = [var.changed ? "{{cluster_aia_path}}/issuer/{{issuer_id}}/der" : "http://first.test/ca"]
  crl_distribution_points = ["http://${local.text}.test/crl"]
  ocsp_servers            = var.changed ? null : ["http://first.test/ocsp"]
}

resource "vault_pki_secret_backend_config_cluster" "main" {
  backend  = vault_mount.pki.path
  path     = "https://${local.text}.test/v1/pki"
  aia_path = "http://${local.text}.test/v1/pki"
}

resource "vault_pki_secret_backend_config_acme" "main" {
  backend                  = vault_pki_secret_backend_config_cluster.main.backend
  enabled                  = true
  allowed_issuers          = ["*"]
  allowed_roles            = var.changed ? [vault_pki_secret_backend_role.main.name] : ["*"]
  default_directory_policy = var.changed ? "role:${vault_pki_secret_backend_role.main.name}" : "sign-verbatim"
  allow_role_ext_key_usage = var.changed
  dns_resolver             = var.changed ? null : local.closed
  eab_policy               = var.changed ? "always-required" : "new-account-required"
  max_ttl                  = var.changed ? 7200 : 3600
}

resource "vault_pki_secret_backend_acme_eab" "main" {
  backend = vault_pki_secret_backend_config_acme.main.backend
  role    = var.changed ? vault_pki_secret_backend_role.main.name : null
}

resource "vault_pki_secret_backend_crl_config" "main" {
  backend                   = vault_pki_secret_backend_intermediate_set_signed.main.backend
  expiry                    = var.changed ? "48h" : "24h"
  ocsp_disable              = var.changed
  ocsp_expiry               = "6h"
  auto_rebuild              = true
  auto_rebuild_grace_period = "8h"
  enable_delta              = !var.changed
  delta_rebuild_interval    = "20m"
  max_crl_entries           = local.ttl
}

resource "vault_pki_secret_backend_crl_config" "defaults" {
  backend = vault_pki_secret_backend_root_cert.main.backend
  disable = var.changed
}

resource "vault_pki_secret_backend_config_auto_tidy" "main" {
  backend                               = vault_mount.pki.path
  enabled                               = true
  interval_duration                     = var.changed ? "2h" : "1h"
  safety_buffer                         = "24h"
  issuer_safety_buffer                  = "48h"
  acme_account_safety_buffer            = "72h"
  pause_duration                        = "1s"
  min_startup_backoff_duration          = "1m"
  max_startup_backoff_duration          = "10m"
  tidy_cert_store                       = true
  tidy_revoked_certs                    = var.changed
  tidy_expired_issuers                  = var.changed
  tidy_revoked_cert_issuer_associations = var.changed
  tidy_acme                             = !var.changed
}
