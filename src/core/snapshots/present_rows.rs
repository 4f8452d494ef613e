//! Carries the present credentials and revocations over a restore of a snapshot that has this cluster's keys.

use std::collections::HashMap;
use std::sync::Arc;

use super::Snapshots;
use super::comparison::{Comparison, Differences};
use super::overlay::OverlayPlan;
use super::report::RestoreReport;
use super::restore::RestoreOptions;
use crate::access::token::entry::read_entry;
use crate::base::WriteError;
use coffer_pool::run_blocking;
use coffer_sdk::EngineError;
use coffer_storage::restore::ChunkReader;

impl Snapshots {
    /// Uploads the overlay of `upload`, and returns its report and further warnings. No row may change until the restore is applied.
    pub(super) async fn keep_present_rows(
        &self,
        upload: &str,
        plan: &OverlayPlan,
        options: &RestoreOptions,
    ) -> Result<(RestoreReport, Vec<String>), EngineError> {
        if self.ctx.keys().map_err(WriteError::from)?.root != plan.root {
            let text = "the root key was replaced during the upload, and nothing has changed: restore the snapshot again";
            return Err(EngineError::Unavailable(text.to_owned()));
        }
        let credentials = self.newer_credentials(upload, &plan.keyring).await?;
        if !options.is_forced {
            credentials.check_none_dropped()?;
        }
        let mut warnings = Vec::from_iter(credentials.warning());
        let mut differences = self.compare(upload, plan, options).await?;
        if !options.is_exact {
            warnings.extend(self.warn_of_ended_tokens(upload, &differences.former_mounts).await?);
        }
        differences.kept.extend(credentials.rows);
        self.upload_overlay(upload, plan, &differences).await?;
        Ok((differences.report, warnings))
    }

    async fn compare(&self, upload: &str, plan: &OverlayPlan, options: &RestoreOptions) -> Result<Differences, EngineError> {
        let router = self.mounts.router()?;
        let mounts = self.disabled_mounts()?.into_iter().map(Arc::new).chain(router.all().cloned());
        let comparison = Comparison {
            present: self.ctx.store.reader(),
            keyring: self.ctx.keys().map_err(WriteError::from)?.keyring.with_former_keys_of(&plan.keyring),
            tokens: self.tokens.clone(),
            namespaces: self.ctx.namespaces()?,
            mounts: HashMap::from_iter(mounts.map(|mounted| (mounted.row.uuid.clone(), mounted))),
            caller_tokens: self.with_ancestors(options.caller_token.clone())?,
            is_exact: options.is_exact,
            now: self.ctx.now(),
        };
        let chunks = ChunkReader::new(self.ctx.store.reader(), upload);
        run_blocking(move || comparison.run(chunks)).await.map_err(|error| EngineError::Internal(error.to_string()))?
    }

    fn with_ancestors(&self, mut token_key: Option<String>) -> Result<Vec<String>, EngineError> {
        let mut txn = self.ctx.begin().map_err(WriteError::from)?;
        let mut token_keys = Vec::new();
        while let Some(key) = token_key.filter(|key| !key.is_empty() && !token_keys.contains(key)) {
            token_key = read_entry(&mut txn, &key)?.map(|entry| entry.parent);
            token_keys.push(key);
        }
        Ok(token_keys)
    }
}
