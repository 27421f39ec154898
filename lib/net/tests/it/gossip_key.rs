//! Connections that are protected by the gossip key: who is accepted, and when they end.

use std::sync::Arc;

use fake_gossip::FakeMembership;
use model::gossip::members::Membership;
use net::{Channel, Identity, KeySettings, Limits, NodeRole, PeerPolicy, Pool};
use rt::Tasks;
use rt::net::SourceFilter;
use support::certificates::Authority;
use tls::{KeyTls, RpcTls, Settings};
use tokio::sync::watch;

use crate::echo::Echo;
use crate::fake::{LONG, Server, identity, pool_with, until};

const KEY_REQUIRED: &str = "accepts only nodes that have its gossip key";
const WRONG_KEY: &str = "different gossip keys";

/// One side of a connection.
struct Node {
    keys: watch::Sender<Arc<KeyTls>>,
    verifies: (bool, bool),
    tls: Settings,
    tasks: Tasks,
}

fn ring(keys: &[u8]) -> Arc<KeyTls> {
    Arc::new(KeyTls::new(&keys.iter().map(|key| [*key; 32]).collect::<Vec<_>>()))
}

impl Node {
    fn new(keys: &[u8]) -> Self {
        Self {
            keys: watch::Sender::new(ring(keys)),
            verifies: (true, true),
            tls: Settings::default(),
            tasks: Tasks::new(),
        }
    }

    fn verifying(self, incoming: bool, outgoing: bool) -> Self {
        Self { verifies: (incoming, outgoing), ..self }
    }

    fn with_tls(self, tls: &Settings) -> Self {
        Self { tls: tls.clone(), ..self }
    }

    fn rules(&self, role: NodeRole) -> (PeerPolicy, tls::RpcTlsSource) {
        let tls = watch::channel(Arc::new(RpcTls::load(&self.tls, "consul").expect("valid"))).1;
        let (verify_incoming, verify_outgoing) = self.verifies;
        let key = KeySettings { keys: self.keys.subscribe(), verify_incoming, verify_outgoing };
        let gossip: Arc<dyn Membership> = FakeMembership::new(Vec::new());
        (PeerPolicy::follow(&gossip, role, key, SourceFilter::default(), &self.tasks), tls)
    }

    async fn serve(&self) -> Server {
        let (policy, tls) = self.rules(NodeRole::Server);
        let handler = Arc::new(Echo { policy, lineage: None });
        Server::with_tls(([127, 0, 0, 1], 0).into(), handler, Limits::default(), tls).await
    }

    fn pool_as(&self, identity: Identity) -> Pool {
        let (policy, tls) = self.rules(identity.role);
        let pool = pool_with(identity, Limits::default(), tls, &self.tasks);
        pool.set_policy(policy);
        pool
    }

    fn pool(&self) -> Pool {
        self.pool_as(identity(9, NodeRole::Client))
    }
}

/// Returns the text of the error, or an empty text.
async fn ask(pool: &Pool, server: &Server, channel: Channel) -> String {
    match pool.call(server.address, channel, 1, "hi".into(), LONG).await {
        Ok(answer) if answer == "hi" => String::new(),
        Ok(answer) => panic!("{answer:?}"),
        Err(error) => error.to_string(),
    }
}

async fn check(case: usize, server: &Node, client: &Node, channel: Channel, wanted: &str) {
    let found = ask(&client.pool(), &server.serve().await, channel).await;
    assert!(found.contains(wanted) && found.is_empty() == wanted.is_empty(), "{case}: {found}");
}

#[tokio::test]
async fn both_sides_need_the_key_once_it_is_enforced() {
    let node = Node::new;
    let cases = [
        (node(&[1]), node(&[1]), ""),
        (node(&[1]), node(&[]), KEY_REQUIRED),
        (node(&[1]), node(&[2]), WRONG_KEY),
        (node(&[]), node(&[1]), WRONG_KEY),
        // The steps of a rotation.
        (node(&[1, 2]), node(&[1]), ""),
        (node(&[2, 1]), node(&[1, 2]), ""),
        (node(&[2, 1]), node(&[3, 2]), WRONG_KEY),
        (node(&[2]), node(&[1, 2]), WRONG_KEY),
        // The rounds in which a running cluster gets its key.
        (node(&[]), node(&[1]).verifying(false, false), ""),
        (node(&[1]).verifying(false, false), node(&[]), ""),
        (node(&[1]).verifying(false, false), node(&[1]).verifying(false, true), ""),
        (node(&[1]), node(&[1]).verifying(false, true), ""),
    ];
    for (case, (server, client, wanted)) in cases.iter().enumerate() {
        check(case, server, client, Channel::Rpc, wanted).await;
    }
}

#[tokio::test]
async fn tls_replaces_the_key_only_if_the_server_checks_certificates() {
    let dir = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(dir.path(), "ca");
    let own = authority.issue("server.dc1.consul");
    let trusting = Settings { ca_file: Some(authority.file.clone()), ..Settings::default() };
    let anonymous = Settings { verify_outgoing: true, ..trusting.clone() };
    let newcomer = Settings { requests_certificate: true, ..trusting.clone() };
    let first = Settings { cert_file: Some(own.certificate), key_file: Some(own.key), ..trusting };
    let second = Settings { verify_outgoing: true, verify_server_hostname: true, ..first.clone() };
    let third = Settings { verify_incoming: true, ..second.clone() };
    let issuing = Settings { issues_certificates: true, ..third.clone() };

    let node = |keys: &[u8], tls: &Settings| Node::new(keys).with_tls(tls);
    let cases = [
        (&first, node(&[1], &first), Channel::Rpc, ""),
        (&first, node(&[1], &second), Channel::Rpc, ""),
        (&second, node(&[1], &anonymous), Channel::Rpc, ""),
        (&second, node(&[], &anonymous), Channel::Rpc, KEY_REQUIRED),
        (&second, node(&[2], &anonymous), Channel::Rpc, WRONG_KEY),
        (&third, node(&[], &second), Channel::Rpc, ""),
        (&third, node(&[1], &first), Channel::Rpc, "accepts only TLS"),
        (&issuing, node(&[1], &newcomer), Channel::Certificate, ""),
        (&issuing, node(&[], &newcomer), Channel::Certificate, KEY_REQUIRED),
    ];
    for (case, (server, client, channel, wanted)) in cases.iter().enumerate() {
        check(case, &node(&[1], server), client, *channel, wanted).await;
    }
}

#[tokio::test]
async fn removing_a_key_closes_its_connections_on_either_side() {
    for is_at_server in [true, false] {
        let accepting = Node::new(&[1, 2]);
        let connecting = Node::new(&[1, 2]);
        let server = accepting.serve().await;
        let pool = connecting.pool();
        assert_eq!(ask(&pool, &server, Channel::Rpc).await, "");

        let changed = if is_at_server { &accepting } else { &connecting };
        changed.keys.send_replace(ring(&[2]));
        until("the connection ends", || !pool.connected(server.address, Channel::Rpc)).await;
        assert!(ask(&pool, &server, Channel::Rpc).await.contains(WRONG_KEY));
    }
}

#[tokio::test]
async fn connections_move_to_the_new_primary_key_before_the_old_one_is_removed() {
    let accepting = Node::new(&[1, 2]);
    let connecting = Node::new(&[1, 2]);
    let server = accepting.serve().await;
    let pool = connecting.pool();
    let mut broken = pool.broken();
    assert_eq!(ask(&pool, &server, Channel::Rpc).await, "");

    for keys in [&[2, 1][..], &[2]] {
        accepting.keys.send_replace(ring(keys));
        connecting.keys.send_replace(ring(keys));
        assert_eq!(ask(&pool, &server, Channel::Rpc).await, "");

        tokio::time::pause();
        tokio::time::advance(LONG / 2).await;
        tokio::time::resume();
        assert_eq!(ask(&pool, &server, Channel::Rpc).await, "");
        assert_eq!(ask(&pool, &server, Channel::Rpc).await, "");
    }
    assert!(broken.try_recv().is_err(), "no connection in use has ended");
}
