//! The data from which one response is built.

use std::sync::Arc;

use cluster::traffic::RoutingWatch;
use cluster::view::{EntryHandle, ViewAnswer, ViewError, ViewQuery};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use model::rpc::{Body, RpcError};

use super::answer::row_cache::{HostLookup, RowCache};
use super::cache::RowVersions;
use super::message::record::DnsRecord;
use crate::problems;

pub(super) type ReadResult = Result<(Option<EntryHandle>, Arc<ViewAnswer>), ViewError>;

/// The results of the reads for one response, and what says when they are outdated.
#[derive(Default)]
pub(super) struct Inputs {
    pub(super) row_cache: RowCache,
    pub(super) from: RowVersions,
    /// Number of instances among the rows.
    pub(super) rows: usize,
    /// True if some of the rows can change without a notice from the view. The response must not be
    /// cached then.
    pub(super) unkept: bool,
    /// True if the data contains records of host names outside our domains.
    pub(super) hosts: bool,
    /// The routings that are not in `from`.
    other_routings: Vec<RoutingWatch>,
}

impl Inputs {
    pub(super) fn insert(
        &mut self,
        question: ViewQuery,
        result: ReadResult,
        routing: Option<RoutingWatch>,
    ) {
        let result = match result {
            Ok((handle, answer)) => {
                if let Some(routing) = routing.as_ref().and_then(RoutingWatch::routing) {
                    self.row_cache.insert_routing(&answer, routing.clone());
                }
                if let Body::Instances(instances) = &answer.reply.body {
                    self.rows += instances.len();
                    if let Some(routing) = routing.as_ref().filter(|_| instances.is_empty()) {
                        self.row_cache.services_with_failover = routing.services_with_failover();
                    }
                }
                match handle.and_then(|handle| handle.version_of(&answer).map(|v| (handle, v))) {
                    Some((handle, version)) => self.from.push((handle, version, routing)),
                    None => {
                        self.unkept = true;
                        self.other_routings.extend(routing);
                    }
                }
                Ok(answer)
            }
            Err(error) => {
                if let ViewError::Rpc(cause @ RpcError::AclNotFound) = &error {
                    problems::DNS_TOKEN.fail("", cause);
                }
                self.unkept = true;
                Err(error)
            }
        };
        self.row_cache.insert(question, result);
    }

    /// Waits until the routing of one of the services has changed.
    pub(super) async fn until_routing_changes(self: Box<Self>) {
        let kept = self.from.into_iter().filter_map(|(.., routing)| routing);
        let changes = kept
            .chain(self.other_routings)
            .map(|mut routing| async move { routing.changed().await });
        changes.collect::<FuturesUnordered<_>>().next().await;
    }

    /// Adds the records of a host name outside our domains. The agent is not notified when such
    /// records change, so a response that contains them is cached only briefly.
    pub(super) fn insert_host(&mut self, host: HostLookup, records: Arc<[DnsRecord]>) {
        self.hosts = true;
        self.row_cache.insert_host(host, records);
    }
}
