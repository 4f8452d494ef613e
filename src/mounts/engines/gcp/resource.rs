//! Resources of Google Cloud that have an IAM policy: their names in bindings, and their APIs.

use super::client::path_of;
use PolicyApi::{Bucket, Compute, Dataset, Get, Post, ServiceAccount, Table};

/// Methods of an API that read and write policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PolicyApi {
    /// `POST :getIamPolicy` with options in the body.
    Post,
    /// `GET :getIamPolicy`.
    Get,
    /// `POST :getIamPolicy` with options in the query.
    ServiceAccount,
    /// `GET /getIamPolicy`.
    Compute,
    /// `GET` and `PUT /iam`.
    Bucket,
    /// BigQuery has an access list in the dataset instead of a policy.
    Dataset,
    /// As `Post`, with version 1: policies of BigQuery tables have no conditions.
    Table,
}

/// Service, prefix of its paths, API, and the collections in the names of its resources.
const SERVICES: &[(&str, &str, PolicyApi, &[&str])] = &[
    ("artifactregistry", "v1", Get, &["projects/locations/repositories"]),
    ("bigquery", "bigquery/v2", Dataset, &["projects/datasets"]),
    ("bigquery", "bigquery/v2", Table, &["projects/datasets/tables"]),
    ("bigtableadmin", "v2", Post, &["projects/instances", "projects/instances/tables"]),
    ("cloudbilling", "v1", Get, &["billingAccounts"]),
    ("cloudfunctions", "v2", Get, &["projects/locations/functions"]),
    ("cloudkms", "v1", Get, &["projects/locations/keyRings", "projects/locations/keyRings/cryptoKeys"]),
    ("cloudresourcemanager", "v3", Post, &["projects", "folders", "organizations"]),
    ("cloudtasks", "v2", Post, &["projects/locations/queues"]),
    (
        "compute",
        "compute/v1",
        Compute,
        &["projects/images", "projects/regions/subnetworks", "projects/zones/disks", "projects/zones/instances"],
    ),
    ("dns", "dns/v1", Post, &["projects/managedZones"]),
    ("iam", "v1", ServiceAccount, &["projects/serviceAccounts"]),
    ("pubsub", "v1", Get, &["projects/subscriptions", "projects/topics"]),
    ("run", "v2", Get, &["projects/locations/jobs", "projects/locations/services"]),
    ("secretmanager", "v1", Get, &["projects/secrets"]),
    ("spanner", "v1", Post, &["projects/instances", "projects/instances/databases"]),
    ("storage", "storage/v1", Bucket, &["b"]),
];

/// Resource with an IAM policy. Its service is one of [`SERVICES`], so no name can send Coffer's token to another host.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Resource {
    pub(super) service: &'static str,
    /// Path of the resource's URL, without the first slash.
    pub(super) path: String,
    pub(super) api: PolicyApi,
}

/// Splits a full resource name (`//SERVICE.googleapis.com/NAME`), a self link or a relative name into service and relative name.
fn split(name: &str) -> Option<(Option<&str>, Vec<&str>)> {
    let link = name.strip_prefix("https://").or_else(|| name.strip_prefix("http://"));
    let Some(rest) = link.or_else(|| name.strip_prefix("//")) else { return Some((None, name.split('/').collect())) };
    let (host, path) = rest.split_once('/')?;
    let (service, mut segments) = (host.strip_suffix(".googleapis.com")?, path.split('/').collect::<Vec<_>>());
    let service = if service == "www" { segments[0] } else { service };
    if link.is_some() {
        let is_version = |segment: &&str| matches!(segment.as_bytes(), [b'v', b'0'..=b'9', ..]) || ["alpha", "beta"].contains(segment);
        segments = segments.split_off(segments.iter().position(is_version)? + 1);
    }
    Some((Some(service), segments))
}

/// Returns the collections of a relative name, such as `projects/topics`.
fn collections(mut segments: &[&str]) -> Option<String> {
    let mut collections = Vec::new();
    loop {
        segments = match segments {
            [] => return Some(collections.join("/")),
            ["global", rest @ ..] => rest,
            [collection, id, rest @ ..] if !["", ".", ".."].contains(id) => {
                collections.push(*collection);
                rest
            }
            _ => return None,
        };
    }
}

impl Resource {
    /// Parses the name of a resource.
    pub(super) fn parse(name: &str) -> Result<Self, String> {
        let invalid = |reason: &str| format!("invalid resource {name:?}: {reason}");
        let form = || invalid("expected a name such as //cloudresourcemanager.googleapis.com/projects/PROJECT");
        let (named_service, mut segments) = split(name).ok_or_else(form)?;
        if let ["projects", "_", "buckets", bucket] | ["buckets", bucket] = segments[..] {
            segments = vec!["b", bucket];
        }
        let collections = collections(&segments).ok_or_else(form)?;
        let mut matches = SERVICES
            .iter()
            .filter(|(service, _, _, types)| named_service.is_none_or(|named| named == *service) && types.contains(&collections.as_str()));
        match (matches.next(), matches.next()) {
            (Some((service, prefix, api, _)), None) => {
                Ok(Self { service, path: format!("{prefix}/{}", path_of(&segments.join("/"))), api: *api })
            }
            (Some(_), Some(_)) => Err(invalid("several services have such resources: begin with //SERVICE.googleapis.com/")),
            (None, _) => Err(invalid(&format!("unsupported resource type: {collections}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_have_three_forms_of_names() {
        for (name, service, path) in [
            ("//cloudresourcemanager.googleapis.com/projects/p", "cloudresourcemanager", "v3/projects/p"),
            ("projects/p/topics/a?b", "pubsub", "v1/projects/p/topics/a%3Fb"),
            ("//spanner.googleapis.com/projects/p/instances/i", "spanner", "v1/projects/p/instances/i"),
            ("https://www.googleapis.com/compute/v1/projects/p/global/images/i", "compute", "compute/v1/projects/p/global/images/i"),
            (
                "https://cloudkms.googleapis.com/v1/projects/p/locations/global/keyRings/r",
                "cloudkms",
                "v1/projects/p/locations/global/keyRings/r",
            ),
            ("buckets/logs", "storage", "storage/v1/b/logs"),
            ("//storage.googleapis.com/projects/_/buckets/logs", "storage", "storage/v1/b/logs"),
        ] {
            let resource = Resource::parse(name).unwrap();
            assert_eq!((resource.service, resource.path.as_str()), (service, path));
        }
        for (name, part) in [
            ("", "expected a name"),
            ("projects", "expected a name"),
            ("projects/..", "expected a name"),
            ("https://other.example/v1/projects/p", "expected a name"),
            ("projects/p/instances/i", "several services"),
            ("//pubsub.googleapis.com/projects/p", "unsupported resource type: projects"),
        ] {
            assert!(Resource::parse(name).unwrap_err().contains(part), "{name}");
        }
    }
}
