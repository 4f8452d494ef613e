//! `jepsen network`: distant hosts without any program, for tests and people that bring their own.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use crate::core::Rng;
use crate::world::link::Link;
use crate::world::netns::Namespace;
use crate::world::rule::Rule;
use crate::world::switch::Switch;

/// Connects empty network namespaces until standard input ends. Enter one with `nsenter --net=FOLDER/ADDRESS`.
#[derive(Debug, Args)]
#[command(after_help = "Example: jepsen network --round-trip 150 --out hosts 10.0.1.1 10.0.1.2 10.0.2.1")]
pub struct Network {
    /// Addresses in one block of /15. Hosts that differ only in the last number are at the same site.
    #[arg(required = true, num_args = 1..=64)]
    hosts: Vec<Ipv4Addr>,
    /// Milliseconds between two sites.
    #[arg(long, default_value_t = 150)]
    round_trip: u64,
    /// New folder, which gets a link to each namespace once all are connected.
    #[arg(long)]
    out: PathBuf,
}

impl Network {
    /// Blocks until standard input ends.
    pub fn run(self) -> ExitCode {
        self.serve().map_or_else(
            |why| {
                eprintln!("{why}");
                ExitCode::from(super::BAD_INPUT)
            },
            |()| ExitCode::SUCCESS,
        )
    }

    fn serve(&self) -> Result<(), String> {
        let namespaces = self.hosts.iter().map(|_| Namespace::new()).collect::<Result<Vec<_>, _>>()?;
        let links = namespaces.iter().zip(&self.hosts).map(|(namespace, host)| Link::new(namespace, *host));
        let switch = Switch::start(links.collect::<Result<_, _>>()?, &Rng::new(0));
        let (hosts, site) = (0..self.hosts.len(), |at: usize| self.hosts[at].to_bits() >> 8);
        let distant = hosts.clone().flat_map(|from| hosts.clone().map(move |to| (from, to))).filter(|(from, to)| site(*from) != site(*to));
        switch.set(distant.map(|pair| (pair, Rule::distance(Duration::from_millis(self.round_trip)))));

        let failed = |error: std::io::Error| format!("{}: {error}", self.out.display());
        std::fs::create_dir(&self.out).map_err(failed)?;
        for (namespace, host) in namespaces.iter().zip(&self.hosts) {
            std::os::unix::fs::symlink(namespace.path(), self.out.join(host.to_string())).map_err(failed)?;
        }
        std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).map(drop).map_err(|error| format!("read standard input: {error}"))
    }
}
