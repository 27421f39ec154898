//! Keeps a healthy service in the catalog's answers while it gets new checks.
//!
//! A new check is critical until it has run. If the catalog showed that, a service would be out of
//! use for a moment whenever it gets another check, or the same check under another id. Two rules
//! prevent this:
//!
//! - A new check takes over the status of a healthy check with the same probe. The healthy check
//!   must belong to the same service, or be removed by the same change that adds the new check.
//! - If there is no such check, the catalog gets the new check only with its first result, or after
//!   [`FIRST_RESULT_WAIT`]. This does not apply to a service that is new itself.

use std::collections::BTreeMap;
use std::time::Duration;

use model::Name;
use model::row::Status;

use super::unsynced::SyncTarget;
use crate::definition::{CheckDefinition, Probe};
use crate::local::entry::CheckEntry;
use crate::local::state::LocalState;

/// Maximum time for which a new check without a result is withheld from the catalog.
pub(crate) const FIRST_RESULT_WAIT: Duration = Duration::from_secs(1);

/// The last results of the healthy checks that the current change has removed. The key is what the
/// check probed.
#[derive(Debug, Clone, Default)]
pub(crate) struct RemovedResults(BTreeMap<Probe, (Status, Name)>);

impl RemovedResults {
    /// Remembers the result of a removed check.
    pub(crate) fn add(&mut self, entry: &CheckEntry) {
        self.0.extend(healthy_result(entry).map(|found| (entry.definition.probe.clone(), found)));
    }

    /// Forgets all results. Called after each change.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

/// Returns whether the agent itself determines the status of a check with this probe.
pub(crate) fn is_run(probe: &Probe) -> bool {
    !matches!(probe, Probe::Ttl(_) | Probe::Maintenance | Probe::Container)
}

fn healthy_result(entry: &CheckEntry) -> Option<(Status, Name)> {
    let healthy =
        is_run(&entry.definition.probe) && !entry.forbidden && entry.row.status != Status::Critical;
    healthy.then(|| (entry.row.status, Name::clone(&entry.row.output)))
}

impl LocalState {
    /// Returns whether the catalog has this service. For an empty id, returns whether it has the
    /// node.
    pub(crate) fn is_listed(&self, service: &Name) -> bool {
        if service.is_empty() {
            return !self.unsynced.contains(&SyncTarget::Node);
        }
        self.services.get(service).is_some_and(|entry| !entry.is_dormant)
            && !self.unsynced.contains(&SyncTarget::service(service))
    }

    /// Returns the status and output that a new check takes over from a healthy check with the same
    /// probe.
    pub(crate) fn known_result(&self, new: &CheckDefinition) -> Option<(Status, Name)> {
        if let Some(found) = self.removed.0.get(&new.probe) {
            return Some(found.clone());
        }
        let mut others = self.checks_of(&new.check.service_id);
        others.find_map(|(_, entry)| {
            healthy_result(entry).filter(|_| entry.definition.probe == new.probe)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use model::row::NodeV1;
    use model::rpc::Op;
    use serde_json::{Value, json};
    use tokio::time::Instant;

    use super::*;
    use crate::definition::parse_api_service;
    use crate::local::DefinitionSource;
    use crate::local::state::LocalSettings;
    use crate::local::sync::diff::{CatalogCopy, PushOutcome};

    fn state() -> LocalState {
        let node = NodeV1 { name: "n1".into(), address: "10.0.0.1".into(), ..NodeV1::default() };
        let rules = LocalSettings {
            server: false,
            check_update_interval: Duration::from_secs(300),
            output_bytes_max: 4096,
            discard_output: false,
        };
        LocalState::new(node, rules)
    }

    /// Registers the service `web` with a TCP check for each of these ids and ports.
    fn register(state: &mut LocalState, checks: &[(&str, u16)], replace: bool, now: Instant) {
        let check = |(id, port): &(&str, u16)| -> Value {
            json!({"CheckID": id, "TCP": format!("127.0.0.1:{port}"), "Interval": "1h"})
        };
        let checks: Vec<Value> = checks.iter().map(check).collect();
        let body = json!({"Name": "web", "Checks": checks}).to_string();
        let definition = parse_api_service(body.as_bytes()).expect("valid");
        state.add_service(definition, DefinitionSource::Api, replace, now).expect("room");
    }

    /// Records a new result of a check.
    fn report(state: &mut LocalState, id: &str, status: Status, now: Instant) {
        let generation = state.checks[id].generation;
        state.set_result(id, generation, status, "said", now, 0.0);
    }

    /// Writes all changes to the catalog. Returns the ids of the registered checks.
    fn push(state: &mut LocalState) -> Vec<String> {
        let mut checks = Vec::new();
        loop {
            let pushes = state.pending(&BTreeSet::new());
            if pushes.is_empty() {
                return checks;
            }
            for push in pushes {
                if let Op::Register(registration) = &push.op {
                    checks.extend(registration.checks.iter().map(|check| check.id.to_string()));
                }
                state.settle(&push, PushOutcome::Done);
            }
        }
    }

    fn statuses(state: &LocalState) -> Vec<(&str, Status)> {
        state.checks.iter().map(|(id, entry)| (&**id, entry.row.status)).collect()
    }

    use Status::{Critical, Passing};

    #[tokio::test(start_paused = true)]
    async fn repeated_registration_does_not_restart_a_check() {
        let (mut state, now) = (state(), Instant::now());
        register(&mut state, &[("a", 1)], false, now);
        assert_eq!(state.take_touched().len(), 1);
        register(&mut state, &[("a", 1)], false, now);
        assert_eq!(state.take_touched().len(), 0);
        report(&mut state, "a", Passing, now);
        register(&mut state, &[("a", 2)], false, now);
        assert_eq!(state.take_touched().len(), 1, "it probes another port");
        assert_eq!(statuses(&state), [("a", Passing)]);
    }

    #[tokio::test(start_paused = true)]
    async fn new_check_takes_over_the_status_of_one_with_the_same_probe() {
        for (new, replace, wanted) in [
            (&[("b", 1)][..], false, &[("a", Passing), ("b", Passing)][..]),
            (&[("b", 1)], true, &[("b", Passing)]),
            (&[("b", 2)], true, &[("b", Critical)]),
            (&[("b", 1), ("c", 2)], true, &[("b", Passing), ("c", Critical)]),
        ] {
            let (mut state, now) = (state(), Instant::now());
            register(&mut state, &[("a", 1)], false, now);
            report(&mut state, "a", Passing, now);
            register(&mut state, new, replace, now);
            assert_eq!(statuses(&state), wanted, "{new:?} {replace}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn catalog_gets_a_new_check_of_a_known_service_with_its_first_result() {
        let (mut state, now) = (state(), Instant::now());
        register(&mut state, &[("a", 1)], false, now);
        assert_eq!(push(&mut state), ["a"], "the service is new, too");
        report(&mut state, "a", Passing, now);
        assert_eq!(push(&mut state), ["a"]);
        let catalog = CatalogCopy {
            node: Some(Arc::clone(&state.node)),
            services: state.services.values().map(|entry| Arc::clone(&entry.row)).collect(),
            checks: state.checks.values().map(|entry| Arc::clone(&entry.row)).collect(),
        };

        register(&mut state, &[("a", 1), ("b", 2), ("c", 3)], false, now);
        state.compare(&catalog);
        assert_eq!(push(&mut state), [""; 0]);
        report(&mut state, "b", Passing, now);
        assert_eq!(push(&mut state), ["b"]);
        assert_eq!(state.next_deferred(), Some(now + FIRST_RESULT_WAIT));
        state.due_deferred(now + FIRST_RESULT_WAIT);
        assert_eq!(push(&mut state), ["c"], "it has no result in time");
    }
}
