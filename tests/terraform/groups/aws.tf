# The AWS engine and auth method. The static role and the login call moto.

locals {
  moto    = "http://127.0.0.1:18452"
  account = "123456789012"
}

resource "vault_aws_secret_backend" "main" {
  access_key                = "AKIAIOSFODNN7EXAMPLE"
  secret_key                = "secret"
  region                    = "us-east-1"
  iam_endpoint              = local.moto
  sts_endpoint              = local.moto
  sts_region                = "us-east-1"
  max_retries               = var.changed ? 2 : 1
  username_template         = "${local.text}-{{random 8}}"
  default_lease_ttl_seconds = local.ttl
}

resource "vault_aws_secret_backend" "fallback" {
  path                   = "aws-fallback"
  access_key             = "AKIAIOSFODNN7EXAMPLE"
  secret_key             = "secret"
  iam_endpoint           = local.moto
  sts_endpoint           = local.moto
  sts_region             = "us-east-1"
  sts_fallback_endpoints = [local.moto]
  sts_fallback_regions   = [var.changed ? "eu-west-1" : "us-west-2"]
}

resource "vault_aws_secret_backend" "keyless" {
  path         = "aws-keyless"
  region       = "us-east-1"
  iam_endpoint = local.moto
  sts_endpoint = local.moto
}

resource "vault_aws_secret_backend_role" "user" {
  backend                  = vault_aws_secret_backend.main.path
  name                     = "user"
  credential_type          = "iam_user"
  policy_arns              = var.changed ? null : ["arn:aws:iam::aws:policy/ReadOnlyAccess"]
  policy_document          = jsonencode({ Version = "2012-10-17", Statement = [{ Effect = "Allow", Action = "s3:*", Resource = "arn:aws:s3:::${local.text}" }] })
  iam_groups               = local.removed_list
  iam_tags                 = local.removed_map
  user_path                = "/${local.text}/"
  permissions_boundary_arn = "arn:aws:iam::${local.account}:policy/${local.text}"
}

resource "vault_aws_secret_backend_role" "assumed" {
  backend         = vault_aws_secret_backend.main.path
  name            = "assumed"
  credential_type = "assumed_role"
  role_arns       = ["arn:aws:iam::${local.account}:role/${local.text}"]
  iam_groups      = local.policies
  session_tags    = local.removed_map
  external_id     = local.removed_text
  default_sts_ttl = var.changed ? 1800 : 900
  max_sts_ttl     = 3600
}

resource "vault_aws_secret_backend_static_role" "main" {
  backend         = vault_aws_secret_backend.main.path
  name            = "main"
  username        = "ann"
  rotation_period = local.ttl
}

resource "vault_auth_backend" "aws" {
  type = "aws"
}

resource "vault_aws_auth_backend_client" "main" {
  backend                    = vault_auth_backend.aws.path
  access_key                 = "AKIAIOSFODNN7EXAMPLE"
  secret_key                 = "secret"
  ec2_endpoint               = local.moto
  iam_endpoint               = local.moto
  sts_endpoint               = local.moto
  sts_region                 = "us-east-1"
  allowed_sts_header_values  = ["X-${title(local.text)}"]
  iam_server_id_header_value = "coffer.test"
  max_retries                = var.changed ? 2 : 1
}

resource "vault_auth_backend" "aws_regional" {
  type = "aws"
  path = "aws-regional"
}

resource "vault_aws_auth_backend_client" "regional" {
  backend                    = vault_auth_backend.aws_regional.path
  use_sts_region_from_client = !var.changed
}

resource "vault_aws_auth_backend_cert" "main" {
  backend         = vault_auth_backend.aws.path
  cert_name       = "main"
  aws_public_cert = base64encode(trimspace(local.certificate))
  type            = var.changed ? "identity" : "pkcs7"
}

resource "vault_aws_auth_backend_config_identity" "main" {
  backend      = vault_auth_backend.aws_regional.path
  iam_alias    = var.changed ? "full_arn" : "unique_id"
  iam_metadata = var.changed ? ["account_id"] : ["canonical_arn", "account_id"]
  ec2_alias    = var.changed ? "image_id" : "instance_id"
  ec2_metadata = ["region"]
}

resource "vault_aws_auth_backend_identity_whitelist" "main" {
  backend               = vault_auth_backend.aws.path
  safety_buffer         = local.ttl
  disable_periodic_tidy = !var.changed
}

resource "vault_aws_auth_backend_roletag_blacklist" "main" {
  backend               = vault_auth_backend.aws.path
  safety_buffer         = local.ttl
  disable_periodic_tidy = !var.changed
}

resource "vault_aws_auth_backend_sts_role" "main" {
  backend     = vault_auth_backend.aws.path
  account_id  = "210987654321"
  sts_role    = "arn:aws:iam::210987654321:role/${local.text}"
  external_id = local.removed_text
}

resource "vault_aws_auth_backend_role" "iam" {
  backend                  = vault_aws_auth_backend_client.main.backend
  role                     = "iam"
  auth_type                = "iam"
  bound_iam_principal_arns = ["arn:aws:iam::${local.account}:*"]
  resolve_aws_unique_ids   = false
  token_policies           = local.removed_list
  token_ttl                = local.ttl
}

resource "vault_aws_auth_backend_role" "inferred" {
  backend                         = vault_aws_auth_backend_client.main.backend
  role                            = "inferred"
  auth_type                       = "iam"
  inferred_entity_type            = "ec2_instance"
  inferred_aws_region             = "us-east-1"
  bound_account_ids               = [local.account]
  bound_ami_ids                   = ["ami-${local.text}"]
  bound_vpc_ids                   = ["vpc-${local.text}"]
  bound_subnet_ids                = ["subnet-${local.text}"]
  bound_ec2_instance_ids          = ["i-${local.text}"]
  bound_iam_role_arns             = ["arn:aws:iam::${local.account}:role/${local.text}"]
  bound_iam_instance_profile_arns = ["arn:aws:iam::${local.account}:instance-profile/${local.text}"]
}

resource "vault_aws_auth_backend_role" "tagged" {
  backend                  = vault_auth_backend.aws.path
  role                     = "tagged"
  auth_type                = "ec2"
  bound_regions            = ["us-east-1"]
  role_tag                 = "Role"
  allow_instance_migration = true
  token_policies           = ["a", "b", "c"]
  token_max_ttl            = 7200
}

resource "vault_aws_auth_backend_role_tag" "main" {
  backend                  = vault_auth_backend.aws.path
  role                     = vault_aws_auth_backend_role.tagged.role
  policies                 = local.policies
  max_ttl                  = "1h"
  instance_id              = "i-1"
  allow_instance_migration = true
}

# Moto does not verify signatures.
resource "vault_aws_auth_backend_login" "main" {
  backend                 = vault_auth_backend.aws.path
  role                    = vault_aws_auth_backend_role.iam.role
  iam_http_request_method = "POST"
  iam_request_url         = base64encode("${local.moto}/")
  iam_request_body        = base64encode("Action=GetCallerIdentity&Version=2011-06-15")
  iam_request_headers = base64encode(jsonencode({
    Content-Type              = ["application/x-www-form-urlencoded; charset=utf-8"]
    X-Amz-Date                = ["20260101T000000Z"]
    X-Vault-Aws-Iam-Server-Id = ["coffer.test"]
    Authorization = [
      "AWS4-HMAC-SHA256 Credential=${file("aws-key-id")}/20260101/us-east-1/sts/aws4_request, SignedHeaders=content-type;host;x-amz-date;x-vault-aws-iam-server-id, Signature=${sha256(local.text)}"
    ]
  }))
}
