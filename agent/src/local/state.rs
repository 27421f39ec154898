//! In-memory state of this node's services and checks. Also records which of them may be outdated
//! in the catalog.
//!
//! Invariants: a check with a service id belongs to a registered service, and its row carries that
//! service's name and tags. No two services, and no two checks, have ids that differ only in case.
//! If the output of a check is deferred (it changed, but is sent to the catalog later), the rest of
//! the check is up to date in the catalog. The only exception is a new check that is withheld until
//! its first result (module `new_check`).
//!
//! The cost of a change does not grow with the number of services. Only the search for services
//! that were critical for too long, every 30 s, visits all checks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::Name;
use model::acl::AgentTokens;
use model::catalog::agent_action::AgentAction;
use model::row::{NodeV1, Status};
use model::text::case::fold;
use tokio::time::Instant;

use super::LocalError;
use super::activity::LocalActivity;
use super::entry::{CheckEntry, CheckJob, DefinitionSource, ServiceEntry};
use super::ids::IdMap;
use super::maintenance::UnsentCommand;
use super::shared_ids::{CheckRanks, SharedIds};
use super::status::output;
use super::status::ttl::{self, TtlCheck};
use super::store::RowEdit;
use super::sync::new_check::{FIRST_RESULT_WAIT, RemovedResults, is_run};
use super::sync::node_checks::NodeChecks;
use super::sync::unsynced::{CatalogRemoval, SyncTarget, UnsyncedTargets};
use crate::definition::{CheckDefinition, Probe, ServiceDefinition, sidecar_id};

/// Maximum number of services on one agent, so that they cannot use too much memory. Real nodes
/// have far fewer.
pub const SERVICES_MAX: usize = 16_384;
/// Maximum number of checks on one agent.
pub const CHECKS_MAX: usize = 65_536;

/// Each namespace except `default` gets this fraction (one eighth) of these limits, and of the files
/// for running checks.
pub const NAMESPACE_PART: usize = 8;

/// Settings of [`LocalState`].
#[derive(Debug, Clone, Default)]
pub(crate) struct LocalSettings {
    /// True if this process also runs a server. In that case, the leader manages the service
    /// `consul` of this node.
    pub(crate) server: bool,
    pub(crate) check_update_interval: Duration,
    pub(crate) output_bytes_max: usize,
    pub(crate) discard_output: bool,
}

/// The services and checks of this node, and which of them may be outdated in the catalog.
#[derive(Debug, Clone, Default)]
pub(crate) struct LocalState {
    pub(crate) rules: LocalSettings,
    /// Tokens of the agent, for services and checks without a token of their own.
    pub(crate) tokens: AgentTokens,
    pub(crate) node: Arc<NodeV1>,
    pub(crate) services: IdMap<ServiceEntry>,
    pub(crate) checks: IdMap<CheckEntry>,
    pub(crate) unsynced: UnsyncedTargets,
    /// Ids of each service's checks. Services without checks have no entry.
    by_service: BTreeMap<Name, BTreeSet<Name>>,
    /// Checks with a deferred output, sorted by the time at which the output must be pushed.
    deferred: BTreeSet<(Instant, Name)>,
    /// Checks registered or removed since the last [`LocalState::take_touched`].
    touched: BTreeSet<Name>,
    /// Results of removed checks, which new checks of the same change may take over.
    pub(super) removed: RemovedResults,
    pub(super) node_checks: NodeChecks,
    pub(super) shared_ids: SharedIds,
    pub(super) activity: LocalActivity,
    /// The commands for maintenance mode that have not reached the catalog, by the id of the check.
    pub(super) unsent_commands: BTreeMap<Name, UnsentCommand>,
    /// True if the next push must first look for requests for maintenance mode.
    pub(super) wants_requests: bool,
    /// True outside of `default`, where the catalog has a copy of the node, which the servers write.
    pub(super) is_on_copy: bool,
    /// The namespace, for log lines. `None` for `default`.
    pub(super) logged_namespace: Option<Name>,
    /// True once the namespace is gone. No change is accepted then.
    pub(super) is_closed: bool,
    version: u64,
}

/// Whether `added` further definitions from `source` would exceed a limit. Those of files count separately
/// from all others, so that clients can never make a reload or a start fail.
fn exceeds(
    existing: impl ExactSizeIterator<Item = DefinitionSource>,
    source: DefinitionSource,
    added: usize,
    limit: usize,
) -> bool {
    let is_file = |source| source == DefinitionSource::File;
    // The first comparison spares nearly all registrations the count.
    existing.len() + added > limit
        && existing.filter(|other| is_file(*other) == is_file(source)).count() + added > limit
}

impl LocalState {
    pub(crate) fn new(node: NodeV1, rules: LocalSettings) -> Self {
        let mut unsynced = UnsyncedTargets::default();
        unsynced.register(SyncTarget::Node, 0);
        Self { rules, node: Arc::new(node), unsynced, ..Self::default() }
    }

    /// Returns an empty state of the same node, for another namespace.
    pub(super) fn for_copy(&self, namespace: &Name) -> Self {
        Self {
            rules: LocalSettings { server: false, ..self.rules.clone() },
            tokens: self.tokens.clone(),
            node: Arc::clone(&self.node),
            is_on_copy: true,
            logged_namespace: Some(Name::clone(namespace)),
            ..Self::default()
        }
    }

    /// Returns this namespace's part of one of the agent's limits.
    fn part_of(&self, limit: usize) -> usize {
        if self.is_on_copy { limit / NAMESPACE_PART } else { limit }
    }

    /// Returns a number that grows with every change.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn bump(&mut self) -> u64 {
        self.version += 1;
        self.version
    }

    /// Replaces the node's own record, and marks it to be pushed if it changed.
    pub(crate) fn set_node(&mut self, node: NodeV1) {
        if *self.node != node {
            self.node = Arc::new(node);
            let version = self.bump();
            if !self.is_on_copy {
                self.unsynced.register(SyncTarget::Node, version);
            }
        }
    }

    /// Registers a service and its checks. Checks that already exist keep their status and output.
    /// With `replace_checks`, existing checks that are not in the new registration are removed.
    pub(crate) fn add_service(
        &mut self,
        mut definition: ServiceDefinition,
        source: DefinitionSource,
        replace_checks: bool,
        now: Instant,
    ) -> Result<Vec<RowEdit>, LocalError> {
        let id = Arc::clone(&definition.service.id);
        refuse_same("Service", &id, self.services.holder(&id))?;
        let limit = self.part_of(SERVICES_MAX);
        let sources = self.services.values().map(|entry| entry.source);
        if !self.services.contains_key(&id) && exceeds(sources, source, 1, limit) {
            let what = if self.is_on_copy { "services in this namespace" } else { "services" };
            return Err(LocalError::Full { what, limit });
        }
        let mut checks = std::mem::take(&mut definition.checks);
        let given_ids = self.assign_ids(&mut checks);
        let dropped = self.replaced_checks(&id, source, replace_checks.then_some(&checks[..]));
        self.admit_checks(&checks, source, &dropped)?;
        let listed = self.is_listed(&id);
        let mut edits = Vec::new();
        for check in dropped {
            edits.extend(self.forget_check(&check));
        }
        definition.service.node = Arc::clone(&self.node.name);
        let old = self.services.get(&id);
        let defined_tags = definition.service.tags.clone();
        // A reload, or news about a container, says nothing about tags that it leaves as they were.
        if let Some(old) = old.filter(|old| old.row.enable_tag_override)
            && source != DefinitionSource::Api
            && definition.service.enable_tag_override
            && old.defined_tags == defined_tags
        {
            definition.service.tags.clone_from(&old.row.tags);
        }
        let row = Arc::new(definition.service.clone());
        let was = old.map(|old| old.source);
        let added = old.map_or(now, |old| old.added);
        let was_dormant = old.is_some_and(|old| old.is_dormant);
        let is_denied = old.is_some_and(|old| old.is_denied);
        let is_same = |old: &ServiceEntry| old.row == row && old.token == definition.token;
        if !old.is_some_and(|old| is_same(old) && !old.awaits_home) {
            let version = self.bump();
            self.unsynced.register(SyncTarget::service(&id), version);
        }
        if was.is_none() || was_dormant {
            self.activity.note_registration(&id, &row.name);
        }
        let (token, is_sidecar) = (definition.token.clone(), definition.is_sidecar);
        let awaits_home = definition.awaits_home;
        let entry = ServiceEntry {
            row,
            token,
            source,
            is_sidecar,
            added,
            is_denied,
            awaits_home,
            is_dormant: false,
            awaits_pass: false,
            defined_tags,
        };
        self.services.insert(Arc::clone(&id), entry);
        match (source, was) {
            (DefinitionSource::Api, _) => edits.push(RowEdit::PutService(Box::new(definition))),
            (DefinitionSource::File, Some(DefinitionSource::Api)) => {
                edits.push(RowEdit::DropService(Arc::clone(&id)))
            }
            (DefinitionSource::File | DefinitionSource::Container(_), _) => {}
        }
        if matches!(was, Some(DefinitionSource::Container(_))) && was != Some(source) {
            edits.push(RowEdit::DropContainerService(Arc::clone(&id)));
        }
        for (check, given_id) in checks.into_iter().zip(given_ids) {
            let check_id = Arc::clone(&check.check.id);
            edits.extend(self.put_check(check, source, listed, now));
            edits.extend(self.note_given_id(&check_id, &given_id));
        }
        self.refresh_checks(&id);
        if was_dormant {
            self.wake(&id);
        }
        Ok(edits)
    }

    /// Gives the checks of one registration ids that no other check has. Returns the ids that they had.
    fn assign_ids(&self, checks: &mut [CheckDefinition]) -> Vec<Name> {
        let mut ranks = CheckRanks::default();
        let mut taken = BTreeSet::new();
        let assign = |CheckDefinition { check, .. }: &mut CheckDefinition| {
            let id = self.id_for(check, ranks.next(check), &taken);
            taken.insert(Arc::clone(&id));
            std::mem::replace(&mut check.id, id)
        };
        checks.iter_mut().map(assign).collect()
    }

    /// Returns the existing checks that a new registration of the service removes. These are the
    /// checks of a container that loses the service. If the checks in `new` replace all others,
    /// they are also those that are missing there, except the one that marks maintenance mode.
    fn replaced_checks(
        &self,
        service: &Name,
        source: DefinitionSource,
        new: Option<&[CheckDefinition]>,
    ) -> Vec<Name> {
        let keep: Option<BTreeSet<&Name>> =
            new.map(|new| new.iter().map(|check| &check.check.id).collect());
        let old = self.checks_of(service).filter(|(id, entry)| {
            let is_missing = keep.as_ref().is_some_and(|keep| !keep.contains(id));
            (is_missing && entry.definition.probe != Probe::Maintenance)
                || (matches!(entry.source, DefinitionSource::Container(_))
                    && entry.source != source)
        });
        old.map(|(id, _)| Arc::clone(id)).collect()
    }

    /// Refuses the new checks if there would be too many checks, or if two checks would have ids
    /// that differ only in case. `dropped` lists existing checks that will be removed before the
    /// new ones are added, so they do not count.
    fn admit_checks(
        &self,
        new: &[CheckDefinition],
        source: DefinitionSource,
        dropped: &[Name],
    ) -> Result<(), LocalError> {
        let mut ids: BTreeMap<Name, &Name> = BTreeMap::new();
        let mut added = 0;
        for check in new {
            let id = &check.check.id;
            let holder = self.checks.holder(id).filter(|holder| !dropped.contains(holder));
            refuse_same("Check", id, holder.or(ids.get(&fold(id)).copied()))?;
            ids.insert(fold(id), id);
            added += usize::from(holder.is_none());
        }
        let limit = self.part_of(CHECKS_MAX);
        let sources = self.checks.values().map(|entry| entry.source);
        if added > dropped.len() && exceeds(sources, source, added - dropped.len(), limit) {
            let what = if self.is_on_copy { "checks in this namespace" } else { "checks" };
            return Err(LocalError::Full { what, limit });
        }
        Ok(())
    }

    /// Like [`Self::remove_service`], and notes why for the log and the leader.
    pub(super) fn deregister(&mut self, action: AgentAction) -> Result<Vec<RowEdit>, LocalError> {
        let name = self.service_name(&action.id);
        let edits = self.remove_service(&action.id)?;
        self.activity.note_action(action, name, "");
        Ok(edits)
    }

    /// Returns the name of the service with this id; empty if there is none.
    pub(super) fn service_name(&self, id: &str) -> Name {
        self.services.get(id).map(|entry| Name::clone(&entry.row.name)).unwrap_or_default()
    }

    /// Removes a service, its checks and its sidecar.
    pub(crate) fn remove_service(&mut self, id: &str) -> Result<Vec<RowEdit>, LocalError> {
        let Some((id, entry)) = self.services.remove_entry(id) else {
            return Err(LocalError::UnknownService(id.to_owned()));
        };
        let version = self.bump();
        let removal = CatalogRemoval {
            id: Arc::clone(&id),
            token: entry.token,
            with: None,
            checks: Vec::new(),
        };
        self.unsynced.remove(SyncTarget::service(&id), version, removal);
        let checks = self.check_ids_of(&id);
        let mut edits: Vec<RowEdit> =
            checks.iter().filter_map(|check| self.forget_check(check)).collect();
        let sidecar = sidecar_id(&id);
        edits.push(match entry.source {
            DefinitionSource::Container(_) => RowEdit::DropContainerService(id),
            DefinitionSource::File | DefinitionSource::Api => RowEdit::DropService(id),
        });
        if self.services.get(sidecar.as_str()).is_some_and(|entry| entry.is_sidecar) {
            edits.extend(self.remove_service(&sidecar)?);
        }
        Ok(edits)
    }

    /// Registers a check of the node itself or of a registered service.
    pub(crate) fn add_check(
        &mut self,
        definition: CheckDefinition,
        source: DefinitionSource,
        now: Instant,
    ) -> Result<Vec<RowEdit>, LocalError> {
        self.add_ranked_check(definition, 0, source, now)
    }

    /// Like [`Self::add_check`], for a check that does not replace the first `rank` checks with its id and
    /// its owner.
    pub(super) fn add_ranked_check(
        &mut self,
        mut definition: CheckDefinition,
        rank: usize,
        source: DefinitionSource,
        now: Instant,
    ) -> Result<Vec<RowEdit>, LocalError> {
        let id = self.id_for(&definition.check, rank, &BTreeSet::new());
        let given_id = std::mem::replace(&mut definition.check.id, Arc::clone(&id));
        let service = &definition.check.service_id;
        if !service.is_empty() && !self.services.contains_key(service) {
            return Err(LocalError::MissingService(service.to_string()));
        }
        self.admit_checks(std::slice::from_ref(&definition), source, &[])?;
        let listed = self.is_listed(service);
        let mut edits = Vec::from_iter(self.put_check(definition, source, listed, now));
        edits.extend(self.note_given_id(&id, &given_id));
        Ok(edits)
    }

    /// Removes a check, but not its service.
    pub(crate) fn remove_check(&mut self, id: &str) -> Result<Vec<RowEdit>, LocalError> {
        let edit = self.forget_check(id).ok_or_else(|| LocalError::UnknownCheck(id.to_owned()))?;
        Ok(vec![edit])
    }

    /// Records a check's result. Ignores a result that belongs to an earlier registration. Returns
    /// whether the status or output changed.
    pub(crate) fn set_result(
        &mut self,
        id: &str,
        generation: u64,
        status: Status,
        output: &str,
        now: Instant,
        draw: f64,
    ) -> bool {
        let is_current = self.checks.get(id).is_some_and(|entry| entry.generation == generation);
        is_current && self.take_result(id, status, output, now, draw)
    }

    /// Records a report for a TTL check. Returns whether its status or output changed.
    pub(crate) fn ttl_heartbeat(
        &mut self,
        id: &str,
        status: Status,
        output: &str,
        now: Instant,
        draw: f64,
    ) -> Result<bool, LocalError> {
        let Some(entry) = self.checks.get_mut(id) else {
            return Err(LocalError::UnknownCheck(id.to_owned()));
        };
        let Some(ttl) = &mut entry.ttl else {
            return Err(LocalError::NotTtl(id.to_owned()));
        };
        ttl.on_heartbeat(now);
        entry.restored = false;
        let limit = entry.definition.output_limit(self.rules.output_bytes_max);
        let output = output::cut_ttl(output, limit);
        Ok(self.take_result(id, status, &output, now, draw))
    }

    /// Turns a TTL check critical if it has expired. Returns when to call this function again, or
    /// `None` if this registration no longer exists.
    pub(crate) fn ttl_tick(
        &mut self,
        id: &str,
        generation: u64,
        now: Instant,
        draw: f64,
    ) -> Option<Instant> {
        let entry = self.checks.get_mut(id).filter(|entry| entry.generation == generation)?;
        let ttl = entry.ttl.as_mut()?;
        let expired = ttl.on_tick(now);
        let next = ttl.next_deadline();
        if expired {
            let output = ttl::expired_text(&entry.row.output);
            self.set_logged_status(id, Status::Critical, &output, now, draw);
        }
        Some(next)
    }

    /// Restores the status that a check had before the agent started. The timer of a TTL check
    /// starts again from zero, because a client may have tried to report while the agent was
    /// stopped.
    pub(crate) fn restore_status(&mut self, id: &str, status: Status, output: &str, now: Instant) {
        let Some(entry) = self.checks.get_mut(id) else { return };
        entry.restored = true;
        entry.awaits_result = false;
        self.set_status(id, status, output, now, 0.0);
    }

    /// Keeps a check without ever running it. Sets its status to passing, because otherwise a
    /// changed setting would take a healthy service out of use.
    pub(crate) fn forbid_check(&mut self, id: &str, output: &str, now: Instant) {
        if let Some(entry) = self.checks.get_mut(id) {
            entry.forbidden = true;
            self.set_status(id, Status::Passing, output, now, 0.0);
        }
    }

    /// Returns the checks registered or removed since the last call. A check that was removed, or
    /// must not run, has `None` instead of a job.
    pub(crate) fn take_touched(&mut self) -> Vec<(Name, Option<CheckJob>)> {
        std::mem::take(&mut self.touched)
            .into_iter()
            .map(|id| {
                let runs = self.checks.get(&id).filter(|entry| !entry.forbidden);
                let job = runs.map(|entry| CheckJob {
                    generation: entry.generation,
                    definition: Arc::clone(&entry.definition),
                    source: entry.source,
                    deadline: entry.ttl.as_ref().map(TtlCheck::next_deadline),
                    status: entry.row.status,
                    restored: entry.restored,
                    has_new_target: entry.has_new_target,
                });
                (id, job)
            })
            .collect()
    }

    /// Marks the checks whose deferred output must now be sent to the catalog. Returns the time at
    /// which the next deferred output must be sent.
    pub(crate) fn due_deferred(&mut self, now: Instant) -> Option<Instant> {
        while let Some((due, id)) = self.deferred.first().cloned() {
            if due > now {
                return Some(due);
            }
            self.push_check(&id);
        }
        None
    }

    /// Returns the time at which the next deferred output must be sent, for the timer of the sync
    /// task.
    pub(crate) fn next_deferred(&self) -> Option<Instant> {
        self.deferred.first().map(|(due, _)| *due)
    }

    pub(super) fn checks_of<'a>(
        &'a self,
        service: &str,
    ) -> impl Iterator<Item = (&'a Name, &'a CheckEntry)> + use<'a> {
        let ids = self.by_service.get(service).into_iter().flatten();
        ids.filter_map(move |id| self.checks.get_key_value(id))
    }

    pub(super) fn check_ids_of(&self, service: &str) -> Vec<Name> {
        self.checks_of(service).map(|(id, _)| Arc::clone(id)).collect()
    }

    /// Marks a check to be pushed with its current output, unless its service is dormant.
    pub(super) fn push_check(&mut self, id: &Name) {
        let version = self.bump();
        if !self.checks.get(id).is_some_and(|entry| self.is_dormant(&entry.row.service_id)) {
            self.unsynced.register(SyncTarget::check(id), version);
        }
        self.set_deferred(id, None);
    }

    pub(super) fn set_deferred(&mut self, id: &Name, due: Option<Instant>) {
        let Some(entry) = self.checks.get_mut(id) else { return };
        let before = std::mem::replace(&mut entry.deferred, due);
        entry.withheld &= due.is_some();
        self.node_checks.update(entry, before);
        if let Some(before) = before {
            self.deferred.remove(&(before, Arc::clone(id)));
        }
        if let Some(due) = due {
            self.deferred.insert((due, Arc::clone(id)));
        }
    }

    fn forget_check(&mut self, id: &str) -> Option<RowEdit> {
        let id = Arc::clone(self.checks.get_key_value(id)?.0);
        self.set_deferred(&id, None);
        let (id, entry) = self.checks.remove_entry(&id)?;
        self.removed.add(&entry);
        self.node_checks.remove(&id);
        self.shared_ids.remove(&id);
        self.unlist(&entry.row.service_id, &id);
        let version = self.bump();
        let target = SyncTarget::check(&id);
        // If the check has changes that were not pushed yet, the catalog may still list it under
        // another service. In that case, removing the current service from the catalog would not
        // remove the check.
        let owned = !entry.row.service_id.is_empty() && !self.unsynced.contains(&target);
        let removal = CatalogRemoval {
            id: Arc::clone(&id),
            token: entry.definition.token.clone(),
            with: owned.then(|| SyncTarget::service(&entry.row.service_id)),
            checks: Vec::new(),
        };
        self.unsynced.remove(target, version, removal);
        self.touched.insert(Arc::clone(&id));
        Some(RowEdit::DropCheck(id))
    }

    /// Removes a check from the index of its service's checks.
    fn unlist(&mut self, service: &Name, check: &Name) {
        if let Some(checks) = self.by_service.get_mut(service) {
            checks.remove(check);
            if checks.is_empty() {
                self.by_service.remove(service);
            }
        }
    }

    /// Registers a check. `listed` says whether the catalog already has the service of the check,
    /// or the node if there is no service.
    fn put_check(
        &mut self,
        mut definition: CheckDefinition,
        source: DefinitionSource,
        listed: bool,
        now: Instant,
    ) -> Option<RowEdit> {
        let id = Arc::clone(&definition.check.id);
        definition.check.node = Arc::clone(&self.node.name);
        if let Some(entry) = self.checks.get_mut(&id).filter(|old| old.equals(&definition, source))
        {
            // The check keeps its schedule. If each registration restarted the schedule, the check
            // of a service that registers itself often would never run.
            entry.critical_since = entry.critical_since.map(|_| now);
            let definition = Arc::clone(&entry.definition);
            return (source == DefinitionSource::Api).then_some(RowEdit::PutCheck(definition));
        }
        let mut row = definition.check.clone();
        if let Some(service) = self.services.get(&row.service_id) {
            row.service_name = Arc::clone(&service.row.name);
            row.service_tags = service.row.tags.clone();
        }
        let old = self.checks.get(&id).cloned();
        let known = match old.as_ref().filter(|old| !old.forbidden) {
            Some(_) if definition.probe == Probe::Container => None,
            Some(old) => Some((old.row.status, Arc::clone(&old.row.output))),
            None => self.known_result(&definition),
        };
        let waits = listed && known.is_none() && is_run(&definition.probe);
        if let Some((status, output)) = known {
            (row.status, row.output) = (status, output);
        }
        if let Some(old) = &old {
            self.unlist(&old.row.service_id, &id);
        }
        if !row.service_id.is_empty() {
            let checks = self.by_service.entry(Arc::clone(&row.service_id)).or_default();
            checks.insert(Arc::clone(&id));
        }
        // As in Consul, a new registration of a critical check restarts the time after which its
        // service is deregistered.
        let critical_since = (row.status == Status::Critical).then_some(now);
        let waits = waits && critical_since.is_some();
        let row = Arc::new(row);
        let same = old.as_ref().is_some_and(|old| {
            old.row == row
                && old.definition.token == definition.token
                && !old.definition.awaits_home
        });
        let ttl = match definition.probe {
            Probe::Ttl(ttl) => Some(TtlCheck::new(ttl, now)),
            _ => None,
        };
        let awaits_result =
            old.as_ref().is_none_or(|old| old.awaits_result || *old.definition != definition);
        let has_new_target = old
            .as_ref()
            .is_some_and(|old| old.has_new_target || old.definition.probe != definition.probe);
        let definition = Arc::new(definition);
        let edit = match (source, old.as_ref().map(|old| old.source)) {
            (DefinitionSource::Api, _) => Some(RowEdit::PutCheck(Arc::clone(&definition))),
            (DefinitionSource::File, Some(DefinitionSource::Api)) => {
                Some(RowEdit::DropCheck(Arc::clone(&id)))
            }
            (DefinitionSource::File | DefinitionSource::Container(_), _) => None,
        };
        let generation = self.bump();
        let entry = CheckEntry {
            definition,
            row,
            source,
            generation,
            ttl,
            critical_since,
            withheld: waits || old.as_ref().is_some_and(|old| old.withheld),
            deferred: old.and_then(|old| old.deferred),
            restored: false,
            forbidden: false,
            awaits_result,
            has_new_target,
        };
        self.touched.insert(Arc::clone(&id));
        self.checks.insert(Arc::clone(&id), entry);
        if waits {
            self.set_deferred(&id, Some(now + FIRST_RESULT_WAIT));
        } else if !same {
            self.push_check(&id);
        }
        edit
    }

    /// Records a result of a probe, or a client's report. Returns whether the state has changed.
    fn take_result(
        &mut self,
        id: &str,
        status: Status,
        output: &str,
        now: Instant,
        draw: f64,
    ) -> bool {
        let before = self.version();
        self.set_logged_status(id, status, output, now, draw);

        let Some(entry) = self.checks.get_mut(id) else { return false };
        entry.has_new_target = false;
        let is_first = std::mem::take(&mut entry.awaits_result);
        let service = Arc::clone(&entry.row.service_id);
        if is_first && entry.deferred.is_some() {
            self.push_check(&id.into());
        }
        if status != Status::Critical {
            self.wake_if_recovered(&service, now);
        }
        self.version() != before
    }

    /// Also logs the first failure of a new check, although that begins as critical.
    fn set_logged_status(
        &mut self,
        id: &str,
        status: Status,
        output: &str,
        now: Instant,
        draw: f64,
    ) {
        let is_news = self.checks.get(id).is_some_and(|entry| {
            let is_first_failure = entry.awaits_result && status != Status::Passing;
            entry.row.status != status || is_first_failure && entry.ttl.is_none()
        });
        self.set_status(id, status, output, now, draw);

        if let Some(entry) = self.checks.get(id).filter(|_| is_news) {
            self.activity.note_status(&entry.row);
        }
    }

    fn set_status(&mut self, id: &str, status: Status, output: &str, now: Instant, draw: f64) {
        let output = if self.rules.discard_output { "" } else { output };
        let interval = self.rules.check_update_interval;
        let Some(entry) = self.checks.get_mut(id) else { return };
        let (same_status, same_output) = (entry.row.status == status, &*entry.row.output == output);
        if same_status && same_output {
            return;
        }
        let row = Arc::make_mut(&mut entry.row);
        row.status = status;
        if !same_output {
            row.output = output.into();
        }
        if !same_status {
            entry.critical_since = (status == Status::Critical).then_some(now);
        }
        let (id, waits) = (Arc::clone(&entry.row.id), entry.deferred.is_some());
        if !same_status || interval.is_zero() || self.unsynced.contains(&SyncTarget::check(&id)) {
            self.push_check(&id);
        } else {
            self.bump();
            // If a push is already scheduled, do not postpone it.
            if !waits {
                self.set_deferred(&id, Some(now + interval / 2 + interval.mul_f64(draw)));
            }
        }
    }

    /// Copies a service's name and tags into the rows of its checks.
    fn refresh_checks(&mut self, service: &str) {
        let Some(owner) = self.services.get(service).map(|entry| Arc::clone(&entry.row)) else {
            return;
        };
        let differ = |entry: &CheckEntry| {
            entry.row.service_name != owner.name || entry.row.service_tags != owner.tags
        };
        let stale = self.checks_of(service).filter(|(_, entry)| differ(entry));
        let stale: Vec<Name> = stale.map(|(id, _)| Arc::clone(id)).collect();
        for id in stale {
            if let Some(entry) = self.checks.get_mut(&id) {
                let row = Arc::make_mut(&mut entry.row);
                row.service_name = Arc::clone(&owner.name);
                row.service_tags = owner.tags.clone();
            }
            self.push_check(&id);
        }
    }
}

/// Refuses an id that differs only in case from a registered one: the catalog cannot hold both.
fn refuse_same(what: &'static str, id: &Name, holder: Option<&Name>) -> Result<(), LocalError> {
    match holder.filter(|holder| *holder != id) {
        Some(holder) => {
            Err(LocalError::SameId { what, id: id.to_string(), holder: holder.to_string() })
        }
        None => Ok(()),
    }
}
