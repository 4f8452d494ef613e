//! Compiles RocksDB in a few large units, once for development builds and once for optimized ones.
//!
//! `librocksdb-sys` compiles each file separately, which takes several times as long, and again for each profile. It skips that if
//! `ROCKSDB_LIB_DIR` is set, as `.cargo/config.toml` does. This script compiles RocksDB only if the variable has the value of [`BUILT_HERE`].

use std::error::Error;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{env, fs};

const BUILT_HERE: &str = "built-by-coffer";
const LIBRARY: &str = "librocksdb.a";

/// GCC's points-to analysis takes a fifth of the time for large units. Semantic interposition would prevent the inlining of most functions.
const RELEASE_FLAGS: &[&str] = &["-O2", "-fno-tree-pta", "-fno-semantic-interposition", "-w", "-include", "cstdint"];
/// Optimizing RocksDB would be the longest step of a first build.
const DEBUG_FLAGS: &[&str] = &["-O0", "-w", "-include", "cstdint"];

/// Definitions of `librocksdb-sys` for the supported operating systems.
const DEFINES: &[(&str, &[&str])] = &[
    ("", &["NDEBUG", "HAVE_ALIGNED_NEW", "HAVE_UINT128_EXTENSION", "ROCKSDB_PLATFORM_POSIX", "ROCKSDB_LIB_IO_POSIX"]),
    // Coffer doesn't read these per-thread statistics, which count every comparison of keys.
    ("", &["NPERF_CONTEXT", "NIOSTATS_CONTEXT"]),
    (
        "linux",
        &[
            "OS_LINUX",
            "ROCKSDB_SCHED_GETCPU_PRESENT",
            "ROCKSDB_AUXV_GETAUXVAL_PRESENT",
            "ROCKSDB_FALLOCATE_PRESENT",
            "ROCKSDB_RANGESYNC_PRESENT",
        ],
    ),
    ("macos", &["OS_MACOSX"]),
];

/// Processor features: name in Rust, and flag of the compiler.
const PROCESSOR: &[(&str, &str)] = &[
    ("sse4.1", "-msse4.1"),
    ("sse4.2", "-msse4.2"),
    ("avx2", "-mavx2"),
    ("bmi1", "-mbmi"),
    ("lzcnt", "-mlzcnt"),
    ("pclmulqdq", "-mpclmul"),
];

/// Files that Coffer doesn't need. If that changes, the linker reports the missing symbols.
const UNUSED: &[&str] = &[
    "db/repair.cc",
    "utilities/backup/",
    "utilities/blob_db/",
    "utilities/cassandra/",
    "utilities/fault_injection",
    "utilities/persistent_cache/",
    "utilities/simulator_cache/",
    "utilities/transactions/",
];
const USED: &str = "utilities/transactions/snapshot_checker.cc";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    if env::var("ROCKSDB_LIB_DIR").is_ok_and(|folder| folder == BUILT_HERE) {
        let folder = rocksdb()?;
        println!("cargo::rerun-if-changed={}", folder.join(LIBRARY).display());
        println!("cargo::rustc-link-search=native={}", folder.display());
    }
    Ok(())
}

/// Returns the folder with the library, next to those of the profiles.
fn rocksdb() -> Result<PathBuf, Box<dyn Error>> {
    let source = PathBuf::from(env::var("DEP_ROCKSDB_CARGO_MANIFEST_DIR")?);
    let features = env::var("CARGO_CFG_TARGET_FEATURE").unwrap_or_default();
    let flags = if env::var("PROFILE")? == "release" { RELEASE_FLAGS } else { DEBUG_FLAGS };
    let mut fingerprint = DefaultHasher::new();
    (flags, DEFINES, PROCESSOR, UNUSED).hash(&mut fingerprint);
    (&source, &features, env::var("TARGET")?, env::var("CXX").ok(), env::var("CXXFLAGS").ok()).hash(&mut fingerprint);

    let out = PathBuf::from(env::var("OUT_DIR")?);
    // TARGET/PROFILE/build/PACKAGE/HASH/out
    let target = out.ancestors().nth(5).ok_or("OUT_DIR is not in a target folder")?;
    let folder = target.join(format!("rocksdb-{:016x}", fingerprint.finish()));
    if !folder.exists() {
        let unfinished = out.join("rocksdb");
        compile(&source, flags, &features, &unfinished)?;
        // The build of another profile may have finished first.
        if let Err(error) = fs::rename(&unfinished, &folder)
            && !folder.exists()
        {
            return Err(error.into());
        }
    }
    Ok(folder)
}

fn compile(source: &Path, flags: &[&str], features: &str, to: &Path) -> Result<(), Box<dyn Error>> {
    let (code, os) = (source.join("rocksdb"), env::var("CARGO_CFG_TARGET_OS")?);
    let mut build = cc::Build::new();
    build.cpp(true).std("c++20").debug(false).warnings(false).cargo_metadata(false).out_dir(to);
    build.include(code.join("include")).include(&code).include(source);
    flags.iter().for_each(|flag| _ = build.flag(flag));
    for define in DEFINES.iter().filter(|(system, _)| system.is_empty() || *system == os).flat_map(|(_, defines)| *defines) {
        build.define(define, None);
    }
    // On macOS, `fsync` doesn't flush the disk's cache.
    if os == "macos" {
        build.define("HAVE_FULLFSYNC", None);
    }
    let can = |feature: &str| features.split(',').any(|it| it == feature);
    for (_, flag) in PROCESSOR.iter().filter(|(feature, _)| can(feature)) {
        build.flag(flag);
    }
    if can("crc") && can("aes") {
        build.flag("-march=armv8-a+crc+aes+crypto");
    }

    let list = fs::read_to_string(source.join("rocksdb_lib_sources.txt"))?;
    let is_used = |file: &&str| *file == USED || !UNUSED.iter().any(|unused| file.starts_with(unused));
    let mut files: Vec<PathBuf> = list.split_whitespace().filter(is_used).map(|file| code.join(file)).collect();
    // The crate contains this file in a generated form.
    files.retain(|file| !file.ends_with("util/build_version.cc"));
    files.push(source.join("build_version.cc"));
    // Estimate compile time by file size plus a constant for headers.
    let sizes = files.iter().map(|file| Ok(fs::metadata(file)?.len() + 4096)).collect::<std::io::Result<Vec<u64>>>()?;

    // One unit per parallel job: each takes a minute for the headers alone, and up to three gigabytes of memory.
    let count = env::var("NUM_JOBS")?.parse::<u64>()?.clamp(2, 8);
    let mut units = vec![String::new(); count as usize];
    let (total, mut before) = (sizes.iter().sum::<u64>(), 0);
    for (file, size) in files.iter().zip(sizes) {
        units[(before * count / total) as usize] += &format!("#include \"{}\"\n", file.display());
        before += size;
    }
    fs::create_dir_all(to)?;
    for (number, text) in units.iter().enumerate() {
        let unit = to.join(format!("unit{number}.cc"));
        fs::write(&unit, text)?;
        build.file(unit);
    }
    build.try_compile("rocksdb")?;
    // Cargo takes a watched file that is newer than the start of this script for changed, and would compile all dependents again.
    fs::File::open(to.join(LIBRARY))?.set_modified(SystemTime::UNIX_EPOCH)?;
    Ok(())
}
