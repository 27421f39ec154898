//! Tests connections that lead through another agent.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net::{Channel, Limits, NodeRole, Pool, method};
use rt::Tasks;
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use crate::fake::{LONG, Server, echo, identity, pool_as};

/// Returns a connection whose other end `carrier` has been asked to continue to `server`.
async fn tunnel(carrier: Pool, server: SocketAddr) -> std::io::Result<TcpStream> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let socket = TcpStream::connect(listener.local_addr()?).await?;
    carrier.pass_on(listener.accept().await?.0.into_std()?, server, Channel::Rpc);
    Ok(socket)
}

/// Returns the pool of an agent that asks `carrier` for a way to the address `server`.
fn pool_behind(carrier: &Pool, server: SocketAddr, number: u8, tasks: &Tasks) -> Pool {
    let pool = pool_as(identity(number, NodeRole::Client), Limits::default(), tasks);
    let carrier = carrier.clone();
    let detour: net::Detour = Arc::new(move || Box::pin(tunnel(carrier.clone(), server)));
    pool.find_detours_with(move |_, _| vec![Arc::clone(&detour)]);
    pool
}

/// Waits until a large request to this address comes back.
async fn expect_echo(pool: &Pool, address: SocketAddr) {
    let body = Bytes::from(vec![7; 1 << 20]);
    let calling = async {
        loop {
            match pool.call(address, Channel::Rpc, method::ASK, body.clone(), LONG).await {
                Ok(answer) => return answer,
                Err(_) => sleep(Duration::from_millis(20)).await,
            }
        }
    };
    assert!(timeout(LONG, calling).await.expect("a detour") == body);
}

#[tokio::test]
async fn an_agent_passes_connections_on_only_to_its_own_servers_and_through_its_own_detour() {
    let (tasks, server, closed) =
        (Tasks::new(), Server::start(echo()).await, Server::start(echo()).await);
    closed.stop().await;
    let carrier = pool_as(identity(2, NodeRole::Client), Limits::default(), &tasks);
    let mut refused = tunnel(carrier.clone(), server.address).await.expect("a socket");
    assert!(refused.read_u8().await.is_err(), "the carrier does not know this address");

    carrier.connect(server.address, Channel::Rpc, LONG).await.expect("connected");
    // The closed port stands for the server behind a firewall.
    let cut_off = pool_behind(&carrier, server.address, 3, &tasks);
    expect_echo(&cut_off, closed.address).await;
    expect_echo(&pool_behind(&cut_off, closed.address, 4, &tasks), closed.address).await;
}

#[tokio::test]
async fn a_connection_is_passed_on_only_along_the_way_of_the_named_channel() {
    let (tasks, server) = (Tasks::new(), Server::start(echo()).await);
    let carrier = pool_as(identity(2, NodeRole::Server), Limits::default(), &tasks);
    for (channel, is_carried) in [(Channel::RaftControl, false), (Channel::Rpc, true)] {
        carrier.connect(server.address, channel, LONG).await.expect("connected");
        let mut socket = tunnel(carrier.clone(), server.address).await.expect("a socket");
        assert_eq!(socket.read_u8().await.is_ok(), is_carried, "{channel}");
    }
}
