//! Generates `proto/generated` from `proto/*.proto`. Runs in the folder `proto`.

mod sum;

use std::error::Error;
use std::fs;
use std::path::Path;

const FILES: [&str; 4] = ["machine.proto", "raft.proto", "cluster.proto", "replication.proto"];
const PLUGIN_FILES: [&str; 6] = ["process", "multiplexing", "version", "backend", "host", "database"];

fn main() -> Result<(), Box<dyn Error>> {
    let generated = Path::new("generated");
    tonic_prost_build::configure().bytes(".").out_dir(generated).compile_fds(protox::compile(FILES, ["."])?)?;
    let plugins = protox::compile(PLUGIN_FILES.map(|name| format!("plugin_{name}.proto")), ["."])?;
    tonic_prost_build::configure().btree_map(".").build_transport(false).out_dir(generated).compile_fds(plugins)?;
    fs::write(generated.join("SUM"), sum::of(Path::new("."))?)?;
    Ok(())
}
