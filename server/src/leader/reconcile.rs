//! Updates the catalog to match gossip's members (runs the logic in `catalog`).

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use model::command::{CatalogWriteV1, Command, DeregisterV1, NodeWriteV1, RegisterV1};
use model::rpc::{Op, RpcError};
use model::timeline::duty;
use model::txn::TxnOpV1;
use model::{Name, NodeId};
use state::watch_keys;
use tokio::time::{sleep, timeout};

use super::catalog::CatalogReconcile;
use super::probing::RunningProbes;
use super::{LeaderContext, NAMESPACE};

/// Time between two full comparisons of gossip with the catalog; 60 s as in Consul.
const PASS_EVERY: Duration = Duration::from_secs(60);
/// Time until the next comparison after a failure.
const PASS_AGAIN: Duration = Duration::from_secs(2);
/// Time between two comparisons while a node is blocked, or a deaf agent reports.
const PASS_BLOCKED: Duration = Duration::from_secs(1);
/// Time for which membership changes are collected before gossip is compared with the catalog.
const GATHER: Duration = Duration::from_millis(20);
/// Maximum time to wait for gossip's report about how the failures of nodes were noticed.
const FAILURES_MAX: Duration = Duration::from_millis(100);
/// Maximum number of concurrent proposals.
const PROPOSALS_MAX: usize = 64;

pub(super) async fn run(context: LeaderContext) {
    let config = &context.config;
    let mut reconcile = CatalogReconcile::new(
        config.node_id,
        config.datacenter.clone(),
        config.reconnect_timeout,
        config.session_grace_period,
    );
    let mut probes = RunningProbes::new(context.duties.prober.clone());
    let mut agent_probes = RunningProbes::new(context.duties.prober.clone());
    let reports = &context.duties.deaf_reports;
    // Reports from an earlier term say nothing about the present.
    reports.take();
    loop {
        let awaited = reconcile.awaited();
        let keys: Vec<_> = awaited
            .iter()
            .flat_map(|node| watch_keys(NAMESPACE, &Op::NodeServices { node: Name::clone(node) }))
            .collect();
        // Start to watch these nodes before loading the state. This way, no change is missed.
        let registered = context.consensus.registry().register(&keys);
        reconcile.blocked.on_reports(reports.take(), context.clock.now());
        let members =
            reconcile.blocked.fail_displaced(context.gossip.members(), context.clock.now());
        if reconcile.absences.needs_explanation(&members) {
            let failures = timeout(FAILURES_MAX, context.gossip.failures()).await;
            let failures = failures.unwrap_or_default();
            reconcile.absences.update(&members, &failures, context.clock.now());
        } else {
            reconcile.absences.update(&members, &BTreeMap::new(), context.clock.now());
        }
        let state = context.consensus.state();
        let (_, servers) = context.consensus.configuration();
        let voters: Vec<NodeId> =
            servers.iter().filter(|server| server.voter).map(|server| server.id).collect();
        let stats = context.consensus.peer_stats().get();
        let is_silent =
            |id: &NodeId| stats.round > 0 && !stats.reports.get(id).is_some_and(|it| it.fresh);
        reconcile.silent_servers =
            servers.iter().map(|server| server.id).filter(is_silent).collect();
        let planned = context.clock.now();
        let plan = reconcile.plan(&members, &voters, &state, planned);
        drop(state);
        let mut commands = reconcile.blocked.take_for_copies();
        commands.extend(plan.into_iter().map(|command| (NAMESPACE.into(), command)));
        let failed = stream::iter(commands)
            .map(|(namespace, command)| propose(&context, namespace, command))
            .buffered(PROPOSALS_MAX)
            .filter(|done| std::future::ready(!done))
            .count()
            .await;
        if reconcile.awaited() != awaited {
            // The set of nodes whose changes should wake this task has changed during this pass.
            // Start the next pass at once, because that pass watches the new set.
            continue;
        }
        let mut pause = if failed > 0 { PASS_AGAIN } else { PASS_EVERY };
        // The time for a member may have ended while the commands were proposed.
        let ends = [reconcile.absences.next_end(planned), reconcile.next_end(planned)];
        if let Some(end) = ends.into_iter().flatten().min() {
            pause = pause.min(end.saturating_duration_since(context.clock.now()));
        }
        let is_active = reconcile.blocked.is_active();
        let reported = async {
            tokio::join!(sleep(PASS_BLOCKED), async {
                if !is_active {
                    reports.arrival().await;
                }
            })
        };
        // The results for blocked nodes wait for the next pass, which comes soon anyway.
        let probing = async {
            probes.run(&mut reconcile.blocked, &context.clock).await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = registered => {}
            () = probing => {}
            () = agent_probes.run(&mut reconcile.unknown, &context.clock) => {}
            _ = reported => {}
            // If nothing changes, the timeout starts the next full pass.
            _ = timeout(pause, context.gossip.changed(members.sequence)) => {}
        }
        sleep(GATHER).await;
    }
}

async fn propose(context: &LeaderContext, namespace: Name, command: Command) -> bool {
    let what = describe(&command);
    let is_conditional = matches!(command, Command::TxnV1(_) | Command::NodeWriteV1(_));
    match context.propose_in(namespace, duty::RECONCILE, command).await {
        Ok(index) => {
            tracing::debug!(change = %what, %index, "catalog updated from gossip");
            true
        }
        // The command was conditional, and the agent has changed its node's registration since this
        // pass read the catalog. This is not a failure.
        Err(error) if is_conditional && matches!(error, RpcError::Rejected(_)) => {
            tracing::debug!(change = %what, %error,
                "catalog not updated from gossip: the node has changed meanwhile");
            true
        }
        Err(error) => {
            tracing::warn!(change = %what, %error,
                "cannot update the catalog from gossip; retrying later");
            // Retrying soon does not help if the command was rejected, for example because another
            // live node has the same name.
            matches!(error, RpcError::Rejected(_))
        }
    }
}

fn describe(command: &Command) -> String {
    let registered = |register: &RegisterV1| {
        let status = register.checks.first().map_or("", |check| check.status.as_str());
        format!("set node {} to {status}", register.node.name)
    };
    let deregistered = |gone: &DeregisterV1| match &gone.check_id {
        Some(check) => format!("deregister check {check} of node {}", gone.node),
        None => format!("deregister node {}", gone.node),
    };
    match command {
        Command::RegisterV1(register) => registered(register),
        Command::DeregisterV1(gone) => deregistered(gone),
        Command::NodeWriteV1(NodeWriteV1 { write, .. }) => match write {
            CatalogWriteV1::Register(register) => registered(register),
            CatalogWriteV1::Deregister(gone) => deregistered(gone),
        },
        Command::TxnV1(ops) => describe_txn(ops),
        _ => String::new(),
    }
}

fn describe_txn(ops: &[TxnOpV1]) -> String {
    let row = ops.iter().find_map(|op| match op {
        TxnOpV1::Node(_, row) => Some(row),
        _ => None,
    });
    match (row, ops.first()) {
        (Some(row), _) => {
            let id = row.id.map(|id| id.to_string()).unwrap_or_default();
            format!("set node {} to address {} and id {id}", row.name, row.address)
        }
        (None, Some(TxnOpV1::Check(_, row))) => format!("end the sessions of node {}", row.node),
        (None, _) => String::new(),
    }
}
