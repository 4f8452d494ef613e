//! Conditions of a role on EC2 instances, for logins of type `ec2` and for inferred instances.

use serde::{Deserialize, Serialize};

use super::api::{AwsApi, LookupError};
use super::arn::Arn;
use coffer_sdk::FieldType::List;
use coffer_sdk::external::aws::AwsResponse;
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{EngineError, Field, FieldData};
use coffer_types::text::glob;

pub(super) const FIELDS: &[Field] = &[
    Field::new("bound_account_id", List, "Accounts of the instances that can log in."),
    Field::new("bound_ami_id", List, "Machine images of the instances that can log in."),
    Field::new("bound_ec2_instance_id", List, "Ids of the instances that can log in."),
    Field::new("bound_iam_instance_profile_arn", List, "ARNs of their instance profiles. A * at the end matches any text."),
    Field::new("bound_iam_role_arn", List, "ARNs of the IAM roles in their instance profiles. A * at the end matches any text."),
    Field::new("bound_region", List, "Regions of the instances that can log in."),
    Field::new("bound_subnet_id", List, "Subnets of the instances that can log in."),
    Field::new("bound_vpc_id", List, "Virtual private clouds of the instances that can log in."),
];

/// Identifies an instance within an account.
#[derive(Clone, Copy)]
pub(super) struct InstanceId<'i> {
    pub(super) id: &'i str,
    pub(super) region: &'i str,
}

/// Running instance. Properties that it lacks are empty.
pub(super) struct Instance {
    pub(super) image: String,
    pub(super) subnet: String,
    pub(super) vpc: String,
    pub(super) profile_arn: String,
    pub(super) description: AwsResponse,
}

impl Instance {
    /// Returns the value of a tag of the instance itself. Its network interfaces have tags too.
    pub(super) fn tag(&self, key: &str) -> Option<String> {
        self.description.tag_at(&["instancesSet", "item", "tagSet", "item"], key).filter(|value| !value.is_empty())
    }
}

/// Reports whether `text` has the form of an instance's id.
pub(super) fn is_instance_id(text: &str) -> bool {
    text.strip_prefix("i-").is_some_and(|digits| (8..=32).contains(&digits.len()) && digits.chars().all(|c| c.is_ascii_hexdigit()))
}

/// Stored conditions. The fields are those of the API. An instance must match one value of each list that is not empty.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct InstanceConditions {
    bound_account_id: Vec<String>,
    bound_ami_id: Vec<String>,
    bound_ec2_instance_id: Vec<String>,
    bound_iam_instance_profile_arn: Vec<String>,
    bound_iam_role_arn: Vec<String>,
    bound_region: Vec<String>,
    bound_subnet_id: Vec<String>,
    bound_vpc_id: Vec<String>,
}

impl InstanceConditions {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Updates the fields that `data` contains.
    ///
    /// # Errors
    /// If an ARN is invalid.
    pub(super) fn update(&mut self, data: &FieldData) -> Result<(), EngineError> {
        *self = with_fields(self, FIELDS, data)?;
        match self.bound_iam_instance_profile_arn.iter().chain(&self.bound_iam_role_arn).find(|arn| Arn::parse_bound(arn).is_none()) {
            Some(arn) => Err(EngineError::Invalid(format!(
                "{arn:?} is not an ARN of IAM, such as arn:aws:iam::123456789012:role/NAME; a * is allowed at the end"
            ))),
            None => Ok(()),
        }
    }

    /// Returns the instance if it is running and meets all conditions.
    ///
    /// # Errors
    /// Names the first condition that the instance does not meet.
    pub(super) async fn check(&self, api: &AwsApi<'_>, instance: InstanceId<'_>) -> Result<Instance, LookupError> {
        // These need no lookup, so instances of other customers cause no calls.
        check("account ID", &self.bound_account_id, api.account, str::eq)?;
        check("region", &self.bound_region, instance.region, str::eq)?;
        check("instance ID", &self.bound_ec2_instance_id, instance.id, str::eq)?;
        let instance = api.instance(instance).await?;
        let Instance { image, subnet, vpc, profile_arn, .. } = &instance;
        check("AMI ID", &self.bound_ami_id, image, str::eq)?;
        check("subnet ID", &self.bound_subnet_id, subnet, str::eq)?;
        check("VPC ID", &self.bound_vpc_id, vpc, str::eq)?;
        check("IAM instance profile ARN", &self.bound_iam_instance_profile_arn, profile_arn, glob)?;
        if !self.bound_iam_role_arn.is_empty() {
            check("IAM role ARN", &self.bound_iam_role_arn, &api.role_of_profile(profile_arn).await?, glob)?;
        }
        Ok(instance)
    }
}

fn check(property: &str, bound: &[String], value: &str, matches: fn(&str, &str) -> bool) -> Result<(), LookupError> {
    if bound.is_empty() || !value.is_empty() && bound.iter().any(|bound| matches(bound, value)) {
        return Ok(());
    }
    Err(LookupError::Mismatch(format!("the instance's {property} {value:?} does not satisfy the constraint of the role")))
}
