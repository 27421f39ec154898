//! Checks the persistent instances of Nacos, and stores their health as their status.
//!
//! These instances belong to no agent. The leader checks them, because there is only one, another
//! server takes over when it fails, and it needs no token. Only a change of health is written.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::command::Command;
use model::instance::checker::{
    CLUSTER_TAG, DEFAULT_CLUSTER, InstanceCheckKind, InstanceProber, NacosServiceSettings,
};
use model::instance::{InstanceChangeV1, InstanceCommandV1, InstanceEditV1};
use model::row::{ClientKindV1, InstanceDetailsV1, InstanceKeyV1, InstanceStatusV1};
use model::{LogIndex, Name};
use state::{State, Table, WatchKey};
use tokio::time::sleep;

use super::LeaderContext;

/// Minimum pause between two rounds of checks.
const PAUSE: Duration = Duration::from_secs(2);

/// The pause is at least this long for each instance, which limits the rate of checks.
const PAUSE_EACH_MS: u64 = 1;

/// Maximum number of checks that run at once.
const RUNNING_MAX: usize = 256;

/// Maximum number of instances in one command.
const COMMAND_ROWS_MAX: usize = 256;

/// An instance and its check.
#[derive(PartialEq)]
struct CheckTarget {
    namespace: Name,
    row: Arc<InstanceDetailsV1>,
    checker: InstanceCheckKind,
    host: Name,
    port: u16,
}

/// A check and its result.
type CheckResult = (CheckTarget, Result<(), String>);

/// Checks all instances in rounds. The health of one changes after two equal results in a row.
pub(super) async fn run(context: LeaderContext) {
    let Some(prober) = &context.duties.prober else { return };
    let keys = [Table::Services, Table::ServiceSettings].map(WatchKey::in_all_namespaces).concat();
    let mut doubted = BTreeSet::new();
    loop {
        let changed = context.consensus.registry().register(&keys);
        let targets = all_targets(&context.consensus.state());
        let pause = PAUSE.max(Duration::from_millis(PAUSE_EACH_MS * targets.len() as u64));
        if targets.is_empty() {
            changed.await;
        }
        let mut results = contradicting_results(&**prober, targets).await;
        let earlier =
            std::mem::replace(&mut doubted, results.iter().map(|(it, _)| it.id()).collect());
        results.retain(|(target, _)| earlier.contains(&target.id()));
        for same_namespace in results.chunk_by(is_same_namespace) {
            for results in same_namespace.chunks(COMMAND_ROWS_MAX) {
                store(&context, results).await;
            }
        }
        sleep(pause).await;
    }
}

impl CheckTarget {
    /// Returns `None` if the instance gets no check.
    fn new(
        state: &State,
        namespace: &Name,
        row: &Arc<InstanceDetailsV1>,
        record: &NacosServiceSettings,
    ) -> Option<Self> {
        // A result would replace the status with which a client has switched its instance off.
        let is_off = row.status == InstanceStatusV1::OutOfService && row.is_taken_out();
        if is_off || row.kind != ClientKindV1::Nacos {
            return None;
        }
        let service = state.service(namespace, &row.key.node, &row.key.id)?;
        let cluster = service.tags.iter().find_map(|tag| tag.strip_prefix(CLUSTER_TAG));
        let (checker, port) = record.checker(cluster.unwrap_or(DEFAULT_CLUSTER), row)?;
        Some(Self {
            namespace: Name::clone(namespace),
            row: Arc::clone(row),
            checker: checker.clone(),
            host: Name::clone(&service.address),
            port: port.unwrap_or(service.port),
        })
    }

    fn id(&self) -> (Name, InstanceKeyV1, LogIndex) {
        (Name::clone(&self.namespace), self.row.key.clone(), self.row.modify_index)
    }

    /// Whether the instance and its checker are still as they were before the check.
    fn is_current(&self, state: &State) -> bool {
        let record = record_of(state, &self.namespace, &self.row.service);
        let row = state.clients(&self.namespace).details(&self.row.key);
        row.and_then(|row| Self::new(state, &self.namespace, row, &record)).as_ref() == Some(self)
    }

    async fn check(self, prober: &dyn InstanceProber) -> CheckResult {
        let result = prober.probe(&self.checker, &self.host, self.port).await;
        (self, result)
    }
}

fn record_of(state: &State, namespace: &str, service: &str) -> NacosServiceSettings {
    NacosServiceSettings::of(state.clients(namespace).settings(service).map(|row| &**row))
}

fn is_same_namespace((one, _): &CheckResult, (other, _): &CheckResult) -> bool {
    one.namespace == other.namespace
}

fn all_targets(state: &State) -> Vec<CheckTarget> {
    let mut targets = Vec::new();
    for namespace in state.namespaces() {
        let mut records = BTreeMap::new();
        for row in state.clients(namespace).persistent_details() {
            let record = records
                .entry(&row.service)
                .or_insert_with(|| record_of(state, namespace, &row.service));
            targets.extend(CheckTarget::new(state, namespace, row, record));
        }
    }
    targets
}

/// Runs the checks. Returns the results that differ from the stored health, by namespace.
async fn contradicting_results(
    prober: &dyn InstanceProber,
    mut targets: Vec<CheckTarget>,
) -> Vec<CheckResult> {
    let (mut running, mut results) = (FuturesUnordered::new(), Vec::<CheckResult>::new());
    loop {
        while running.len() < RUNNING_MAX
            && let Some(target) = targets.pop()
        {
            running.push(target.check(prober));
        }
        let Some((target, result)) = running.next().await else { break };
        if result.is_err() != target.row.status.is_failure() {
            results.push((target, result));
        }
    }
    results.sort_by(|(one, _), (other, _)| one.namespace.cmp(&other.namespace));
    results
}

/// Stores results of one namespace. If that fails, the next round finds them again.
async fn store(context: &LeaderContext, results: &[CheckResult]) {
    let (state, mut changes) = (context.consensus.state(), Vec::new());
    for (target, result) in results.iter().filter(|(target, _)| target.is_current(&state)) {
        let (namespace, key) = (&target.namespace, &target.row.key);
        let status = if result.is_ok() { InstanceStatusV1::Up } else { InstanceStatusV1::Down };
        let cause = result.as_ref().err().map(String::as_str);
        tracing::info!(%namespace, instance = %key.id, status = status.name(), cause,
            "the health of a persistent instance has changed");
        changes.push(InstanceChangeV1::Edit(key.clone(), vec![InstanceEditV1::Status(status)]));
    }
    drop(state);
    let Some((first, _)) = results.first().filter(|_| !changes.is_empty()) else { return };
    let command = InstanceCommandV1 { kind: Some(ClientKindV1::Nacos), owner: None, changes };
    let (namespace, command) =
        (Name::clone(&first.namespace), Command::InstancesV1(command.into()));
    if let Err(error) = context.propose_in(namespace, "instance-checks", command).await {
        tracing::warn!(%error, "cannot store the health of persistent instances; retrying");
    }
}
