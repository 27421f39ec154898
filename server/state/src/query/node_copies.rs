//! Finds the copies that namespaces have of an agent's node.

use imbl::OrdSet;
use model::catalog::node_copy::{NamespacePresence, NodeCopies, is_copied_check};
use model::rpc::Body;
use model::{DEFAULT_NAMESPACE, Name};

use super::QueryResult;
use crate::fold::{empty, fold, fold_str};
use crate::state::{Space, State};

impl State {
    /// Returns the namespaces that have a copy of this agent's node.
    pub fn namespaces_with_copy(&self, node: &str) -> impl Iterator<Item = &Name> + use<'_> {
        let key = fold_str(node);
        let from = self.copies_by_node.range((Name::clone(&key), empty())..);
        from.take_while(move |(node, _)| *node == key).map(|(_, namespace)| namespace)
    }

    /// Like [`State::namespaces_with_copy`], beginning with `default`.
    pub fn namespaces_of_agent(&self, node: &str) -> impl Iterator<Item = &str> + use<'_> {
        let others = self.namespaces_with_copy(node).map(|name| &**name);
        std::iter::once(DEFAULT_NAMESPACE).chain(others)
    }

    /// Builds [`State::copies_by_node`] from the tables.
    pub(crate) fn index_node_copies(&self) -> OrdSet<(Name, Name)> {
        let all = self.spaces.iter().flat_map(|(namespace, space)| {
            space.node_copies.keys().map(move |node| (Name::clone(node), Name::clone(namespace)))
        });
        all.collect()
    }
}

impl Space {
    /// Whether the copy of a node has services or checks besides the copied ones.
    pub(crate) fn has_registrations_on(&self, node: &Name) -> bool {
        self.services.on_node(node).next().is_some()
            || self.checks.on_node(node).any(|check| !is_copied_check(&check.id))
    }
}

pub(super) fn read(state: &State, node: &Name, rows_of: Option<&Name>) -> QueryResult {
    let node = fold(node);
    // A copy without services and checks has sessions.
    let counts_sessions = rows_of.is_some_and(|namespace| &**namespace == DEFAULT_NAMESPACE);
    let is_used =
        |namespace: &&Name| counts_sessions || state.space(namespace).has_registrations_on(&node);
    let namespaces = state.namespaces_with_copy(&node).filter(is_used).cloned().collect();
    let mut found = NodeCopies { namespaces, ..NodeCopies::default() };

    if let Some(namespace) = rows_of {
        found.presence = presence(state, namespace);
        let space = state.space(namespace);
        if space.node_copies.contains_key(&node) {
            found.services = space.services.on_node(&node).cloned().collect();
            found.checks = space.checks.on_node(&node).cloned().collect();
        }
    }
    QueryResult::new(state.applied, Body::NodeCopies(Box::new(found)))
}

fn presence(state: &State, namespace: &Name) -> NamespacePresence {
    if state.has_namespace(namespace) {
        NamespacePresence::Present
    } else if state.space(DEFAULT_NAMESPACE).deleted_namespaces.contains_key(namespace) {
        NamespacePresence::Deleted
    } else {
        NamespacePresence::Unknown
    }
}
