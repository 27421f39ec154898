//! Keeps the copies of agents' nodes in the namespaces other than `default`.
//!
//! Invariant: after each log entry, a copy equals its original, and has a service, a check or a session
//! of its own. So a node fails in all namespaces at the same index.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::catalog::node_copy::{self, is_copied_check};
use model::command::{CatalogWriteV1, Command, EnvelopeV1, Outcome, RegisterV1, Rejection};
use model::row::{CheckV1, NodeCopyV1, NodeV1, SERF_HEALTH, Status};
use model::{DEFAULT_NAMESPACE, Name};

use super::live_nodes::NodeTrust;
use super::{ApplyContext, silent};
use crate::change::{Change, Changes, Row};
use crate::fold::{fold, fold_str};
use crate::state::{Space, State};
use crate::versions;

/// An agent's node in `default`, with the checks of the node itself.
pub(super) struct OriginalNode {
    row: Arc<NodeV1>,
    checks: Vec<Arc<CheckV1>>,
}

impl OriginalNode {
    /// Returns `None` if the node is missing, or has no agent.
    fn find(default: &Space, node: &Name) -> Option<Self> {
        default.checks.get(node, &fold_str(SERF_HEALTH))?;
        let checks = default.checks.of_node(node).cloned().collect();
        Some(Self { row: Arc::clone(default.nodes.get(node)?), checks })
    }
}

/// Returns the node that must be copied into the namespace before a command can be applied. Fails if an
/// agent may not write there.
pub(super) fn needed_copy(
    state: &State,
    envelope: &EnvelopeV1,
) -> Result<Option<OriginalNode>, Rejection> {
    let (name, agent) = match &envelope.command {
        _ if &*envelope.namespace == DEFAULT_NAMESPACE => return Ok(None),
        _ if state.version < versions::NODE_COPIES => return Ok(None),
        Command::SessionCreateV1(session) | Command::MarkedSessionCreateV1(session) => {
            (&session.node, None)
        }
        Command::NodeWriteV1(request) => match &request.write {
            CatalogWriteV1::Register(register) => (&register.node.name, Some(request.id)),
            CatalogWriteV1::Deregister(_) => return Ok(None),
        },
        _ => return Ok(None),
    };
    let Some(space) = state.spaces.get(&envelope.namespace) else { return Ok(None) };
    let key = fold(name);
    let exists = space.nodes.get(&key).is_some();
    let original = OriginalNode::find(state.space(DEFAULT_NAMESPACE), &key);

    if agent.is_some() && exists && !space.node_copies.contains_key(&key) {
        return Err(Rejection::own_node(&envelope.namespace, name));
    }
    if agent.is_some() && original.as_ref().is_none_or(|it| it.row.id != agent) {
        let text = format!("the node \"{name}\" of this agent is not in the catalog yet");
        return Err(Rejection::Other(text));
    }
    Ok(original.filter(|_| !exists))
}

/// Repeats the changes of agents' nodes in their copies, and adds what has changed there to `changes`.
pub(super) fn follow_originals(state: &mut State, envelope: &EnvelopeV1, changes: &mut Changes) {
    let mut by_namespace: BTreeMap<Name, Vec<&Change>> = BTreeMap::new();
    for change in changes.iter() {
        let Some(node) = change.rows().find_map(node_of_original) else { continue };
        for namespace in state.namespaces_with_copy(node) {
            by_namespace.entry(Name::clone(namespace)).or_default().push(change);
        }
    }

    let mut in_copies = Vec::new();
    for (namespace, of_originals) in by_namespace {
        let Some(space) = state.spaces.get_mut(&namespace) else { continue };
        let space = Arc::make_mut(space);
        let now_ms = state.cluster_time_ms;
        let mut work = ApplyContext::new(space, &state.names, namespace, state.applied, now_ms);
        // Each change counts: a check that is critical only within a transaction still ends sessions.
        of_originals.into_iter().for_each(|change| work.follow_original(change));
        in_copies.extend(work.finish(envelope, state.version));
    }
    changes.extend(in_copies);
}

/// Returns the name of the node, if the row is of a kind that copies have too.
fn node_of_original(row: &Row) -> Option<&Name> {
    match row {
        Row::Node(node) => Some(&node.name),
        Row::Check(check) if check.service_id.is_empty() => Some(&check.node),
        _ => None,
    }
}

/// Brings [`State::copies_by_node`] up to date after these changes.
pub(super) fn update_index(state: &mut State, changes: &[Change]) {
    for change in changes {
        let Some(Row::NodeCopy(mark)) = change.rows().next() else { continue };
        let entry = (Name::clone(&mark.node), Name::clone(&change.namespace));
        if change.after.is_some() {
            state.copies_by_node.insert(entry);
        } else {
            state.copies_by_node.remove(&entry);
        }
    }
}

impl ApplyContext<'_> {
    /// Copies a node, and applies a command that needs it. A rejected command leaves no copy.
    pub(super) fn command_with_copy(
        mut self,
        original: &OriginalNode,
        envelope: &EnvelopeV1,
        version: u32,
    ) -> (Outcome, Changes) {
        let before = self.space.clone();
        self.copy_node(original);

        match self.run_command(envelope, version) {
            Ok(outcome) => (outcome, self.finish(envelope, version)),
            Err(rejection) => {
                *self.space = before;
                silent(Err(rejection))
            }
        }
    }

    /// Makes the copy of a node, or makes it equal to the original again.
    fn copy_node(&mut self, original: &OriginalNode) {
        let key = fold(&original.row.name);
        self.copy_node_row(&original.row);
        self.mark_copy(&key, true);

        let wanted: Vec<CheckV1> = original.checks.iter().map(|it| node_copy::check(it)).collect();
        let kept: BTreeSet<Name> = wanted.iter().map(|check| fold(&check.id)).collect();
        let ids: Vec<Name> = self.space.checks.on_node(&key).map(|it| fold(&it.id)).collect();
        for id in ids.iter().filter(|id| is_copied_check(id) && !kept.contains(*id)) {
            self.remove_check(&key, id);
        }
        for check in &wanted {
            self.register_check(&original.row.name, check);
        }
    }

    fn copy_node_row(&mut self, original: &NodeV1) {
        let nodes = &self.space.nodes;
        let key = fold(&original.name);
        // Ids are unique in a namespace, and a team can give any id to its own nodes.
        let id = original.id.filter(|id| nodes.by_id(id).is_none_or(|it| fold(&it.name) == key));
        let create_index = nodes.get(&key).map_or(self.index, |old| old.create_index);
        self.put_node(NodeV1 { id, create_index, modify_index: self.index, ..original.clone() });
    }

    /// Records whether a node is a copy.
    pub(super) fn mark_copy(&mut self, node: &Name, is_copy: bool) {
        if self.is_copy(node) == is_copy {
            return;
        }

        if is_copy {
            let mark = Arc::new(NodeCopyV1 { node: Name::clone(node), create_index: self.index });
            self.space.node_copies.insert(Name::clone(node), Arc::clone(&mark));
            self.changed(None, Some(mark));
        } else {
            let mark = self.space.node_copies.remove(node);
            self.changed(mark, None);
        }
    }

    pub(super) fn is_copy(&self, node: &Name) -> bool {
        self.space.node_copies.contains_key(node)
    }

    fn follow_original(&mut self, change: &Change) {
        let key = change.rows().find_map(node_of_original).map(fold);
        let Some(key) = key.filter(|key| self.is_copy(key)) else { return };

        match (&change.before, &change.after) {
            (_, Some(Row::Node(node))) => self.copy_node_row(node),
            (Some(Row::Node(_)), None) => self.remove_node(&key),
            (_, Some(Row::Check(check))) if check.service_id.is_empty() => {
                self.register_check(&check.node, &node_copy::check(check));
            }
            (Some(Row::Check(check)), _) => {
                self.remove_check(&key, &fold(&node_copy::check_id(&check.id)));
            }
            _ => {}
        }
    }

    /// Removes the copies that the command has left without anything of their own.
    pub(super) fn remove_unused_copies(&mut self) {
        let nodes =
            self.changes.iter().filter_map(|change| match (&change.before, &change.after) {
                (Some(Row::Service(row)), None) => Some(&row.node),
                (Some(Row::Check(row)), None) => Some(&row.node),
                (Some(Row::Session(row)), None) => Some(&row.node),
                (None, Some(Row::NodeCopy(row))) => Some(&row.node),
                _ => None,
            });
        let copies: BTreeSet<Name> = nodes.map(fold).filter(|node| self.is_copy(node)).collect();

        for node in copies {
            let has_sessions = self.space.sessions.on_node(&node).next().is_some();
            if !has_sessions && !self.space.has_registrations_on(&node) {
                self.remove_node(&node);
            }
        }
    }

    /// Fails if a client would change what a copy has from its original: the node itself, or one of
    /// the copied checks.
    pub(super) fn protect_copy(&self, node: &Name, check: Option<&Name>) -> Result<(), Rejection> {
        if self.is_copy(node) && check.is_none_or(|id| is_copied_check(id)) {
            return Err(Rejection::Other(format!(
                "the node \"{node}\" has an agent, so the node and its health can be changed only \
                 in the namespace \"default\""
            )));
        }
        Ok(())
    }

    /// Like [`Self::protect_copy`], for a registration. `changes_node` says whether it would store the
    /// node, and `renamed_from` which other node it would replace.
    pub(super) fn protect_copies_from(
        &self,
        request: &RegisterV1,
        changes_node: bool,
        renamed_from: Option<&Name>,
    ) -> Result<(), Rejection> {
        if self.space.node_copies.is_empty() {
            return Ok(());
        }

        let key = fold(&request.node.name);
        let mut nodes = changes_node.then_some(&key).into_iter().chain(renamed_from);
        nodes.try_for_each(|node| self.protect_copy(node, None))?;
        request.checks.iter().try_for_each(|check| self.protect_copy(&key, Some(&check.id)))
    }

    /// Makes the copies in restored tables equal to their originals in the restored `default`. `before`
    /// has the tables of this namespace before the restore, if it existed.
    pub(super) fn restore_copies(&mut self, default: &Space, before: Option<&Space>, version: u32) {
        let trust = NodeTrust::new(version, true);
        let nodes: Vec<Name> = self.space.node_copies.keys().cloned().collect();
        for node in nodes {
            let Some(original) = OriginalNode::find(default, &node) else {
                self.remove_node(&node);
                continue;
            };
            self.copy_node(&original);

            // As in `default`, services that a live agent has removed since do not return.
            let has_failed =
                |it: &Arc<CheckV1>| &*it.id == SERF_HEALTH && it.status == Status::Critical;
            let had_nothing = before.is_some_and(|before| !before.node_copies.contains_key(&node));
            let is_live =
                trust.is_confirmed(default, &node) && !original.checks.iter().any(has_failed);
            if had_nothing && is_live {
                let ids: Vec<Name> =
                    self.space.services.on_node(&node).map(|it| fold(&it.id)).collect();
                ids.iter().for_each(|id| self.remove_service(&node, id));
            }
        }
        self.remove_unused_copies();
    }
}
