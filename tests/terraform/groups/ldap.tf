# The LDAP engine. Static roles and library sets change passwords in slapd.

resource "vault_ldap_secret_backend" "main" {
  url                = "ldap://127.0.0.1:18454"
  binddn             = "cn=admin,dc=test"
  bindpass           = "secret"
  userdn             = "dc=test"
  userattr           = "cn"
  description        = local.text
  connection_timeout = 10
  request_timeout    = var.changed ? 30 : 20
}

resource "vault_ldap_secret_backend" "racf" {
  path                             = "ldap-racf"
  url                              = "ldaps://${local.closed}"
  binddn                           = "racfid=${local.text},profiletype=user,cn=racf"
  bindpass                         = local.text
  schema                           = "racf"
  certificate                      = local.certificate
  skip_static_role_import_rotation = true
}

resource "vault_ldap_secret_backend_static_role" "main" {
  mount           = vault_ldap_secret_backend.main.path
  role_name       = "main"
  username        = "ann"
  dn              = "cn=ann,dc=test"
  rotation_period = local.ttl
}

resource "vault_ldap_secret_backend_static_role" "nested" {
  mount                = vault_ldap_secret_backend.main.path
  role_name            = "team/a"
  username             = "bob"
  rotation_period      = local.ttl
  skip_import_rotation = true
}

resource "vault_ldap_secret_backend_library_set" "main" {
  mount                        = vault_ldap_secret_backend.main.path
  name                         = "main"
  service_account_names        = var.changed ? ["cat", "dan"] : ["cat"]
  ttl                          = local.ttl
  max_ttl                      = 7200
  disable_check_in_enforcement = var.changed
}

resource "vault_ldap_secret_backend_dynamic_role" "main" {
  mount             = vault_ldap_secret_backend.main.path
  role_name         = "main"
  creation_ldif     = "dn: cn={{.Username}},dc=test\nobjectClass: person\nsn: ${local.text}\nuserPassword: {{.Password}}\n"
  deletion_ldif     = "dn: cn={{.Username}},dc=test\nchangetype: delete\n"
  rollback_ldif     = "dn: cn={{.Username}},dc=test\nchangetype: delete\n"
  username_template = "${local.text}-{{random 8}}"
  default_ttl       = local.ttl
  max_ttl           = 7200
}
