# Engines and auth methods for Azure and Google Cloud. Roles and accounts of the engines call the stand-in.

locals {
  tenant = "11111111-1111-1111-1111-111111111111"
  google_credentials = jsonencode({
    type           = "service_account"
    project_id     = "shop"
    client_id      = "1"
    client_email   = "coffer@shop.iam.gserviceaccount.com"
    private_key_id = "1"
    private_key    = local.private_key
    token_uri      = "https://oauth2.googleapis.com/token"
  })
  google_scopes = ["https://www.googleapis.com/auth/${var.changed ? "compute" : "cloud-platform"}"]
}

resource "vault_auth_backend" "azure" {
  type = "azure"
}

resource "vault_azure_auth_backend_config" "main" {
  backend         = vault_auth_backend.azure.path
  tenant_id       = local.tenant
  resource        = "https://${local.text}.test"
  client_id       = local.text
  client_secret   = "secret"
  environment     = "AzurePublicCloud"
  max_retries     = var.changed ? 5 : 2
  retry_delay     = 2
  max_retry_delay = 30
}

resource "vault_azure_auth_backend_role" "main" {
  backend                     = vault_auth_backend.azure.path
  role                        = "main"
  bound_service_principal_ids = local.policies
  bound_subscription_ids      = local.policies
  bound_resource_groups       = local.policies
  bound_locations             = ["westeurope"]
  bound_scale_sets            = [local.text]
  token_policies              = local.removed_list
  token_ttl                   = local.ttl
}

resource "vault_azure_secret_backend" "main" {
  subscription_id   = local.tenant
  tenant_id         = local.tenant
  client_id         = local.text
  client_secret     = "secret"
  environment       = "AzurePublicCloud"
  description       = local.text
  root_password_ttl = var.changed ? 172800 : 86400
}

resource "vault_azure_secret_backend_role" "main" {
  backend            = vault_azure_secret_backend.main.path
  role               = "main"
  ttl                = local.ttl
  max_ttl            = 7200
  explicit_max_ttl   = 14400
  permanently_delete = var.changed
  sign_in_audience   = "AzureADMyOrg"
  tags               = ["team:${local.text}"]
  azure_roles {
    role_name = "Reader"
    scope     = "/subscriptions/${local.tenant}/resourceGroups/${local.text}"
  }
  azure_groups {
    group_name = "Deployers"
  }
}

resource "vault_gcp_auth_backend" "main" {
  credentials  = local.google_credentials
  iam_alias    = var.changed ? "role_id" : "unique_id"
  iam_metadata = var.changed ? ["role"] : ["project_id", "role"]
  gce_alias    = var.changed ? "role_id" : "instance_id"
  gce_metadata = ["zone"]
  custom_endpoint {
    api     = "http://${local.closed}"
    iam     = "http://${local.closed}"
    crm     = "http://${local.closed}"
    compute = "http://${local.closed}"
  }
}

# The provider changes a description by tuning the path of the configuration, not that of the mount.
resource "vault_gcp_auth_backend" "described" {
  path        = "gcp-described"
  credentials = local.google_credentials
  description = local.text
}

resource "vault_gcp_auth_backend_role" "iam" {
  backend                = vault_gcp_auth_backend.main.path
  role                   = "iam"
  type                   = "iam"
  bound_service_accounts = ["${local.text}@shop.iam.gserviceaccount.com"]
  bound_projects         = ["shop"]
  max_jwt_exp            = local.ttl
  allow_gce_inference    = true
  add_group_aliases      = true
  token_policies         = local.removed_list
}

resource "vault_gcp_auth_backend_role" "gce" {
  backend               = vault_gcp_auth_backend.main.path
  role                  = "gce"
  type                  = "gce"
  bound_projects        = ["shop"]
  bound_zones           = [var.changed ? "europe-west1-c" : "europe-west1-b"]
  bound_instance_groups = [local.text]
  bound_labels          = ["team:${local.text}"]
}

resource "vault_gcp_secret_backend" "main" {
  credentials = local.google_credentials
  description = local.text
  ttl         = local.ttl
  max_ttl     = 7200
}

resource "vault_gcp_secret_roleset" "main" {
  backend      = vault_gcp_secret_backend.main.path
  roleset      = "main"
  project      = "shop"
  secret_type  = "access_token"
  token_scopes = local.google_scopes
  binding {
    resource = "//cloudresourcemanager.googleapis.com/projects/shop"
    roles    = [var.changed ? "roles/editor" : "roles/viewer"]
  }
}

resource "vault_gcp_secret_static_account" "main" {
  backend               = vault_gcp_secret_backend.main.path
  static_account        = "main"
  service_account_email = "static@shop.iam.gserviceaccount.com"
  secret_type           = "service_account_key"
  binding {
    resource = "//cloudresourcemanager.googleapis.com/projects/bank"
    roles    = [var.changed ? "roles/editor" : "roles/viewer"]
  }
}

resource "vault_gcp_secret_impersonated_account" "main" {
  backend               = vault_gcp_secret_backend.main.path
  impersonated_account  = "main"
  service_account_email = "impersonated@shop.iam.gserviceaccount.com"
  token_scopes          = local.google_scopes
  ttl                   = local.ttl
}
