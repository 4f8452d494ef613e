//! Runs the selected metrics in sequence, prints the table and saves the results.

use std::fs;
use std::path::Path;

use anyhow::Context;

use crate::args::Args;
use crate::machine::{self, Machine};
use crate::metric::Metric;
use crate::result::{MetricResult, Scoreboard};
use crate::stage::BenchContext;
use crate::{metrics, page, rounds, table};

/// Results of a build with debug assertions are not meaningful.
const PROFILE: &str = if cfg!(debug_assertions) { "debug" } else { "release" };

/// # Errors
/// If an argument is invalid, or results cannot be written.
pub fn run(args: &Args) -> anyhow::Result<()> {
    let all = metrics::all();
    if args.list {
        for metric in &all {
            println!("{:>3}  {:<16} {}", metric.number(), metric.name(), metric.title());
        }
        return Ok(());
    }
    let chosen = choose(&all, &args.only)?;
    let began = jiff::Timestamp::now();
    let parent = args.scratch.as_deref().unwrap_or(Path::new(env!("CARGO_TARGET_TMPDIR")));
    fs::create_dir_all(parent)?;
    let scratch = tempfile::Builder::new().prefix("scoreboard-").tempdir_in(parent)?;
    end_with_signals(scratch.path());
    let stage = BenchContext::new(args, scratch.path());
    let mut board = Scoreboard {
        format: 1,
        began: began.strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
        commit: machine::commit(),
        profile: PROFILE,
        profile_overrides: profile_overrides(),
        machine: Machine::here(scratch.path()),
        settings: stage.settings.clone(),
        systems: stage.versions(),
        metrics: Vec::new(),
    };
    if args.publish {
        check_publishable(&board)?;
        fs::remove_dir_all(&args.out).with_context(|| args.out.display().to_string())?;
    }
    warn(&stage);
    print!("{}", table::heading(&board));
    let name = format!("{}-{}", began.strftime("%Y-%m-%dT%H%M"), board.commit);
    for metric in chosen {
        stage.bar.set_prefix(metric.name());
        let measured = rounds::catch_panic(|| metric.run(&stage))
            .unwrap_or_else(|error| MetricResult { missing: Some(format!("failed: {error:#}")), ..MetricResult::default() });
        // Clusters end with their metric. Remaining files are removed with the scratch folder.
        let _ = stage.folders.sweep(0);
        board.metrics.push(MetricResult { number: metric.number(), name: metric.name().into(), title: metric.title().into(), ..measured });
        // Save after each metric, so that an interrupted run keeps its results.
        save(&board, &args.out, &name)?;
        stage.bar.suspend(|| print!("{}", board.metrics.last().map(table::section).unwrap_or_default()));
    }
    stage.bar.finish_and_clear();
    warn(&stage);
    println!("\nraw numbers: {0}.json\npage: {0}.html", args.out.join(name).display());
    Ok(())
}

/// Published results are those of one commit's release build, beside all peers.
fn check_publishable(board: &Scoreboard) -> anyhow::Result<()> {
    anyhow::ensure!(board.commit.bytes().all(|byte| byte.is_ascii_hexdigit()), "--publish needs a commit without changes");
    anyhow::ensure!(board.profile == "release" && board.profile_overrides.is_empty(), "--publish needs the release profile");
    let commit = &board.commit[..7];
    anyhow::ensure!(board.systems["coffer"].contains(commit), "--publish needs a build of {commit}, not {}", board.systems["coffer"]);
    for (system, version) in &board.systems {
        anyhow::ensure!(!version.starts_with("missing"), "--publish needs all peers, and {system} is {version}");
    }
    Ok(())
}

fn profile_overrides() -> Vec<String> {
    let variables = std::env::vars_os().map(|(name, value)| format!("{}={}", name.display(), value.display()));
    variables.filter(|variable| variable.starts_with("CARGO_PROFILE_RELEASE_")).collect()
}

fn choose<'m>(all: &'m [Box<dyn Metric>], only: &[String]) -> anyhow::Result<Vec<&'m dyn Metric>> {
    let is_named = |metric: &dyn Metric, name: &String| metric.name() == name || metric.number().to_string() == *name;
    for name in only {
        let is_known = all.iter().any(|metric| is_named(metric.as_ref(), name));
        anyhow::ensure!(is_known, "unknown metric {name:?}; --list prints all metrics");
    }
    let is_chosen = |metric: &&dyn Metric| only.is_empty() || only.iter().any(|name| is_named(*metric, name));
    Ok(all.iter().map(AsRef::as_ref).filter(is_chosen).collect())
}

fn warn(stage: &BenchContext) {
    if PROFILE == "debug" {
        eprintln!("WARNING: built with debug assertions; the results are not meaningful. `make bench` builds for release.");
    }
    if stage.device.is_none() {
        eprintln!(
            "WARNING: {} is not on a block device, so syncs may be free; choose another folder with --scratch.",
            stage.scratch.display()
        );
    }
}

fn save(board: &Scoreboard, folder: &Path, name: &str) -> anyhow::Result<()> {
    // Cargo runs benchmarks in the folder of the package.
    fs::create_dir_all(folder)?;
    let path = folder.join(format!("{name}.json"));
    fs::write(&path, serde_json::to_string(board)?).with_context(|| path.display().to_string())?;
    let page = folder.join(format!("{name}.html"));
    fs::write(&page, page::render(board)).with_context(|| page.display().to_string())?;
    for (name, plot) in board.metrics.iter().flat_map(|metric| &metric.figures) {
        let figure = folder.join(format!("{name}.svg"));
        fs::write(&figure, page::standalone_svg(plot)).with_context(|| figure.display().to_string())?;
    }
    Ok(())
}

/// Stops the servers and removes their data on Ctrl-C and SIGTERM.
fn end_with_signals(scratch: &Path) {
    let scratch = scratch.to_owned();
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let Ok(runtime) = runtime else { return };
        runtime.block_on(async {
            let Ok(mut term) = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate()) else { return };
            tokio::select! {
                _ = tokio::signal::ctrl_c() => {}
                _ = term.recv() => {}
            }
            coffer_testkit::cluster::Process::kill_all();
            let _ = fs::remove_dir_all(&scratch);
            std::process::exit(130);
        });
    });
}
