# Secrets sync. The association calls moto.

resource "vault_secrets_sync_config" "main" {
  disabled       = false
  queue_capacity = var.changed ? 2000 : 1000
}

resource "vault_mount" "synced" {
  path    = "synced"
  type    = "kv"
  options = { version = "2" }
}

resource "vault_kv_secret_v2" "synced" {
  mount     = vault_mount.synced.path
  name      = local.text
  data_json = jsonencode({ user = "ann", password = "secret" })
}

resource "vault_secrets_sync_aws_destination" "main" {
  name                   = "cloud"
  access_key_id          = "AKIAIOSFODNN7EXAMPLE"
  secret_access_key      = "secret"
  region                 = "us-east-1"
  granularity            = "secret-key"
  secret_name_template   = "${local.text}/{{ .SecretPath }}/{{ .SecretKey }}"
  custom_tags            = { team = local.text }
  allowed_ipv4_addresses = ["127.0.0.1/32"]
  allowed_ports          = [18452]
}

resource "vault_secrets_sync_aws_destination" "defaults" {
  name                      = "defaults"
  access_key_id             = "AKIAIOSFODNN7EXAMPLE"
  secret_access_key         = "secret"
  region                    = "us-east-1"
  disable_strict_networking = true
}

resource "vault_secrets_sync_association" "main" {
  name        = vault_secrets_sync_aws_destination.main.name
  type        = vault_secrets_sync_aws_destination.main.type
  mount       = vault_mount.synced.path
  secret_name = vault_kv_secret_v2.synced.name
}
