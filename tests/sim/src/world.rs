//! The servers of a run, their environment, and the task that checks them.

pub(crate) mod images;
mod strangers;
pub(crate) mod waiters;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use model::NodeId;
use model::backend::Backend;
use model::gossip::members::MemberState;
use rt::{Clock, Rng, Tasks};
use server::planted::Bug;
use server::sim::{SimComponents, SimHost, SimServer};
use server::{BootstrapMode, Config};
use tempfile::TempDir;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::waiters::Waiters;
use crate::disk::{Death, Disk};
use crate::gossip::{Gossip, View, name};
use crate::history::History;
use crate::invariants::{Invariants, Sight};
use crate::net::{Net, address, node_id};
use crate::scenario::Scenario;
use crate::trace::Trace;

/// Interval at which the invariants of all servers are checked.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// The state of one run.
pub(crate) struct World {
    pub(crate) scenario: Scenario,
    pub(crate) rng: Rng,
    pub(crate) trace: Arc<Trace>,
    pub(crate) net: Arc<Net>,
    pub(crate) gossip: Arc<Gossip>,
    pub(crate) tasks: Tasks,
    nodes: Mutex<BTreeMap<u8, Node>>,
    /// The disks that the servers with the same numbers had in another cluster.
    foreign_disks: Mutex<BTreeMap<u8, Disk>>,
    invariants: Mutex<Invariants>,
    history: Mutex<History>,
    waiters: Mutex<Waiters>,
    failure: Mutex<Option<String>>,
    /// Cancelled after the first failure. This ends the run.
    pub(crate) failed: CancellationToken,
    events: AtomicU64,
    values: AtomicU64,
    pub(crate) crashes: AtomicU64,
    hushed: AtomicBool,
}

struct Node {
    disk: Disk,
    /// A directory in the real file system, in which the server assembles archives.
    directory: Arc<TempDir>,
    starts: u64,
    starting: bool,
    /// Whether the server runs with the disk of another cluster. It then counts as down.
    is_stranger: bool,
    expects: bool,
    /// How much faster than real time the server's clock runs, in microseconds per second. Negative
    /// if the clock is slow.
    ahead_ppm: i64,
    running: Option<Running>,
}

/// A running server.
#[derive(Clone)]
pub(crate) struct Running {
    pub(crate) number: u8,
    pub(crate) start: u64,
    multiplier: u32,
    pub(crate) server: Arc<SimServer>,
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) up: CancellationToken,
    pub(crate) disk: Disk,
    pub(crate) host: Arc<SimHost>,
    /// When the process was started or last resumed, in microseconds of virtual time.
    woken_us: Arc<AtomicU64>,
    pub(crate) tasks: Tasks,
}

impl Running {
    pub(crate) fn woken_us(&self) -> u64 {
        self.woken_us.load(Ordering::Relaxed)
    }

    /// Resumes the process if it was paused.
    pub(crate) fn wake(&self, now_us: u64) {
        self.woken_us.fetch_max(now_us, Ordering::Relaxed);
        self.host.resume();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Creates the directory in which a server assembles archives.
fn empty_directory() -> Result<Arc<TempDir>, String> {
    let made = TempDir::new().and_then(|directory| {
        std::fs::create_dir(directory.path().join("raft")).map(|()| directory)
    });
    made.map(Arc::new).map_err(|error| error.to_string())
}

impl World {
    pub(crate) fn new(scenario: Scenario) -> Arc<Self> {
        let rng = Rng::from_seed(scenario.seed);
        let trace = Arc::new(Trace::new());
        let tasks = Tasks::new();
        Arc::new(Self {
            net: Net::new(Rng::from_seed(rng.u64()), Arc::clone(&trace), tasks.child()),
            scenario,
            rng,
            trace,
            gossip: Gossip::new(),
            tasks,
            nodes: Mutex::default(),
            foreign_disks: Mutex::default(),
            invariants: Mutex::default(),
            history: Mutex::default(),
            waiters: Mutex::default(),
            failure: Mutex::default(),
            failed: CancellationToken::new(),
            events: AtomicU64::new(0),
            values: AtomicU64::new(0),
            crashes: AtomicU64::new(0),
            hushed: AtomicBool::new(false),
        })
    }

    /// Records a failure and ends the run. Only the first failure is reported.
    pub(crate) fn fail(&self, what: impl Into<String>) {
        let what = what.into();
        self.trace.note(format_args!("FAILED: {what}"));
        lock(&self.failure).get_or_insert(what);
        self.failed.cancel();
    }

    /// Sets whether clients send only reads. If `on` is false, they also write.
    pub(crate) fn hush(&self, on: bool) {
        self.hushed.store(on, Ordering::Relaxed);
    }

    pub(crate) fn is_hushed(&self) -> bool {
        self.hushed.load(Ordering::Relaxed)
    }

    pub(crate) fn failure(&self) -> Option<String> {
        lock(&self.failure).clone()
    }

    /// Returns the maximum deviation of a clock, in microseconds per second.
    pub(crate) fn drift_ppm(&self) -> u64 {
        self.scenario.drift_ppm.unsigned_abs()
    }

    /// Returns the position of the next event in the order of all events.
    pub(crate) fn event(&self) -> u64 {
        self.events.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Returns a value that no other write uses.
    pub(crate) fn value(&self) -> u64 {
        self.values.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        lock(&self.history)
    }

    pub(crate) fn invariants(&self) -> MutexGuard<'_, Invariants> {
        lock(&self.invariants)
    }

    pub(crate) fn waiters(&self) -> MutexGuard<'_, Waiters> {
        lock(&self.waiters)
    }

    /// Adds a server without starting it. `expects` says whether the server belongs to the first
    /// Raft configuration.
    pub(crate) fn add(&self, number: u8, expects: bool) -> Result<(), String> {
        let directory = empty_directory()?;
        let most = self.scenario.drift_ppm;
        let ahead_ppm = self.rng.below(2 * most.unsigned_abs() + 1).cast_signed() - most;
        self.trace.note(format_args!("the clock of server {number} is {ahead_ppm} ppm ahead"));
        let node = Node {
            disk: Disk::new(),
            directory,
            starts: 0,
            starting: false,
            is_stranger: false,
            expects,
            ahead_ppm,
            running: None,
        };
        lock(&self.nodes).insert(number, node);
        Ok(())
    }

    pub(crate) fn numbers(&self) -> Vec<u8> {
        lock(&self.nodes).keys().copied().collect()
    }

    pub(crate) fn running(&self) -> Vec<Running> {
        lock(&self.nodes).values().filter_map(|node| node.running.clone()).collect()
    }

    pub(crate) fn server(&self, number: u8) -> Option<Running> {
        lock(&self.nodes).get(&number)?.running.clone()
    }

    /// Returns the leader of the highest term of any running server, once it has committed an entry.
    pub(crate) fn leader(&self) -> Option<Running> {
        let running = self.running();
        let highest = running.iter().map(|it| it.server.look().term).max()?;

        running.into_iter().find(|it| {
            let look = it.server.look();
            look.leads && look.committed.is_some_and(|(term, _)| term == highest)
        })
    }

    /// Describes the faults and the log of each running server, for the message of a failure.
    pub(crate) fn describe_servers(&self) -> String {
        let describe = |it: &Running| {
            format!(
                "server {}: raft_multiplier {}, link fault {:?}, sound disk {}, {:?}",
                it.number,
                it.multiplier,
                self.net.link_fault(it.number),
                it.disk.is_sound(),
                it.server.look()
            )
        };
        self.running().iter().map(describe).collect::<Vec<String>>().join("\n")
    }

    /// Returns the disks of all servers.
    pub(crate) fn disks(&self) -> Vec<Disk> {
        lock(&self.nodes).values().map(|node| node.disk.clone()).collect()
    }

    /// Returns the servers that are not running.
    pub(crate) fn down(&self) -> Vec<u8> {
        let nodes = lock(&self.nodes);
        nodes.iter().filter(|(_, node)| node.running.is_none()).map(|(n, _)| *n).collect()
    }

    /// Returns a random running server.
    pub(crate) fn any(&self) -> Option<Running> {
        let mut running = self.running();
        let at = self.rng.below(running.len() as u64) as usize;
        (at < running.len()).then(|| running.swap_remove(at))
    }

    /// Draws the `raft_multiplier` for one start of a server. It is 1 in half of the cases, because
    /// it takes a majority with short timeouts to replace a leader early.
    fn multiplier(&self, number: u8) -> u32 {
        let most = u64::from(self.scenario.multiplier_max);
        if most == 1 || self.rng.below(2) == 0 {
            return 1;
        }
        let multiplier = 2 + self.rng.below(most - 1) as u32;
        self.trace.note(format_args!("server {number} has raft_multiplier {multiplier}"));
        multiplier
    }

    fn config(&self, number: u8, expects: bool) -> Config {
        Config {
            node_id: node_id(number),
            // Treat the id as configured, so that the server keeps the id even if it loses its
            // disk.
            node_id_is_new: false,
            node_name: name(number).to_string(),
            datacenter: "dc1".to_owned(),
            rpc_bind: address(number),
            rpc_advertise: address(number),
            data_dir: None,
            bootstrap: match expects {
                true => BootstrapMode::Expect(self.scenario.voters.into()),
                false => BootstrapMode::Wait,
            },
            raft_multiplier: self.multiplier(number),
            raft_snapshot_threshold: rt::Tunable::new(self.scenario.snapshot_every),
            raft_trailing_logs: rt::Tunable::new(self.scenario.trailing),
            rpc_hold_timeout: Duration::from_secs(7),
            client_limits: server::ClientLimits::default(),
            rpc_handshake_timeout: Duration::from_secs(5),
            session_ttl_min: Duration::from_secs(1),
            session_grace_period: Duration::from_secs(8),
            kv_value_bytes_max: 4_096,
            protection_threshold: Default::default(),
            leave_drain_time: Duration::from_secs(1),
            reconnect_timeout: Duration::from_secs(72 * 3_600),
            non_voter: false,
            autopilot: model::row::AutopilotV1::default(),
            connect: self.scenario.has_authority.then(|| server::ConnectCaSettings {
                cluster_id: None,
                config: model::connect::CaConfig::default(),
            }),
            disk_reserve_bytes: 0,
            grpc_port: None,
            acl: server::AclConfig::default(),
            config_entries: server::ConfigEntrySource::default(),
            tls: tls::RpcTls::off(),
            peer_policy: Default::default(),
            audit: None,
            master_keys: Default::default(),
            snapshot_schedule: None,
            undo: Default::default(),
            agent_facts: Default::default(),
            znode_services: Vec::new(),
        }
    }

    /// Starts a server with the content of its disk.
    pub(crate) async fn start(self: &Arc<Self>, number: u8) {
        let (disk, directory, start, expects, ahead_ppm) = {
            let mut nodes = lock(&self.nodes);
            let Some(node) = nodes.get_mut(&number) else { return };
            if node.running.is_some() || node.starting || node.is_stranger {
                return;
            }
            node.starts += 1;
            node.starting = true;
            let directory = Arc::clone(&node.directory);
            (node.disk.clone(), directory, node.starts, node.expects, node.ahead_ppm)
        };
        self.trace.note(format_args!("server {number} starts ({start})"));
        let stands_still = self.scenario.bug == Some(Bug::TimeStandsStill);
        let (up, host) = (CancellationToken::new(), SimHost::new(ahead_ppm, stands_still));
        let tasks = Tasks::on(Arc::clone(&host));
        let components =
            self.components(number, &disk, directory.path(), up.clone(), Arc::clone(&host));
        let config = self.config(number, expects);
        let multiplier = config.raft_multiplier;
        let started = server::sim::start(config, components, &tasks).await;
        let mut nodes = lock(&self.nodes);
        let Some(node) = nodes.get_mut(&number) else { return };
        node.starting = false;
        let server = match started {
            Ok(server) => Arc::new(server),
            Err(error) if disk.is_doomed() => {
                self.trace.note(format_args!("server {number} dies while it starts: {error}"));
                self.crashes.fetch_add(1, Ordering::Relaxed);
                up.cancel();
                tasks.stop();
                disk.die(self.death(), &self.rng);
                drop(nodes);
                self.restart_later(number, self.rng.below(2_000));
                return;
            }
            Err(error) => {
                self.fail(format!("server {number} does not start again: {error}"));
                return;
            }
        };
        self.net.attach(number, Arc::clone(&server.handler), up.clone());
        let backend = Arc::clone(&server.backend);
        let died = up.clone();
        let woken_us = Arc::new(AtomicU64::new(self.trace.now_us()));
        node.running = Some(Running {
            number,
            start,
            multiplier,
            server,
            backend,
            up,
            disk,
            host,
            woken_us,
            tasks,
        });
        drop(nodes);
        let this = Arc::clone(self);
        self.tasks.spawn_until_stop("death", async move {
            died.cancelled().await;
            if this.end(number, start, this.death()) {
                this.restart_later(number, 500 + this.rng.below(3_000));
            }
        });
        self.gossip.set(number, MemberState::Alive, expects.then_some(self.scenario.voters.into()));
    }

    /// Returns a random kind of crash.
    pub(crate) fn death(&self) -> Death {
        [Death::Kill, Death::LoseAll, Death::Tear][self.rng.below(3) as usize]
    }

    pub(crate) fn restart_later(self: &Arc<Self>, number: u8, after_ms: u64) {
        let world = Arc::clone(self);
        self.tasks.spawn_until_stop("restart", async move {
            sleep(Duration::from_millis(after_ms)).await;
            world.start(number).await;
        });
    }

    fn components(
        self: &Arc<Self>,
        number: u8,
        disk: &Disk,
        directory: &Path,
        up: CancellationToken,
        host: Arc<SimHost>,
    ) -> SimComponents {
        let (sim_disk, rng) = disk.attach(up.clone(), directory, &self.rng);
        let on_fault = {
            let (world, up, disk) = (Arc::downgrade(self), up.clone(), disk.clone());
            move |what: &str| {
                // openraft reports the same failure a second time after the server was stopped.
                // Ignore the second report.
                if up.is_cancelled() {
                    return;
                }
                up.cancel();
                let Some(world) = world.upgrade() else { return };
                world.trace.note(format_args!("server {number} dies: {what}"));
                if !disk.is_doomed() {
                    world
                        .fail(format!("server {number} stopped without an injected fault: {what}"));
                }
            }
        };
        // A server that returns from an image does so at a later time.
        let later_ms = if self.scenario.has_images { self.trace.now_us() / 1_000 } else { 0 };
        SimComponents {
            transport: self.net.transport(number, up),
            disk: sim_disk,
            on_fault: Arc::new(on_fault),
            gossip: Arc::new(View(Arc::clone(&self.gossip))),
            host,
            clock: Clock::with_wall(Arc::new(AtomicU64::new(1_700_000_000_000 + later_ms))),
            boot_id: NodeId(rng.bytes16()),
            rng,
        }
    }

    pub(crate) fn crash(&self, number: u8, how: Death) {
        if let Some(running) = self.server(number) {
            self.end(number, running.start, how);
        }
    }

    /// Sets the state in which gossip reports a server. Does nothing if the server was replaced.
    pub(crate) fn rumour(&self, number: u8, state: MemberState) {
        if lock(&self.nodes).contains_key(&number) {
            let expect = (number <= self.scenario.voters).then_some(self.scenario.voters.into());
            self.gossip.set(number, state, expect);
        }
    }

    /// Loses a server for good and starts a new one with another id in its place.
    pub(crate) async fn replace(self: &Arc<Self>, number: u8) -> Result<(), String> {
        let fresh = self.numbers().last().copied().unwrap_or_default() + 1;
        self.crash(number, Death::LoseAll);
        lock(&self.nodes).remove(&number);
        self.gossip.set(number, MemberState::Left, None);
        self.trace.note(format_args!("server {fresh} takes the place of {number}"));
        self.add(fresh, false)?;
        self.start(fresh).await;
        Ok(())
    }

    /// Crashes a server and replaces its disk by an empty one. The server keeps its id.
    pub(crate) fn wipe(&self, number: u8) -> Result<(), String> {
        self.crash(number, Death::LoseAll);
        self.trace.note(format_args!("server {number} has an empty disk"));
        let directory = empty_directory()?;
        if let Some(node) = lock(&self.nodes).get_mut(&number) {
            (node.disk, node.directory) = (Disk::new(), directory);
        }
        self.invariants().forget(number);
        Ok(())
    }

    /// Returns whether all servers run and have log entries.
    pub(crate) fn all_have_a_log(&self) -> bool {
        let running = self.running();
        let has = |running: &Running| running.server.look().last.is_some();
        running.len() == self.numbers().len() && running.iter().all(has)
    }

    /// Ends a server's process, if the process is running and belongs to the start with the number
    /// `start`. Returns whether a process was ended.
    fn end(&self, number: u8, start: u64, how: Death) -> bool {
        let mut nodes = lock(&self.nodes);
        let Some(node) = nodes.get_mut(&number) else { return false };
        let running = node.running.take_if(|running| running.start == start);
        let Some(running) = running else { return false };
        self.crashes.fetch_add(1, Ordering::Relaxed);
        running.up.cancel();
        node.disk.die(how, &self.rng);
        let (digest, syncs) = node.disk.digest();
        self.trace.note(format_args!(
            "server {number} crashed: {how:?}, disk {digest:08x} after {syncs} syncs"
        ));
        drop(nodes);
        running.tasks.stop();
        // Resume the process if it is paused, because a paused process cannot end.
        running.host.resume();
        self.tasks
            .spawn("end of server", async move { running.server.stop_remaining_tasks().await });
        true
    }

    /// Checks the invariants of all servers at regular intervals.
    pub(crate) async fn observe(self: Arc<Self>) {
        loop {
            for running in self.running() {
                self.look_at(&running).await;
            }

            let judged = self.waiters().check(&self);
            judged.unwrap_or_else(|what| self.fail(what));
            sleep(LOOK_EVERY).await;
        }
    }

    pub(crate) async fn look_at(&self, running: &Running) {
        let Running { number, start, server, up, host, .. } = running;
        let look = server.look();
        let from = self.invariants().read_from(*number, *start, &look);
        let end = look.last.map_or(0, |(_, index)| index + 1);
        let entries = match server.entries(from..end.max(from)).await {
            Ok(entries) => entries,
            Err(_) if up.is_cancelled() => return,
            Err(error) => return self.fail(format!("server {number}: log unreadable: {error}")),
        };
        if up.is_cancelled() {
            return;
        }
        let (now_us, state) = (self.trace.now_us(), server.state());
        let (server, start, stopped) = (*number, *start, host.is_paused());
        let sight = Sight { server, start, now_us, stopped, look, entries, state };
        let judged = self.invariants().see(&sight);
        if let Err(what) = judged {
            self.fail(what);
        }
    }
}
