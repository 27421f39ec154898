//! The row of a prepared query (Consul API docs, /v1/query).

use serde::{Deserialize, Serialize};

use super::{NameMap, SecretV1, UsableMinimumV1};
use crate::id::{LogIndex, Name, QueryId, SessionId};

/// A stored query for healthy instances of a service, which clients execute by id or name.
///
/// Lists and maps are `None` if the client did not give them; responses then contain `null`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedQueryV1 {
    /// Id of the query, created by the leader.
    pub id: QueryId,
    /// Name in its original case; empty if none. Names are unique without regard to case. A
    /// template is used for all names that begin with the template's name.
    pub name: Name,
    /// Session to which the query is bound. When the session ends, the query is deleted.
    pub session: Option<SessionId>,
    /// Secret of the ACL token with which the query is executed. If it is empty, the caller's token
    /// is used.
    pub token: SecretV1,
    /// Settings of the template. They are empty if the query is not a template.
    pub template: QueryTemplateV1,
    /// The instances to find, and what to do if there are none.
    pub service: QueryServiceV1,
    /// TTL of DNS responses as the client wrote it, a duration in Go's syntax. If it is empty, the
    /// agent's setting applies.
    pub dns_ttl: Name,
    /// Index of the log entry that created the query. Set when the command is applied; zero in
    /// commands.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the query. Set when the command is applied; zero in
    /// commands.
    pub modify_index: LogIndex,
}

impl PreparedQueryV1 {
    /// Creates a query that finds all instances of a service that are not critical. The query has
    /// no name.
    pub fn new(id: QueryId, service: Name) -> Self {
        Self {
            id,
            name: Name::default(),
            session: None,
            token: SecretV1::default(),
            template: QueryTemplateV1::default(),
            service: QueryServiceV1 { service, ..QueryServiceV1::default() },
            dns_ttl: Name::default(),
            create_index: LogIndex::ZERO,
            modify_index: LogIndex::ZERO,
        }
    }

    /// Whether the query is a template, which is used for all names that begin with the template's
    /// name.
    pub fn is_template(&self) -> bool {
        !self.template.kind.is_empty()
    }
}

/// Settings of a template. The fields of an ordinary query are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryTemplateV1 {
    /// `name_prefix_match`; empty if the query is not a template.
    pub kind: Name,
    /// Regular expression that is applied to the requested name; empty if none. In the other texts
    /// of the template, `${match(N)}` stands for the text that group `N` of the expression has
    /// matched.
    pub regexp: Name,
    /// Whether tags that are empty after rendering are dropped.
    pub remove_empty_tags: bool,
}

/// Selects the instances that a prepared query returns.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryServiceV1 {
    /// Name of the service.
    pub service: Name,
    /// Where to look if no instance is found in this datacenter.
    pub failover: QueryFailoverV1,
    /// Whether instances in warning state are left out. Critical instances are always left out.
    pub only_passing: bool,
    /// Ids of checks that do not count for the health of an instance.
    pub ignore_check_ids: Option<Vec<Name>>,
    /// The results are sorted by distance to the node with this name. `_agent` stands for the node
    /// of the agent, and `_ip` for the node of the client. If the name is empty, the order is
    /// random.
    pub near: Name,
    /// Tags that an instance must have, or must not have if they begin with `!`.
    pub tags: Option<Vec<Name>>,
    /// Metadata that the node of an instance must have.
    pub node_meta: Option<NameMap>,
    /// Metadata that the instance must have.
    pub service_meta: Option<NameMap>,
    /// Whether to find only mesh-capable instances: the proxies of the service, and the instances
    /// that need no proxy.
    pub connect: bool,
    /// Peer from which the service was imported; empty for services of this cluster.
    pub peer: Name,
}

/// Where a prepared query looks for instances if this datacenter has none. A definition uses either
/// `targets` or the other two fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryFailoverV1 {
    /// Number of nearest datacenters to try first.
    pub nearest_n: u64,
    /// Datacenters to try next, in this order.
    pub datacenters: Option<Vec<Name>>,
    /// Datacenters and peers to try, in this order. Read them with [`Self::places`], because the last
    /// element can hold the [minimum](Self::minimum): rows of released formats cannot grow.
    pub targets: Option<Vec<QueryTargetV1>>,
}

impl QueryFailoverV1 {
    /// Begins the name of the peer in the target that holds the minimum. Its share and its count follow.
    const MINIMUM_PREFIX: &str = "muster:minimum:";

    /// Returns the targets that name places.
    pub fn places(&self) -> Option<&[QueryTargetV1]> {
        let targets = self.targets.as_deref()?;
        match targets.split_last() {
            Some((_, places)) if self.has_minimum() => Some(places).filter(|it| !it.is_empty()),
            _ => Some(targets),
        }
    }

    /// Whether it names any place.
    pub fn has_places(&self) -> bool {
        self.nearest_n > 0
            || self.datacenters.as_ref().is_some_and(|names| !names.is_empty())
            || self.places().is_some_and(|places| !places.is_empty())
    }

    /// Returns how many usable instances are enough.
    pub fn minimum(&self) -> UsableMinimumV1 {
        let stored = || {
            let text = self.targets.as_ref()?.last()?.peer.strip_prefix(Self::MINIMUM_PREFIX)?;
            let (share, count) = text.split_once(':')?;
            Some(UsableMinimumV1 { share: share.parse().ok()?, count: count.parse().ok()? })
        };
        stored().unwrap_or_default()
    }

    /// Whether it has `MinHealthy` or `MinInstances`.
    pub fn has_minimum(&self) -> bool {
        self.minimum() != UsableMinimumV1::default()
    }

    /// Adds a minimum to a failover that has none.
    #[must_use]
    pub fn with_minimum(mut self, minimum: UsableMinimumV1) -> Self {
        if minimum != UsableMinimumV1::default() {
            let peer =
                format!("{}{}:{}", Self::MINIMUM_PREFIX, minimum.share, minimum.count).into();
            let target = QueryTargetV1 { peer, datacenter: Name::default() };
            self.targets.get_or_insert_default().push(target);
        }
        self
    }
}

/// A datacenter or a peer in [`QueryFailoverV1::targets`]. Only one of the two fields is set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryTargetV1 {
    /// Name of the peer.
    pub peer: Name,
    /// Name of the datacenter.
    pub datacenter: Name,
}
