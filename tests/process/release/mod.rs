//! Upgrades, packages, and the tests with runners of their own: `make test SUITE=release`.

mod debootstrap {
    mod packages;
}
mod deny {
    mod advisories;
}
mod hvac;
mod jepsen;
mod released {
    mod logins;
    mod plugins {
        mod catalog;
    }
    mod upgrade;
}
mod released_failover {
    mod alone {
        mod downgrade;
        mod jepsen;
        mod mixed;
        mod upgrade;
    }
}
mod terraform;
