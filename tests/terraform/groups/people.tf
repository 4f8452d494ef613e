# Auth methods for people: GitHub, LDAP and Okta.

resource "vault_github_auth_backend" "main" {
  organization    = local.text
  organization_id = local.ttl
  base_url        = "http://${local.closed}/"
  description     = local.text
  token_policies  = local.removed_list
  token_ttl       = local.ttl
}

resource "vault_github_team" "main" {
  backend  = vault_github_auth_backend.main.path
  team     = "admins"
  policies = local.policies
}

resource "vault_github_user" "main" {
  backend  = vault_github_auth_backend.main.path
  user     = "ann"
  policies = local.policies
}

resource "vault_ldap_auth_backend" "main" {
  url                         = "ldap://${local.closed}"
  binddn                      = "cn=${local.text},dc=test"
  bindpass                    = local.text
  userdn                      = "ou=people,dc=test"
  userattr                    = var.changed ? "cn" : "uid"
  userfilter                  = "({{.UserAttr}}={{.Username}})"
  groupdn                     = "ou=groups,dc=test"
  groupattr                   = "cn"
  groupfilter                 = "(member={{.UserDN}})"
  upndomain                   = "${local.text}.test"
  certificate                 = local.certificate
  starttls                    = !var.changed
  tls_min_version             = var.changed ? "tls13" : "tls12"
  tls_max_version             = "tls13"
  case_sensitive_names        = var.changed
  username_as_alias           = var.changed
  use_token_groups            = !var.changed
  discoverdn                  = var.changed
  deny_null_bind              = true
  dereference_aliases         = var.changed ? "always" : "never"
  enable_samaccountname_login = var.changed
  connection_timeout          = 10
  request_timeout             = 20
  max_page_size               = local.ttl
  token_policies              = local.removed_list
}

resource "vault_ldap_auth_backend_group" "main" {
  backend   = vault_ldap_auth_backend.main.path
  groupname = "admins"
  policies  = local.policies
}

resource "vault_ldap_auth_backend_user" "main" {
  backend  = vault_ldap_auth_backend.main.path
  username = "ann"
  groups   = local.policies
  policies = local.policies
}

resource "vault_okta_auth_backend" "main" {
  org_name        = local.text
  api_token       = "secret"
  base_url        = "okta.localhost"
  bypass_okta_mfa = var.changed
  token_policies  = local.removed_list
  token_ttl       = local.ttl
}

resource "vault_okta_auth_backend" "inline" {
  path     = "okta-inline"
  org_name = "inline"
  base_url = "okta.localhost"
  group {
    group_name = "admins"
    policies   = local.policies
  }
  user {
    username = "ann"
    groups   = ["admins"]
    policies = local.policies
  }
}

resource "vault_okta_auth_backend_group" "main" {
  path       = vault_okta_auth_backend.main.path
  group_name = "admins"
  policies   = local.policies
}

resource "vault_okta_auth_backend_user" "main" {
  path     = vault_okta_auth_backend.main.path
  username = "ann"
  groups   = local.policies
  policies = local.removed_list
}
