//! Tests with real databases, directories and other programs, by requirement: `make test SUITE=services`.

mod auto_snapshots;
mod certbot {
    mod acme;
}
mod database;
mod go {
    mod python {
        mod certificates;
    }
}
mod gpg {
    mod pgp;
}
mod haproxy {
    mod netns {
        mod shipped;
    }
    mod prometheus {
        mod wget {
            mod printed;
        }
    }
}
mod kubernetes {
    mod secrets_sync;
}
mod moto {
    mod agent_clouds {
        mod aws;
    }
    mod aws_identity;
    mod aws_kms;
    mod aws_login;
    mod crossings;
    mod managed_keys;
    mod mount_identity;
    mod secrets_sync;
}
mod mount {
    mod advice;
    mod failing_primary;
    mod heavy {
        mod full_disk;
    }
}
mod nodejs {
    mod oidc;
}
mod openssl {
    mod install;
    mod portable {
        mod certificates;
    }
    mod tutorials;
}
mod portable {
    mod engines;
}
mod postgres {
    mod advice;
    mod alone {
        mod portable {
            mod clients;
        }
    }
    mod control_groups;
    mod dr_leases;
    mod jobs;
    mod lease_owners;
    mod namespaces {
        mod deletion;
    }
    mod plugins {
        mod database;
    }
    mod portable {
        mod leases;
    }
    mod root_rotation;
}
mod prometheus {
    mod consumers;
}
mod slapd {
    mod root_rotation;
}
mod softhsm {
    mod hsm;
    mod managed_keys;
}
mod ssh;
mod tar {
    mod migrate {
        mod accounting;
    }
}
