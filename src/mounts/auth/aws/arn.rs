//! Amazon Resource Names (ARNs) of IAM and STS. Pure.

/// Parts of `arn:PARTITION:SERVICE::ACCOUNT:RESOURCE`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arn<'a> {
    pub(super) partition: &'a str,
    pub(super) service: &'a str,
    pub(super) account: &'a str,
    /// Kind, path and name: `role/team/web`.
    pub(super) resource: &'a str,
}

/// Reports whether `text` is the id of an account.
pub(super) fn is_account(text: &str) -> bool {
    text.len() == 12 && text.chars().all(|c| c.is_ascii_digit())
}

impl<'a> Arn<'a> {
    /// Parses the ARN of a global service.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let parts: Vec<&str> = text.splitn(6, ':').collect();
        let ["arn", partition, service, "", account, resource] = parts[..] else { return None };
        Some(Self { partition, service, account, resource })
    }

    /// Parses an ARN that names IAM resources of one account, with an optional `*` at the end. Without an account, every customer of AWS
    /// would match.
    pub(super) fn parse_bound(text: &'a str) -> Option<Self> {
        let has_inner_wildcard = text.trim_end_matches('*').contains('*');
        Self::parse(text).filter(|arn| arn.service == "iam" && is_account(arn.account) && !arn.resource.is_empty() && !has_inner_wildcard)
    }

    /// Returns the name of the resource, without kind and path.
    pub(super) fn name(&self) -> &'a str {
        self.resource.rsplit('/').next().unwrap_or_default()
    }

    /// Reports whether the resource has a path between kind and name.
    pub(super) fn has_path(&self) -> bool {
        self.resource.matches('/').count() > 1
    }

    /// Returns a region of the partition, which selects the endpoints of IAM and STS.
    pub(super) fn region(&self) -> &'static str {
        match self.partition {
            "aws-cn" => "cn-north-1",
            "aws-eusc" => "eusc-de-east-1",
            "aws-us-gov" => "us-gov-west-1",
            _ => "us-east-1",
        }
    }
}
