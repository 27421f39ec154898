//! Configuration of a gossip pool, and the errors that can prevent its start.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use model::gossip::keyring::GossipKey;
use model::text::network::IpNetwork;
use model::{Name, NodeId};
use rt::net::SourceFilter;

use crate::io::keyfile;
use crate::pool::PoolKind;
use crate::timing::Timing;
use crate::wire::record::NodeRecord;

/// Configuration of a gossip pool.
#[derive(Debug, Clone)]
pub struct GossipConfig {
    /// The kind of pool.
    pub pool: PoolKind,
    /// Identity of the node.
    pub node_id: NodeId,
    /// Name of the node, unique in the pool. In a WAN pool, the name has the form
    /// `<name>.<datacenter>`.
    pub node_name: String,
    /// Datacenter of the node. A LAN pool refuses nodes of other datacenters.
    pub datacenter: String,
    /// Label of the cluster. Packets and streams with another label are dropped.
    pub label: String,
    /// Address to listen on, for UDP and TCP. Port 0 takes any free port.
    pub bind: SocketAddr,
    /// Address at which other members reach this node. Port 0 stands for the port that was bound.
    pub advertise: SocketAddr,
    /// Tags that this node sends to the other members. Reloading the configuration may change the
    /// tag `rc_tm`, the reconnect timeout.
    pub tags: BTreeMap<Name, Name>,
    /// Data directory, in which the files with the known members and the gossip keys are kept.
    /// `None` if nothing is saved.
    pub data_dir: Option<PathBuf>,
    /// Whether to contact the known peers at start even if this node left on purpose in its
    /// previous run.
    pub rejoin_after_leave: bool,
    /// How long failed members stay in the member table. As long as they are in the table, this
    /// node tries to reach them from time to time.
    pub reconnect_timeout: Duration,
    /// How long members that left on purpose stay in the member table.
    pub tombstone_timeout: Duration,
    /// Timings of the protocol.
    pub timing: Timing,
    /// Encryption and access control.
    pub security: PoolSecurity,
}

/// Which nodes may join a pool, and how its traffic is encrypted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolSecurity {
    /// The cluster's gossip keys. The first key encrypts, and all keys decrypt. Without keys,
    /// gossip is not encrypted. If a keyring file exists at start, the keys in that file are used
    /// instead.
    pub keys: Vec<GossipKey>,
    /// Whether to keep the keys in `serf/local.keyring`. Has no effect in a WAN pool.
    pub keyring_file: bool,
    /// Refuse unencrypted traffic. Turn this off only while a cluster is changing to encryption.
    pub verify_incoming: bool,
    /// Encrypt outgoing traffic. Turn this off only while a cluster is changing to encryption.
    pub verify_outgoing: bool,
    /// Networks in which the addresses of members must lie. An empty list allows all addresses.
    pub allowed: Vec<IpNetwork>,
    /// The addresses from which unencrypted traffic is accepted. The pool adds its members and the
    /// addresses that it joins.
    pub sources: SourceFilter,
}

impl Default for PoolSecurity {
    fn default() -> Self {
        Self {
            keys: Vec::new(),
            keyring_file: true,
            verify_incoming: true,
            verify_outgoing: true,
            allowed: Vec::new(),
            sources: SourceFilter::default(),
        }
    }
}

impl PoolSecurity {
    /// Whether a member may have this address.
    pub fn allows(&self, address: IpAddr) -> bool {
        IpNetwork::allow(&self.allowed, address)
    }
}

impl GossipConfig {
    /// Whether this node is a server, according to its tags.
    pub(crate) fn is_server(&self) -> bool {
        self.tags.get("role").is_some_and(|role| &**role == "consul")
    }

    /// Returns the path of the keyring file, or `None` if this node keeps no such file.
    pub(crate) fn keyring_path(&self) -> Option<PathBuf> {
        let kept = self.security.keyring_file && self.pool == PoolKind::Lan;
        self.data_dir.as_deref().filter(|_| kept).map(keyfile::path)
    }

    /// Returns the value that this node sends as its datacenter. All members of a WAN pool send the
    /// same value.
    pub(crate) fn scope(&self) -> &str {
        self.pool.scope(&self.datacenter)
    }

    /// Returns this node's record with the configured name and tags.
    pub(crate) fn record(&self, version: u64) -> NodeRecord {
        let (name, tags) = (Name::from(self.node_name.as_str()), self.tags.clone().into());
        NodeRecord { node: self.node_id, version, name, tags }
    }
}

/// How to find and join the cluster.
#[derive(Clone)]
pub struct JoinSettings {
    /// Addresses of members to contact, in the forms that `retry_join` and `start_join` allow: IP,
    /// IP:port, host name, `[v6]:port`, `exec=…`, `provider=…`. They can contain secrets.
    pub addresses: Vec<String>,
    /// Maximum pause between two attempts to join.
    pub interval: Duration,
    /// Number of failed attempts to join after which the agent exits. 0 means unlimited attempts.
    pub attempts_max: u32,
}

impl std::fmt::Debug for JoinSettings {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("JoinSettings")
            .field("interval", &self.interval)
            .field("attempts_max", &self.attempts_max)
            .finish_non_exhaustive()
    }
}

/// How long members that left on purpose stay in the member table. Consul's value is also one day.
pub const TOMBSTONE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Why gossip could not start.
#[derive(Debug, thiserror::Error)]
pub enum GossipError {
    /// A port could not be bound.
    #[error("cannot bind {address} ({protocol}) for gossip: {cause}; see {flags}")]
    Bind {
        /// The address that was requested.
        address: SocketAddr,
        /// `udp` or `tcp`.
        protocol: &'static str,
        /// The error of the operating system.
        cause: io::Error,
        /// The configuration flags that set the address.
        flags: &'static str,
    },
    /// The gossip thread could not be started.
    #[error("cannot start the gossip thread")]
    Thread(#[source] io::Error),
    /// The file of known peers could not be read or written.
    #[error("cannot {verb} {path}")]
    Peers {
        /// The operation that failed: `read` or `write`.
        verb: &'static str,
        /// Path of the file.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        cause: io::Error,
    },
    /// The file with the gossip keys could not be read or written.
    #[error(
        "cannot use the gossip keys in {path}: {why}; restore the file, or remove it to \
             use the key in the configuration"
    )]
    Keyring {
        /// Path of the file.
        path: PathBuf,
        /// The problem with the file.
        why: String,
    },
    /// The node's name and tags are too large. Every other member must store and send them, so
    /// their total size is limited.
    #[error("node name and gossip tags take {found} bytes, at most {limit} are allowed")]
    RecordTooLarge {
        /// Size of the name and tags in bytes.
        found: usize,
        /// Maximum size of the name and tags in bytes.
        limit: usize,
    },
    /// Other nodes cannot send packets to the advertised address.
    #[error("{address} cannot be advertised to other nodes; see {flag}")]
    Advertise {
        /// The advertised address.
        address: SocketAddr,
        /// The configuration flag that sets the address.
        flag: &'static str,
    },
    /// This binary was built together with tests/sim. In that case, Cargo enables the simulation
    /// features in this binary too, so the binary refuses to gossip.
    #[cfg(feature = "sim")]
    #[error("this build carries the simulator; build without --workspace")]
    Simulator,
}
