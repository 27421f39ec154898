//! What happens to the services and checks of this node, for the log and for the leader.
//!
//! Changes of the state only note their events, because a change can be a draft that is discarded.

use std::collections::VecDeque;
use std::net::IpAddr;

use model::catalog::agent_action::{AgentAction, AgentActionKind};
use model::catalog::logged_output::logged_output;
use model::row::{CheckV1, Status};
use model::rpc::Op;
use model::timeline::CauseV1;
use model::{AclId, Name};
use rt::LogLimiter;
use tokio::time::Instant;

use super::state::SERVICES_MAX;

/// Maximum number of actions that wait for the leader. A further one replaces the oldest.
const UNREPORTED_MAX: usize = SERVICES_MAX;

/// The client that asks this agent for a change.
#[derive(Debug, Clone, Default)]
pub struct Requester {
    /// The token that it has sent; empty if none.
    pub token: String,
    /// The accessor id of the token that has allowed the request.
    pub accessor: Option<AclId>,
    /// Its address; `None` for a Unix socket.
    pub address: Option<IpAddr>,
    /// The id of its request in the logs.
    pub trace_id: u64,
}

impl Requester {
    pub(super) fn action(&self, kind: AgentActionKind, id: &str) -> AgentAction {
        AgentAction {
            kind,
            id: id.into(),
            cause: CauseV1::AgentRequest,
            accessor: self.accessor,
            client: self.address,
            trace_id: self.trace_id,
        }
    }
}

/// Returns the removal of a service that no client has asked for.
pub(super) fn own_removal(id: &str, cause: CauseV1) -> AgentAction {
    AgentAction { cause, ..Requester::default().action(AgentActionKind::DeregisterService, id) }
}

/// Something that gets a line in the log.
#[derive(Debug, Clone)]
struct LocalEvent {
    /// The name of the service that it concerns; empty for the node itself.
    service_name: Name,
    kind: LocalEventKind,
}

#[derive(Debug, Clone)]
enum LocalEventKind {
    Status {
        check: Name,
        service: Name,
        status: Status,
        /// See [`logged_output`].
        output: Option<Name>,
    },
    /// With the id of the service.
    Registered(Name),
    /// With the reason of a drain.
    Action(AgentAction, Name),
}

/// The events that are not logged yet, and the actions that the leader does not know yet.
#[derive(Debug, Clone, Default)]
pub(super) struct LocalActivity {
    unlogged: Vec<LocalEvent>,
    unreported: VecDeque<AgentAction>,
}

impl LocalActivity {
    pub(super) fn note_status(&mut self, row: &CheckV1) {
        let kind = LocalEventKind::Status {
            check: Name::clone(&row.id),
            service: Name::clone(&row.service_id),
            status: row.status,
            output: logged_output(&row.kind, &row.output).map(Name::from),
        };
        self.unlogged.push(LocalEvent { service_name: Name::clone(&row.service_name), kind });
    }

    pub(super) fn note_registration(&mut self, id: &Name, name: &Name) {
        let kind = LocalEventKind::Registered(Name::clone(id));
        self.unlogged.push(LocalEvent { service_name: Name::clone(name), kind });
    }

    /// Notes an action for the log alone, because the leader has caused it.
    pub(super) fn note_followed(&mut self, action: AgentAction, service_name: Name, reason: &str) {
        let kind = LocalEventKind::Action(action, reason.into());
        self.unlogged.push(LocalEvent { service_name, kind });
    }

    /// Notes an action for the log and for the leader. `service_name` is empty for the node itself, and
    /// `reason` is that of a drain.
    pub(super) fn note_action(&mut self, action: AgentAction, service_name: Name, reason: &str) {
        self.note_followed(action.clone(), service_name, reason);
        self.report(action);
    }

    /// Notes an action for the leader alone.
    pub(super) fn report(&mut self, action: AgentAction) {
        if self.unreported.len() == UNREPORTED_MAX {
            self.unreported.pop_front();
        }
        self.unreported.push_back(action);
    }

    /// Takes the oldest actions for which `is_wanted` is true, at most `count`.
    pub(super) fn take_unreported(
        &mut self,
        count: usize,
        is_wanted: impl Fn(&AgentAction) -> bool,
    ) -> Vec<Op> {
        let mut taken = Vec::new();
        self.unreported.retain(|action| {
            let is_taken = taken.len() < count && is_wanted(action);
            taken.extend(is_taken.then(|| Op::AgentAction(Box::new(action.clone()))));
            !is_taken
        });
        taken
    }

    /// Returns actions that could not be sent to the queue.
    pub(super) fn put_back(&mut self, taken: Vec<Op>) {
        for op in taken.into_iter().rev().take(UNREPORTED_MAX - self.unreported.len()) {
            if let Op::AgentAction(action) = op {
                self.unreported.push_front(*action);
            }
        }
    }

    /// Forgets the events of a start, at which nothing has changed.
    pub(super) fn forget_unlogged(&mut self) {
        self.unlogged.clear();
    }
}

/// Writes the lines of one namespace. Each kind has its own limit, so that flapping checks hide no drain.
#[derive(Debug, Default)]
pub(super) struct ActivityLog {
    statuses: LogLimiter<LocalEvent>,
    registrations: LogLimiter<LocalEvent>,
    drains: LogLimiter<LocalEvent>,
}

impl ActivityLog {
    /// Logs the summaries that are due, and then the new events. `namespace` is `None` for `default`.
    pub(super) fn write(
        &mut self,
        activity: &mut LocalActivity,
        namespace: Option<&str>,
        node: &str,
        now: Instant,
    ) {
        for (limiter, what) in [
            (&mut self.statuses, "changes of checks"),
            (&mut self.registrations, "registrations and deregistrations"),
            (&mut self.drains, "changes of maintenance mode"),
        ] {
            let Some(summary) = limiter.take_summary(now) else { continue };
            summary
                .repeated
                .iter()
                .for_each(|(event, count)| event.log(namespace, node, Some(*count)));
            if summary.others > 0 {
                tracing::info!(
                    namespace,
                    count = summary.others,
                    "more {what} in the last minute were not logged; `muster catalog history` has them"
                );
            }
        }

        for event in activity.unlogged.drain(..) {
            let (limiter, subject) = match &event.kind {
                LocalEventKind::Status { check, .. } => (&mut self.statuses, check),
                LocalEventKind::Registered(id) => (&mut self.registrations, id),
                LocalEventKind::Action(action, _) => match action.kind {
                    AgentActionKind::BeginDrain | AgentActionKind::EndDrain => {
                        (&mut self.drains, &action.id)
                    }
                    AgentActionKind::DeregisterService | AgentActionKind::DeregisterCheck => {
                        (&mut self.registrations, &action.id)
                    }
                },
            };
            if let Some(event) = limiter.admit(&Name::clone(subject), event, now) {
                event.log(namespace, node, None);
            }
        }
    }
}

impl LocalEvent {
    /// `events_not_logged` is set in the summary of a minute, which shows the last of these events.
    fn log(&self, namespace: Option<&str>, node: &str, events_not_logged: Option<u64>) {
        fn given(text: &str) -> Option<&str> {
            Some(text).filter(|text| !text.is_empty())
        }

        // These decide who gets the line from `muster monitor`.
        let name = given(&self.service_name);
        let node = name.is_none().then_some(node);

        match &self.kind {
            LocalEventKind::Status { check, service, status: Status::Passing, .. } => {
                tracing::info!(namespace, %check, service = given(service), events_not_logged,
                    reads.node = node, reads.service = name, "check is now passing");
            }
            LocalEventKind::Status { check, service, status, output } => {
                tracing::warn!(namespace, %check, service = given(service), output = output.as_deref(),
                    events_not_logged, reads.node = node, reads.service = name,
                    "check is now {}", status.as_str());
            }
            LocalEventKind::Registered(id) => {
                tracing::info!(namespace, service = %id, name, events_not_logged, reads.service = name,
                    "service registered");
            }
            LocalEventKind::Action(action, reason) => {
                let id = given(&action.id);
                let (message, service, check) = match action.kind {
                    AgentActionKind::DeregisterService => ("service deregistered", id, None),
                    AgentActionKind::DeregisterCheck => ("check deregistered", None, id),
                    AgentActionKind::BeginDrain => ("maintenance mode enabled", id, None),
                    AgentActionKind::EndDrain => ("maintenance mode disabled", id, None),
                };
                let accessor = action.accessor.map(tracing::field::display);
                let client = action.client.map(tracing::field::display);
                tracing::info!(
                    namespace,
                    service,
                    check,
                    reason = given(beginning(reason)),
                    cause = action.cause.text(),
                    accessor,
                    client,
                    events_not_logged,
                    reads.node = node,
                    reads.service = name,
                    "{message}"
                );
            }
        }
    }
}

/// The reason of a drain can be a whole page.
fn beginning(text: &str) -> &str {
    const BYTES_MAX: usize = 256;
    text[..text.floor_char_boundary(BYTES_MAX)].trim()
}
