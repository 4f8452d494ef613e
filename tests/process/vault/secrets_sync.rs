//! Vault and OpenBao as destinations of secrets sync.

use crate::support::move_out::Api;
use crate::support::secrets_sync::check_destination;
use crate::support::vault_server::Vault;

#[test]
fn vault_keeps_the_copies_of_a_folder() {
    let folder = tempfile::tempdir().unwrap();
    check_destination(folder.path(), Vault::start(folder.path()).api());
}

mod openbao {
    use super::*;
    use crate::support::openbao::{program, start};

    #[test]
    fn openbao_keeps_the_copies_of_a_folder() {
        let folder = tempfile::tempdir().unwrap();
        let (server, _, root) = start(folder.path(), program());
        check_destination(folder.path(), Api { port: server.port, token: &root });
    }
}
