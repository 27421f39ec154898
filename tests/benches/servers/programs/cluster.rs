//! Starts the servers to measure, each in its own directory. The servers are killed when the
//! cluster is dropped.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{fs, io};

use serde_json::Value;
use support::Muster;
use support::child::{ProcessUsage, Processes};

use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::clients::target::Target;
use crate::clients::zookeeper::status_line;
use crate::programs::program::{Kind, Program};
use crate::programs::{bare, java};

/// Maximum time for servers to form a cluster, or to load their data.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);
/// Pause between two checks of whether the servers are ready.
const LOOK: Duration = Duration::from_millis(20);
/// Number of ports that one server needs.
const PORTS: usize = 7;
/// The ports of servers. Linux gives higher ones to outgoing connections, also while a server is down.
const PORT_RANGE: Range<u16> = 20_000..31_000;

/// Settings that only some measurements need.
#[derive(Debug, Clone, Default)]
pub(crate) struct Extra {
    /// Further settings of Muster and Consul, as an object. If `cert_file` is set, the servers also
    /// listen for HTTPS.
    pub(crate) settings: Value,
    /// Addresses to which the bare program connects, as health checks do.
    pub(crate) probed: Vec<SocketAddr>,
    /// Name of a protocol adapter that Muster turns on; see [`Cluster::protocol_address`].
    pub(crate) protocol: Option<&'static str>,
}

/// Running servers of one kind on loopback addresses.
pub(crate) struct Cluster {
    program: Program,
    extra: Extra,
    dir: PathBuf,
    ports: Vec<[u16; PORTS]>,
    processes: Processes,
    /// The numbers of the servers that were killed, and have not been started again.
    killed: BTreeSet<usize>,
}

impl Cluster {
    /// Starts this many servers and waits until they answer.
    pub(crate) async fn start(program: &Program, count: usize, dir: &Path) -> Result<Self, String> {
        Self::start_with(program, count, dir, Extra::default()).await
    }

    /// Like [`Cluster::start`], with further settings.
    pub(crate) async fn start_with(
        program: &Program,
        count: usize,
        dir: &Path,
        extra: Extra,
    ) -> Result<Self, String> {
        let ports = free_ports(count).map_err(|cause| format!("no free ports: {cause}"))?;
        let (program, dir, processes) = (program.clone(), dir.to_owned(), Processes::default());
        let mut cluster = Self { program, extra, dir, ports, processes, killed: BTreeSet::new() };
        for n in 0..count {
            cluster.spawn(n)?;
        }
        cluster.leader().await?;
        Ok(cluster)
    }

    fn spawn(&mut self, n: usize) -> Result<(), String> {
        let kind = self.program.kind;
        let failed = |cause: io::Error| format!("cannot start {}: {cause}", kind.name());
        let dir = self.server_dir(n);
        fs::create_dir_all(&dir).map_err(failed)?;
        let mut command = Command::new(&self.program.path);
        match self.program.kind {
            Kind::Muster | Kind::Consul => {
                let agent = self.agent(n, &dir).and_then(|agent| agent.spawn()).map_err(failed)?;
                self.processes.set(n, agent);
                return Ok(());
            }
            Kind::Etcd => self.etcd(&mut command, n, &dir),
            Kind::Redis => self.redis(&mut command, n, &dir),
            Kind::Rnacos => self.rnacos(&mut command, n, &dir),
            Kind::ZooKeeper => command = self.zookeeper(n, &dir).map_err(failed)?,
            Kind::Nacos | Kind::Eureka | Kind::ConfigServer => {
                command = java::command(&self.program, self.ports[n][0], &dir)
            }
            Kind::Bare => {
                command.arg(bare::ARGUMENT).arg(self.address(n).to_string());
                command.args(self.extra.probed.iter().map(SocketAddr::to_string));
            }
        }
        self.processes.start(&mut command, &dir.join("log")).map_err(failed)
    }

    fn agent(&self, n: usize, dir: &Path) -> io::Result<Muster> {
        let [http, server, lan, wan, dns, https, protocol] = self.ports[n];
        let mut settings = serde_json::json!({
            "server": true,
            "bootstrap_expect": self.ports.len(),
            "node_name": format!("s{n}"),
            "retry_join": self.gossip_addresses(),
            "log_level": "WARN",
            "performance": { "raft_multiplier": 1 },
            "limits": {
                "http_max_conns_per_client": connections_max(),
                "rpc_max_conns_per_client": connections_max(),
            },
            "ports": {
                "http": http, "server": server, "serf_lan": lan, "serf_wan": wan, "dns": dns,
            },
        });
        for (name, value) in self.extra.settings.as_object().into_iter().flatten() {
            settings[name] = value.clone();
        }
        if settings.get("cert_file").is_some() {
            settings["ports"]["https"] = https.into();
        }
        if let Some(name) = self.extra.protocol {
            settings["ports"][name] = protocol.into();
        }
        self.program.agent(dir, "127.0.0.1", settings)
    }

    fn etcd(&self, command: &mut Command, n: usize, dir: &Path) {
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let peers = self.ports.iter().enumerate();
        let peers: Vec<String> = peers.map(|(n, p)| format!("s{n}={}", url(p[1]))).collect();
        let [client, peer, ..] = self.ports[n];
        command.arg("--name").arg(format!("s{n}")).arg("--data-dir").arg(dir.join("data"));
        command.args(["--log-level", "error", "--quota-backend-bytes", "8589934592"]);
        for (option, value) in [
            ("--listen-client-urls", url(client)),
            ("--advertise-client-urls", url(client)),
            ("--listen-peer-urls", url(peer)),
            ("--initial-advertise-peer-urls", url(peer)),
            ("--initial-cluster", peers.join(",")),
        ] {
            command.arg(option).arg(value);
        }
    }

    /// Configures Redis to store nothing on disk. Its results show how fast a server can be if it
    /// works only in memory.
    fn redis(&self, command: &mut Command, n: usize, dir: &Path) {
        command.args(["--bind", "127.0.0.1", "--save", "", "--appendonly", "no", "--port"]);
        command.arg(self.ports[n][0].to_string()).arg("--dir").arg(dir);
        command.arg("--maxclients").arg(connections_max().to_string());
    }

    fn rnacos(&self, command: &mut Command, n: usize, dir: &Path) {
        let [http, grpc, console, ..] = self.ports[n];
        for (name, port) in [("HTTP", http), ("GRPC", grpc), ("HTTP_CONSOLE", console)] {
            command.env(format!("RNACOS_{name}_PORT"), port.to_string());
        }
        command.envs([("RNACOS_SDK_HOST", "127.0.0.1"), ("RUST_LOG", "warn")]);
        command.env("RNACOS_DATA_DIR", dir.join("data")).current_dir(dir);
    }

    /// Uses the settings of ZooKeeper's sample file and the heap of its start script, without limits
    /// for connections.
    fn zookeeper(&self, n: usize, dir: &Path) -> io::Result<Command> {
        let mut settings = format!(
            "dataDir={}\nclientPort={}\nclientPortAddress=127.0.0.1\ntickTime=2000\ninitLimit=10\n\
             syncLimit=5\nmaxClientCnxns=0\nclientPortListenBacklog=4096\nadmin.enableServer=false\n",
            dir.display(),
            self.ports[n][0],
        );
        for (id, ports) in (1..).zip(&self.ports) {
            settings += &format!("server.{id}=127.0.0.1:{}:{}\n", ports[1], ports[2]);
        }
        fs::write(dir.join("zoo.cfg"), settings)?;
        fs::write(dir.join("myid"), (n + 1).to_string())?;
        let mut command = Command::new("java");
        command.args(["-Xmx1000m", "-Djdk.net.hosts.file=/etc/hosts", "-cp"]);
        command.arg(&self.program.path).arg("org.apache.zookeeper.server.quorum.QuorumPeerMain");
        command.arg(dir.join("zoo.cfg"));
        Ok(command)
    }

    /// Returns the directory of server `n`.
    pub(crate) fn server_dir(&self, n: usize) -> PathBuf {
        self.dir.join(n.to_string())
    }

    /// Returns the address of server `n` for clients.
    pub(crate) fn address(&self, n: usize) -> SocketAddr {
        ([127, 0, 0, 1], self.ports[n][0]).into()
    }

    /// Returns the address of server `n` for clients with HTTPS.
    pub(crate) fn https_address(&self, n: usize) -> SocketAddr {
        ([127, 0, 0, 1], self.ports[n][5]).into()
    }

    /// Returns the leader's address for clients of [`Extra::protocol`]. Other servers than Muster
    /// have their own protocol on their usual address.
    pub(crate) async fn protocol_address(&self) -> Result<SocketAddr, String> {
        let leader = self.leader().await?;
        let ports = self.ports.iter().find(|ports| ports[0] == leader.port());
        let ports = ports.filter(|_| self.kind() == Kind::Muster);
        Ok(ports.map_or(leader, |ports| (leader.ip(), ports[6]).into()))
    }

    /// Like [`Cluster::protocol_address`], for all servers.
    pub(crate) fn protocol_addresses(&self) -> Vec<SocketAddr> {
        let at = if self.kind() == Kind::Muster { 6 } else { 0 };
        self.ports.iter().map(|ports| ([127, 0, 0, 1], ports[at]).into()).collect()
    }

    /// Returns the address of server `n` for DNS queries.
    pub(crate) fn dns_address(&self, n: usize) -> SocketAddr {
        let at = if self.kind() == Kind::Bare { 0 } else { 4 };
        ([127, 0, 0, 1], self.ports[n][at]).into()
    }

    /// Returns the address of the first server for Nacos's gRPC. Muster serves it on its HTTP port too.
    pub(crate) fn nacos_grpc_address(&self) -> SocketAddr {
        let mut address = self.protocol_addresses()[0];
        match self.kind() {
            Kind::Nacos => address.set_port(address.port() + java::NACOS_GRPC_OFFSET),
            Kind::Rnacos => address.set_port(self.ports[0][1]),
            _ => {}
        }
        address
    }

    /// Returns the addresses at which agents can join the servers.
    pub(crate) fn gossip_addresses(&self) -> Vec<SocketAddr> {
        self.ports.iter().map(|ports| ([127, 0, 0, 1], ports[2]).into()).collect()
    }

    /// Returns the address at which servers of other datacenters can join server `n`.
    pub(crate) fn wan_address(&self, n: usize) -> SocketAddr {
        ([127, 0, 0, 1], self.ports[n][3]).into()
    }

    /// Returns the leader as a target for plain HTTP.
    pub(crate) async fn target(&self) -> Result<Target, String> {
        Ok(Target::new(self.program.kind, self.leader().await?))
    }

    /// Waits until all servers know the same leader, and returns its address.
    pub(crate) async fn leader(&self) -> Result<SocketAddr, String> {
        let looks = PATIENCE.as_millis() / LOOK.as_millis();
        for _ in 0..looks {
            if let Some(leader) = self.look().await {
                return Ok(leader);
            }
            if let Some(said) = self.ended() {
                return Err(format!("{} ended by itself: {said}", self.program.kind.name()));
            }
            tokio::time::sleep(LOOK).await;
        }
        Err(format!(
            "{} found no leader; its logs were in {}",
            self.program.kind.name(),
            self.dir.display()
        ))
    }

    /// Like [`Cluster::leader`], but returns the number of the server.
    pub(crate) async fn leader_number(&self) -> Result<usize, String> {
        let leader = self.leader().await?;
        Ok(self.running().find(|n| self.address(*n) == leader).expect("the leader runs"))
    }

    async fn look(&self) -> Option<SocketAddr> {
        if self.program.kind == Kind::ZooKeeper {
            let mut leader = None;
            for address in self.protocol_addresses() {
                if status_line(address, "Mode").await? == "leader" {
                    leader = Some(address);
                }
            }
            return leader;
        }
        if self.program.kind == Kind::Rnacos {
            return keeps_files(self.address(0)).await?.then(|| self.address(0));
        }
        if !self.program.kind.is_cluster() {
            let there = tokio::net::TcpStream::connect(self.address(0)).await;
            return there.is_ok().then(|| self.address(0));
        }
        let mut leader = None;
        for n in self.running() {
            let mut server = Http::connect(self.address(n)).await.ok()?;
            match self.program.kind {
                Kind::Muster | Kind::Consul => {
                    let (status, body) = server.ask("GET", "/v1/status/leader", b"").await.ok()?;
                    let text = String::from_utf8_lossy(&body).trim().trim_matches('"').to_owned();
                    let port: u16 = text.rsplit(':').next()?.parse().ok()?;
                    let of = self.running().find(|n| self.ports[*n][1] == port)?;
                    leader = (status == 200).then(|| self.address(of));
                }
                Kind::Etcd => {
                    let (_, body) = server.ask("GET", "/metrics", b"").await.ok()?;
                    let text = String::from_utf8_lossy(&body).into_owned();
                    if !text.contains("etcd_server_has_leader 1") {
                        return None;
                    }
                    if text.contains("etcd_server_is_leader 1") {
                        leader = Some(self.address(n));
                    }
                }
                _ => return None,
            }
        }
        leader
    }

    /// Returns the last log line of a server that has exited, if there is one.
    fn ended(&self) -> Option<String> {
        let n = self.processes.ended().find(|n| !self.killed.contains(n))?;
        let log = fs::read_to_string(self.server_dir(n).join("log")).unwrap_or_default();
        Some(log.trim_end().lines().next_back().unwrap_or("its log is empty").to_owned())
    }

    pub(crate) fn processes(&self) -> &Processes {
        &self.processes
    }

    /// Returns the processor time that all servers have used so far.
    pub(crate) fn cpu(&self) -> Duration {
        self.processes.cpu()
    }

    /// Returns the resident memory of all servers, in KiB.
    pub(crate) fn resident_kib(&self) -> u64 {
        self.processes.resident_kib()
    }

    pub(crate) fn kind(&self) -> Kind {
        self.program.kind
    }

    /// Kills the last server with SIGKILL and starts it again.
    pub(crate) fn crash(&mut self) -> Result<(), String> {
        self.processes.kill_last();
        self.spawn(self.ports.len() - 1)
    }

    /// Returns the numbers of the servers that were not killed.
    pub(crate) fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.ports.len()).filter(|n| !self.killed.contains(n))
    }

    /// Kills server `n` with SIGKILL.
    pub(crate) fn kill(&mut self, n: usize) -> Result<(), String> {
        self.killed.insert(n);
        self.processes.kill(n).map_err(|cause| format!("cannot kill a server: {cause}"))
    }

    /// Starts the servers of Muster again that [`Cluster::kill`] has killed.
    pub(crate) fn restart_killed(&mut self) -> Result<(), String> {
        std::mem::take(&mut self.killed).into_iter().try_for_each(|n| self.spawn(n))
    }

    /// Begins a time for [`Cluster::usage_since`].
    pub(crate) fn begin_usage(&self) -> Vec<Option<ProcessUsage>> {
        self.processes.reset_peaks();
        self.usage_since(&[])
    }

    /// Returns what each server has used since [`Cluster::begin_usage`]; `None` if it is down.
    pub(crate) fn usage_since(&self, before: &[Option<ProcessUsage>]) -> Vec<Option<ProcessUsage>> {
        let usage = |n: usize| {
            let now = self.processes.usage(n).filter(|_| !self.killed.contains(&n))?;
            Some(now.since(before.get(n).copied().flatten().unwrap_or_default()))
        };
        (0..self.ports.len()).map(usage).collect()
    }

    /// Returns the sum of a metric of Muster's server `n`, over all its labels.
    pub(crate) async fn metric(&self, n: usize, name: &str) -> Result<f64, String> {
        let mut http = Http::connect(self.address(n)).await.map_err(|cause| cause.to_string())?;
        let body = asked(&mut http, "GET", "/v1/agent/metrics?format=prometheus", b"").await?;
        let text = String::from_utf8_lossy(&body);

        let series = text.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
        Ok(series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum())
    }

    /// Stops the servers and deletes their data.
    pub(crate) fn stop(self) {
        let dir = self.dir.clone();
        drop(self);
        // Ignore an error, because the parent directory is deleted at the end in any case.
        let _ = fs::remove_dir_all(dir);
    }
}

/// Whether a server of Nacos's API returns a file that it has confirmed. r-nacos listens before it leads,
/// and may even confirm files then that it does not keep.
async fn keeps_files(address: SocketAddr) -> Option<bool> {
    const FILE: &str = "/nacos/v1/cs/configs?group=bench&dataId=ready";
    let mut server = Http::connect(address).await.ok()?;
    asked(&mut server, "POST", &format!("{FILE}&content=yes"), b"").await.ok()?;
    Some(asked(&mut server, "GET", FILE, b"").await.is_ok())
}

/// Returns the number of connections that a server must accept. Consul does not start if this number
/// is close to its limit of open files.
pub(crate) fn connections_max() -> u64 {
    let files = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    files.unwrap_or(u64::MAX).saturating_sub(500).min(100_000)
}

/// Returns the number of connections that Muster's adapters accept, less a margin for those that are closing.
/// They get half of five eighths of the open files.
pub(crate) fn adapter_connections_max() -> u64 {
    let files = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    files.unwrap_or(u64::MAX) / 10 * 3
}

/// Returns ports that are currently unused, and that no other cluster of this process has got lately.
fn free_ports(count: usize) -> io::Result<Vec<[u16; PORTS]>> {
    static TRIED: AtomicUsize = AtomicUsize::new(0);
    // Two benchmarks at once begin at different ports.
    let first = std::process::id() as usize * 100;
    let next_port = |_| {
        let position = (first + TRIED.fetch_add(1, Ordering::Relaxed)) % PORT_RANGE.len();
        PORT_RANGE.start + position as u16
    };
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();

    let candidates = PORT_RANGE.map(next_port);
    let free = candidates.filter(|port| is_free(*port) && is_free(port + java::NACOS_GRPC_OFFSET));
    let ports: Vec<u16> = free.take(count * PORTS).collect();
    if ports.len() < count * PORTS {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    Ok(ports.as_chunks::<PORTS>().0.to_vec())
}
