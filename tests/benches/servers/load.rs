//! Generates load with a fixed number of clients. Each client sends its next request after it has
//! received the response to the previous one (closed loop).

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::clients::client::Client;
use crate::clients::target::Target;
use crate::programs::cluster::PATIENCE;
use crate::programs::program::Kind;

/// Number of keys that are repeatedly written and read.
pub(crate) const KEYS: u64 = 10_000;
/// Duration of the load before the measurement starts.
const WARM_UP: Duration = Duration::from_millis(500);
/// Number of appends with fdatasync that are timed to find the median.
const SYNCS: usize = 200;

/// An operation to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    Put,
    GetDefault,
    GetStale,
    GetConsistent,
    /// Reads a key in another datacenter.
    GetElsewhere,
    /// Creates a session, acquires and releases a lock, and destroys the session.
    Lock,
    /// Writes 64 keys in one transaction.
    Bulk,
    /// Registers an instance of a service in the catalog, or deregisters it again.
    Churn,
    /// Reads the healthy instances of a random service. `services` is the number of services that
    /// [`crate::catalog::fill`] created.
    Health {
        services: u64,
    },
    /// Reads the instances of a random service with `?routed`, for a random user.
    RoutedHealth,
    /// Asks for quota for a random user of one service.
    Quota,
    /// Looks up a random service in DNS.
    Resolve,
    /// Reads the plain value of a key that has the size of a configuration file.
    GetLarge,
    /// Reads one of this many configuration files.
    GetFile {
        files: u64,
    },
    /// Publishes a configuration file with the size of the value of [`Work::Put`].
    Publish,
    /// Reads the environment of an application with one file, as Spring's client does.
    GetEnvironment,
}

impl Work {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::GetDefault => "get default",
            Self::GetStale => "get stale",
            Self::GetConsistent => "get consistent",
            Self::GetElsewhere => "get from another datacenter",
            Self::Lock => "lock cycle",
            Self::Bulk => "txn of 64 puts",
            Self::Churn => "register, deregister",
            Self::Health { .. } => "health read",
            Self::RoutedHealth => "routed health read",
            Self::Quota => "ask for quota",
            Self::Resolve => "DNS query",
            Self::GetLarge => "get key of 4 KiB",
            Self::GetFile { .. } => "get file",
            Self::Publish => "publish",
            Self::GetEnvironment => "get Spring environment",
        }
    }

    /// Returns whether to measure the operation on this kind of server. A replicated server must
    /// support the operation with at least the same guarantees as Muster.
    pub(crate) fn fits(self, kind: Kind) -> bool {
        match kind {
            Kind::Muster | Kind::Consul => true,
            // etcd has no equivalent of Consul's default reads. Its reads are either linearizable,
            // or serializable like Consul's stale reads.
            Kind::Etcd => {
                matches!(self, Self::Put | Self::GetStale | Self::GetConsistent | Self::Bulk)
            }
            Kind::Redis => matches!(self, Self::Put | Self::GetDefault),
            Kind::Rnacos | Kind::ZooKeeper | Kind::Nacos | Kind::Eureka | Kind::ConfigServer => {
                false
            }
            Kind::Bare => self == Self::GetDefault,
        }
    }
}

/// The result of a measurement.
pub(crate) struct Run {
    pub(crate) took: Duration,
    /// Time of each operation, shortest first.
    pub(crate) latencies: Vec<Duration>,
    /// Processor time that the servers used for these operations.
    pub(crate) cpu: Duration,
}

/// Runs `clients` clients at the same time. The measurement takes `time`. `cpu` returns the
/// processor time that the servers have used so far.
pub(crate) async fn run(
    target: &Target,
    work: Work,
    clients: usize,
    time: Duration,
    cpu: impl Fn() -> Duration,
) -> Result<Run, String> {
    // Connect all clients first. While others send requests, this could take longer than the warm-up.
    let mut connected = Vec::with_capacity(clients);
    for seed in 0..clients {
        let client = match work {
            Work::Resolve => Client::resolver(target, seed as u64).await?,
            _ => Client::connect(target, seed as u64).await?,
        };
        connected.push((client, work));
    }
    repeat(connected, time, cpu).await
}

/// A client that performs one kind of operation.
pub(crate) trait Stepper: Send + 'static {
    /// Performs the operation once.
    fn step(&mut self) -> impl Future<Output = Result<(), String>> + Send;
}

impl Stepper for (Client, Work) {
    fn step(&mut self) -> impl Future<Output = Result<(), String>> + Send {
        self.0.step(self.1)
    }
}

/// Like [`run`], with clients that are connected already.
pub(crate) async fn repeat(
    connected: Vec<impl Stepper>,
    time: Duration,
    cpu: impl Fn() -> Duration,
) -> Result<Run, String> {
    let mut all = JoinSet::new();
    let begin = Instant::now() + WARM_UP;
    for mut client in connected {
        all.spawn(async move {
            let mut latencies = Vec::new();
            loop {
                let asked = Instant::now();
                if asked >= begin + time {
                    return Ok::<_, String>(latencies);
                }
                client.step().await?;
                if asked >= begin {
                    latencies.push(asked.elapsed());
                }
            }
        });
    }
    sleep_until(begin).await;
    let before = cpu();
    let mut latencies = Vec::new();
    while let Some(ended) = all.join_next().await {
        latencies.extend(ended.map_err(|cause| cause.to_string())??);
    }
    latencies.sort_unstable();
    Ok(Run { took: time, latencies, cpu: cpu().saturating_sub(before) })
}

/// Repeats a request until it succeeds. A new server refuses some requests for a moment.
pub(crate) async fn until_ready<T, E: ToString>(
    mut request: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, String> {
    let began = Instant::now();
    loop {
        match request().await {
            Err(_) if began.elapsed() < PATIENCE => sleep(Duration::from_millis(100)).await,
            result => return result.map_err(|cause| cause.to_string()),
        }
    }
}

/// Writes every key once, so that reads find them.
pub(crate) async fn fill(target: &Target) -> Result<(), String> {
    const FILLERS: u64 = 64;
    let mut all = JoinSet::new();
    for filler in 0..FILLERS {
        let mut client = Client::connect(target, filler).await?;
        all.spawn(async move {
            for key in (filler..KEYS).step_by(FILLERS as usize) {
                client.put(key).await?;
            }
            Ok::<_, String>(())
        });
    }
    while let Some(ended) = all.join_next().await {
        ended.map_err(|cause| cause.to_string())??;
    }
    Ok(())
}

/// Measures how long it takes to append 512 bytes to a file and call fdatasync. Returns the median
/// in microseconds.
pub(crate) fn fdatasync_us(dir: &Path) -> Result<f64, String> {
    let path = dir.join("fdatasync");
    let measured = || -> std::io::Result<f64> {
        let mut file = File::create(&path)?;
        let mut times = Vec::with_capacity(SYNCS);
        for _ in 0..SYNCS {
            let before = Instant::now();
            file.write_all(&[7; 512])?;
            file.sync_data()?;
            times.push(before.elapsed());
        }
        std::fs::remove_file(&path)?;
        times.sort_unstable();
        Ok(times.get(SYNCS / 2).map_or(0.0, Duration::as_secs_f64) * 1e6)
    };
    measured().map_err(|cause| format!("cannot sync in {}: {cause}", dir.display()))
}
