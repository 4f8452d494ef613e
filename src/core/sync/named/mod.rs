//! Destinations without paths, where a template gives each copy a name: `aws-sm` and `kubernetes`.
//!
//! A name is stored before its copy is written, and until that copy is deleted. So no crash leaves a copy behind.

mod aws;
mod aws_settings;
mod kubernetes;
mod kubernetes_settings;
mod names;
mod naming;
mod transfer;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use serde_json::Value;

pub use aws::AwsStore;
pub use aws_settings::{AWS_FIELDS, AwsSettings};
pub use kubernetes::KubernetesStore;
pub use kubernetes_settings::{KUBERNETES_FIELDS, KubernetesSettings};
pub use naming::NamingRule;

use super::error::{Failure, TransferError, failure_of};
use super::marker::Hop;
use super::transfer::Cause;
use coffer_types::{Secret, Timestamp};

/// The value of a copy.
#[derive(Clone, Copy)]
pub struct Content<'c> {
    /// The secret as JSON, or the text of one field.
    pub text: &'c [u8],
    /// All fields of the secret.
    pub fields: &'c BTreeMap<String, Secret<String>>,
}

/// A change of one copy, with the body of its request.
pub enum Edit {
    Put(Value),
    Delete(Value),
}

/// The API of a destination.
#[async_trait]
pub(super) trait Store: Send + Sync + 'static {
    /// Checks the address and the credentials, without a change.
    async fn probe(&self) -> Result<(), TransferError>;

    /// Returns the object with `name`. `None` if there is none, or if the store can't be read.
    async fn read(&self, name: &str) -> Result<Option<Value>, TransferError>;

    /// Returns the change that gives the `found` object its content, or deletes it without one.
    fn plan(
        &self,
        name: &str,
        found: Option<Value>,
        content: Option<Content<'_>>,
        hop: &Hop<'_>,
        cause: Cause,
    ) -> Result<Option<Edit>, TransferError>;

    async fn apply(&self, name: &str, edit: Edit) -> Result<(), TransferError>;

    /// Returns the end of a configured credential.
    fn expires(&self) -> Option<Timestamp> {
        None
    }
}

/// A store, which is probed again after each failure.
pub struct NamedSession {
    store: Box<dyn Store>,
    is_open: AtomicBool,
}

impl NamedSession {
    pub(super) fn new(store: impl Store) -> Arc<Self> {
        Arc::new(Self { store: Box::new(store), is_open: AtomicBool::new(false) })
    }

    pub fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }

    pub async fn open(&self) -> Result<(), Failure> {
        self.store.probe().await.map_err(|error| failure_of("log in", error))?;
        self.is_open.store(true, Ordering::Relaxed);
        Ok(())
    }

    pub fn expires(&self) -> Option<Timestamp> {
        self.store.expires()
    }
}
