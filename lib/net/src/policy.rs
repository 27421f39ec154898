//! Decides what a peer must prove, and for how long its proof counts.

use std::net::SocketAddr;
use std::sync::Arc;

use model::NodeId;
use model::gossip::members::Membership;
use rt::Tasks;
use rt::net::SourceFilter;
use tls::{KeyTls, KeyTlsSource, PublicKey, RpcTlsSource};
use tokio::sync::watch;

use crate::NodeRole;
use crate::old_members::OldMembers;
use crate::plain_members::PlainMembers;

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
    pub(crate) old_members: OldMembers,
    pub(crate) plain_members: PlainMembers,
}

/// The reason for which a connection is allowed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PeerProof {
    /// The peer has shown a certificate, or needs no proof. This counts until the connection ends.
    Lasting,
    /// Both sides have shown a gossip key.
    Key { ours: PublicKey, theirs: PublicKey },
    /// The peer is this one of the [`PlainMembers`].
    PlainMember(NodeId),
}

impl PeerPolicy {
    /// Creates the rules for a node of this role, and starts the tasks that follow gossip for them.
    pub fn follow(
        gossip: &Arc<dyn Membership>,
        role: NodeRole,
        key: KeySettings,
        sources: SourceFilter,
        tls: &RpcTlsSource,
        tasks: &Tasks,
    ) -> Self {
        let old_members = OldMembers::follow(Arc::clone(gossip), role, tasks);
        let mut policy = Self { key, sources, old_members, plain_members: PlainMembers::default() };

        if policy.keys().primary().is_some() {
            let port = (role == NodeRole::Server && policy.requires_key()).then(|| tls.clone());
            policy.plain_members = PlainMembers::follow(Arc::clone(gossip), role, port, tasks);
        }
        policy
    }

    /// Whether a peer without a certificate must prove a gossip key.
    pub fn requires_key(&self) -> bool {
        self.key.verify_incoming && self.keys().primary().is_some()
    }

    /// Whether the operator accepts that the nodes of some network connect without any proof.
    pub fn trusts_a_network(&self) -> bool {
        self.sources.has_named_network()
    }

    /// Returns the current gossip keys.
    pub(crate) fn keys(&self) -> Arc<KeyTls> {
        Arc::clone(&self.key.keys.borrow())
    }

    /// Returns what stands in for the certificate of the server at this address. `None` if that server
    /// must prove a gossip key.
    pub(crate) fn exemption(&self, server: SocketAddr) -> Option<PeerProof> {
        if !self.key.verify_outgoing || self.keys().primary().is_none() {
            return Some(PeerProof::Lasting);
        }
        self.plain_members.server_at(server).map(PeerProof::PlainMember)
    }

    /// Waits until a connection must be closed. `node` and `state_version` are from its handshake.
    pub(crate) async fn until_revoked(&self, node: NodeId, state_version: u32, proof: &PeerProof) {
        let outdated = async {
            match proof {
                PeerProof::Lasting => std::future::pending().await,
                PeerProof::Key { theirs, .. } => self.until(|keys| !keys.accepts(theirs)).await,
                PeerProof::PlainMember(member) => self.plain_members.until_gone(*member).await,
            }
        };
        tokio::select! {
            biased;
            () = self.old_members.until_listed(node, state_version) => {}
            () = outdated => {}
        }
    }

    /// Waits until the key that this side has shown is no longer the primary one.
    pub(crate) async fn until_rotated(&self, proof: &PeerProof) {
        match proof {
            PeerProof::Key { ours, .. } => self.until(|keys| keys.primary() != Some(ours)).await,
            PeerProof::Lasting | PeerProof::PlainMember(_) => std::future::pending().await,
        }
    }

    async fn until(&self, condition: impl Fn(&KeyTls) -> bool) {
        let mut keys = self.key.keys.clone();
        if keys.wait_for(|keys| condition(keys)).await.is_err() {
            std::future::pending().await
        }
    }
}
