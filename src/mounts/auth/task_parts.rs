//! Parts of task pages that auth methods share.

use coffer_sdk::Operation::Update;
use coffer_sdk::task_page::TaskInputKind::List;
use coffer_sdk::task_page::{Column, TaskCall, TaskInput};

/// Policies of the issued tokens.
pub const POLICIES: TaskInput =
    TaskInput::new("token_policies", "Policies", List).help("Names of policies, one per line. They decide what a login may do.");
/// Columns of a list of users or roles.
pub const POLICY_COLUMNS: &[Column] = &[("token_policies", "Policies")];
/// Fields to show after a test login.
pub const LOGIN_RESULTS: &[Column] = &[("display_name", "Name"), ("policies", "Policies"), ("metadata", "Metadata")];
/// Revokes the token of a test login.
pub const END_TEST: TaskCall = TaskCall { body: &[("accessor", "{accessor}")], ..TaskCall::new(Update, "/auth/token/revoke-accessor") };
