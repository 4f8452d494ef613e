//! Runs the processes of all hosts on one thread, each in its own runtime with simulated time. A process can be started, crashed or
//! suspended. A suspended process doesn't notice that time has passed.
//!
//! Tokio's clock is paused in each runtime, and advances in steps. Not here: the node itself (`host`), and when hosts start and stop
//! (`run`).

use std::cell::Cell;
use std::pin::Pin;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinHandle, LocalSet};
use tokio::time::Instant;

use crate::net::HostId;
use crate::rng::Rng;
use crate::trace;

/// Resolution of tokio's timers.
const TICK: Duration = Duration::from_millis(1);

/// Main task of a host's process. Returns an error if the process failed unexpectedly.
pub type Running = Pin<Box<dyn Future<Output = Result<(), String>>>>;

thread_local! {
    /// Start of the current step, and the time of the running runtime's clock at that point.
    static NOW: Cell<(Duration, Option<Instant>)> = const { Cell::new((Duration::ZERO, None)) };
}

/// Returns the time since the simulation began.
pub fn now() -> Duration {
    let (began, clock) = NOW.get();
    began + clock.map_or(Duration::ZERO, |clock| clock.elapsed())
}

/// All hosts.
pub struct Hosts {
    hosts: Vec<Host>,
    order: Rng,
    /// Time of one step.
    step: Duration,
    elapsed: Duration,
}

struct Host {
    id: HostId,
    software: Box<dyn Fn() -> Running>,
    process: Option<Process>,
}

struct Process {
    runtime: Runtime,
    /// Runs the main task, which need not be `Send`.
    main_set: LocalSet,
    main: Option<JoinHandle<Result<(), String>>>,
    /// Time that has passed while the process was suspended.
    suspended_for: Duration,
}

impl Hosts {
    /// Creates an empty list. `order` determines the order of the hosts in each step.
    pub fn new(order: Rng, step: Duration) -> Self {
        NOW.set((Duration::ZERO, None));
        Self { hosts: Vec::new(), order, step, elapsed: Duration::ZERO }
    }

    /// Adds a host that is not running.
    pub fn add(&mut self, id: HostId, software: impl Fn() -> Running + 'static) {
        self.hosts.push(Host { id, software: Box::new(software), process: None });
    }

    /// Returns the time since the simulation began.
    pub fn elapsed(&self) -> Duration {
        self.elapsed
    }

    fn host(&mut self, id: HostId) -> &mut Host {
        self.hosts.iter_mut().find(|host| host.id == id).expect("every host was added")
    }

    /// Reports whether the host has a running process.
    pub fn runs(&mut self, id: HostId) -> bool {
        self.host(id).process.is_some()
    }

    /// Starts a new process on the host.
    pub fn start(&mut self, id: HostId) {
        let host = self.host(id);
        trace::as_host(id, || host.process = Some(Process::start(&host.software)));
    }

    /// Crashes the host's process: all its tasks are dropped.
    pub fn end(&mut self, id: HostId) {
        let host = self.host(id);
        trace::as_host(id, || host.process = None);
    }

    /// Advances time by one step, except for suspended hosts. Returns unexpected failures of processes.
    pub fn step(&mut self, stops_clocks: bool, is_held: impl Fn(HostId) -> bool) -> Vec<String> {
        let mut order: Vec<usize> = (0..self.hosts.len()).collect();
        self.order.shuffle(&mut order);
        let mut failures = Vec::new();
        for at in order {
            let Host { id, process: Some(process), .. } = &mut self.hosts[at] else { continue };
            if is_held(*id) {
                process.suspended_for += if stops_clocks { Duration::ZERO } else { self.step };
                continue;
            }
            let done = trace::as_host(*id, || process.step(self.elapsed, self.step));
            failures.extend(done.err().map(|reason| format!("{}: {reason}", trace::name(*id))));
        }
        self.elapsed += self.step;
        NOW.set((self.elapsed, None));
        failures
    }
}

impl Process {
    fn start(software: &dyn Fn() -> Running) -> Self {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime without I/O needs no system resources");
        // The clock ran until it was paused. Round it up to a full millisecond, the resolution of timers.
        runtime.block_on(async { tokio::time::sleep(TICK).await });
        let main_set = LocalSet::new();
        let main = main_set.spawn_local(software());
        Self { runtime, main_set, main: Some(main), suspended_for: Duration::ZERO }
    }

    fn step(&mut self, elapsed: Duration, step: Duration) -> Result<(), String> {
        let suspended_for = std::mem::take(&mut self.suspended_for);
        let clock = {
            let _inside = self.runtime.enter();
            Instant::now() + suspended_for
        };
        NOW.set((elapsed, Some(clock)));
        let passes = async {
            if !suspended_for.is_zero() {
                tokio::time::advance(suspended_for).await;
            }
            tokio::time::sleep(step).await;
        };
        self.runtime.block_on(self.main_set.run_until(passes));
        NOW.set((elapsed, None));
        match self.main.take_if(|main| main.is_finished()) {
            // A panic is logged where it occurs.
            Some(main) => self.runtime.block_on(main).unwrap_or(Ok(())),
            None => Ok(()),
        }
    }
}
