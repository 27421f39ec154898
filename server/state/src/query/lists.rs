//! Reads of the changed instances of a service and the changed children of a znode, and the size of reads.

use std::collections::BTreeSet;

use model::catalog::delta;
use model::history::{RowChange, TopicV1};
use model::instance::InstanceRead;
use model::row::InstanceKeyV1;
use model::rpc::{Body, CheckStateFilter, LARGE_ROWS, Op};
use model::znode::parent_of;
use model::{LogIndex, Name};

use super::{QueryResult, catalog};
use crate::fold::fold;
use crate::indexes::ServiceIndex;
use crate::state::{Space, State};
use crate::table::connect_target;

/// Most changes of znodes that are searched for those of one parent.
const SEARCHED_CHANGES_MAX: usize = 4_096;

/// Returns the paths of the children that were changed after `since`, if the history has them.
pub fn changed_children(
    state: &State,
    namespace: &str,
    path: &str,
    since: LogIndex,
) -> Option<BTreeSet<Name>> {
    let history = state.history_status(namespace, TopicV1::Znodes);
    if !(history.oldest..=history.revision).contains(&since) {
        return None;
    }
    let mut changes = state.space(namespace).history.topic(TopicV1::Znodes).log.after(since, &[]);
    let searched = changes.by_ref().take(SEARCHED_CHANGES_MAX);
    let paths = searched.filter_map(|change| match change.to_reply()? {
        RowChange::Znode(event) => Some(Name::clone(&event.path)),
        _ => None,
    });
    let children = paths.filter(|it| **it != *path && parent_of(it) == path).collect();
    changes.next().is_none().then_some(children)
}

/// Returns the index of a service, and the instances that have changed since it had the index `since`, if
/// they are known. With `connect`, it is about the instances that give access to the service in the mesh.
/// `None` if there are no instances.
pub fn changed_instances(
    state: &State,
    namespace: &str,
    (service, connect): (&Name, bool),
    since: LogIndex,
) -> Option<(LogIndex, Option<Vec<InstanceKeyV1>>)> {
    let ServiceIndex { index, log, .. } =
        index_of(state.space(namespace), &fold(service), connect)?;
    Some((*index, if *index == since { Some(Vec::new()) } else { log.since(since) }))
}

/// Whether `test` holds for each way in which the instances of a service spell its name.
pub fn all_spellings(
    state: &State,
    namespace: &str,
    service: &Name,
    test: impl Fn(&Name) -> bool,
) -> bool {
    state.space(namespace).services.all_spellings(&fold(service), test)
}

/// Like [`query`](super::query), but looks only at these instances. `None` for reads that need all rows.
pub fn query_changed(
    state: &State,
    namespace: &str,
    op: &Op,
    changed: &[InstanceKeyV1],
) -> Option<QueryResult> {
    let (space, (service, connect)) = (state.space(namespace), delta::service_of(op)?);
    let (service, clients) = (fold(service), state.clients(namespace));
    let index = index_of(space, &service, connect)?.index;
    let mut keys = BTreeSet::new();
    for InstanceKeyV1 { node, id } in changed {
        let on_node = id.is_empty().then(|| space.services.on_node(node)).into_iter().flatten();
        let rows = on_node.chain(space.services.get(node, id)).filter(|row| match connect {
            true => connect_target(row).as_ref() == Some(&service),
            false => fold(&row.name) == service,
        });
        keys.extend(rows.map(|row| InstanceKeyV1 { node: Name::clone(node), id: fold(&row.id) }));
    }
    let found = keys.iter().filter_map(|key| clients.instance(key));
    match op {
        Op::HealthService { tags, meta, .. } | Op::ServiceNodes { tags, meta, .. } => {
            let mut rows: Vec<_> = found.map(|instance| instance.rows).collect();
            if matches!(op, Op::ServiceNodes { .. }) {
                rows.iter_mut().for_each(|row| row.checks.clear());
            }
            let rows = catalog::matching(&rows, tags, meta).cloned().collect();
            Some(QueryResult::new(index, Body::Instances(rows)))
        }
        op => InstanceRead::of(op).map(|_| clients.with_settings(&service, index, found.collect())),
    }
}

/// Whether a read walks through more than [`LARGE_ROWS`] rows.
#[inline]
pub fn is_large(state: &State, namespace: &str, op: &Op) -> bool {
    fn is_long(mut rows: impl Iterator) -> bool {
        rows.nth(LARGE_ROWS).is_some()
    }
    let space = || state.space(namespace);
    match op.unordered() {
        // Its regular expressions can take a tenth of a second to compile.
        _ if matches!(op, Op::Filtered(_)) => true,
        Op::Nodes { .. } | Op::Coordinates => space().nodes.count() > LARGE_ROWS,
        Op::Services { meta } if meta.is_empty() => space().services.counts().0 > LARGE_ROWS,
        Op::Services { .. }
        | Op::AllInstances { .. }
        | Op::Usage
        | Op::FullNodes { node: None }
        | Op::CatalogHealth
        | Op::CatalogSummary(_) => space().nodes.count() + space().services.counts().1 > LARGE_ROWS,
        Op::HealthState { state: None, .. } => is_long(space().checks.iter()),
        Op::HealthState { state: Some(CheckStateFilter::Only(status)), .. } => {
            is_long(space().checks.with_status(*status))
        }
        Op::KvList { prefix } | Op::KvKeys { prefix, .. } => {
            space().kv.count() > LARGE_ROWS && is_long(space().kv.under(prefix))
        }
        Op::Timeline(_) => true,
        Op::SessionList => is_long(space().sessions.iter()),
        _ => false,
    }
}

fn index_of<'a>(space: &'a Space, service: &str, connect: bool) -> Option<&'a ServiceIndex> {
    if connect { space.indexes.connects() } else { space.indexes.services() }.get(service)
}
