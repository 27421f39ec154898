//! Logs the events of the timeline that no agent logs: lost locks, and the checks that have no agent.

use std::sync::Arc;
use std::time::Duration;

use model::Name;
use model::catalog::logged_output::logged_output;
use model::row::Status;
use model::timeline::{EventKindV1, TimelineEventV1};
use rt::LogLimiter;
use state::{Table, WatchKey};
use tokio::time::sleep;

use super::LeaderContext;

/// Minimum time between two looks at the timeline.
const LOOK_GAP: Duration = Duration::from_millis(250);

/// An event with its namespace.
type LoggedEvent = (Name, Arc<TimelineEventV1>);

pub(super) async fn run(context: LeaderContext) {
    let keys = [Table::Checks, Table::Sessions].map(WatchKey::in_all_namespaces).concat();
    let (mut locks, mut checks) = (LogLimiter::default(), LogLimiter::default());
    let mut logged = context.consensus.state().applied();

    loop {
        let changed = context.consensus.registry().register(&keys);
        let (state, now) = (context.consensus.state(), context.clock.now());
        sum_up(&mut locks, "lost locks", &context);
        sum_up(&mut checks, "changes of checks", &context);

        for namespace in state.namespaces() {
            for event in state.events_after(namespace, logged) {
                let limiter = match event.kind {
                    EventKindV1::LockLost { .. } => &mut locks,
                    EventKindV1::Check(_) if is_check_without_agent(&event) => &mut checks,
                    _ => continue,
                };
                let subject = subject(namespace, &event);
                if let Some(event) = limiter.admit(&subject, (Name::clone(namespace), event), now) {
                    log(&event, None);
                }
            }
        }
        logged = state.applied();
        drop(state);

        match locks.period_end().into_iter().chain(checks.period_end()).min() {
            Some(end) => _ = tokio::time::timeout_at(end, changed).await,
            None => changed.await,
        }
        sleep(LOOK_GAP).await;
    }
}

/// The event of a node's check is repeated for each instance, and gets one line.
fn is_check_without_agent(event: &TimelineEventV1) -> bool {
    !event.is_from_agent && event.is_of_node == event.instance.is_none()
}

fn subject(namespace: &str, event: &TimelineEventV1) -> String {
    match &event.kind {
        EventKindV1::LockLost { key, .. } => format!("{namespace}/{}", key.escape_ascii()),
        _ => format!("{namespace}/{:?}", (&event.node, &event.instance, &event.check)),
    }
}

fn sum_up(limiter: &mut LogLimiter<LoggedEvent>, what: &str, context: &LeaderContext) {
    let Some(summary) = limiter.take_summary(context.clock.now()) else { return };

    summary.repeated.iter().for_each(|(event, count)| log(event, Some(*count)));
    if summary.others > 0 {
        tracing::warn!(
            count = summary.others,
            "more {what} in the last minute were not logged; `muster catalog history` has them"
        );
    }
}

/// `events_not_logged` is set in the summary of a minute, which shows the last of these events.
/// The fields `reads.…` have the permissions that `muster monitor` requires, which are those of the timeline.
fn log((namespace, event): &LoggedEvent, events_not_logged: Option<u64>) {
    let namespace = Some(&**namespace).filter(|name| *name != model::DEFAULT_NAMESPACE);
    let (node, detail) = (event.node.as_deref(), event.detail.as_deref());
    let service = event.instance.as_ref().map(|(_, id)| &**id);
    let service_name = event.instance.as_ref().map(|(name, _)| &**name);
    let check = event.check.as_deref();

    match &event.kind {
        EventKindV1::LockLost { key, others, cause } => {
            tracing::warn!(namespace, key = %String::from_utf8_lossy(key), other_keys = others, node,
                session_name = detail, cause = cause.text(), events_not_logged,
                reads.session = node, reads.key = &key[..], "a session ended while it held a lock");
        }
        EventKindV1::Check(Status::Passing) => {
            tracing::info!(
                namespace,
                node,
                service,
                check,
                events_not_logged,
                reads.node = node,
                reads.service = service_name,
                "check is now passing"
            );
        }
        EventKindV1::Check(status) => {
            tracing::warn!(
                namespace,
                node,
                service,
                check,
                output = detail.and_then(|output| logged_output("", output)),
                events_not_logged,
                reads.node = node,
                reads.service = service_name,
                "check is now {}",
                status.as_str()
            );
        }
        _ => {}
    }
}
