//! Members whose release is older than the previous one get no connection, in either direction.

use std::sync::Arc;

use bytes::Bytes;
use fake_gossip::{FakeMembership, member};
use model::command::{STATE_VERSION, STATE_VERSION_MIN};
use model::gossip::members::{Member, MemberState, Membership};
use net::{
    Channel, HandshakeRefusal, Identity, KeySettings, Limits, NetError, NodeRole, PeerPolicy, Pool,
};
use rt::Tasks;
use rt::net::SourceFilter;
use tls::RpcTls;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::echo::Echo;
use crate::fake::{LONG, Server, identity, pool_as, until};

fn server_with_release(id: u8, release: &str) -> Arc<Member> {
    let mut server = Arc::unwrap_or_clone(member(&format!("n{id}"), id, MemberState::Alive));
    let build = format!("1.21.4:{release}");
    server.tags = [("role", "consul"), ("build", &build)]
        .map(|(name, value)| (name.into(), value.into()))
        .into();
    Arc::new(server)
}

fn policy(gossip: Arc<dyn Membership>, role: NodeRole, tasks: &Tasks) -> PeerPolicy {
    let key = KeySettings::default();
    PeerPolicy::follow(&gossip, role, key, SourceFilter::default(), &RpcTls::off(), tasks)
}

fn pool(id: u8, role: NodeRole, state_version: u32, tasks: &Tasks) -> Pool {
    pool_as(Identity { state_version, ..identity(id, role) }, Limits::default(), tasks)
}

async fn is_refused(pool: &Pool, server: &Server) -> bool {
    match pool.call(server.address, Channel::Rpc, 1, Bytes::new(), LONG).await {
        Ok(_) => false,
        Err(NetError::Refused { reason: HandshakeRefusal::Version { .. }, .. }) => true,
        Err(other) => panic!("{other}"),
    }
}

#[tokio::test]
async fn a_server_refuses_old_members_as_soon_as_it_knows_their_release() {
    let tasks = Tasks::new();
    let gossip = FakeMembership::new(vec![server_with_release(5, "0.5.0")]);
    let policy = policy(gossip.clone(), NodeRole::Server, &tasks);
    let server = Server::start(Arc::new(Echo { policy, lineage: None })).await;

    let old_server = pool(3, NodeRole::Server, STATE_VERSION_MIN - 1, &tasks);
    assert!(is_refused(&old_server, &server).await, "its handshake shows it");
    let previous = pool(5, NodeRole::Server, STATE_VERSION_MIN, &tasks);
    assert!(!is_refused(&previous, &server).await);
    let old_agent = pool(4, NodeRole::Client, 1, &tasks);
    assert!(!is_refused(&old_agent, &server).await, "its release is not known yet");

    gossip.add_member(server_with_release(4, "0.4.0"));
    until("the connection ends", || !old_agent.connected(server.address, Channel::Rpc)).await;
    assert!(is_refused(&old_agent, &server).await);
    assert!(previous.connected(server.address, Channel::Rpc));

    let upgraded = pool(4, NodeRole::Client, STATE_VERSION, &tasks);
    assert!(!is_refused(&upgraded, &server).await, "gossip still has its old tags");
}

#[tokio::test]
async fn an_agent_refuses_an_old_server() {
    let tasks = Tasks::new();
    let gossip = FakeMembership::new(vec![server_with_release(1, "0.4.0")]);
    let policy = policy(gossip, NodeRole::Client, &tasks);

    // Late builds of 0.4.0 have the state version of 0.5.0.
    for (id, state_version, is_old) in [(2, 11, true), (1, 12, true), (2, 12, false)] {
        let agent = pool(9, NodeRole::Client, STATE_VERSION, &tasks);
        agent.set_policy(policy.clone());
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let connecting = agent.connect(listener.local_addr().expect("bound"), Channel::Rpc, LONG);

        let accepting = async {
            let (mut socket, _) = listener.accept().await.expect("a connection");
            socket.read_u8().await.expect("a hello");
            let accepted = [&b"\x00\x16\x08\x01\x00\x02"[..], &[id; 16], &[0, state_version]];
            socket.write_all(&accepted.concat()).await.expect("sent");
            socket
        };
        let (connected, _socket) = tokio::join!(connecting, accepting);

        let error = connected.err().map(|error| error.to_string());
        assert_eq!(error.as_ref().map(|text| text.contains("too old")), is_old.then_some(true));
    }
}
