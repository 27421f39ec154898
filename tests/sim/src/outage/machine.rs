//! The machine of an agent: starts its process, and halts it in each way.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use agent::dns::DirectDns;
use agent::http::{LogPermission, LogSource};
use agent::telemetry::Telemetry;
use model::backend::ByteStream;
use node::{LEAVE_MAX, Node, NodeConfig, NodeTasks, ProcessServices};
use rt::net::UdpSocket;
use rt::{Clock, Rng, Tasks};
use server::sim::SimStorage;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::scenario::{AgentId, Halt, OutageScenario};
use super::settings::{DNS_PORT, node_config};
use super::world::{Process, World};
use crate::disk::{Death, Disk, FAST, ONE_SECOND};

/// The kinds of faults in the history that end when an agent runs again.
const HALTS: [&str; 5] = ["killed", "stopped", "left", "frozen", "off"];

/// Time that the system needs to start a process.
const EXEC_TIME: Duration = Duration::from_millis(20);

/// Shortest time for which a machine is silent after it was switched off.
const BOOT_TIME: Duration = Duration::from_secs(2);

/// The machine of an agent, with its disk and its clock.
pub(super) struct Machine {
    id: AgentId,
    world: Arc<World>,
    skew: Duration,
    /// Raft's log and snapshots, if the agent is a server.
    disk: Disk,
    /// The real folder for all other files. It has one data directory for each start.
    folder: PathBuf,
    starts: u32,
    /// The earliest time at which the machine can run again, if it is off.
    boot_end: Option<Instant>,
    running: Option<RunningAgent>,
}

struct RunningAgent {
    process: Process,
    /// Asks the agent to end. True makes it leave the cluster.
    terminate: Option<oneshot::Sender<bool>>,
    ended: CancellationToken,
}

impl Machine {
    pub(super) fn new(id: AgentId, world: &Arc<World>, skew: Duration, root: &Path) -> Self {
        let (world, folder) = (Arc::clone(world), root.join(id.to_string()));
        Self {
            id,
            world,
            skew,
            disk: Disk::new(),
            folder,
            starts: 0,
            boot_end: None,
            running: None,
        }
    }

    /// Whether the agent runs and is not frozen.
    pub(super) fn is_up(&self) -> bool {
        self.running.as_ref().is_some_and(|running| !running.process.host.is_paused())
    }

    pub(super) fn set_disk_slow(&self, is_slow: bool) {
        self.disk.set_pace(if is_slow { ONE_SECOND } else { FAST });
    }

    /// Gives the agent a new address, unless its process exists.
    pub(super) fn readdress(&self) {
        if self.running.is_some() {
            return;
        }

        let old = self.world.address(self.id);
        let new = [10, self.starts as u8, 0, self.id as u8 + 1].into();
        self.world.set_address(self.id, new);
        self.world.network.change_firewall(|firewall| firewall.readdress(old, new));
    }

    /// Starts the agent, or thaws it. Returns when it serves.
    pub(super) async fn revive(&mut self, scenario: &OutageScenario) -> Result<(), String> {
        match &self.running {
            Some(running) => running.process.host.resume(),
            None => self.start(scenario).await?,
        }
        let (id, now) = (self.id, self.world.now());
        self.world.history().end_faults(now, |it| it.agent == Some(id) && HALTS.contains(&it.kind));
        Ok(())
    }

    async fn start(&mut self, scenario: &OutageScenario) -> Result<(), String> {
        let (id, world) = (self.id, Arc::clone(&self.world));
        if let Some(end) = self.boot_end.take().filter(|end| Instant::now() < *end) {
            sleep_until(end).await;
        }
        sleep(EXEC_TIME).await;
        let ip = world.address(id);
        let data_dir = self.next_data_dir().map_err(|error| format!("{id}: {error}"))?;
        world.network.change_firewall(|firewall| _ = firewall.off.remove(&ip));
        let storage = id.is_server().then(|| SimStorage {
            disk: self.disk.attach(CancellationToken::new(), &data_dir, &world.rng).0,
            on_fault: Arc::new(move |what| panic!("the storage of {id} has failed: {what}")),
        });
        let process = world.process(&id.to_string(), ip, self.skew, storage);
        let tasks =
            NodeTasks { agent: process.tasks(), server: process.tasks(), gossip: process.tasks() };
        let config = node_config(scenario, id, ip, &data_dir, self.starts == 1);
        let starting = start_node(config, Rng::from_seed(world.rng.u64()), &tasks);
        let node = process.host.run(starting).await;
        let node = node.map_err(|error| format!("{id} does not start: {error}"))?;
        let ((terminate, terminated), ended) = (oneshot::channel(), CancellationToken::new());
        let has_ended = ended.clone().drop_guard();
        process.tasks().spawn("main", async move {
            let _has_ended = has_ended;
            tokio::select! {
                biased;
                Ok(leaves) = terminated => match leaves {
                    true => drop(timeout(LEAVE_MAX, node.leave()).await),
                    false => node.prepare_restart().await,
                },
                _ = node.agent.join() => panic!("{id} has ended by itself"),
            }
            drop(node);
            tasks.stop_and_wait().await;
        });
        self.running = Some(RunningAgent { process, terminate: Some(terminate), ended });
        Ok(())
    }

    /// Returns a copy of the last data directory. The last process still has the original open, since
    /// it is only paused.
    fn next_data_dir(&mut self) -> io::Result<PathBuf> {
        let old = self.folder.join(self.starts.to_string());
        self.starts += 1;
        let new = self.folder.join(self.starts.to_string());
        fs::create_dir_all(new.join("raft"))?;
        if old.exists() {
            copy_folder(&old, &new)?;
        }
        Ok(new)
    }

    /// Halts the agent. Returns when its process is frozen or has ended.
    pub(super) async fn halt(&mut self, how: Halt) {
        let (id, world) = (self.id, &self.world);
        let Some(running) = &mut self.running else { return };
        let ip = world.address(id);
        let is_frozen = running.process.host.is_paused();
        let kind = match how {
            Halt::Freeze | Halt::Terminate | Halt::Leave if is_frozen => return,
            Halt::Freeze => "frozen",
            Halt::Terminate => "stopped",
            Halt::Leave => "left",
            Halt::Kill => "killed",
            Halt::PowerOff => "off",
        };
        world.history().end_faults(world.now(), |it| it.agent == Some(id) && it.kind == "frozen");
        world.begin_fault(kind, id, None);
        match how {
            Halt::Freeze => return running.process.host.pause(),
            Halt::Terminate | Halt::Leave => {
                running.terminate.take().map(|terminate| terminate.send(how == Halt::Leave));
                running.ended.cancelled().await;
            }
            Halt::Kill => {}
            Halt::PowerOff => world.network.change_firewall(|it| _ = it.off.insert(ip)),
        }
        running.process.kill();
        self.disk.die(if how == Halt::PowerOff { Death::Tear } else { Death::Kill }, &world.rng);
        self.boot_end = (how == Halt::PowerOff).then(|| Instant::now() + BOOT_TIME);
        self.running = None;
    }
}

fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => copy_folder(&entry.path(), &to.join(entry.file_name()))?,
            false => drop(fs::copy(entry.path(), to.join(entry.file_name()))?),
        }
    }
    Ok(())
}

/// Starts a node as the binary does, and serves its DNS. Must run in the node's process.
async fn start_node(config: NodeConfig, rng: Rng, tasks: &NodeTasks) -> Result<Node, String> {
    let (clock, address) = (Clock::system(), SocketAddr::new(config.agent.bind, DNS_PORT));
    let services = ProcessServices {
        control: mpsc::channel(1).0,
        metrics: Telemetry::new(clock.clone()),
        log: Arc::new(NoLogFollowers),
        listener_lifetimes: watch::channel(Vec::new()).1,
        clock,
        rng,
    };
    let socket = UdpSocket::bind(address).await.map_err(|error| error.to_string())?;
    let node = Node::start(config, services, tasks).await?;
    let serving = serve_dns(Arc::new(socket), node.agent.dns().clone(), tasks.agent.clone());
    tasks.agent.spawn_until_stop("dns", serving);
    Ok(node)
}

async fn serve_dns(socket: Arc<UdpSocket>, dns: DirectDns, tasks: Tasks) {
    let mut buffer = [0; 512];
    while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
        let (socket, dns, query) = (Arc::clone(&socket), dns.clone(), buffer[..length].to_vec());
        tasks.spawn_until_stop("dns question", async move {
            let _ = socket.try_send_to(&dns.answer(&query, from.ip()).await, from);
        });
    }
}

/// Refuses `/v1/agent/monitor`, since the logs of all agents go to the trace.
struct NoLogFollowers;

impl LogSource for NoLogFollowers {
    fn follow(&self, _level: tracing::Level, _json: bool, _: LogPermission) -> Option<ByteStream> {
        None
    }
}
