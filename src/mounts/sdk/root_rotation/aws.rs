//! Rotation of an IAM user's own access key.
//!
//! AWS allows two keys for a user. The old key stays stored and valid until the new one has deleted it, a minute later: other clusters may
//! still use it, and AWS needs time to distribute the new one.

use serde::{Deserialize, Serialize};

use crate::external::Connector;
use crate::external::aws::{AwsClient, AwsError, AwsRequest, AwsResponse, AwsService};
use crate::external::credentials::AwsCredentials;
use crate::{EngineError, PeriodicContext};
use coffer_types::{Timestamp, Ttl};

const OLD_KEY_TTL: Ttl = Ttl(60);
/// Time for which the old key signs. The rest of its TTL covers calls in flight.
const OLD_KEY_USE: Ttl = Ttl(30);
/// Time after which an unfinished deletion of the old key starts again: a promoted cluster lacks its task.
const DELETE_AGAIN_AFTER: Ttl = Ttl(3600);

/// Key that a rotation has replaced.
///
/// Stored by 0.1.0: only `access_key` and `until_ms`, or no `signs_until_ms`. Such a key never signs, and the configured key deletes it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RetiredKey {
    access_key: String,
    secret_key: String,
    /// Id of the key that has replaced it.
    successor: String,
    /// Time of the next attempt to delete it.
    until_ms: u64,
    signs_until_ms: u64,
}

/// Returns the configured key, or the one that it has replaced while AWS may not know the new one yet.
pub fn signing_key(access_key: &str, secret_key: &str, retired: Option<&RetiredKey>, now: Timestamp) -> AwsCredentials {
    match retired.filter(|retired| retired.successor == access_key && now.0 < retired.signs_until_ms) {
        Some(retired) => AwsCredentials::of_user(&retired.access_key, &retired.secret_key),
        None => AwsCredentials::of_user(access_key, secret_key),
    }
}

impl RetiredKey {
    /// Returns the key for a task that deletes it, if that is due, and schedules the next attempt.
    pub fn start_deletion(&mut self, due: &PeriodicContext<'_>) -> Option<Self> {
        (!due.is_copy && due.clock.has_reached(Timestamp(self.until_ms))).then(|| {
            self.until_ms = due.clock.now().plus(DELETE_AGAIN_AFTER).0;
            self.clone()
        })
    }
}

/// Changes the keys in IAM and in a configuration, which the caller stores after a success.
pub struct AccessKeys<'c> {
    /// Id of the configured key.
    pub access_key: &'c mut String,
    /// Secret of the configured key.
    pub secret_key: &'c mut String,
    /// The previous key, until it is deleted.
    pub retired: &'c mut Option<RetiredKey>,
    /// Opens the connections.
    pub connector: &'c dyn Connector,
    /// Endpoint of IAM.
    pub iam: AwsService,
    /// See [`AwsClient::max_retries`].
    pub max_retries: i64,
    /// Time of the signatures.
    pub now: Timestamp,
}

#[allow(clippy::missing_errors_doc, reason = "the same for all methods: IAM is unreachable, or refuses a call")]
impl AccessKeys<'_> {
    fn client(&self) -> AwsClient<'_> {
        let Self { connector, max_retries, now, .. } = *self;
        AwsClient { connector, access_key: self.access_key, secret_key: self.secret_key, session_token: None, max_retries, now }
    }

    async fn send(&self, action: &'static str) -> Result<AwsResponse, AwsError> {
        self.client().send(&self.iam, AwsRequest::new(action)).await
    }

    async fn delete(&self, client: AwsClient<'_>, id: &str) -> Result<(), AwsError> {
        match client.send(&self.iam, AwsRequest::new("DeleteAccessKey").with("AccessKeyId", id)).await {
            Err(error) if !error.is_missing() => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the ids of the user's keys besides the configured one.
    pub async fn others(&self) -> Result<Vec<String>, AwsError> {
        Ok(self.send("ListAccessKeys").await?.all("AccessKeyId").into_iter().filter(|id| id != self.access_key).collect())
    }

    /// Creates a key, and retires the configured one. Requires that the rotation began without [other keys](Self::others).
    pub async fn replace(&mut self) -> Result<(), EngineError> {
        let others = self.others().await?;
        // A concurrent rotation has completed.
        if self.retired.as_ref().is_some_and(|retired| others.contains(&retired.access_key)) {
            return Ok(());
        }
        for leftover in others {
            self.delete(self.client(), &leftover).await?;
        }
        let created = self.send("CreateAccessKey").await?;
        let successor = created.one("AccessKeyId")?;
        *self.retired = Some(RetiredKey {
            access_key: std::mem::replace(self.access_key, successor.clone()),
            secret_key: std::mem::replace(self.secret_key, created.one("SecretAccessKey")?),
            successor,
            until_ms: self.now.plus(OLD_KEY_TTL).0,
            signs_until_ms: self.now.plus(OLD_KEY_USE).0,
        });
        Ok(())
    }

    /// Deletes the key of a task, unless a later task does, or an operator has configured that key again.
    pub async fn delete_retired(&mut self, task: RetiredKey) -> Result<(), EngineError> {
        if self.retired.as_ref().is_some_and(|stored| stored.access_key == task.access_key && stored.until_ms > task.until_ms) {
            return Ok(());
        }
        let retired = self.retired.take_if(|stored| stored.access_key == task.access_key).unwrap_or(task);
        if retired.access_key == *self.access_key {
            return Ok(());
        }
        let (has_secret, mut client) = (!retired.secret_key.is_empty(), self.client());
        // A key that an operator has written since may be that of another user.
        let deletes_itself = self.access_key.is_empty() || !["", self.access_key].contains(&retired.successor.as_str());
        if deletes_itself {
            (client.access_key, client.secret_key) = (&retired.access_key, &retired.secret_key);
        }
        if client.secret_key.is_empty() {
            return Ok(());
        }
        let result = self.delete(client, &retired.access_key).await;
        let is_unknown_key = matches!(&result, Err(AwsError::Refused { code, .. }) if code == "InvalidClientTokenId");
        let result = match result {
            _ if is_unknown_key && deletes_itself => Ok(()),
            // A concurrent attempt may have deleted the new key as a leftover.
            _ if is_unknown_key && has_secret => self.restore(retired).await,
            result => result,
        };
        result.map_err(|error| EngineError::from(error).into_retryable())
    }

    async fn restore(&mut self, retired: RetiredKey) -> Result<(), AwsError> {
        (*self.access_key, *self.secret_key) = (retired.access_key, retired.secret_key);
        self.others().await?;
        tracing::warn!(rejected = retired.successor, "AWS rejects the rotated access key, returning to the previous one");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_old_key_signs_until_aws_has_distributed_its_successor() {
        let retired = RetiredKey { access_key: "old".into(), successor: "new".into(), signs_until_ms: 10, ..RetiredKey::default() };
        for (configured, now, expected) in [("new", 9, "old"), ("new", 10, "new"), ("written", 9, "written")] {
            assert_eq!(signing_key(configured, "secret", Some(&retired), Timestamp(now)).access_key, expected);
        }
    }
}
