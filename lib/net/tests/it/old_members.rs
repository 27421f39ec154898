//! Members whose release is older than the previous one get no connection, in either direction.

use std::sync::Arc;

use bytes::Bytes;
use model::command::{STATE_VERSION, STATE_VERSION_MIN};
use net::{Channel, HandshakeRefusal, Identity, Limits, NetError, NodeRole, Pool};
use rt::Tasks;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::echo::Echo;
use crate::fake::{LONG, Server, identity, pool_as};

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
async fn a_server_refuses_old_members() {
    let tasks = Tasks::new();
    let server = Server::start(Arc::new(Echo::default())).await;

    for role in [NodeRole::Server, NodeRole::Client] {
        assert!(is_refused(&pool(3, role, STATE_VERSION_MIN - 1, &tasks), &server).await);
        assert!(!is_refused(&pool(4, role, STATE_VERSION_MIN, &tasks), &server).await);
    }
}

#[tokio::test]
async fn an_agent_refuses_an_old_server() {
    let tasks = Tasks::new();
    let oldest = u8::try_from(STATE_VERSION_MIN).expect("one byte");

    for (state_version, is_old) in [(oldest - 1, true), (oldest, false)] {
        let agent = pool(9, NodeRole::Client, STATE_VERSION, &tasks);
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let connecting = agent.connect(listener.local_addr().expect("bound"), Channel::Rpc, LONG);

        let accepting = async {
            let (mut socket, _) = listener.accept().await.expect("a connection");
            socket.read_u8().await.expect("a hello");
            let accepted = [&b"\x00\x16\x08\x01\x00\x02"[..], &[2; 16], &[0, state_version]];
            socket.write_all(&accepted.concat()).await.expect("sent");
            socket
        };
        let (connected, _socket) = tokio::join!(connecting, accepting);

        let error = connected.err().map(|error| error.to_string());
        assert_eq!(error.as_ref().map(|text| text.contains("too old")), is_old.then_some(true));
    }
}
