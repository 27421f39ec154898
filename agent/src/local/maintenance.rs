//! Maintenance mode of the node and its services. The last command of an operator wins, wherever it was
//! given (no I/O).
//!
//! A command at this agent changes the local state, and always overwrites the catalog. A command elsewhere
//! is a [request](model::catalog::maintenance) in the catalog, which this agent follows, and confirms once the
//! change is on its disk.
//!
//! The two conflict only while a command at this agent has not reached the catalog. So the agent stores the
//! time of such a command, and compares it with the time of the request.

use std::sync::Arc;

use model::Name;
use model::catalog::agent_action::{AgentAction, AgentActionKind};
use model::catalog::maintenance::{check_id, holds_mode, is_request, request_ms};
use model::row::{CheckV1, NODE_MAINTENANCE, SERVICE_MAINTENANCE, Status};
use model::timeline::CauseV1;
use model::txn::{CatalogVerbV1, TxnOpV1};
use tokio::time::Instant;

use super::activity::Requester;
use super::entry::DefinitionSource;
use super::state::LocalState;
use super::store::{ChangeNumber, RowEdit};
use super::sync::unsynced::{CatalogRemoval, SyncTarget};
use super::{LocalError, LocalRegistry};
use crate::definition::{Probe, maintenance_check};

/// A command at this agent that has not reached the catalog.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UnsentCommand {
    /// Its Unix time in milliseconds.
    pub(super) given_ms: u64,
    /// False during the first attempt to send it, in which it wins over any request. So clocks that differ
    /// matter only to an agent that was cut off.
    pub(super) is_late: bool,
}

/// The write that confirms a request. It fails if the catalog has a later one by then.
#[derive(Debug)]
pub(super) struct Confirmation {
    pub(super) request: Arc<CheckV1>,
    pub(super) op: TxnOpV1,
    pub(super) token: String,
}

impl LocalRegistry {
    /// Enables maintenance mode if there is a `reason`, and disables it otherwise. Without a
    /// `service`, this applies to the node itself. An empty reason is replaced by Consul's default.
    /// If the mode is already enabled, it keeps its first reason.
    pub async fn set_maintenance(
        &self,
        service: Option<&str>,
        reason: Option<&str>,
        by: &Requester,
    ) -> Result<(), LocalError> {
        let token = by.token.as_str();
        let now = self.clock().now();
        let wall_ms = self.clock().wall_ms();
        self.edit(|state| {
            if let Some(service) = service.filter(|id| !state.services.contains_key(*id)) {
                return Err(LocalError::UnknownService(service.to_owned()));
            }
            let id = Name::from(check_id(service.unwrap_or_default()));

            let mut edits = match reason {
                Some(reason) => {
                    let first = state.checks.get(&id).map(|entry| &*entry.row.notes);
                    let mut check = maintenance_check(&id, service, first.unwrap_or(reason));
                    token.clone_into(&mut check.token);
                    state.add_check(check, DefinitionSource::Api, now)?
                }
                None => state.remove_check(&id).unwrap_or_default(),
            };
            state.send_command(&id, UnsentCommand { given_ms: wall_ms, is_late: false }, token);
            edits.push(RowEdit::PutCommand(id, wall_ms));

            let action = by.action(drain(reason.is_some()), service.unwrap_or_default());
            let name = state.service_name(&action.id);
            state.activity.note_action(action, name, reason.unwrap_or_default());
            Ok(edits)
        })
        .await
    }

    /// Follows the requests in the catalog, and waits for that as [`Self::sync_now`] does. A node that leaves
    /// would otherwise take them with it.
    pub(crate) async fn follow_requests_now(&self) {
        {
            let mut state = self.state();
            state.wants_requests = true;
            state.bump();
        }
        self.sync_now().await;
    }

    /// Follows the requests among the catalog's checks. Their confirmations must wait for the ticket.
    pub(super) fn follow_requests(
        &self,
        checks: &[Arc<CheckV1>],
    ) -> (Vec<Confirmation>, Option<ChangeNumber>) {
        let now = self.clock().now();
        let mut confirmations = Vec::new();

        let ticket = self.change(|state| {
            let mut edits = Vec::new();
            for request in checks {
                if !state.must_follow(request) {
                    continue;
                }
                match state.follow_request(request, now) {
                    Ok(changes) => edits.extend(changes),
                    Err(error) => {
                        tracing::warn!(namespace = self.logged_namespace(), check = %request.id,
                            %error, "cannot follow a request for maintenance mode");
                        continue;
                    }
                }
                confirmations.push(state.confirmation(request));
            }
            Ok(edits)
        });
        (confirmations, ticket.unwrap_or_default())
    }

    /// Forgets the commands that have reached the catalog, so that any request is later than they are. The
    /// others are late from now on.
    pub(super) fn end_attempt_at_commands(&self) {
        if self.state().unsent_commands.is_empty() {
            return;
        }
        _ = self.change(|state| {
            state.unsent_commands.values_mut().for_each(|command| command.is_late = true);
            let is_sent = |id: &Name, _: &mut _| !state.unsynced.contains(&SyncTarget::check(id));
            let sent = state.unsent_commands.extract_if(.., is_sent);
            Ok(sent.map(|(id, _)| RowEdit::DropCommand(id)).collect())
        });
    }
}

impl LocalState {
    /// Records a command at this agent, and marks its check to be written. The catalog
    /// may have a request, so this is needed also if the command has changed nothing here.
    pub(super) fn send_command(&mut self, id: &Name, command: UnsentCommand, token: &str) {
        self.unsent_commands.insert(Name::clone(id), command);

        let target = SyncTarget::check(id);
        if self.checks.contains_key(id) {
            self.push_check(id);
        } else if !self.unsynced.contains(&target) {
            let version = self.bump();
            let removal = CatalogRemoval {
                id: Name::clone(id),
                token: token.to_owned(),
                with: None,
                checks: Vec::new(),
            };
            self.unsynced.remove(target, version, removal);
        }
    }

    /// Whether the next push must wait for a look at the requests, because it could overwrite one.
    /// `has_compared` says whether a comparison has just ended.
    pub(super) fn needs_requests(&self, has_compared: bool) -> bool {
        let has_unsent = || {
            self.unsynced.has_check_from(NODE_MAINTENANCE)
                || self.unsynced.has_check_from(SERVICE_MAINTENANCE)
        };
        self.wants_requests || !has_compared && has_unsent()
    }

    /// Returns the token for a maintenance check of this service, or of the node if the id is empty. That of
    /// the operator may have expired by the time that the check must be written again.
    pub(super) fn maintenance_token(&self, service: &str) -> Option<&str> {
        let token = match self.services.get(service) {
            Some(entry) => self.registration_token(&entry.token, entry.source),
            None => &self.tokens.agent.0,
        };
        Some(token).filter(|token| !token.is_empty())
    }

    /// Returns the service whose maintenance mode this check holds; `Some("")` for the node.
    pub(super) fn maintained_by(&self, check: &str) -> Option<Name> {
        let entry = self.checks.get(check)?;
        let is_mode = entry.definition.probe == Probe::Maintenance && holds_mode(&entry.row);
        is_mode.then(|| Name::clone(&entry.row.service_id))
    }

    fn must_follow(&self, check: &CheckV1) -> bool {
        let is_for_us = match &*check.service_id {
            "" => !self.is_on_copy,
            service => self.services.contains_key(service),
        };
        // A client can register an ordinary check under such an id.
        let is_own = || self.checks.get(&check.id).is_some_and(|own| own.row.kind == check.kind);
        let is_overruled = || {
            self.unsent_commands.get(&check.id).is_some_and(|command| {
                !command.is_late || request_ms(check).is_none_or(|ms| ms <= command.given_ms)
            })
        };
        is_request(check) && is_for_us && !is_own() && !is_overruled()
    }

    /// Changes the state as a request wants it. Returns the edits also if that changes nothing, because an
    /// earlier attempt may not have reached the disk.
    fn follow_request(
        &mut self,
        request: &CheckV1,
        now: Instant,
    ) -> Result<Vec<RowEdit>, LocalError> {
        let id = &request.id;
        let old_reason = self.checks.get(id).map(|entry| Name::clone(&entry.row.notes));
        let is_enabled = request.status != Status::Passing;

        let mut edits = if is_enabled {
            let service = Some(&*request.service_id).filter(|service| !service.is_empty());
            let kept_reason = old_reason.as_ref().filter(|_| request.notes.is_empty());
            let check = maintenance_check(id, service, kept_reason.unwrap_or(&request.notes));
            self.add_check(check, DefinitionSource::Api, now)?
        } else {
            _ = self.remove_check(id);
            vec![RowEdit::DropCheck(Name::clone(id))]
        };
        edits.extend(self.unsent_commands.remove_entry(id).map(|(id, _)| RowEdit::DropCommand(id)));
        // The confirmation writes the check.
        self.unsynced.clear(&SyncTarget::check(id));

        if is_enabled != old_reason.is_some() {
            let action = Requester::default().action(drain(is_enabled), &request.service_id);
            let action = AgentAction { cause: CauseV1::Request, ..action };
            self.activity.note_followed(
                action,
                self.service_name(&request.service_id),
                &request.notes,
            );
        }
        Ok(edits)
    }

    fn confirmation(&self, request: &Arc<CheckV1>) -> Confirmation {
        let op = match self.checks.get(&request.id) {
            Some(own) => {
                let row =
                    CheckV1 { modify_index: request.modify_index, ..CheckV1::clone(&own.row) };
                TxnOpV1::Check(CatalogVerbV1::Cas, row)
            }
            None => TxnOpV1::Check(CatalogVerbV1::DeleteCas, CheckV1::clone(request)),
        };
        let token = self.maintenance_token(&request.service_id);
        let token = token.unwrap_or(self.registration_token("", DefinitionSource::Api));
        Confirmation { request: Arc::clone(request), op, token: token.to_owned() }
    }
}

fn drain(is_enabled: bool) -> AgentActionKind {
    if is_enabled { AgentActionKind::BeginDrain } else { AgentActionKind::EndDrain }
}
