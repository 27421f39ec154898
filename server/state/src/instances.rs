//! The instances of a service with their nodes and checks, as health reads return them. Finding
//! their parts takes several searches in large tables, so the result is cached.

use std::fmt;
use std::sync::{Arc, OnceLock};

use model::Name;
use model::row::{CheckV1, ServiceV1};
use model::rpc::Instance;

use crate::fold::fold;
use crate::state::Space;

/// The instances of one service, created by the first read after a change. Clones share them.
///
/// Every change that affects the result of a read also raises the index of the service. The cache
/// is stored next to this index, and is replaced by an empty cache when the index rises.
#[derive(Clone, Default)]
pub(crate) struct InstanceCache(Arc<OnceLock<Arc<[Instance]>>>);

/// Caches always count as equal. Their content follows from the tables, which are compared anyway.
impl PartialEq for InstanceCache {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for InstanceCache {}

impl fmt::Debug for InstanceCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("InstanceCache")
    }
}

impl InstanceCache {
    /// Returns the cached instances. If there are none yet, first caches those that `find` returns.
    pub(crate) fn get_or_init(&self, find: impl FnOnce() -> Arc<[Instance]>) -> &Arc<[Instance]> {
        self.0.get_or_init(find)
    }

    /// Returns the instances if a read has already created them.
    pub(crate) fn get(&self) -> Option<&Arc<[Instance]>> {
        self.0.get()
    }
}

/// Returns the instances of a service with their nodes and checks. The result is equal to that of
/// [`with_checks`], which would search the checks of all services again for each instance.
pub(crate) fn of_service(space: &Space, name: &Name) -> Arc<[Instance]> {
    let mut checks: Vec<(&Name, Name, &Arc<CheckV1>)> = space
        .checks
        .of_service_with_nodes(name)
        .map(|(node, row)| (node, fold(&row.service_id), row))
        .collect();
    // Group the checks by instance. The sort is stable, so those of an instance stay ordered by id.
    checks.sort_by(|(node_a, id_a, _), (node_b, id_b, _)| (*node_a, id_a).cmp(&(*node_b, id_b)));
    let rows = space.services.named_with_keys(name);
    rows.filter_map(|(key, row)| {
        let (node, id) = (&key.node, &key.id);
        let start = checks.partition_point(|(at, of, _)| (*at, of) < (node, id));
        let own = checks[start..].iter().take_while(|(at, of, _)| (*at, of) == (node, id));
        instance(space, node, row, own.map(|(_, _, check)| *check))
    })
    .collect()
}

/// Adds the node and the checks to each of these rows.
pub(crate) fn with_checks<'a>(
    space: &Space,
    rows: impl Iterator<Item = &'a Arc<ServiceV1>>,
) -> Arc<[Instance]> {
    rows.filter_map(|row| {
        let (node, id) = (fold(&row.node), fold(&row.id));
        instance(space, &node, row, space.checks.of_instance(&node, &id))
    })
    .collect()
}

/// Adds the node and the checks to a row. The checks of the node come before `own`, which are the
/// checks of the instance. `node` is the lower-case name of the node.
pub(crate) fn instance<'a>(
    space: &Space,
    node: &Name,
    row: &Arc<ServiceV1>,
    own: impl Iterator<Item = &'a Arc<CheckV1>>,
) -> Option<Instance> {
    let mut checks: Vec<_> = space.checks.of_node(node).cloned().collect();
    checks.extend(own.cloned());
    // The list stays in memory. Most instances have only one or two checks, but a new vector has
    // space for four.
    checks.shrink_to_fit();
    let node = Arc::clone(space.nodes.get(node)?);
    Some(Instance { node, service: Arc::clone(row), checks })
}

/// Checks an invariant: the cached instances of each service are the same as those in the tables.
pub(crate) fn verify(space: &Space) -> Result<(), String> {
    for (name, service) in space.indexes.services() {
        let outdated =
            |cached: &Arc<[Instance]>| *cached != with_checks(space, space.services.named(name));
        if service.instances.get().is_some_and(outdated) {
            return Err(format!("the cached instances of service {name} are outdated"));
        }
    }
    Ok(())
}
