//! Decides which changes give an agent what Consul's agent has (no I/O).
//!
//! Checks start as critical, and heartbeats come last. So an instance that has checks gets no traffic
//! before it is known to be healthy.

use std::collections::{BTreeMap, BTreeSet};

use model::catalog::maintenance::check_id as maintenance_id;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::stored::{Registration, SIDECAR_SUFFIX, StoredRegistrations};
use super::target::{AgentChange, AgentContents};
use crate::fields::{text, without};

/// Beginning of the id of a critical check that keeps a service out of use between its registration
/// and the request that turns on its maintenance mode.
const HOLD_PREFIX: &str = "migrate-hold:";

/// What earlier takeovers have copied, so that a later one applies only Consul's changes, and removes only
/// copies.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct TakeoverRecord {
    /// Whether programs use Muster's agent by now. What they have removed or reported there then stays so.
    pub has_moved: bool,
    /// Fingerprints by id.
    services: BTreeMap<String, String>,
    checks: BTreeMap<String, String>,
}

impl TakeoverRecord {
    /// Records that the agent has accepted a step.
    pub(super) fn note(&mut self, step: &TakeoverStep) {
        for (table, items) in
            [(&mut self.services, &step.services), (&mut self.checks, &step.checks)]
        {
            for (id, fingerprint) in items {
                match fingerprint {
                    Some(fingerprint) => table.insert(id.clone(), fingerprint.clone()),
                    None => table.remove(id),
                };
            }
        }
    }
}

/// Changes that belong together. Each is made only if those before it have succeeded.
#[derive(Debug, Default)]
pub(super) struct TakeoverStep {
    pub(super) what: String,
    pub(super) changes: Vec<AgentChange>,
    /// See [`TargetAgent::apply`](super::TargetAgent::apply).
    pub(super) token: Option<String>,
    /// The ids that it copies, each with its fingerprint, and those that it removes.
    services: Vec<(String, Option<String>)>,
    checks: Vec<(String, Option<String>)>,
}

/// Returns the steps for an agent with these contents. `now` is in seconds since 1970.
pub(super) fn steps(
    stored: &StoredRegistrations,
    agent: &AgentContents,
    record: Option<&TakeoverRecord>,
    now: u64,
) -> Vec<TakeoverStep> {
    let mut planner = TakeoverPlanner {
        stored,
        agent,
        record,
        probes: BTreeMap::new(),
        holds: agent.checks.keys().filter(|id| id.starts_with(HOLD_PREFIX)).cloned().collect(),
        steps: Vec::new(),
    };
    for (id, check) in stored.checks.iter().filter(|(id, it)| **id != maintenance_id(&it.service)) {
        planner.probes.entry(&check.service).or_default().push((id, check));
    }

    planner.begin_maintenance("");
    planner.register_checks("");
    // A file that cannot be read would look like a removal.
    if let Some(record) = record.filter(|_| stored.failures.is_empty()) {
        planner.remove(record);
    }
    planner.register_services();
    while let Some((&service, _)) = planner.probes.first_key_value() {
        planner.register_checks(service);
    }
    let drains = stored.checks.iter().filter(|(id, it)| **id == maintenance_id(&it.service));
    for (_, drain) in drains.filter(|(_, drain)| !drain.service.is_empty()) {
        planner.begin_maintenance(&drain.service);
    }
    planner.release_holds();
    if record.is_none_or(|record| !record.has_moved) {
        planner.report_heartbeats(now);
    }
    planner.steps
}

struct TakeoverPlanner<'a> {
    stored: &'a StoredRegistrations,
    agent: &'a AgentContents,
    record: Option<&'a TakeoverRecord>,
    /// The checks that no step has considered yet, by service and with their ids.
    probes: BTreeMap<&'a str, Vec<(&'a str, &'a Registration)>>,
    /// The checks with [`HOLD_PREFIX`] that the agent has after the steps so far.
    holds: BTreeSet<String>,
    steps: Vec<TakeoverStep>,
}

impl TakeoverPlanner<'_> {
    fn needs_service(&self, service: &Registration) -> bool {
        let id = &service.service;
        self.needs(service, self.agent.services.contains(id), |record| record.services.get(id))
    }

    fn needs_check(&self, id: &str, check: &Registration) -> bool {
        self.needs(check, self.agent.checks.contains_key(id), |record| record.checks.get(id))
    }

    /// An agent can lose a copy by itself: heartbeats still go to Consul, so a TTL check ends its service.
    fn needs(
        &self,
        registration: &Registration,
        is_present: bool,
        copied: impl Fn(&TakeoverRecord) -> Option<&String>,
    ) -> bool {
        let Some(record) = self.record else { return !is_present };
        copied(record) != Some(&registration.fingerprint()) || !(is_present || record.has_moved)
    }

    /// Removes the copies of what Consul no longer has. Checks go first, because services take theirs along.
    fn remove(&mut self, record: &TakeoverRecord) {
        let is_gone = |id: &&String| !self.stored.checks.contains_key(*id) && !self.is_derived(id);
        let checks: Vec<&String> = record.checks.keys().filter(is_gone).collect();
        for id in checks {
            let service = id.split_once(':').map_or("", |(_, service)| service);
            let (what, change) = if *id == maintenance_id(service) {
                let change = AgentChange::Maintenance { service: service.to_owned(), reason: None };
                (format!("the end of {}", describe_maintenance(service)), change)
            } else {
                (format!("the removal of check \"{id}\""), AgentChange::DeregisterCheck(id.clone()))
            };
            let changes = Vec::from_iter(self.agent.checks.contains_key(id).then_some(change));
            let checks = vec![(id.clone(), None)];
            self.steps.push(TakeoverStep { what, changes, checks, ..TakeoverStep::default() });
        }

        // In this order, a sidecar comes before its service.
        for id in record.services.keys().rev().filter(|id| !self.stored.services.contains_key(*id))
        {
            let change = AgentChange::DeregisterService(id.clone());
            self.holds.remove(&format!("{HOLD_PREFIX}{id}"));
            self.steps.push(TakeoverStep {
                what: format!("the removal of service \"{id}\""),
                changes: Vec::from_iter(self.agent.services.contains(id).then_some(change)),
                services: vec![(id.clone(), None)],
                ..TakeoverStep::default()
            });
        }
    }

    /// Whether this is one of the two default checks of a sidecar. Consul deletes their files when it
    /// restarts, and derives them from then on.
    fn is_derived(&self, check: &str) -> bool {
        let numbered = check.strip_prefix("service:").and_then(|rest| rest.rsplit_once(':'));
        numbered.is_some_and(|(service, number)| {
            matches!(number, "1" | "2") && self.stored.sidecars.contains(service)
        })
    }

    fn register_services(&mut self) {
        let StoredRegistrations { services, sidecars, .. } = self.stored;
        for (id, service) in services.iter().filter(|(id, _)| !sidecars.contains(*id)) {
            let sidecar = sidecars.get(&format!("{id}{SIDECAR_SUFFIX}"));
            let sidecar = sidecar.and_then(|id| services.get(id));
            if !self.needs_service(service) && sidecar.is_none_or(|it| !self.needs_service(it)) {
                continue;
            }

            let mut step = TakeoverStep {
                what: format!("service \"{id}\""),
                token: Some(service.token.clone()),
                ..TakeoverStep::default()
            };
            let mut body = self.definition(service, &mut step);
            if let Some(sidecar) = sidecar {
                let mut nested = without(&self.definition(sidecar, &mut step), &["ID"]);
                nested["Token"] = sidecar.token.as_str().into();
                let mut connect = without(&body["Connect"], &[]);
                connect["SidecarService"] = nested;
                body["Connect"] = connect;
                step.what.push_str(" with its sidecar");
            }
            step.changes.push(AgentChange::RegisterService(body));
            self.steps.push(step);
        }
    }

    /// Returns the definition of a service with all its checks, and notes them in the step.
    fn definition(&mut self, service: &Registration, step: &mut TakeoverStep) -> Value {
        let id = &service.service;
        step.services.push((id.clone(), Some(service.fingerprint())));

        let mut checks = Vec::new();
        for (check_id, check) in self.probes.remove(id.as_str()).unwrap_or_default() {
            step.checks.push((check_id.to_owned(), Some(check.fingerprint())));
            let mut body = check.body.clone();
            body["CheckID"] = check_id.into();
            checks.push(body);
        }

        // Any check would replace the default checks of a sidecar, which start as critical too.
        let gets_default_checks = checks.is_empty() && self.stored.sidecars.contains(id);
        if self.stored.checks.contains_key(&maintenance_id(id)) && !gets_default_checks {
            let hold = format!("{HOLD_PREFIX}{id}");
            checks.push(json!({"CheckID": hold, "Name": "Awaits maintenance mode", "TTL": "1h"}));
            self.holds.insert(hold);
        }

        let mut body = service.body.clone();
        body["Checks"] = checks.into();
        body
    }

    /// Registers the remaining checks of a service, or of the node if the id is empty.
    fn register_checks(&mut self, service: &str) {
        for (id, check) in self.probes.remove(service).unwrap_or_default() {
            if !self.needs_check(id, check) {
                continue;
            }
            let mut body = check.body.clone();
            body["ID"] = id.into();
            body["ServiceID"] = service.into();
            self.steps.push(TakeoverStep {
                what: format!("check \"{id}\""),
                changes: vec![AgentChange::RegisterCheck(body)],
                token: Some(check.token.clone()),
                checks: vec![(id.to_owned(), Some(check.fingerprint()))],
                ..TakeoverStep::default()
            });
        }
    }

    /// Copies the maintenance mode of a service, or of the node if the id is empty.
    fn begin_maintenance(&mut self, service: &str) {
        let id = maintenance_id(service);
        let Some(drain) = self.stored.checks.get(&id) else { return };
        let hold = self.holds.take(&format!("{HOLD_PREFIX}{service}"));
        if hold.is_none() && !self.needs_check(&id, drain) {
            return;
        }

        let reason = Some(text(&drain.body, "Notes").to_owned());
        let mut changes = vec![AgentChange::Maintenance { service: service.to_owned(), reason }];
        changes.extend(hold.map(AgentChange::DeregisterCheck));
        // The token of a drain is an operator's, so the service's own is better.
        let token = &self.stored.services.get(service).unwrap_or(drain).token;
        self.steps.push(TakeoverStep {
            what: describe_maintenance(service),
            changes,
            token: Some(token.clone()),
            checks: vec![(id, Some(drain.fingerprint()))],
            ..TakeoverStep::default()
        });
    }

    /// Removes the holds that an interrupted takeover has left on services that need none any more.
    fn release_holds(&mut self) {
        for hold in self.holds.iter().filter(|_| self.stored.failures.is_empty()) {
            self.steps.push(TakeoverStep {
                what: format!("the removal of check \"{hold}\""),
                changes: vec![AgentChange::DeregisterCheck(hold.clone())],
                ..TakeoverStep::default()
            });
        }
    }

    fn report_heartbeats(&mut self, now: u64) {
        for heartbeat in &self.stored.heartbeats {
            let id = text(heartbeat, "CheckID");
            let check = self.stored.checks.get(id);
            let has_ttl = match check {
                Some(check) => check.body.get("TTL").is_some(),
                None => self.agent.checks.get(id) == Some(&true),
            };
            if !has_ttl || heartbeat["Expires"].as_u64() <= Some(now) {
                continue;
            }

            let change = AgentChange::Heartbeat {
                check: id.to_owned(),
                status: text(heartbeat, "Status").to_owned(),
                output: text(heartbeat, "Output").to_owned(),
            };
            self.steps.push(TakeoverStep {
                what: format!("the status of check \"{id}\""),
                changes: vec![change],
                token: check.map(|check| check.token.clone()).filter(|token| !token.is_empty()),
                ..TakeoverStep::default()
            });
        }
    }
}

fn describe_maintenance(service: &str) -> String {
    match service {
        "" => "the maintenance of the node".to_owned(),
        id => format!("the maintenance of service \"{id}\""),
    }
}

#[cfg(test)]
mod tests;
