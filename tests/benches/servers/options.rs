//! Command-line options.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::str::FromStr;

use crate::measurements::appconfig::FEW_FILES;
use crate::measurements::large_catalog::PER_NODE;
use crate::programs::agents::AGENTS_MAX;

/// Maximum number of watchers.
const WATCHERS_MAX: usize = 100_000;
/// Maximum number of instances of Nacos, and of their connections.
const INSTANCES_MAX: u64 = 1_000_000;
/// Maximum number of files, which is that of a namespace.
const FILES_MAX: u64 = 200_000;

/// The parsed command line.
pub(crate) struct Options {
    pub(crate) rounds: usize,
    pub(crate) secs: u64,
    pub(crate) clients: Vec<usize>,
    pub(crate) keys: u64,
    pub(crate) instances: u64,
    pub(crate) watchers: usize,
    pub(crate) subscribers: Vec<usize>,
    pub(crate) files: u64,
    pub(crate) leases: u64,
    pub(crate) connections: u64,
    pub(crate) applications: Vec<u64>,
    pub(crate) avalanche: u64,
    pub(crate) znodes: u64,
    pub(crate) warm_up: u64,
    pub(crate) agents: u32,
    pub(crate) only: Vec<String>,
    pub(crate) muster: Option<PathBuf>,
    pub(crate) peers: Option<PathBuf>,
    pub(crate) nacos_jar: Option<PathBuf>,
}

/// The available measurements, in the order in which they run.
const SETS: &[&str] = &[
    "zookeeper",
    "storm",
    "java",
    "reconnect",
    "applications",
    "nacos",
    "deployment",
    "put",
    "get",
    "lock",
    "catalog",
    "bulk",
    "fanout",
    "park",
    "change",
    "health",
    "start-page",
    "overload",
    "dns",
    "containers",
    "templates",
    "traffic",
    "access",
    "tls",
    "datacenters",
    "proxies",
    "idle",
    "agent-requests",
    "agent-keys",
    "agent-catalog",
    "agent-queries",
    "agent-tokens",
    "agent-checks",
    "agent-waiting",
    "agent-following",
    "failover",
    "promotion",
    "erasing",
    "consul-snapshot",
    "undo",
    "timeline",
    "drains",
    "checks",
    "etcd",
    "history",
    "appconfig",
    "eureka",
    "apollo",
    "spring",
    "push",
    "files",
];

impl Options {
    pub(crate) fn parse(mut args: impl Iterator<Item = String>) -> Result<Self, String> {
        let mut options = Self {
            rounds: 3,
            secs: 3,
            clients: vec![1, 64, 256],
            keys: 0,
            instances: 100_000,
            watchers: 1_000,
            subscribers: vec![1_000, 10_000],
            files: 100_000,
            leases: 100_000,
            connections: 5_000,
            applications: vec![2_000, 6_000],
            avalanche: 0,
            znodes: 200_000,
            warm_up: 15,
            agents: 10,
            only: SETS.iter().map(|set| (*set).to_owned()).collect(),
            muster: None,
            peers: None,
            nacos_jar: None,
        };
        while let Some(arg) = args.next() {
            // Ignore the argument that Cargo adds.
            if arg == "--bench" {
                continue;
            }
            let value = args.next().ok_or_else(|| format!("{arg} needs a value"))?;
            let number =
                || value.parse::<u64>().map_err(|_| format!("{arg}: {value} is not a number"));
            match arg.as_str() {
                "--rounds" => options.rounds = usize::try_from(number()?).unwrap_or(usize::MAX),
                "--secs" => options.secs = number()?,
                "--keys" => options.keys = number()?,
                "--instances" => options.instances = number()?.max(1).next_multiple_of(PER_NODE),
                "--watchers" => options.watchers = within(&arg, &value, 1..=WATCHERS_MAX)?,
                "--subscribers" => {
                    let each = value.split(',').map(|count| within(&arg, count, 1..=WATCHERS_MAX));
                    options.subscribers = each.collect::<Result<_, _>>()?;
                }
                "--files" => options.files = within(&arg, &value, 2 * FEW_FILES..=FILES_MAX)?,
                "--leases" => options.leases = within(&arg, &value, 1..=1_000_000)?,
                "--connections" => options.connections = within(&arg, &value, 2..=INSTANCES_MAX)?,
                "--applications" => {
                    let each = value.split(',').map(|count| within(&arg, count, 1..=INSTANCES_MAX));
                    options.applications = each.collect::<Result<_, _>>()?;
                }
                "--avalanche" => options.avalanche = within(&arg, &value, 1..=INSTANCES_MAX)?,
                "--znodes" => options.znodes = within(&arg, &value, 1..=10_000_000)?,
                "--warm-up" => options.warm_up = number()?,
                "--agents" => options.agents = within(&arg, &value, 1..=AGENTS_MAX)?,
                "--clients" => {
                    let parsed: Result<_, _> = value.split(',').map(str::parse).collect();
                    options.clients =
                        parsed.map_err(|_| format!("{arg}: {value} is not a list of numbers"))?;
                }
                "--only" => {
                    options.only = value.split(',').map(str::to_owned).collect();
                    if let Some(wrong) = options.only.iter().find(|set| !SETS.contains(&&***set)) {
                        return Err(format!("--only: {wrong} is not one of {}", SETS.join(", ")));
                    }
                }
                "--muster" => options.muster = Some(value.into()),
                "--peers" => options.peers = Some(value.into()),
                "--nacos-jar" => {
                    let jar = std::fs::canonicalize(&value);
                    options.nacos_jar =
                        Some(jar.map_err(|cause| format!("{arg}: {value}: {cause}"))?);
                }
                _ => return Err(format!("unknown option {arg}")),
            }
        }
        Ok(options)
    }

    /// Returns whether a measurement was selected on the command line.
    pub(crate) fn has(&self, set: &str) -> bool {
        self.only.iter().any(|asked| asked == set)
    }
}

/// Parses the value of the option `name`, which must be a number in this range.
fn within<T>(name: &str, value: &str, range: RangeInclusive<T>) -> Result<T, String>
where
    T: Display + FromStr + PartialOrd,
{
    let number = value.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| {
        format!("{name}: {value} is not a number from {} to {}", range.start(), range.end())
    })
}
