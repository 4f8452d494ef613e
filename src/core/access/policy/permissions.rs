//! Further permissions of a caller, evaluated when a handler queries them.

use super::PolicyStore;
use coffer_sdk::{Call, Caller, FieldData, Operation, Permissions};

/// The permissions of the caller of one request.
#[derive(Debug)]
pub struct CallerPermissions<'a> {
    policies: &'a PolicyStore,
    caller: &'a Caller,
    /// A policy judges all fields, also those that the handler doesn't receive.
    sent: &'a FieldData,
}

impl<'a> CallerPermissions<'a> {
    /// `sent` has the fields of the request.
    pub fn new(policies: &'a PolicyStore, caller: &'a Caller, sent: &'a FieldData) -> Self {
        Self { policies, caller, sent }
    }
}

impl Permissions for CallerPermissions<'_> {
    fn allow(&self, operation: Operation, path: &str) -> bool {
        self.policies.acl_for_caller(self.caller).is_ok_and(|acl| acl.decide(operation, path, &FieldData::default(), None).is_allowed)
    }

    /// The handler runs, so the factors of a control group are met.
    fn has_sudo(&self, call: &Call<'_>) -> bool {
        let Ok(acl) = self.policies.acl_for_caller(self.caller) else { return false };
        let request = call.request;
        let (decision, _) = acl.decide_with_factors(call.operation, request.path.as_str(), self.sent, call.route.fields, request.wrap_ttl);
        decision.is_sudo
    }
}
