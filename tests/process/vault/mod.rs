//! Tests beside real Vault and OpenBao: `make test SUITE=vault`.

mod agents;
mod consumers;
mod fresh_servers;
mod moto {
    mod mount_identity;
}
mod move_out;
mod openbao {
    mod migrate {
        mod namespace_identity;
        mod second_run;
    }
}
mod plugins;
mod postgres {
    mod haproxy {
        mod alone {
            mod portable {
                mod clients;
            }
        }
    }
    mod migrate {
        mod openbao;
    }
}
mod secrets_sync;
mod surface;
mod walks;
