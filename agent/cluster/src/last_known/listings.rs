//! Finds the instances of a stored answer that a later answer no longer has (no I/O).
//!
//! An answer is only replaced when a client repeats its read. So the answers to other reads can know
//! that one of its instances has left the catalog. A *listing* is an answer that can show this,
//! because it has all instances of a service, all of a range of keys, or the names of all services.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::acl::{ANONYMOUS_SECRET, secret_hash};
use model::instance::InstanceRead;
use model::row::{CheckV1, InstanceKeyV1, ServiceV1};
use model::rpc::{Body, Instance, Op};
use model::text::case::{fold, fold_str};
use model::{LogIndex, Name};

use super::read_key::DecodedRead;

/// The keys of the stored listings, by what they are about.
#[derive(Debug, Default)]
pub(super) struct ListingIndex(BTreeMap<ListingScope, BTreeMap<Arc<[u8]>, Listing>>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ListingScope {
    dc: String,
    namespace: String,
    /// In lower case. `None` for listings about all services.
    service: Option<Name>,
}

/// The read of a listing.
#[derive(Debug, Clone)]
pub(super) struct Listing {
    pub(super) kind: ListingKind,
    token_hash: [u8; 32],
    /// Whether the servers say so if they leave out rows that the token may not read.
    reports_filtering: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ListingKind {
    /// The instances of a service, for Consul's API. A token sees only those on nodes that it may read.
    Rows(Name),
    /// The instances of a service, for the other protocols.
    Instances(Name),
    /// The instances of all services after this key, up to the end of a page.
    Page(InstanceKeyV1),
    ServiceNames,
}

/// An instance that a row of an answer belongs to. All names are in lower case.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ListedId {
    service: Name,
    key: InstanceKeyV1,
}

impl ListingIndex {
    /// Adds the key of an answer, if that is a listing.
    pub(super) fn insert(&mut self, key: &Arc<[u8]>) {
        if let Some((scope, listing)) = Listing::of_key(key) {
            self.0.entry(scope).or_default().insert(Arc::clone(key), listing);
        }
    }

    pub(super) fn remove(&mut self, key: &[u8]) {
        let Some((scope, _)) = Listing::of_key(key) else { return };
        let Some(listings) = self.0.get_mut(&scope) else { return };

        listings.remove(key);
        if listings.is_empty() {
            self.0.remove(&scope);
        }
    }

    /// Returns the listings that cover any of these services, in the datacenter and namespace of a read.
    pub(super) fn about<'a>(
        &'a self,
        read: &'a DecodedRead,
        services: BTreeSet<Name>,
    ) -> impl Iterator<Item = (&'a Arc<[u8]>, &'a Listing)> {
        let subjects = services.into_iter().map(Some).chain([None]);
        subjects.filter_map(|service| self.0.get(&ListingScope::of(read, service))).flatten()
    }
}

impl ListingScope {
    fn of(read: &DecodedRead, service: Option<Name>) -> Self {
        Self { dc: read.dc.clone(), namespace: read.namespace.clone(), service }
    }
}

impl Listing {
    fn of_key(key: &[u8]) -> Option<(ListingScope, Self)> {
        let read = DecodedRead::of(key)?;
        let kind = match read.op.unordered() {
            Op::HealthService { service, tags, meta, connect: false }
            | Op::ServiceNodes { service, tags, meta, connect: false }
                if tags.is_empty() && meta.is_empty() =>
            {
                ListingKind::Rows(fold_str(service))
            }
            Op::Services { meta } if meta.is_empty() => ListingKind::ServiceNames,
            op => match InstanceRead::of(op)? {
                InstanceRead::Service(service) => ListingKind::Instances(fold(service)),
                InstanceRead::Page(after) => {
                    ListingKind::Page(after.as_ref().map(InstanceKeyV1::folded).unwrap_or_default())
                }
                _ => return None,
            },
        };

        let service = match &kind {
            ListingKind::Rows(name) | ListingKind::Instances(name) => Some(Name::clone(name)),
            ListingKind::Page(_) | ListingKind::ServiceNames => None,
        };
        let token_hash = read.token_hash;
        let is_anonymous =
            ["", ANONYMOUS_SECRET].into_iter().any(|it| secret_hash(it) == token_hash);
        let reports_filtering = !is_anonymous && !matches!(kind, ListingKind::Page(_));
        Some((ListingScope::of(&read, service), Self { kind, token_hash, reports_filtering }))
    }

    /// Whether the listing has each instance that a read may show. Otherwise a missing instance could be
    /// hidden from its token. `is_filtered` is what the servers have said about the listing.
    pub(super) fn sees_all_of(&self, read: &DecodedRead, is_filtered: bool) -> bool {
        let is_without_acls = self.token_hash == [0; 32];
        if is_without_acls || self.reports_filtering && !is_filtered {
            return true;
        }

        let needs_same_permissions = match read.op.unordered() {
            // A query can have its own token, and a proxy is listed under another name than its own.
            Op::PreparedQueryExecute(_)
            | Op::HealthService { connect: true, .. }
            | Op::ServiceNodes { connect: true, .. } => false,
            op => InstanceRead::of(op).is_none() || !matches!(self.kind, ListingKind::Rows(_)),
        };
        self.token_hash == read.token_hash && needs_same_permissions
    }
}

impl ListingKind {
    /// Removes the instances from `answer` that had left the catalog when the servers sent `listing`,
    /// whose index is `index`. Returns whether there were any.
    pub(super) fn remove_departed(
        &self,
        listing: &Body,
        index: LogIndex,
        answer: &mut Body,
    ) -> bool {
        let mut retain = |may_exist: &dyn Fn(&ListedId) -> bool| {
            retain_instances(answer, &mut |id, changed| changed >= index || may_exist(&id))
        };

        match (self, listing) {
            (Self::Rows(service), Body::Instances(rows)) => {
                let listed = ids(rows.iter());
                retain(&|id| id.service != *service || listed.contains(id))
            }
            (Self::Instances(service), Body::ClientInstances(reply)) => {
                let listed = ids(reply.instances.iter().map(|it| &it.rows));
                retain(&|id| id.service != *service || listed.contains(id))
            }
            (Self::Page(after), Body::ClientInstances(page)) => {
                let last = page.next.as_ref().map(InstanceKeyV1::folded);
                let covers =
                    |key: &InstanceKeyV1| key > after && last.as_ref().is_none_or(|it| key <= it);
                // Most pages cover no instance of a small service.
                let listed =
                    std::cell::LazyCell::new(|| ids(page.instances.iter().map(|it| &it.rows)));
                retain(&|id| !covers(&id.key) || listed.contains(id))
            }
            (Self::ServiceNames, Body::Services(rows)) => {
                let listed = BTreeSet::from_iter(rows.iter().map(|(name, _)| fold(name)));
                retain(&|id| listed.contains(&id.service))
            }
            _ => false,
        }
    }
}

impl ListedId {
    fn new(service: &Name, node: &Name, id: &Name) -> Self {
        Self { service: fold(service), key: InstanceKeyV1 { node: fold(node), id: fold(id) } }
    }

    fn of(row: &ServiceV1) -> Self {
        Self::new(&row.name, &row.node, &row.id)
    }
}

/// Returns the services of which an answer has instances or their checks, in lower case.
pub(super) fn services_in(answer: &mut Body) -> BTreeSet<Name> {
    let mut services = BTreeSet::new();
    retain_instances(answer, &mut |id, _| {
        services.insert(id.service);
        true
    });
    services
}

fn ids<'a>(rows: impl Iterator<Item = &'a Instance>) -> BTreeSet<ListedId> {
    rows.map(|row| ListedId::of(&row.service)).collect()
}

/// Gets an instance, and an index at which it existed. Returns whether it stays.
type InstanceFilter<'a> = &'a mut dyn FnMut(ListedId, LogIndex) -> bool;

/// Removes instances and their checks from an answer. Returns whether it has changed.
fn retain_instances(answer: &mut Body, stays: InstanceFilter<'_>) -> bool {
    let mut has_removed = false;
    let mut stays = |id, index| {
        let is_kept = stays(id, index);
        has_removed |= !is_kept;
        is_kept
    };

    match answer {
        Body::Instances(rows) => {
            let kept = rows.iter().filter(|row| service_stays(&row.service, &mut stays));
            let kept = Vec::from_iter(kept);
            if kept.len() < rows.len() {
                *rows = kept.into_iter().cloned().collect();
            }
        }
        Body::ClientInstances(reply) => {
            reply.instances.retain(|it| service_stays(&it.rows.service, &mut stays));
        }
        Body::PreparedQueryOutcome(outcome)
            if outcome.failovers == 0 && outcome.peer.is_empty() =>
        {
            outcome.instances.retain(|row| service_stays(&row.service, &mut stays));
        }
        Body::Node(Some((_, services))) => services.retain(|row| service_stays(row, &mut stays)),
        Body::Checks(rows) => rows.retain(|row| check_stays(row, &mut stays)),
        Body::FullNodes(nodes) => {
            for node in nodes {
                node.services.retain(|row| service_stays(row, &mut stays));
                node.checks.retain(|row| check_stays(row, &mut stays));
            }
        }
        _ => {}
    }
    has_removed
}

fn service_stays(row: &ServiceV1, stays: InstanceFilter<'_>) -> bool {
    stays(ListedId::of(row), row.modify_index)
}

fn check_stays(row: &CheckV1, stays: InstanceFilter<'_>) -> bool {
    row.service_id.is_empty()
        || stays(ListedId::new(&row.service_name, &row.node, &row.service_id), row.modify_index)
}

#[cfg(test)]
mod tests {
    use model::instance::{CatalogInstance, InstanceReply};

    use super::super::ReadKey;
    use super::*;

    /// Returns instances of `web` on these nodes, written at the index 5.
    fn rows(nodes: &[&str]) -> Vec<Instance> {
        let row = |node: &&str| {
            let node = Name::from(*node);
            let name = Name::from("Web");
            let service = ServiceV1 { node, name, modify_index: LogIndex(5), ..Default::default() };
            Instance { node: Arc::default(), service: Arc::new(service), checks: Vec::new() }
        };
        nodes.iter().map(row).collect()
    }

    fn key(node: &str) -> InstanceKeyV1 {
        InstanceKeyV1 { node: node.into(), id: "".into() }
    }

    #[test]
    fn a_listing_removes_only_older_instances_that_it_covers() {
        let list = |nodes: &[&str]| Body::Instances(rows(nodes).into());
        let instances =
            rows(&["c"]).into_iter().map(|rows| CatalogInstance { rows, details: None });
        let page = InstanceReply {
            instances: instances.collect(),
            next: Some(key("c")),
            ..Default::default()
        };
        let names = |name: &str| Body::Services(vec![(name.into(), Vec::new())]);
        let all = ["a", "b", "c", "d"];

        for (kind, listing, index, left) in [
            (ListingKind::Rows("web".into()), list(&["B"]), 6, &["b"][..]),
            (ListingKind::Rows("web".into()), list(&[]), 6, &[]),
            (ListingKind::Rows("web".into()), list(&[]), 4, &all),
            (ListingKind::Rows("db".into()), list(&[]), 6, &all),
            (ListingKind::Page(key("a")), page.into(), 6, &["a", "c", "d"]),
            (ListingKind::ServiceNames, names("WEB"), 6, &all),
            (ListingKind::ServiceNames, names("db"), 6, &[]),
        ] {
            let mut answer = list(&all);
            let has_changed = kind.remove_departed(&listing, LogIndex(index), &mut answer);
            assert_eq!((answer, has_changed), (list(left), left != all), "{kind:?} {index}");
        }
    }

    #[test]
    fn a_listing_that_may_hide_instances_counts_only_for_equal_permissions() {
        let key = |op: &Op, token: &str| {
            ReadKey::new(op, "", &"default".into(), &token.into(), true).expect("stored").bytes
        };
        let consul = Op::HealthService {
            service: "web".into(),
            tags: Vec::new(),
            meta: Default::default(),
            connect: false,
        };
        let nacos = Op::from(InstanceRead::Service("web".into()));
        let eureka = Op::from(InstanceRead::Page(None));

        for (listing, read, is_filtered, counts) in [
            ((&consul, "t"), (&nacos, "u"), false, true),
            ((&consul, "t"), (&consul, "u"), true, false),
            ((&consul, "t"), (&consul, "t"), true, true),
            ((&consul, "t"), (&nacos, "t"), true, false),
            ((&consul, ""), (&consul, "u"), false, false),
            ((&eureka, "t"), (&consul, "u"), false, false),
            ((&eureka, "t"), (&consul, "t"), false, true),
        ] {
            let (_, found) = Listing::of_key(&key(listing.0, listing.1)).expect("a listing");
            let decoded = DecodedRead::of(&key(read.0, read.1)).expect("a read");
            assert_eq!(found.sees_all_of(&decoded, is_filtered), counts, "{listing:?} {read:?}");
        }
    }
}
