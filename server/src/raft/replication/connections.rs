//! Opens connections to the other servers before they are needed.
//!
//! After an election, the new leader immediately sends log entries, and the other servers forward
//! the requests that waited for a leader. If connections had to be opened first, clients would have
//! to wait for the handshakes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use net::Channel;

use super::transport::RaftTransport;
use crate::raft::Core;
use crate::raft::metrics::{RaftMetrics, RaftMetricsWatch};

/// Interval at which missing connections are opened. Existing connections are left alone.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Timeout for opening a connection.
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// The channels that must be connected when leadership changes.
const CHANNELS: [Channel; 3] = [Channel::RaftControl, Channel::RaftLog, Channel::Rpc];

pub(in crate::raft) async fn keep(core: Core, transport: Arc<dyn RaftTransport>) {
    let metrics = RaftMetricsWatch::of(&core);
    loop {
        let look = |metrics: &RaftMetrics| (metrics.id, Arc::clone(&metrics.membership_config));
        let (us, configuration) = metrics.look(look);
        let others = configuration.nodes().filter(|(id, _)| **id != us);
        let making = others.flat_map(|(_, node)| {
            CHANNELS.map(|channel| transport.connect(node.address, channel, CONNECT_MAX))
        });
        for failed in join_all(making).await.into_iter().filter_map(Result::err) {
            tracing::debug!(error = %failed, "cannot connect to a server of the cluster; retrying");
        }
        rt::sleep_until_tick(LOOK_EVERY).await;
    }
}
