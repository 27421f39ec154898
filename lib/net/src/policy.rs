//! Decides what a peer must prove, and for how long its proof counts.

use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use model::gossip::members::Membership;
use rt::Tasks;
use rt::net::SourceFilter;
use tls::{KeyTls, KeyTlsSource, PublicKey};
use tokio::sync::watch;

use crate::{NodeRole, old_members};

/// How RPC uses the gossip keys. The default value has no keys.
#[derive(Debug, Clone)]
pub struct KeySettings {
    /// The keys.
    pub keys: KeyTlsSource,
    /// Whether peers without a certificate must prove a key (`encrypt_verify_incoming`).
    pub verify_incoming: bool,
    /// Whether servers without a certificate must prove a key (`encrypt_verify_outgoing`).
    pub verify_outgoing: bool,
}

impl Default for KeySettings {
    fn default() -> Self {
        Self {
            keys: watch::channel(Arc::default()).1,
            verify_incoming: true,
            verify_outgoing: true,
        }
    }
}

/// The rules for the peers of one process, apart from those for certificates. The default value admits
/// all peers.
#[derive(Debug, Clone, Default)]
pub struct PeerPolicy {
    key: KeySettings,
    /// The addresses from which peers may connect without any proof.
    pub(crate) sources: SourceFilter,
    /// Shared by all clones.
    own_machine: Arc<Mutex<Option<Arc<OwnMachineRule>>>>,
}

/// Limits the connections of a server to its own machine, in both directions. A server that connected to
/// another machine would send it the log.
pub struct OwnMachineRule {
    /// The addresses of this machine, in addition to loopback.
    pub addresses: Vec<IpAddr>,
    /// Reports a refused address, and returns the explanation for its owner.
    pub on_refusal: Box<dyn Fn(IpAddr) -> String + Send + Sync>,
}

impl fmt::Debug for OwnMachineRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnMachineRule").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}

/// The reason for which a connection is allowed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PeerProof {
    /// The peer has shown a certificate, or needs no proof. This counts until the connection ends.
    Lasting,
    /// Both sides have shown a gossip key.
    Key { ours: PublicKey, theirs: PublicKey },
}

impl PeerPolicy {
    /// Creates the rules for a node of this role, and starts the task that reports old members.
    pub fn follow(
        gossip: &Arc<dyn Membership>,
        role: NodeRole,
        key: KeySettings,
        sources: SourceFilter,
        tasks: &Tasks,
    ) -> Self {
        tasks.spawn_until_stop("old members", old_members::report(Arc::clone(gossip), role));
        Self { key, sources, own_machine: Arc::default() }
    }

    /// Refuses new connections from and to other machines.
    pub fn limit_to_own_machine(&self, rule: OwnMachineRule) {
        *rt::lock(&self.own_machine) = Some(Arc::new(rule));
    }

    /// Ends [`PeerPolicy::limit_to_own_machine`].
    pub fn admit_other_machines(&self) {
        *rt::lock(&self.own_machine) = None;
    }

    /// Whether [`PeerPolicy::limit_to_own_machine`] applies.
    pub fn is_limited_to_own_machine(&self) -> bool {
        rt::lock(&self.own_machine).is_some()
    }

    /// Fails with the explanation if this address is on another machine, and these are refused.
    pub(crate) fn check_machine(&self, address: IpAddr) -> Result<(), String> {
        let Some(rule) = rt::lock(&self.own_machine).clone() else { return Ok(()) };
        let address = address.to_canonical();
        let is_own = rule.addresses.iter().any(|own| own.to_canonical() == address);
        if is_own || address.is_loopback() { Ok(()) } else { Err((rule.on_refusal)(address)) }
    }

    /// Whether this process has a gossip key, even if peers need not prove it.
    pub fn has_key(&self) -> bool {
        self.keys().primary().is_some()
    }

    /// Whether a peer without a certificate must prove a gossip key.
    pub fn requires_key(&self) -> bool {
        self.key.verify_incoming && self.has_key()
    }

    /// Whether the operator accepts that the nodes of some network connect without any proof.
    pub fn trusts_a_network(&self) -> bool {
        self.sources.has_named_network()
    }

    /// Returns the current gossip keys.
    pub(crate) fn keys(&self) -> Arc<KeyTls> {
        Arc::clone(&self.key.keys.borrow())
    }

    /// Whether a server without a certificate must prove a gossip key.
    pub(crate) fn requires_key_of_servers(&self) -> bool {
        self.key.verify_outgoing && self.has_key()
    }

    /// Waits until a connection must be closed, because the key that its peer has shown was removed.
    pub(crate) async fn until_revoked(&self, proof: &PeerProof) {
        match proof {
            PeerProof::Key { theirs, .. } => self.until(|keys| !keys.accepts(theirs)).await,
            PeerProof::Lasting => std::future::pending().await,
        }
    }

    /// Waits until the key that this side has shown is no longer the primary one.
    pub(crate) async fn until_rotated(&self, proof: &PeerProof) {
        match proof {
            PeerProof::Key { ours, .. } => self.until(|keys| keys.primary() != Some(ours)).await,
            PeerProof::Lasting => std::future::pending().await,
        }
    }

    async fn until(&self, condition: impl Fn(&KeyTls) -> bool) {
        let mut keys = self.key.keys.clone();
        if keys.wait_for(|keys| condition(keys)).await.is_err() {
            std::future::pending().await
        }
    }
}
