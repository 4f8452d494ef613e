//! Removes users. `LOGIN` and open sessions go first, in transactions of their own: a later step that fails cannot bring them back.

use std::time::Duration;

use postgres_protocol::escape::{escape_identifier, escape_literal};
use tokio::time::{Instant, sleep};

use super::super::plugin::DatabaseError;
use super::super::pool::Session as _;
use super::Postgres;
use super::session::Session;

/// How long the server may take to close a user's sessions.
const SESSIONS_CLOSE_MAX: Duration = Duration::from_secs(10);
/// Delay between two looks at the sessions that are left.
const SESSIONS_POLL: Duration = Duration::from_millis(20);

/// Rows of `pg_shdepend` that concern the role `r`: what it owns, and what it has rights on.
const DEPENDENCIES: &str = "pg_catalog.pg_roles r JOIN pg_catalog.pg_shdepend s \
     ON s.refclassid = 'pg_catalog.pg_authid'::pg_catalog.regclass AND s.refobjid = r.oid";

impl Postgres {
    /// Removes a user's `LOGIN` and closes its sessions. Returns whether the user exists.
    pub(super) async fn lock_out(&self, username: &str) -> Result<bool, DatabaseError> {
        let (role, name) = (escape_identifier(username), escape_literal(username));
        let is_member = format!("SELECT pg_catalog.pg_has_role(r.oid, 'USAGE') FROM pg_catalog.pg_roles r WHERE r.rolname = {name}");
        let transaction = self.0.begin().await?;
        let result = transaction.rows(&is_member).await?;
        if result.is_empty() {
            return transaction.commit().await.map(|()| false);
        }
        transaction.run(&format!("ALTER ROLE {role} NOLOGIN")).await?;
        transaction.commit().await?;

        // Only a member of the role may close its sessions and revoke its rights, unless it is a superuser.
        if result == [["f"]] {
            let transaction = self.0.begin().await?;
            transaction.run(&format!("GRANT {role} TO CURRENT_USER")).await?;
            transaction.commit().await?;
        }

        let close = format!("SELECT pg_catalog.pg_terminate_backend(pid) FROM pg_catalog.pg_stat_activity WHERE usename = {name}");
        let started = Instant::now();
        loop {
            // One transaction sees the same sessions each time.
            let transaction = self.0.begin().await?;
            let open = transaction.rows(&close).await?.len();
            transaction.commit().await?;
            if open == 0 {
                return Ok(true);
            }
            if started.elapsed() > SESSIONS_CLOSE_MAX {
                return Err(DatabaseError::Refused(format!(
                    "user {username:?} can no longer log in, but {open} of its sessions stay open"
                )));
            }
            sleep(SESSIONS_POLL).await;
        }
    }

    /// Removes a user that is locked out, with its rights in all databases. A user that owns objects is kept, without `LOGIN`.
    pub(super) async fn drop_user(&self, username: &str) -> Result<(), DatabaseError> {
        let transaction = self.0.begin().await?;
        // Rights on shared objects, such as databases, belong to no database: each can revoke them.
        let query = format!(
            "SELECT DISTINCT coalesce(d.datname, current_database()), coalesce(d.datname, current_database()) = current_database() \
             FROM {DEPENDENCIES} LEFT JOIN pg_catalog.pg_database d ON d.oid = s.dbid WHERE r.rolname = {}",
            escape_literal(username)
        );
        let databases = transaction.rows(&query).await?;
        transaction.commit().await?;

        let mut with_objects = Vec::new();
        for database in databases {
            let [name, is_current] = database.as_slice() else { continue };
            let is_revoked = if is_current == "t" {
                let transaction = self.0.begin().await?;
                let is_revoked = revoke_rights(&transaction, username).await?;
                transaction.commit().await?;
                is_revoked
            } else {
                self.revoke_rights_in(name, username).await.map_err(|error| {
                    let text = "can no longer log in, but was kept: its rights in database";
                    DatabaseError::Refused(format!("user {username:?} {text} {name:?} cannot be revoked: {error}"))
                })?
            };
            if !is_revoked {
                with_objects.push(format!("{name:?}"));
            }
        }
        if !with_objects.is_empty() {
            let text = "can no longer log in, but was kept: it owns tables or other objects in database";
            let advice = "give them to another user (REASSIGN OWNED BY), or set revocation_statements";
            return Err(DatabaseError::Refused(format!("user {username:?} {text} {}; {advice}", with_objects.join(", "))));
        }
        let transaction = self.0.begin().await?;
        let dropped = transaction.run(&format!("DROP ROLE IF EXISTS {}", escape_identifier(username))).await;
        dropped.map_err(|error| match error {
            // Only the owner of an object, or a superuser, can revoke what the owner has granted.
            DatabaseError::Refused(text) => DatabaseError::Refused(format!("user {username:?} can no longer log in, but was kept: {text}")),
            other => other,
        })?;
        transaction.commit().await
    }

    /// [`revoke_rights`] in another database of the same server.
    async fn revoke_rights_in(&self, database: &str, username: &str) -> Result<bool, DatabaseError> {
        let mut session = self.0.open_unpooled(&self.0.settings.in_database(database)).await?;
        session.begin().await?;
        let is_revoked = revoke_rights(&session, username).await?;
        session.commit().await?;
        Ok(is_revoked)
    }
}

/// Revokes all rights of a user in the session's database, unless the user owns objects there: they would be dropped. Returns whether it did.
async fn revoke_rights(session: &Session, username: &str) -> Result<bool, DatabaseError> {
    let query = format!(
        "SELECT 1 FROM {DEPENDENCIES} WHERE r.rolname = {} AND s.deptype = 'o' \
         AND s.dbid IN (0, (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database())) LIMIT 1",
        escape_literal(username)
    );
    if !session.rows(&query).await?.is_empty() {
        return Ok(false);
    }
    session.run(&format!("DROP OWNED BY {}", escape_identifier(username))).await?;
    Ok(true)
}
