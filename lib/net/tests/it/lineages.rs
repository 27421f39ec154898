//! A node that has seen a recovered server sends no requests to those that the recovery has left out.

use std::sync::Arc;

use bytes::Bytes;
use model::command::STATE_VERSION;
use net::{Channel, Identity, Limits, LineageId, LineageV1, NodeRole, Pool};
use rt::Tasks;

use crate::echo::Echo;
use crate::fake::{LONG, Server, identity, pool_as};

async fn server(id: u64, predecessors: &[u64]) -> Server {
    let predecessors = predecessors.iter().copied().map(LineageId).collect();
    let lineage = Some(LineageV1 { id: LineageId(id), predecessors });
    Server::start(Arc::new(Echo { lineage, ..Echo::default() })).await
}

async fn answers(pool: &Pool, server: &Server, channel: Channel) -> bool {
    pool.call(server.address, channel, 1, Bytes::new(), LONG).await.is_ok()
}

#[tokio::test]
async fn open_connection_to_a_replaced_lineage_ends_and_later_recoveries_are_followed() {
    let tasks = Tasks::new();
    let us = Identity { state_version: STATE_VERSION, ..identity(3, NodeRole::Server) };
    let pool = pool_as(us, Limits::default(), &tasks);
    let left_out = server(1, &[]).await;
    assert!(answers(&pool, &left_out, Channel::Rpc).await);

    assert!(answers(&pool, &server(2, &[1]).await, Channel::Rpc).await);
    let refused = async { while answers(&pool, &left_out, Channel::Rpc).await {} };
    tokio::time::timeout(LONG, refused).await.expect("the connection ends");
    assert!(!answers(&pool, &left_out, Channel::Rpc).await);

    assert!(answers(&pool, &left_out, Channel::RaftControl).await, "it must learn of the recovery");
    assert!(answers(&pool, &server(3, &[1]).await, Channel::Rpc).await);
}
