//! Requests to write and run prepared queries, and their results. The stored definition is
//! [`PreparedQueryV1`].

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use crate::id::{Name, QueryId};
use crate::row::{NameMap, PreparedQueryV1, QueryFailoverV1, QueryServiceV1, Status};
use crate::rpc::Instance;
use crate::text::duration::GoDuration;

/// Value of [`QueryServiceV1::near`] that stands for the node of the agent which received the
/// request.
pub const NEAR_AGENT: &str = "_agent";
/// Value of [`QueryServiceV1::near`] that stands for the node with the client's IP address,
/// [`Request::client`](crate::rpc::Request::client).
pub const NEAR_CLIENT: &str = "_ip";

/// A change of the prepared queries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueryWrite {
    /// Create a query. The leader chooses its id.
    Create(PreparedQueryV1),
    /// Replace the whole definition of the query that has this id.
    Update(PreparedQueryV1),
    /// Delete the query with this id.
    Delete(QueryId),
}

// `Op` needs `Hash`, because a cache of reads uses it as the key. Writes are not cached, so it is
// sufficient to hash the id.
impl Hash for QueryWrite {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Create(query) | Self::Update(query) => query.id.hash(state),
            Self::Delete(id) => id.hash(state),
        }
    }
}

/// A request to run a prepared query.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct QueryExecution {
    /// Id or name of the query, as the client wrote it. A template is used for every name that
    /// begins with the template's name.
    pub query: Name,
    /// Maximum number of instances; 0 for all.
    pub limit: u32,
    /// Whether to find only mesh-capable instances, even if the query's definition does not require
    /// this.
    pub connect: bool,
    /// The results are sorted by distance to the node with this name. If the name is empty, the
    /// node in the query's definition is used.
    pub near: Name,
    /// Node of the agent that received the client's request.
    pub agent: Name,
    /// Datacenter of the node in `near`. Empty stands for the datacenter that runs the query. If
    /// the query runs in another datacenter than that of the node, the results are not sorted.
    pub source_dc: Name,
}

/// A request to run a prepared query only in the datacenter that receives the request. The sender
/// is a server of another datacenter, which found no instances itself. If the query is a template,
/// it is already rendered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteExecution {
    /// The instances to find.
    pub service: QueryServiceV1,
    /// See [`PreparedQueryV1::dns_ttl`].
    pub dns_ttl: Name,
    /// Maximum number of instances; 0 for all.
    pub limit: u32,
}

// Hashing the name of the service is sufficient, because hashes are only used to find equal reads.
impl Hash for RemoteExecution {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.service.service.hash(state);
    }
}

impl QueryServiceV1 {
    /// Whether the query accepts the status of all checks of an instance.
    pub fn is_healthy(&self, instance: &Instance) -> bool {
        instance.checks.iter().all(|check| match check.status {
            Status::Passing => true,
            Status::Warning if !self.only_passing => true,
            _ => self.ignore_check_ids.iter().flatten().any(|id| *id == check.id),
        })
    }
}

/// Another place to look for instances.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailoverTarget {
    /// A datacenter of this federation.
    Datacenter(Name),
    /// A cluster from which services are imported (Consul's cluster peering).
    Peer(Name),
}

/// Returns the places to try, in order: first the nearest datacenters, then the listed places.
/// `nearest` contains all known datacenters except this one, nearest first. Unknown datacenters are
/// left out, and no place is tried twice.
pub fn failover_targets(failover: &QueryFailoverV1, nearest: &[Name]) -> Vec<FailoverTarget> {
    let first = usize::try_from(failover.nearest_n).unwrap_or(usize::MAX);
    let mut places: Vec<FailoverTarget> =
        nearest.iter().take(first).map(|dc| FailoverTarget::Datacenter(Name::clone(dc))).collect();
    // A set finds repeated places quickly, even if a definition lists thousands of places.
    let mut seen: BTreeSet<FailoverTarget> = places.iter().cloned().collect();
    let datacenters = failover.datacenters.iter().flatten();
    let targets = failover.places().into_iter().flatten();
    let listed = datacenters.map(|dc| ("", &**dc));
    let listed = listed.chain(targets.map(|target| (&*target.peer, &*target.datacenter)));
    for (peer, dc) in listed {
        let place = match peer {
            "" => {
                let known = nearest.iter().find(|known| known.eq_ignore_ascii_case(dc));
                known.map(|known| FailoverTarget::Datacenter(Name::clone(known)))
            }
            peer => Some(FailoverTarget::Peer(peer.into())),
        };
        places.extend(place.filter(|place| seen.insert(place.clone())));
    }
    places
}

/// Selects instances by the tags and the metadata of services that a prepared query names.
pub struct InstanceSelector<'a> {
    /// The tags that an instance must have, in lower case.
    required: Vec<String>,
    /// The tags that it must not have, in lower case.
    forbidden: Vec<String>,
    meta: Option<&'a NameMap>,
}

impl<'a> InstanceSelector<'a> {
    /// Prepares the conditions of a query.
    pub fn new(wanted: &'a QueryServiceV1) -> Self {
        let lower = wanted.tags.iter().flatten().map(|tag| tag.to_lowercase());
        let (forbidden, required) = lower.partition::<Vec<_>, _>(|tag| tag.starts_with('!'));
        let forbidden = forbidden.iter().map(|tag| tag[1..].to_owned()).collect();
        Self { required, forbidden, meta: wanted.service_meta.as_ref() }
    }

    /// Whether an instance meets the conditions.
    pub fn matches(&self, instance: &Instance) -> bool {
        has_meta(instance.service.meta.as_ref(), self.meta) && self.fits(&instance.service.tags)
    }

    fn fits(&self, tags: &[Name]) -> bool {
        if self.required.is_empty() && self.forbidden.is_empty() {
            return true;
        }
        let tags: Vec<String> = tags.iter().map(|tag| tag.to_lowercase()).collect();
        self.required.iter().all(|tag| tags.contains(tag))
            && !self.forbidden.iter().any(|tag| tags.contains(tag))
    }
}

/// Whether metadata contains all `wanted` pairs.
pub fn has_meta(meta: Option<&NameMap>, wanted: Option<&NameMap>) -> bool {
    let has = |(key, value)| meta.and_then(|meta| meta.get(key)) == Some(value);
    wanted.into_iter().flatten().all(has)
}

/// Result of running a prepared query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryOutcome {
    /// Name of the service.
    pub service: Name,
    /// The instances with their checks, the preferred one first.
    pub instances: Vec<Instance>,
    /// See [`PreparedQueryV1::dns_ttl`].
    pub dns_ttl: Name,
    /// Datacenter of the instances that are not [marked](crate::traffic::remote::borrowed_from) with
    /// another one. If no instance was found, this is the last datacenter that responded.
    pub datacenter: Name,
    /// Peer from which the instances were imported; empty if none.
    pub peer: Name,
    /// Number of other datacenters and peers that were tried, including those that failed. In the reply to
    /// a [`RemoteExecution`], it is 1 if the datacenter is drained, and 0 otherwise.
    pub failovers: u32,
    /// Whether the instances include unhealthy ones, because too few are healthy (see
    /// [`crate::catalog::protection`]). Like [`Meta::filtered`](crate::rpc::Meta::filtered), the field is
    /// not part of version 1 of the RPC protocol.
    #[serde(skip)]
    pub protected: bool,
}

impl QueryOutcome {
    /// Returns the TTL for DNS responses, or `None` if the query does not set one. A text that is
    /// not a duration counts as 0.
    pub fn ttl(&self) -> Option<std::time::Duration> {
        let ttl = || GoDuration::parse(&self.dns_ttl).unwrap_or_default().to_std();
        (!self.dns_ttl.is_empty()).then(ttl)
    }
}
