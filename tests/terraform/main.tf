# Shared by all groups. The runner provides the server's address, the services on loopback, and the key files.

terraform {
  required_providers {
    vault = { source = "hashicorp/vault" }
  }
}

variable "changed" {
  description = "False in the first apply, true in the second one, which changes some values and removes others."
  type        = bool
}

locals {
  closed = "127.0.0.1:18459" # No service listens here.

  certificate = file("ca.pem")
  private_key = file("ca-key.pem")
  public_key  = file("ca-public.pem")

  jwt = join(".", [for part in [{ alg = "RS256" }, { sub = local.text }, "signature"] : replace(base64encode(jsonencode(part)), "=", "")])

  ttl      = var.changed ? 1200 : 600
  text     = var.changed ? "second" : "first"
  policies = var.changed ? ["b", "c"] : ["a", "b"]

  # The second apply removes these values.
  removed_list  = var.changed ? null : ["a", "b"]
  removed_cidrs = var.changed ? null : ["10.0.0.0/8"]
  removed_map   = var.changed ? null : { team = "a" }
  removed_text  = var.changed ? null : "first"
  removed_ttl   = var.changed ? null : 3600
}
