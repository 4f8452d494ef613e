# Settings that only the root namespace has.

resource "vault_audit" "file" {
  type        = "file"
  path        = "audit-file"
  description = local.text
  options     = { file_path = "discard", hmac_accessor = "false", format = "json" }
}

resource "vault_audit_request_header" "main" {
  name = "X-Forwarded-For"
  hmac = var.changed
}

resource "vault_sys_config_cors" "main" {
  allowed_origins = ["https://${local.text}.test"]
  allowed_headers = var.changed ? ["X-Second"] : ["X-First"]
}

resource "vault_mount" "limited" {
  path = "limited"
  type = "kv"
}

resource "vault_quota_config" "main" {
  enable_rate_limit_audit_logging    = var.changed
  enable_rate_limit_response_headers = !var.changed
  rate_limit_exempt_paths            = var.changed ? ["sys/health"] : ["sys/health", "sys/leader"]
}

resource "vault_quota_rate_limit" "global" {
  name = "global"
  rate = var.changed ? 20000 : 10000
}

resource "vault_quota_rate_limit" "mount" {
  name           = "mount"
  path           = "${vault_mount.limited.path}/"
  rate           = 10.5
  interval       = local.ttl
  block_interval = var.changed ? 30 : 60
}

resource "vault_raft_autopilot" "main" {
  cleanup_dead_servers               = var.changed
  dead_server_last_contact_threshold = var.changed ? "2h0m0s" : "1h0m0s"
  last_contact_threshold             = "20s"
  max_trailing_logs                  = local.ttl
  min_quorum                         = 3
  server_stabilization_time          = "30s"
}

resource "vault_plugin" "first" {
  type    = "secret"
  name    = "example"
  version = "v1.0.0"
  command = "example"
  sha256  = filesha256("plugins/example")
  args    = [local.text]
}

resource "vault_plugin" "second" {
  type    = "secret"
  name    = "example"
  version = "v2.0.0"
  command = "example"
  sha256  = filesha256("plugins/example")
}

resource "vault_plugin_pinned_version" "example" {
  type    = "secret"
  name    = "example"
  version = var.changed ? vault_plugin.second.version : vault_plugin.first.version
}

resource "vault_mount" "plugin" {
  path = "plugin"
  type = vault_plugin_pinned_version.example.name
}
