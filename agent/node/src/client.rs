//! Connects a client agent with the servers.

use std::sync::Arc;

use agent::config::Config;
use cluster::acl::TokenStore;
use gossip::Gossip;
use model::NodeId;
use model::backend::Backend;
use model::gossip::members::Membership;
use rt::{Clock, Rng, Tasks};

use crate::auto_encrypt::{self, CertificateNames, CertificateRequester};
use crate::{detours, lineages};

/// Starts the connection to the servers. If the agent requests a certificate from them,
/// `certificate` has the names for this certificate, and the agent's tokens. Also returns the
/// pool of the connections.
pub(crate) async fn start(
    config: &Config,
    (rpc_tls, peer_policy): (tls::RpcTlsSource, net::PeerPolicy),
    certificate: Option<(CertificateNames, Arc<TokenStore>)>,
    gossip: &Arc<Gossip>,
    clock: &Clock,
    rng: &Rng,
    tasks: &Tasks,
) -> (Arc<net::Client>, net::Pool) {
    let identity = net::Identity {
        node_id: config.node_id,
        role: net::NodeRole::Client,
        datacenter: config.datacenter.clone(),
        state_version: model::command::STATE_VERSION,
    };
    let limits =
        net::Limits { handshake_timeout: config.rpc_handshake_timeout, ..net::Limits::default() };
    let (tls, data_dir) = (rpc_tls.clone(), config.data_dir.clone());
    let restored = certificate
        .as_ref()
        .and_then(|_| rt::block_in_place(|| auto_encrypt::restore(data_dir.as_deref(), &tls)));
    let pool = net::Pool::new(identity, limits, rpc_tls, clock.clone(), rng.clone(), tasks);
    pool.replaced_lineages().add(&lineages::load(data_dir.as_deref()).await);
    if let Some(folder) = &data_dir {
        lineages::keep_saved(pool.replaced_lineages(), folder, tasks);
    }
    pool.set_policy(peer_policy);
    pool.connect_from(config.serf_lan_bind.ip());
    let members = Arc::clone(gossip);
    pool.recognize_servers_with(move |node| members.members().list.iter().any(|it| it.id == node));
    if config.use_peers {
        detours::start(&pool, gossip, rng, tasks);
    }
    let cluster = Arc::clone(gossip) as Arc<dyn Membership>;
    let boot_id = NodeId::from_random(rng.bytes16());
    let (gossip, shared) = (Arc::clone(&cluster), pool.clone());
    let backend = net::Client::start(cluster, pool, boot_id, rng.clone(), clock.clone(), tasks);
    if let Some((names, tokens)) = certificate {
        let requester = CertificateRequester {
            node: config.node_name.as_str().into(),
            names,
            data_dir,
            tokens,
            tls,
            pool: shared.clone(),
            gossip,
            clock: clock.clone(),
            rng: rng.clone(),
        };
        let renewing = requester.run(restored, Arc::clone(&backend) as Arc<dyn Backend>);
        tasks.spawn_until_stop("certificate", renewing);
    }
    (backend, shared)
}
