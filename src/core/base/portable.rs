//! Portable rows: tokens, leases and certificates that every site of a set reads and writes.

use super::keys;
pub use super::portable_id::{NO_MOUNT, home_mount, is_portable, new_id, scope_of};
use coffer_barrier::{PORTABLE_ROWS, Txn};
use coffer_types::{RowKey, Scope};

/// The scopes that have tokens and leases.
pub const SCOPES: [Scope; 2] = [Scope::Local, Scope::Shared];

/// Folders below `sys/` whose rows end in the id of a token, an accessor or a lease.
pub const FOLDERS: [&str; 5] = ["token/id/", "token/parent/", "token/accessor/", "lease/", "intent/"];

/// Returns the id of the portable token, accessor or lease that the shared row at `path` belongs to.
pub fn id_of_row(path: &str) -> Option<&str> {
    let id = match keys::split_namespace(path) {
        Some((_, rest)) if FOLDERS.iter().any(|folder| rest.starts_with(folder)) => rest.rsplit('/').next(),
        Some(_) => None,
        None => path.strip_prefix(keys::CUBBYHOLE_ID)?.split('/').nth(1),
    };
    id.filter(|id| is_portable(id))
}

/// Returns the home mount of the shared row at `path`; `None` unless the row is portable.
pub fn home_mount_of_row(path: &str) -> Option<&str> {
    match path.strip_prefix(PORTABLE_ROWS) {
        Some(rest) => rest.split('/').next(),
        None => home_mount(id_of_row(path)?),
    }
}

/// Reports whether every site may write the row.
pub fn is_portable_row(key: &RowKey) -> bool {
    key.scope == Scope::Shared && home_mount_of_row(&key.path).is_some()
}

/// Reports whether `txn` writes a portable row.
pub fn writes_portable_rows(txn: &Txn) -> bool {
    txn.written_rows().any(|(key, _)| is_portable_row(key))
}

/// Reports whether `txn` writes a shared row that is not portable.
pub fn writes_primary_rows(txn: &Txn) -> bool {
    txn.written_rows().any(|(key, _)| key.scope == Scope::Shared && !is_portable_row(key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_types::NamespaceId;

    const MOUNT: &str = "0a1b2c3d-0000-4000-8000-00000000abcd";

    #[test]
    fn all_rows_of_a_portable_id_name_its_home_mount() {
        for namespace in [NamespaceId::ROOT, NamespaceId::new("Ab3xZ")] {
            let id = new_id("r4nd0m", Some(MOUNT), &namespace);
            let lease = format!("db/creds/a_b.c/{id}");
            let rows = [
                keys::token(&id),
                keys::token_accessor(&id),
                keys::token_child(&id, &id),
                keys::cubbyhole(&id, "a/b_ffffffff-0000-4000-8000-00000000abcd"),
                keys::lease(&lease),
                keys::lease_of_role("auth/a/b", &id),
                keys::token_lease("local", &lease),
                keys::irrevocable_lease(&lease),
                keys::external_task(&lease),
                keys::login_salt(&id),
                keys::expiration(7, &format!("login/{id}")),
                keys::expiration(7, &format!("lease/{lease}")),
            ];
            for row in rows {
                assert_eq!((row.scope, home_mount_of_row(&row.path)), (Scope::Shared, Some(MOUNT)), "{row:?}");
            }
        }
    }

    #[test]
    fn names_that_clients_choose_make_no_row_portable() {
        let name = format!("x_{MOUNT}");
        let rows = [
            keys::lease(&format!("db/creds/{name}/r4nd0m")),
            keys::lease(&format!("db/creds/{name}.a/r4nd0m")),
            keys::cubbyhole("local", &name),
            keys::expiration(7, &format!("lockout/{name}")),
            keys::token_role(&NamespaceId::ROOT, &name),
            RowKey::shared(format!("{MOUNT}/{name}")),
        ];
        assert_eq!(rows.iter().find(|row| is_portable_row(row)), None);
    }
}
