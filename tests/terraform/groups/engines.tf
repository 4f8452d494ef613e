# Secrets engines that need no service for their configuration: transit, SSH, Kubernetes, Nomad and RabbitMQ.

resource "vault_mount" "transit" {
  path = "transit"
  type = "transit"
}

resource "vault_transit_secret_backend_key" "main" {
  backend                = vault_mount.transit.path
  name                   = "main"
  deletion_allowed       = true
  exportable             = var.changed
  allow_plaintext_backup = var.changed
  auto_rotate_period     = var.changed ? 7200 : 3600
  min_encryption_version = var.changed ? 1 : 0
}

resource "vault_transit_secret_backend_key" "convergent" {
  backend               = vault_mount.transit.path
  name                  = "convergent"
  type                  = "chacha20-poly1305"
  deletion_allowed      = true
  derived               = true
  convergent_encryption = true
}

resource "vault_transit_secret_backend_key" "signing" {
  backend          = vault_mount.transit.path
  name             = "signing"
  type             = var.changed ? "ed25519" : "ecdsa-p256"
  deletion_allowed = true
}

resource "vault_transit_secret_backend_key" "hmac" {
  backend          = vault_mount.transit.path
  name             = "hmac"
  type             = "hmac"
  key_size         = 64
  deletion_allowed = true
}

# The provider reloads the mount, which can interrupt requests for keys.
resource "vault_mount" "transit_cached" {
  path = "transit-cached"
  type = "transit"
}

resource "vault_transit_secret_cache_config" "main" {
  backend = vault_mount.transit_cached.path
  size    = local.ttl
}

resource "vault_mount" "ssh" {
  path = "ssh"
  type = "ssh"
}

resource "vault_mount" "ssh_imported" {
  path = "ssh-imported"
  type = "ssh"
}

resource "vault_ssh_secret_backend_ca" "generated" {
  backend              = vault_mount.ssh.path
  generate_signing_key = true
  key_type             = var.changed ? "ec" : "ed25519"
}

resource "vault_ssh_secret_backend_ca" "imported" {
  backend     = vault_mount.ssh_imported.path
  public_key  = file("ssh.pub")
  private_key = file("ssh")
}

resource "vault_ssh_secret_backend_role" "ca" {
  backend                  = vault_mount.ssh.path
  name                     = "ca"
  key_type                 = "ca"
  algorithm_signer         = var.changed ? "rsa-sha2-512" : "default"
  allow_user_certificates  = true
  allow_host_certificates  = !var.changed
  allow_subdomains         = !var.changed
  allow_user_key_ids       = var.changed
  allow_empty_principals   = var.changed
  allowed_domains          = "${local.text}.test"
  allowed_users            = "ann,${local.text}"
  allowed_users_template   = !var.changed
  default_user             = local.removed_text
  allowed_extensions       = "permit-pty,permit-port-forwarding"
  default_extensions       = var.changed ? null : { permit-pty = "" }
  allowed_critical_options = "force-command"
  default_critical_options = { force-command = local.text }
  key_id_format            = "{{role_name}}-${local.text}"
  ttl                      = local.ttl
  max_ttl                  = 7200
  not_before_duration      = 60
  allowed_user_key_config {
    type    = "rsa"
    lengths = var.changed ? [4096] : [2048, 4096]
  }
}

resource "vault_ssh_secret_backend_role" "otp" {
  backend           = vault_mount.ssh.path
  name              = "otp"
  key_type          = "otp"
  default_user      = local.text
  cidr_list         = "10.0.0.0/8,192.168.0.0/16"
  exclude_cidr_list = ["10.1.0.0/16"]
  port              = local.ttl
}

resource "vault_kubernetes_secret_backend" "main" {
  path                 = "kubernetes"
  kubernetes_host      = "https://${local.closed}"
  kubernetes_ca_cert   = local.certificate
  service_account_jwt  = local.jwt
  disable_local_ca_jwt = true
}

resource "vault_kubernetes_secret_backend_role" "existing" {
  backend                       = vault_kubernetes_secret_backend.main.path
  name                          = "existing"
  allowed_kubernetes_namespaces = local.policies
  service_account_name          = local.text
  token_default_ttl             = local.ttl
  token_max_ttl                 = local.removed_ttl
  token_default_audiences       = local.removed_list
}

resource "vault_kubernetes_secret_backend_role" "generated" {
  backend                               = vault_kubernetes_secret_backend.main.path
  name                                  = "generated"
  allowed_kubernetes_namespace_selector = jsonencode({ matchLabels = { team = local.text } })
  kubernetes_role_type                  = var.changed ? "ClusterRole" : "Role"
  generated_role_rules                  = yamlencode({ rules = [{ apiGroups = [""], resources = ["pods"], verbs = ["list"] }] })
  name_template                         = "{{.RoleName}}-{{random 8 | lowercase}}"
  extra_labels                          = local.removed_map
  extra_annotations                     = local.removed_map
}

resource "vault_nomad_secret_backend" "main" {
  address     = "https://${local.closed}"
  token       = "secret"
  ca_cert     = local.certificate
  client_cert = local.certificate
  client_key  = local.private_key
  ttl         = local.ttl
  max_ttl     = 7200
}

resource "vault_nomad_secret_backend" "short_names" {
  backend               = "nomad-short-names"
  address               = "http://${local.closed}"
  token                 = "secret"
  max_token_name_length = var.changed ? 40 : 50
}

resource "vault_nomad_secret_role" "main" {
  backend  = vault_nomad_secret_backend.main.backend
  role     = "main"
  type     = "client"
  policies = local.policies
  global   = var.changed
}

resource "vault_rabbitmq_secret_backend" "main" {
  connection_uri            = "http://${local.closed}"
  username                  = "admin"
  password                  = "secret"
  verify_connection         = false
  username_template         = "{{.RoleName}}-${local.text}-{{random 8}}"
  description               = local.text
  default_lease_ttl_seconds = local.ttl
}

resource "vault_rabbitmq_secret_backend_role" "main" {
  backend = vault_rabbitmq_secret_backend.main.path
  name    = "main"
  tags    = var.changed ? null : "management,monitoring"
  vhost {
    host      = "/"
    configure = ""
    read      = ".*"
    write     = local.text
  }
  vhost_topic {
    host = "/"
    vhost {
      topic = "amq.topic"
      read  = ".*"
      write = local.text
    }
  }
}
