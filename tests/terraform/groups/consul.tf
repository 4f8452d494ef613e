# The Consul engine. Bootstrapping needs a Consul server.

resource "vault_consul_secret_backend" "main" {
  address                   = local.closed
  scheme                    = var.changed ? "http" : "https"
  token                     = local.text
  ca_cert                   = local.certificate
  client_cert               = local.certificate
  client_key                = local.private_key
  default_lease_ttl_seconds = local.ttl
}

resource "vault_consul_secret_backend" "bootstrapped" {
  path      = "consul-bootstrapped"
  address   = "127.0.0.1:18455"
  bootstrap = true
}

resource "vault_consul_secret_backend_role" "main" {
  backend            = vault_consul_secret_backend.main.path
  name               = "main"
  consul_policies    = local.policies
  consul_roles       = local.removed_list
  service_identities = var.changed ? null : ["web:dc1,dc2"]
  node_identities    = ["${local.text}:dc1"]
  consul_namespace   = local.text
  partition          = local.text
  local              = !var.changed
  ttl                = local.ttl
  max_ttl            = local.removed_ttl
}
