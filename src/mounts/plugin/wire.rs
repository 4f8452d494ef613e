//! The generated messages and services of `proto/plugin_*.proto`. Their `Debug` shows secrets.

#![allow(missing_docs, clippy::all, clippy::unwrap_used, reason = "generated; the documentation is in proto/")]

pub mod process {
    include!("../../../proto/generated/plugin.rs");
}

pub mod multiplexing {
    include!("../../../proto/generated/pluginutil.multiplexing.rs");
}

pub mod version {
    include!("../../../proto/generated/logical.rs");
}

pub mod pb {
    include!("../../../proto/generated/pb.rs");
}

pub mod database {
    include!("../../../proto/generated/dbplugin.v5.rs");
}
