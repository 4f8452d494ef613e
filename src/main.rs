//! Entry point: dispatches `server` and `witness` to `server`, `agent` and `proxy` to `agent`, all other commands to `cli`.

use std::io::Write;
use std::process::ExitCode;

/// mimalloc needs half the time of glibc's allocator for small blocks on many threads, also in RocksDB.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Disables huge pages, unless `MIMALLOC_ALLOW_THP` is set: the kernel clears a huge page at once, which blocks the thread for
/// milliseconds.
#[cfg(target_os = "linux")]
fn use_small_pages() {
    if std::env::var_os("MIMALLOC_ALLOW_THP").is_none() {
        // Failure is harmless: the kernel has no huge pages, or the process is occasionally slower.
        let _ = nix::sys::prctl::set_thp_disable(true);
    }
}

fn main() -> ExitCode {
    coffer::server::keep_freed_memory();
    let commit_time = env!("COFFER_COMMIT_TIME").parse().ok().map(coffer_types::Timestamp::from_secs);
    coffer_types::set_build(env!("COFFER_RELEASE"), commit_time);
    let mut args = Vec::new();
    for (at, arg) in std::env::args_os().enumerate() {
        let Ok(arg) = arg.into_string() else {
            // Reject the argument: a lossy conversion would store a different value.
            let _ = writeln!(std::io::stderr(), "argument {at} is not UTF-8: use a terminal and a locale with this encoding");
            return ExitCode::FAILURE;
        };
        args.push(arg);
    }
    match args.get(1).map(String::as_str) {
        Some("server") => {
            #[cfg(target_os = "linux")]
            use_small_pages();
            coffer::server::main(args.into_iter().skip(2))
        }
        Some(coffer_plugin::launcher::COMMAND) => coffer_plugin::launcher::main(&args[2..]),
        Some("witness") => coffer::server::witness::main(&args[2..]),
        Some(role @ ("agent" | "proxy")) if args.get(2).is_none_or(|word| word != "generate-config") => {
            coffer::agent::main(role, &args[2..], coffer::server::config::ProcessIdentity.cloud_access())
        }
        _ => {
            let local = coffer::cli::LocalTools {
                recover: coffer::server::recover,
                diagnose: coffer::server::diagnose,
                verify_snapshot: coffer::server::verify_snapshot,
                translate_backup: coffer::server::translate_backup,
            };
            coffer::cli::run(args, local)
        }
    }
}
