//! Makes the catalog agree with the registrations that this agent owns.
//!
//! The task takes the registrations with the most urgent need, sends their current state, and compares
//! the replies. It repeats no history: a registration that has changed five times is stated once.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::backend::BoxFuture;
use model::client_lease::{LeaseOp, LeaseReply};
use model::instance::names::nacos_second_key;
use model::instance::{
    CatalogInstance, CatalogRegistration, InstanceLeaseV1, InstanceRead, InstanceReply,
    InstanceStatementV1, PAGE_INSTANCES_MAX, StatementContentV1,
};
use model::row::{InstanceKeyV1, LeaseKeyV1, RegistrationSubjectV1};
use model::rpc::RpcError;
use model::{LogIndex, Name};
use rt::Backoff;
use tokio::time::{sleep, timeout};

use super::OwnedInstances;
use super::entry::{CatalogNeed, OwnedRegistration};
use super::table::{EntryKey, OwnedTable};
use crate::leases::ClientScope;
use crate::leases::writer::WriteOutcome;
use crate::problems::SERVER_REQUESTS;

/// Maximum number of registrations in one round.
const ROUND_MAX: usize = 256;

/// Pause after a round that has failed, or whose instances another connection has already taken.
const ROUND_PAUSE: Duration = Duration::from_millis(200);

/// Pauses between two comparisons if the catalog cannot store the name of this node as an owner. It then
/// reports no changes to this agent.
const UNOWNED_PAUSE: Backoff = Backoff::from_millis(500, 15_000);

/// A registration for which a request was sent.
struct SentRequest {
    key: EntryKey,
    number: u64,
    need: CatalogNeed,
    scope: ClientScope,
}

/// What the catalog has answered.
enum CatalogAnswer {
    Written(WriteOutcome),
    /// The removal of a single instance is older than the registration that the catalog has.
    Outdated,
    /// The registration, for an agent that cannot be an owner.
    Unowned(CatalogRegistration),
    /// The rows under the keys of a connection's instances.
    Selected(Vec<CatalogInstance>),
    SilenceNoted,
}

type Answering = BoxFuture<'static, Result<CatalogAnswer, RpcError>>;

/// Runs until the agent stops.
pub(super) async fn run(owned: Arc<OwnedInstances>) {
    // The registrations that lack this agent as an owner. They are compared again later.
    let mut unowned = BTreeSet::new();
    let mut pause = UNOWNED_PAUSE.first;
    let mut problem = SERVER_REQUESTS.handle();
    loop {
        owned.contact.until(|status| status.link.leader_known && !status.phase.is_outage()).await;
        let (requests, answers): (Vec<_>, Vec<_>) =
            owned.change(|table| begin(&owned, table)).into_iter().unzip();
        if requests.is_empty() {
            if unowned.is_empty() {
                pause = UNOWNED_PAUSE.first;
                owned.work.notified().await;
            } else if timeout(pause, owned.work.notified()).await.is_err() {
                pause = UNOWNED_PAUSE.after(pause);
                let again = std::mem::take(&mut unowned).into_iter();
                owned.change(|table| table.due.extend(again.map(|key| (CatalogNeed::Owner, key))));
            }
            continue;
        }
        let answers = join_all(answers).await;
        let is_retried = |error: &&RpcError| error.kind().is_outage() || error.is_disk_full();
        problem.set(answers.iter().find_map(|answer| answer.as_ref().err().filter(is_retried)));
        if answers.iter().any(|answer| answer.as_ref().is_err_and(RpcError::is_disk_full)) {
            owned.contact.on_alarm();
        }
        let mut must_pause =
            answers.iter().any(|answer| matches!(answer, Err(_) | Ok(CatalogAnswer::Unowned(_))));
        owned.change(|table| {
            for (request, answer) in requests.into_iter().zip(answers) {
                let is_answered = answer.is_ok();
                finish(&owned, table, &request, answer);
                must_pause |= table.get(&request.key).is_some_and(|entry| !entry.lost.is_empty());
                let retry = (CatalogNeed::Owner, request.key);
                if is_answered && table.due.remove(&retry) {
                    unowned.insert(retry.1);
                }
            }
        });
        if must_pause {
            sleep(ROUND_PAUSE).await;
        }
    }
}

/// Sends the requests of one round, which all have the same need. Changes are queued under the table's
/// lock, so that they cannot overtake a later change of their client.
fn begin(owned: &Arc<OwnedInstances>, table: &mut OwnedTable) -> Vec<(SentRequest, Answering)> {
    let (mut round, now) = (Vec::<(SentRequest, Answering)>::new(), owned.now().instant);
    while round.len() < ROUND_MAX
        && let Some((need, _)) = table.due.first()
        && round.first().is_none_or(|(first, _)| first.need == *need)
        && let Some((need, key)) = table.due.pop_first()
    {
        let is_due = |entry: &&OwnedRegistration| {
            let may_speak = match need {
                CatalogNeed::Silence => true,
                CatalogNeed::Write => entry.is_running() && !entry.has_missed_heartbeat(now),
                _ => entry.is_running(),
            };
            entry.need == Some(need) && may_speak && entry.live_writes == 0
        };
        let Some(entry) = table.get(&key).filter(is_due) else { continue };
        // After a restart, only a heartbeat would bring the client's token.
        let own_token = || {
            owned
                .source
                .as_ref()
                .filter(|_| need == CatalogNeed::Silence)
                .map(|it| it.agent_token())
        };
        let Some(token) = entry.token.clone().or_else(own_token) else { continue };
        let scope = ClientScope { kind: entry.kind, namespace: Name::clone(&key.0.0), token };
        let answering = match (need, &key.1) {
            (CatalogNeed::Write | CatalogNeed::Removal, subject) => {
                state(owned, &scope, subject, entry)
            }
            (CatalogNeed::Repair, _) => select(owned, &scope, entry),
            (_, RegistrationSubjectV1::Lease(lease)) => {
                let service = entry.rows.first().map_or(&entry.heard_as, |first| first.service());
                match need {
                    CatalogNeed::Silence => {
                        report_silence(owned, &scope, Name::clone(service), *lease, entry)
                    }
                    _ => hear(owned, &scope, Name::clone(service), *lease),
                }
            }
            (_, RegistrationSubjectV1::Instance(_)) => continue,
        };
        round.push((SentRequest { key, number: entry.number, need, scope }, answering));
    }
    round
}

/// States the change that the catalog lacks.
fn state(
    owned: &OwnedInstances,
    scope: &ClientScope,
    subject: &RegistrationSubjectV1,
    entry: &OwnedRegistration,
) -> Answering {
    let statements = entry.statements(subject, owned.owner.as_ref(), owned.now().wall_ms);
    let writes = join_all(statements.into_iter().map(|it| owned.writer.write(scope, None, it)));
    let removed = match subject {
        RegistrationSubjectV1::Instance(key) if entry.rows.is_empty() => vec![key.clone()],
        _ => Vec::new(),
    };
    let remaining = read_rows(owned, scope, removed);
    Box::pin(async move {
        let mut results = writes.await.into_iter();
        let change = results.next().ok_or_else(RpcError::unexpected_reply)??;
        // The instances matter more than their overrides, so only an outage fails the other statements.
        match results.filter_map(Result::err).find(|error| error.kind().is_outage()) {
            Some(error) => Err(error),
            // The reply does not say whether there was nothing to remove, or a later registration.
            None if !change.is_found && remaining.await.is_ok_and(|rows| !rows.is_empty()) => {
                Ok(CatalogAnswer::Outdated)
            }
            None => Ok(CatalogAnswer::Written(change)),
        }
    })
}

/// Says that this agent hears the client of a lease. If it cannot be an owner, only reads the lease.
fn hear(
    owned: &Arc<OwnedInstances>,
    scope: &ClientScope,
    service: Name,
    lease: LeaseKeyV1,
) -> Answering {
    let Some(owner) = owned.owner.clone() else {
        let owned = Arc::clone(owned);
        let scope = scope.clone();
        return Box::pin(async move {
            read_lease(&owned, &scope, service, lease).await.map(CatalogAnswer::Unowned)
        });
    };

    let content = StatementContentV1::Heard(lease.id);
    let statement = InstanceStatementV1 { service, content, owner: Some(owner), age_ms: None };
    let writing = owned.writer.write(scope, None, statement);
    Box::pin(async move { writing.await.map(CatalogAnswer::Written) })
}

/// Says that this agent no longer hears the client of a lease. The lease expires anyway, so a refusal
/// does no harm.
fn report_silence(
    owned: &OwnedInstances,
    scope: &ClientScope,
    service: Name,
    lease: LeaseKeyV1,
    entry: &OwnedRegistration,
) -> Answering {
    let (content, owner) = (StatementContentV1::Unheard(lease.id), owned.owner.clone());
    // A client that has fallen silent while there was a leader may have used another agent ever since.
    let age_ms = entry.is_silent().then(|| rt::millis(owned.now().instant - entry.heard));
    let statement = InstanceStatementV1 { service, content, owner, age_ms };
    let writing = owned.writer.write(scope, None, statement);
    Box::pin(async move {
        match writing.await {
            Err(error) if error.kind().is_outage() => Err(error),
            Ok(_) | Err(_) => Ok(CatalogAnswer::SilenceNoted),
        }
    })
}

async fn read_lease(
    owned: &OwnedInstances,
    scope: &ClientScope,
    service: Name,
    key: LeaseKeyV1,
) -> Result<CatalogRegistration, RpcError> {
    let backend = &owned.writer.keeper.backend;
    let reply = backend.ask(scope.request(InstanceRead::OfLease(key).into())).await?;
    let mut instances = InstanceReply::of(&reply.body)?.instances.clone();
    instances.retain(|instance| model::text::case::same(instance.service(), &service));
    let reply =
        backend.ask(scope.request(LeaseOp::Inspect { key, with_attached: false }.into())).await?;
    let LeaseReply::Lease(status) = LeaseReply::try_from(reply.body)? else {
        return Err(RpcError::unexpected_reply());
    };
    let lease = status.map(|it| InstanceLeaseV1 {
        id: key.id,
        ttl_ms: it.row.ttl_ms,
        grace_ms: it.row.grace_ms,
    });
    let subject = RegistrationSubjectV1::Lease(key);
    Ok(CatalogRegistration { service, subject, index: LogIndex::ZERO, lease, instances })
}

/// Reads who has the rows of a connection's instances now.
fn select(owned: &OwnedInstances, scope: &ClientScope, entry: &OwnedRegistration) -> Answering {
    let keys: Vec<InstanceKeyV1> =
        entry.keys().flat_map(|key| [nacos_second_key(&key, true), key]).collect();
    let reading = read_rows(owned, scope, keys);
    Box::pin(async move { reading.await.map(CatalogAnswer::Selected) })
}

/// Reads the rows under these keys. Nothing is sent until the future is polled.
fn read_rows(
    owned: &OwnedInstances,
    scope: &ClientScope,
    keys: Vec<InstanceKeyV1>,
) -> BoxFuture<'static, Result<Vec<CatalogInstance>, RpcError>> {
    let (backend, scope) = (Arc::clone(&owned.writer.keeper.backend), scope.clone());
    Box::pin(async move {
        let mut found = Vec::new();
        for keys in keys.chunks(PAGE_INSTANCES_MAX) {
            let reply =
                backend.ask(scope.request(InstanceRead::Selected(keys.to_vec()).into())).await?;
            found.extend_from_slice(&InstanceReply::of(&reply.body)?.instances);
        }
        Ok(found)
    })
}

/// Records an answer, unless the client has changed the registration meanwhile.
fn finish(
    owned: &Arc<OwnedInstances>,
    table: &mut OwnedTable,
    SentRequest { key, number, need, scope }: &SentRequest,
    answer: Result<CatalogAnswer, RpcError>,
) {
    if table.get(key).is_none_or(|entry| entry.number != *number || entry.need != Some(*need)) {
        return;
    }
    if let Ok(CatalogAnswer::Written(outcome)) = &answer {
        owned.followers.follow(owned, scope, outcome);
        if let Some(source) = &owned.source {
            // Peers believe this agent only if it has grants for the token.
            source.note_writer(&scope.token, &scope.namespace);
        }
    }
    let (node, now, is_answered) = (table.node.clone(), owned.now(), answer.is_ok());
    table.update(key, |entry| match answer {
        Ok(CatalogAnswer::Written(WriteOutcome { is_found, registration, .. })) => {
            if entry.is_unwritten() {
                entry.on_written(is_found, now.instant);
            }
            match registration {
                Some(stored) => entry.on_catalog(key, stored, &node, now),
                None => entry.accepted.is_some() || entry.need.is_some(),
            }
        }
        Ok(CatalogAnswer::Outdated) => false,
        Ok(CatalogAnswer::Unowned(stored)) => entry.on_catalog(key, stored, &node, now),
        Ok(CatalogAnswer::Selected(stored)) => {
            for copy in entry.repair(&stored, &node, now.wall_ms) {
                // The instance matters more than its override, so the result is not awaited.
                drop(owned.writer.write(scope, None, InstanceStatementV1::new("".into(), copy)));
            }
            true
        }
        Ok(CatalogAnswer::SilenceNoted) => {
            // If the client returns, its lease may be gone.
            entry.need = Some(CatalogNeed::Confirmation);
            true
        }
        Err(error) if error.kind().is_outage() || error.is_disk_full() => true,
        Err(error) => {
            if entry.is_unwritten() {
                tracing::warn!(service = %key.0.1, %error,
                    "the servers refuse a change of instances that was accepted without them");
            }
            false
        }
    });
    // Another comparison needs another heartbeat.
    if *need == CatalogNeed::Confirmation && is_answered {
        table.due.remove(&(*need, key.clone()));
    }
}
