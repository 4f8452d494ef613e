//! `coffer witness`: configuration, data folder and port of a witness. Not here: voting (`failover`).

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use tokio::net::TcpListener;

use super::args::Args;
use super::data_folder::DataFolder;
use super::signals::Signals;
use super::{console, systemd};
use coffer_cluster::{GrpcDialer, SiteTransport, start_witness};
use coffer_config_file::{Log, Shape, StanzaReader, Warnings, load};
use coffer_crypto::entropy::OsEntropy;
use coffer_failover::{Witness, WitnessRecord};
use coffer_files::Access;
use coffer_telemetry::Logs;
use coffer_types::{Clock, SystemClock, host_and_port};

const RECORD_FILE: &str = "witness.json";
const TOKEN_FILE: &str = "join-token";
const TICK: Duration = Duration::from_millis(200);

struct WitnessConfig {
    path: PathBuf,
    address: String,
    cluster_addr: Option<String>,
    log: Log,
}

impl WitnessConfig {
    fn load(files: &[PathBuf]) -> anyhow::Result<Self> {
        let (mut path, mut address, mut cluster_addr, mut log, mut errors) = (None, None, None, Log::default(), Warnings::default());
        for file in files {
            for (file, stanza) in load(file, &Shape { labeled: &[], unlabeled: &[] })? {
                let mut fields = StanzaReader::of(&file, &stanza);
                path = fields.text("path")?.or(path);
                address = fields.address("address")?.or(address);
                cluster_addr = fields.address("cluster_addr")?.or(cluster_addr);
                log.merge(&mut fields)?;
                log.merge_rotation(&mut fields)?;
                fields.finish(&mut errors);
                stanza.blocks.iter().for_each(|block| errors.ignore(&file, &block.name, block.line));
            }
        }
        ensure!(errors.is_empty(), "{}", errors.join("\n"));
        let path = path.context("the configuration needs path, the data folder of the witness")?.into();
        let has_port = |addr: &String| host_and_port(addr).rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        ensure!(cluster_addr.iter().all(has_port), "cluster_addr must be HOST:PORT");
        Ok(Self { path, address: address.unwrap_or_else(|| "127.0.0.1:8201".to_owned()), cluster_addr, log })
    }
}

/// Runs a witness until a signal stops it.
pub fn main(args: &[String]) -> ExitCode {
    let result = match Args::parse(args.iter().cloned()) {
        Ok(args) if args.help => {
            console::print_line(&coffer_cli::help_of("witness"));
            Ok(())
        }
        Ok(args) if !args.config.is_empty() && args == Args { config: args.config.clone(), ..Args::default() } => start(&args.config),
        _ => Err(anyhow::anyhow!("witness needs -config, and takes no other flag\n\n{}", coffer_cli::help_of("witness"))),
    };
    result.inspect_err(|error| console::print_error(&format!("{error:#}"))).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn start(files: &[PathBuf]) -> anyhow::Result<()> {
    let config = WitnessConfig::load(files)?;
    let _logs = Logs::start(&config.log.options())?;
    coffer_raft::install_panic_abort();
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().context("start the runtime")?.block_on(run(config))
}

async fn run(config: WitnessConfig) -> anyhow::Result<()> {
    let (mut signals, folder) = (Signals::listen()?, DataFolder::take(&config.path)?);
    let listener = TcpListener::bind(&config.address).await.with_context(|| format!("cannot listen on {}", config.address))?;
    let addr = match (config.cluster_addr, listener.local_addr()?) {
        (Some(addr), _) => addr,
        (None, bound) if bound.ip().is_unspecified() => bail!("set cluster_addr to the HOST:PORT at which the sites reach this witness"),
        (None, bound) => bound.to_string(),
    };
    let (file, token_file) = (folder.path().join(RECORD_FILE), folder.path().join(TOKEN_FILE));
    let record =
        open(&file).with_context(|| format!("cannot open {}. If it is damaged, clear the folder and pair again", file.display()))?;
    coffer_files::replace(&token_file, record.join_token(&addr)?.as_bytes(), Access::PRIVATE).context("cannot write the join token")?;
    let identity = record.server.clone();
    let transport = Arc::new(SiteTransport::new(Arc::new(GrpcDialer::default())));
    let witness = Arc::new(Witness::new(record, Box::new(move |record| save(&file, record)), transport));
    let port = start_witness(listener, identity, Arc::new(SystemClock), witness.clone())?;
    witness.maintain().await.map_err(anyhow::Error::msg)?;
    console::print_line(&format!("Witness started at {addr}."));
    if witness.group().is_none() {
        console::print_line(&format!("Pair it: coffer write sys/replication/config auto_failover=true witness=@{}", token_file.display()));
    }
    systemd::notify(std::env::var("NOTIFY_SOCKET").ok().as_deref(), systemd::State::Ready);
    while tokio::time::timeout(TICK, signals.wait_for_shutdown()).await.is_err() {
        witness.maintain().await.map_err(anyhow::Error::msg)?;
    }
    port.shutdown().await;
    Ok(())
}

fn open(file: &Path) -> anyhow::Result<WitnessRecord> {
    let record = match std::fs::read(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => WitnessRecord::generate(&OsEntropy, SystemClock.now())?,
        stored => serde_json::from_slice(&stored?)?,
    };
    save(file, &record)?;
    Ok(record)
}

fn save(file: &Path, record: &WitnessRecord) -> std::io::Result<()> {
    coffer_files::replace(file, &serde_json::to_vec(record)?, Access::PRIVATE)
}
