//! The interface to this node's services and checks. A change is stored on disk before its client
//! gets a response, and is pushed to the catalog at once.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use model::acl::AgentTokens;
use model::catalog::agent_action::AgentActionKind;
use model::row::{CheckV1, NodeV1, ServiceV1, Status};
use model::{DEFAULT_NAMESPACE, Name};
use rt::problems::ProblemHandle;
use rt::{Clock, Rng};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::Instant;

use super::activity::{ActivityLog, Requester};
use super::load::{DormantKey, NodeContext, SyncWaiters};
use super::maintenance::UnsentCommand;
use super::merge::{
    add_file_checks, add_file_services, add_stored_checks, add_stored_services, files_of_namespace,
    remove_absent_file_entries, reserve_stored_ids,
};
use super::paused::SyncPause;
use super::restrictions::{permit_check, permit_service, permit_teams_check};
use super::state::LocalState;
use super::store::{ChangeNumber, RegistrationStore, RowEdit, StatusRecord, StoreContents};
use super::{CheckJob, DefinitionSource, LocalError};
use crate::config::{CheckTls, Config, ReloadableSettings};
use crate::definition::{CheckDefinition, Probe, ServiceDefinition, with_sidecars};
use crate::problems;

/// Maximum number of clients that wait for one push. Further clients get their response without
/// waiting.
const WAITING_MAX: usize = 1_024;

/// Time for which the stored status of an alias check is valid. Long, because an alias check can
/// depend on another node, and the agent may start while no server can be reached. Once a server
/// answers, the status is corrected at once.
const ALIAS_VALID: Duration = Duration::from_secs(72 * 3600);

/// Shortest time for which a healthy status is valid after a stop for a restart. The leader waits as
/// long for the agent.
const RESTART_VALID: Duration = Duration::from_secs(10);

/// This node's services and checks in one namespace. The agent is the authority for its node; the catalog
/// is a copy.
#[derive(Debug)]
pub struct LocalRegistry {
    namespace: Name,
    state: Mutex<LocalState>,
    store: Option<RegistrationStore>,
    pub(super) shared: Arc<NodeContext>,
    pub(super) push_wanted: Notify,
    pub(super) full_wanted: Notify,
    pub(super) leader_changed: Notify,
    /// Why the catalog lacks changes of this agent. It stays until they have arrived.
    pub(super) sync_error: Mutex<Option<model::rpc::RpcError>>,
    checks_touched: Notify,
    shared_id_problem: Mutex<ProblemHandle>,
    log: Mutex<ActivityLog>,
    waiting: mpsc::Sender<oneshot::Sender<()>>,
}

impl LocalRegistry {
    /// Creates a registry whose rows the file has under the name `stored_as`.
    pub(super) fn new(
        namespace: Name,
        stored_as: &Name,
        state: LocalState,
        shared: Arc<NodeContext>,
    ) -> (Arc<Self>, SyncWaiters) {
        let (waiting, waiters) = mpsc::channel(WAITING_MAX);
        let registry = Self {
            store: shared.store.as_ref().map(|store| store.for_namespace(stored_as)),
            namespace,
            state: Mutex::new(state),
            shared,
            push_wanted: Notify::new(),
            full_wanted: Notify::new(),
            leader_changed: Notify::new(),
            sync_error: Mutex::default(),
            checks_touched: Notify::new(),
            shared_id_problem: Mutex::new(problems::SHARED_CHECK_ID.handle()),
            log: Mutex::default(),
            waiting,
        };
        (Arc::new(registry), waiters)
    }

    /// Creates an empty registry of the same node, for a namespace other than `default`.
    pub(crate) fn sibling(&self, namespace: &Name) -> (Arc<Self>, SyncWaiters) {
        self.sibling_stored_as(namespace, namespace)
    }

    /// Creates an empty registry for the services of a deleted namespace. It never gets tasks.
    pub(crate) fn dormant_sibling(&self, key: &DormantKey) -> Arc<Self> {
        self.sibling_stored_as(&key.namespace, &key.stored_name()).0
    }

    fn sibling_stored_as(&self, namespace: &Name, stored_as: &Name) -> (Arc<Self>, SyncWaiters) {
        let state = self.state().for_copy(namespace);
        Self::new(Name::clone(namespace), stored_as, state, Arc::clone(&self.shared))
    }

    pub(crate) fn namespace(&self) -> &Name {
        &self.namespace
    }

    pub(crate) fn is_default(&self) -> bool {
        &*self.namespace == DEFAULT_NAMESPACE
    }

    /// Returns the namespace for a field of the log, which is left out for `default`.
    pub(crate) fn logged_namespace(&self) -> Option<&str> {
        (!self.is_default()).then_some(&self.namespace)
    }

    /// Returns the numbers of services and of checks.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let state = self.state();
        (state.services.len(), state.checks.len())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.counts() == (0, 0)
    }

    /// Waits until the leader refuses a change in any namespace for lack of disk space.
    pub(crate) async fn catalog_full(&self) {
        self.shared.catalog_full.notified().await;
    }

    /// Returns a receiver that counts the attempts at a full comparison in `default`. The first one may
    /// have happened already.
    pub(crate) fn comparisons(&self) -> watch::Receiver<u64> {
        let mut receiver = self.shared.comparisons.subscribe();
        if *receiver.borrow() > 0 {
            receiver.mark_changed();
        }
        receiver
    }

    /// Returns the services of this node, sorted by id.
    pub fn services(&self) -> Vec<Arc<ServiceV1>> {
        self.state().services.values().map(|entry| Arc::clone(&entry.row)).collect()
    }

    /// Returns one service.
    pub fn service(&self, id: &str) -> Option<Arc<ServiceV1>> {
        self.state().services.get(id).map(|entry| Arc::clone(&entry.row))
    }

    /// Returns one service, and the origin of its definition.
    pub(crate) fn service_with_source(
        &self,
        id: &str,
    ) -> Option<(Arc<ServiceV1>, DefinitionSource)> {
        self.state().services.get(id).map(|entry| (Arc::clone(&entry.row), entry.source))
    }

    /// Returns the checks of this node and its services, sorted by id.
    pub fn checks(&self) -> Vec<Arc<CheckV1>> {
        self.state().checks.values().map(|entry| Arc::clone(&entry.row)).collect()
    }

    /// Returns one check.
    pub fn check(&self, id: &str) -> Option<Arc<CheckV1>> {
        self.state().checks.get(id).map(|entry| Arc::clone(&entry.row))
    }

    /// Returns the checks that a client means by this id, the newest last. See [`super::shared_ids`].
    pub(crate) fn checks_named(&self, id: &str) -> Vec<Arc<CheckV1>> {
        let state = self.state();
        let entries = state.ids_named(id).into_iter().filter_map(|id| state.checks.get(id));
        entries.map(|entry| Arc::clone(&entry.row)).collect()
    }

    /// Whether registering this check would add one, and not replace one.
    pub(crate) fn is_new_check(&self, check: &CheckV1) -> bool {
        self.state().replaced_id(check, 0).is_none()
    }

    /// Returns this node's record as it is pushed to the catalog.
    pub fn node(&self) -> Arc<NodeV1> {
        Arc::clone(&self.state().node)
    }

    /// Returns the number of checks with a probe that the agent runs, and the number of TTL checks.
    pub fn check_kinds(&self) -> (usize, usize) {
        let state = self.state();
        let waiting = state.checks.values().filter(|entry| entry.ttl.is_some()).count();
        let other = state
            .checks
            .values()
            .filter(|entry| {
                let probe = &entry.definition.probe;
                entry.forbidden
                    || matches!(probe, Probe::Maintenance | Probe::Container | Probe::Alias { .. })
            })
            .count();
        (state.checks.len() - waiting - other, waiting)
    }

    /// Returns a receiver that is notified of every change, in any namespace. Its value is a number that
    /// grows with each change.
    pub fn changed(&self) -> watch::Receiver<u64> {
        self.shared.changed.subscribe()
    }

    /// Registers a service, its checks and its sidecar. If one of them is refused, nothing changes.
    pub async fn add_service(
        &self,
        definition: ServiceDefinition,
        source: DefinitionSource,
        replace_existing_checks: bool,
    ) -> Result<(), LocalError> {
        self.add_service_if(definition, source, replace_existing_checks, |_| true).await
    }

    /// Like [`LocalRegistry::add_service`], if `is_expected` accepts the service that has the id now.
    pub(crate) async fn add_service_if(
        &self,
        definition: ServiceDefinition,
        source: DefinitionSource,
        replace_existing_checks: bool,
        is_expected: impl FnOnce(Option<&ServiceV1>) -> bool,
    ) -> Result<(), LocalError> {
        permit_service(&self.namespace, &definition)?;
        let of_sidecar = definition.sidecar.iter().flat_map(|sidecar| &sidecar.checks);
        for check in definition.checks.iter().chain(of_sidecar) {
            self.permit_new(check, source)?;
        }
        let now = self.shared.clock.now();
        self.edit(|state| {
            let id = &definition.service.id;
            if !is_expected(state.services.get(id).map(|entry| &*entry.row)) {
                return Err(LocalError::Changed(id.to_string()));
            }
            state.check_service_characters(&definition)?;

            let registered = state.services.values().map(|entry| (&*entry.row, true));
            let services = with_sidecars(vec![definition], &self.shared.sidecar_ports, registered)?;
            // The sidecar may be refused after its service was added.
            let mut before = (services.len() > 1).then(|| state.clone());
            let mut edits = Vec::new();
            for definition in services {
                let id = Arc::clone(&definition.service.id);
                let added = state.add_service(definition, source, replace_existing_checks, now);
                if let Some(before) = before.take_if(|_| added.is_err()) {
                    *state = before;
                }
                edits.extend(added?);
                state.unsynced.claim(&id, now);
            }
            Ok(edits)
        })
        .await
    }

    /// Removes a service, its checks and its sidecar.
    pub async fn remove_service(&self, id: &str, by: &Requester) -> Result<(), LocalError> {
        self.edit(|state| state.deregister(by.action(AgentActionKind::DeregisterService, id))).await
    }

    /// Registers a check.
    pub async fn add_check(
        &self,
        definition: CheckDefinition,
        source: DefinitionSource,
    ) -> Result<(), LocalError> {
        let service = &definition.check.service_id;
        if !service.is_empty() && self.service(service).is_none() {
            return Err(LocalError::MissingService(service.to_string()));
        }
        self.permit_new(&definition, source)?;
        let now = self.shared.clock.now();
        self.edit(|state| {
            state.check_check_characters(&definition)?;
            state.add_check(definition, source, now)
        })
        .await
    }

    /// Removes a check.
    pub async fn remove_check(&self, id: &str, by: &Requester) -> Result<(), LocalError> {
        let maintained = self.state().maintained_by(id);
        match maintained.as_deref() {
            Some(service) => {
                self.set_maintenance(Some(service).filter(|id| !id.is_empty()), None, by).await
            }
            None => {
                self.edit(|state| {
                    let service = state.checks.get(id).map(|it| Name::clone(&it.row.service_name));
                    let edits = state.remove_check(id)?;
                    let action = by.action(AgentActionKind::DeregisterCheck, id);
                    state.activity.note_action(action, service.unwrap_or_default(), "");
                    Ok(edits)
                })
                .await
            }
        }
    }

    /// Records a report for a TTL check and restarts its timer. A changed status is written to disk
    /// before this function returns. If the disk fails, the status still takes effect, but a
    /// restart may lose it.
    pub async fn ttl_update(
        &self,
        id: &str,
        status: Status,
        output: &str,
    ) -> Result<(), LocalError> {
        let now = self.shared.clock.now();
        let draw = self.shared.rng.unit();
        let ticket = {
            let mut state = self.state();
            let before = state.checks.get(id).map(|entry| entry.row.status);
            if state.ttl_heartbeat(id, status, output, now, draw)? {
                self.log_activity(&mut state);
                self.announce();
            }
            match (&self.store, self.status_record(&state, id)) {
                (Some(store), Some(record)) if before != Some(status) => {
                    Some(store.put(vec![record]))
                }
                (Some(store), Some(record)) => {
                    store.put_lazily(record);
                    None
                }
                _ => None,
            }
        };
        if let Err(error) = self.saved(ticket).await {
            tracing::debug!(namespace = self.logged_namespace(), check = id, %error,
                "cannot save the new status of a TTL check to disk; it may be lost when the agent \
                 restarts");
        }
        Ok(())
    }

    /// Sends outstanding changes to the catalog. Waits until this has succeeded or failed, but no
    /// longer than the RPC hold time. A failed write is logged and retried later; the caller does
    /// not get the error.
    pub async fn sync_now(&self) {
        let (done, attempt) = oneshot::channel();
        if self.waiting.try_send(done).is_ok() {
            let _ = tokio::time::timeout(self.shared.hold, attempt).await;
        }
    }

    /// Replaces the tokens of the agent. The next comparison with the catalog follows at once,
    /// because the servers may now accept what they refused before.
    pub fn set_tokens(&self, tokens: AgentTokens) {
        self.state().tokens = tokens;
        self.full_wanted.notify_one();
    }

    /// Requests a full comparison with the catalog, because a new leader was elected. A random
    /// delay prevents all nodes of a cluster from comparing at the same time.
    pub fn on_new_leader(&self) {
        self.leader_changed.notify_one();
    }

    /// Pauses anti-entropy until the guard is dropped.
    pub fn pause(self: &Arc<Self>) -> SyncPause {
        self.shared.paused.send_modify(|count| *count += 1);
        SyncPause(Arc::clone(self))
    }

    /// Stops anti-entropy in all namespaces for good, because a node that leaves must not register itself again.
    pub fn retire(&self) {
        self.shared.paused.send_modify(|count| *count += 1);
    }

    /// Waits until anti-entropy is not paused.
    pub async fn resumed(&self) {
        let _ = self.shared.paused.subscribe().wait_for(|count| *count == 0).await;
    }

    /// Stores the statuses of all healthy checks before a planned restart of the agent. From now
    /// on, each status is valid for its full time again, because no client can report a status
    /// while the agent is stopped.
    pub fn keep_statuses(&self) {
        let Some(store) = &self.store else { return };
        let state = self.state();
        // If a TTL check has had no report since the last start, its service may have failed. So do
        // not extend the status of such a check at each restart.
        let kept = state.checks.iter().filter(|(_, entry)| {
            entry.row.status != Status::Critical && !(entry.restored && entry.ttl.is_some())
        });
        let mut edits: Vec<RowEdit> =
            kept.filter_map(|(id, _)| self.status_record(&state, id)).collect();
        let restart_end_ms = self.shared.clock.wall_ms() + rt::millis(RESTART_VALID);
        for edit in &mut edits {
            if let RowEdit::PutStatus(_, record) = edit {
                record.expires_wall_ms = record.expires_wall_ms.max(restart_end_ms);
            }
        }
        store.put(edits);
    }

    /// Applies changed configuration files. Checks that are still defined keep their state. If this
    /// function fails, nothing has changed.
    pub async fn reload(self: &Arc<Self>, new: &ReloadableSettings) -> Result<(), LocalError> {
        let _paused = self.pause();
        // Do not wait until the changes are on disk. Definitions from configuration files are not
        // stored there, and a disk that hangs must not delay the other settings of a reload.
        self.change(|state| {
            let (draft, edits) = self.reloaded(state, new)?;
            *state = draft;
            // New checks run as soon as the state is unlocked, and need the new TLS settings.
            *rt::lock(&self.shared.check_tls) = Arc::clone(&new.check_tls);
            Ok(edits)
        })?;
        Ok(())
    }

    /// Fails if [`Self::reload`] would fail now.
    pub(crate) fn check_reload(&self, new: &ReloadableSettings) -> Result<(), LocalError> {
        self.reloaded(&self.state(), new).map(drop)
    }

    fn reloaded(
        &self,
        state: &LocalState,
        new: &ReloadableSettings,
    ) -> Result<(LocalState, Vec<RowEdit>), LocalError> {
        let entries = state.services.values();
        let registered = entries.map(|entry| (&*entry.row, entry.source != DefinitionSource::File));
        let new =
            &files_of_namespace(new, &self.namespace, &self.shared.sidecar_ports, registered)?;
        self.permit_files(new)?;

        let mut draft = state.clone();
        let now = self.shared.clock.now();
        draft.rules.discard_output = new.discard_check_output;
        draft.set_node(self.shared.template.row(new));
        let mut edits = remove_absent_file_entries(&mut draft, new);
        edits.extend(add_file_services(&mut draft, new, now)?);
        edits.extend(add_file_checks(&mut draft, new, now)?);
        Ok((draft, edits))
    }

    /// Returns the current TLS settings of checks.
    pub(crate) fn check_tls(&self) -> Arc<CheckTls> {
        Arc::clone(&rt::lock(&self.shared.check_tls))
    }

    /// Ignores all further results of checks, in all namespaces. The stop of the agent may kill their programs.
    pub(crate) fn begin_stop(&self) {
        self.shared.is_stopping.store(true, std::sync::atomic::Ordering::Relaxed);
    }

    /// Records the result of a check that the agent runs. Ignores a result that belongs to an
    /// earlier registration of the check. Also stores the status on disk, for the next start of the
    /// agent.
    pub(crate) fn check_result(&self, id: &str, generation: u64, status: Status, output: &str) {
        if self.shared.is_stopping.load(std::sync::atomic::Ordering::Relaxed) {
            return;
        }

        let now = self.shared.clock.now();
        let draw = self.shared.rng.unit();
        let mut state = self.state();
        let entry = state.checks.get(id).filter(|entry| entry.generation == generation);
        let Some(before) = entry.map(|entry| entry.row.status) else { return };
        if state.set_result(id, generation, status, output, now, draw) {
            self.log_activity(&mut state);
            self.announce();
        }
        if let (Some(store), Some(record)) = (&self.store, self.status_record(&state, id)) {
            if before == status {
                store.put_rarely(record);
            } else {
                store.put_lazily(record);
            }
        }
    }

    /// See [`LocalState::ttl_tick`].
    pub(crate) fn ttl_tick(&self, id: &str, generation: u64) -> Option<Instant> {
        let now = self.shared.clock.now();
        let draw = self.shared.rng.unit();
        let mut state = self.state();
        let before = state.version();
        let next = state.ttl_tick(id, generation, now, draw);
        if state.version() != before {
            self.log_activity(&mut state);
            self.announce();
            // Delete the stored report of the expired check. The report may have been stored when
            // the TTL was longer, and a restart would then restore the old status.
            if let Some(store) = &self.store {
                store.put_lazily(RowEdit::DropStatus(id.into()));
            }
        }
        next
    }

    /// Waits until checks are registered or removed, and returns them.
    pub(crate) async fn touched_checks(&self) -> Vec<(Name, Option<CheckJob>)> {
        loop {
            let touched = self.state().take_touched();
            if !touched.is_empty() {
                return touched;
            }
            self.checks_touched.notified().await;
        }
    }

    /// Returns the maximum number of bytes of output kept for a check.
    pub(crate) fn output_limit(&self, definition: &CheckDefinition) -> usize {
        definition.output_limit(self.state().rules.output_bytes_max)
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.shared.clock
    }

    pub(crate) fn rng(&self) -> &Rng {
        &self.shared.rng
    }

    pub(super) fn state(&self) -> MutexGuard<'_, LocalState> {
        rt::lock(&self.state)
    }

    /// Changes the state and waits until the change is on disk.
    pub(super) async fn edit(
        &self,
        change: impl FnOnce(&mut LocalState) -> Result<Vec<RowEdit>, LocalError>,
    ) -> Result<(), LocalError> {
        let ticket = self.change(|state| {
            let mut edits = change(state)?;
            edits.extend(self.initial_statuses(state, &edits));
            Ok(edits)
        })?;
        self.saved(ticket).await
    }

    /// Returns the edits that store the statuses with which checks were registered. Without them, such
    /// a check would be critical after a crash of the agent, until its first result.
    fn initial_statuses(&self, state: &LocalState, edits: &[RowEdit]) -> Vec<RowEdit> {
        let healthy = edits.iter().filter_map(|edit| match edit {
            RowEdit::PutCheck(it) if it.check.status != Status::Critical => Some(&it.check.id),
            _ => None,
        });
        healthy.filter_map(|id| self.status_record(state, id)).collect()
    }

    /// Changes the state and notifies the tasks that depend on it. Returns a ticket, with which the
    /// caller can wait until the change is on disk.
    pub(super) fn change(
        &self,
        change: impl FnOnce(&mut LocalState) -> Result<Vec<RowEdit>, LocalError>,
    ) -> Result<Option<ChangeNumber>, LocalError> {
        let mut state = self.state();
        if state.is_closed {
            return Err(LocalError::MissingNamespace(self.namespace.to_string()));
        }

        let before = state.version();
        let changed = change(&mut state);
        state.removed.clear();
        self.log_activity(&mut state);
        let edits = changed?;
        if state.version() != before {
            self.announce();
            self.checks_touched.notify_one();
            rt::lock(&self.shared_id_problem).set(state.shared_ids.problem());
        }
        match &self.store {
            Some(store) if !edits.is_empty() => Ok(Some(store.put(edits))),
            _ => Ok(None),
        }
    }

    pub(super) async fn saved(&self, ticket: Option<ChangeNumber>) -> Result<(), LocalError> {
        match (&self.store, ticket) {
            (Some(store), Some(ticket)) => Ok(store.saved(ticket).await?),
            _ => Ok(()),
        }
    }

    /// Logs the events that the state has noted, and the summaries that are due.
    pub(super) fn log_activity(&self, state: &mut LocalState) {
        rt::lock(&self.log).write(
            &mut state.activity,
            self.logged_namespace(),
            &state.node.name,
            self.shared.clock.now(),
        );
    }

    pub(super) fn announce(&self) {
        self.shared.changed.send_modify(|count| *count += 1);
        self.push_wanted.notify_one();
    }

    /// Returns the edit that stores the current status of a check on disk. The status is valid
    /// until the next result should have arrived. For an alias check, it is valid for
    /// [`ALIAS_VALID`]. `None` for a check whose status is part of its definition.
    fn status_record(&self, state: &LocalState, id: &str) -> Option<RowEdit> {
        let entry = state.checks.get(id)?;
        let CheckDefinition { probe, interval, timeout, .. } = &*entry.definition;
        let valid = match probe {
            Probe::Ttl(ttl) => *ttl,
            Probe::Maintenance | Probe::Container => return None,
            Probe::Alias { .. } => ALIAS_VALID,
            _ => interval.saturating_add(*timeout),
        };
        let record = StatusRecord {
            status: entry.row.status,
            output: entry.row.output.to_string(),
            expires_wall_ms: self.shared.clock.wall_ms().saturating_add(rt::millis(valid)),
        };
        Some(RowEdit::PutStatus(Arc::clone(&entry.row.id), record))
    }

    /// Whether a definition from this source is a team's, and so not that of the machine's operator.
    pub(crate) fn is_from_team(&self, source: DefinitionSource) -> bool {
        self.shared.has_acls && !self.is_default() && source == DefinitionSource::Api
    }

    /// Like [`Self::permit`], for a check that is not stored yet. A stored check of a team keeps its method,
    /// because its service would otherwise go out of use.
    fn permit_new(
        &self,
        check: &CheckDefinition,
        source: DefinitionSource,
    ) -> Result<(), LocalError> {
        if self.is_from_team(source) {
            permit_teams_check(check)?;
        }
        self.permit(check, source)
    }

    pub(super) fn permit(
        &self,
        check: &CheckDefinition,
        source: DefinitionSource,
    ) -> Result<(), LocalError> {
        permit_check(&self.namespace, check, source)?;
        match (check.probe.runs_program(), source) {
            (true, DefinitionSource::Api | DefinitionSource::Container(_))
                if !self.shared.enable_script_checks =>
            {
                Err(LocalError::ScriptsDisabledRemote)
            }
            (true, DefinitionSource::File)
                if !(self.shared.enable_script_checks
                    || self.shared.enable_local_script_checks) =>
            {
                Err(LocalError::ScriptsDisabled)
            }
            _ => Ok(()),
        }
    }

    fn permit_files(&self, files: &ReloadableSettings) -> Result<(), LocalError> {
        let of_services = files.services.iter().flat_map(|service| &service.checks);
        for check in of_services.chain(&files.checks) {
            self.permit(check, DefinitionSource::File).map_err(|cause| LocalError::File {
                what: format!("check {:?}", &*check.check.id),
                cause: Box::new(cause),
            })?;
        }
        Ok(())
    }

    /// Adds the stored definitions and those of the configuration files to the state. Does not wait
    /// until the resulting edits are on disk.
    pub(super) fn fill(&self, config: &Config, loaded: StoreContents) -> Result<(), LocalError> {
        let stored = loaded.services.iter().map(|definition| (&definition.service, true));
        let files = &files_of_namespace(
            &config.reloadable,
            &self.namespace,
            &self.shared.sidecar_ports,
            stored,
        )?;
        self.permit_files(files)?;
        let now = self.shared.clock.now();
        let wall_ms = self.shared.clock.wall_ms();
        self.change(|state| {
            reserve_stored_ids(state, loaded.shared, &loaded.checks, files);
            let mut edits = add_stored_services(state, loaded.services, files, now);
            edits.extend(add_file_services(state, files, now)?);
            let may_run =
                |check: &CheckDefinition| self.permit(check, DefinitionSource::Api).is_ok();
            for (container, definition) in loaded.containers {
                let id = Arc::clone(&definition.service.id);
                let allowed = config.containers.is_some() && definition.checks.iter().all(may_run);
                if !allowed || state.put_container_service(container, definition, now).is_err() {
                    edits.push(RowEdit::DropContainerService(id));
                }
            }
            // Add the stored checks after all services, because a stored check may belong to a
            // service that a file or a container defines.
            edits.extend(add_stored_checks(state, loaded.checks, files, may_run, now));
            edits.extend(add_file_checks(state, files, now)?);
            edits.extend(state.end_reservations());
            for (id, given_ms) in loaded.commands {
                state.send_command(&id, UnsentCommand { given_ms, is_late: true }, "");
            }
            for (id, record) in loaded.statuses {
                let runs = state.checks.get(&id).is_some_and(|entry| !entry.forbidden);
                if wall_ms < record.expires_wall_ms && runs {
                    state.restore_status(&id, record.status, &record.output, now);
                    // Store the status again. If a configuration file has replaced the stored
                    // check, the edit that deletes this check from disk has also deleted its
                    // status.
                    edits.push(RowEdit::PutStatus(id, record));
                } else {
                    edits.push(RowEdit::DropStatus(id));
                }
            }
            state.activity.forget_unlogged();
            Ok(edits)
        })?;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
