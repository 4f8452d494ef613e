//! Upgrades, packages, and the tests with runners of their own: `make test SUITE=release`.

mod alone {
    mod quorum_sites;
    mod scale;
}
mod debootstrap {
    mod packages;
}
mod kubelet {
    mod alone;
}
mod deny {
    mod advisories;
}
mod hvac;
mod jepsen;
mod released {
    mod alone {
        mod jepsen;
        mod large_set;
        mod mixed;
        mod upgrade;
    }
    mod floor;
    mod logins;
    mod upgrade;
}
mod terraform;
