//! Reads that need the peers although they are not cached: those that would go to the leader, and
//! prepared queries.

use std::sync::Arc;

use model::acl::{Access, Resource};
use model::backend::BoxFuture;
use model::query::{QueryExecution, QueryOutcome};
use model::row::{NameMap, PreparedQueryV1};
use model::rpc::{Body, Consistency, Op, Reply, RpcError};
use model::traffic::remote::borrowed_from;
use model::{LogIndex, Name, QueryId};
use tokio::time::Instant;

use super::read_plan::{SILENT_SERVER_WAIT, query_timeout};
use super::{ASK_HOLD, AnswerSource, ClientRead, View, ViewAnswer, ViewError, ViewQuery};
use crate::deadline::{Deadline, STEP_MIN};
use crate::merge::{DiscoveryMode, PeerSource, QueryRerun, definition_for, keep_listed};

/// Time after which the definition of a prepared query that is still in use is read again.
const DEFINITION_INTERVAL_MS: u64 = 60_000;

/// Maximum number of prepared queries whose definitions are read in that time.
const DEFINITIONS_MAX: usize = 4_096;

impl View {
    /// Lets the view merge its answers with what peers say. Must be called before the first read.
    pub fn use_peers(&self, source: Arc<PeerSource>) {
        _ = self.table.peers.set(source);
    }

    /// Returns the other agents as a source of answers, unless that is turned off.
    #[inline]
    pub fn peers(&self) -> Option<&Arc<PeerSource>> {
        self.table.peers.get()
    }

    /// Returns the servers' rows together with what peers say, for a read that has waited since `began`.
    pub(super) async fn ask_merged(
        &self,
        read: &ClientRead,
        began: Instant,
    ) -> Result<ViewAnswer, ViewError> {
        let mut read = read.clone();
        // Only the leader's rows are certain to be young enough.
        if read.max_stale.is_some() {
            read.question.consistency = Consistency::Default;
        }

        let question = &read.question;
        let answer = match (&question.op, self.peers()) {
            (Op::PreparedQueryExecute(execution), Some(source)) => {
                self.run_query(source, question, execution, read.deadline).await?
            }
            _ => self.merge_rows(&read, began).await?,
        };

        // The rows of instances without an agent are as old as the servers' answer.
        let age_ms = answer.reply.meta.last_contact_ms;
        if read.last_known_age_max().is_some_and(|most| age_ms > rt::millis(most)) {
            return Err(RpcError::NoLeader.into());
        }
        Ok(answer)
    }

    /// Returns the merged answer of the read's cache entry, after the wait of a blocking read. If there is
    /// a leader, the rows are as new as the question demands.
    async fn merge_rows(&self, read: &ClientRead, began: Instant) -> Result<ViewAnswer, ViewError> {
        let ClientRead { question, blocking, .. } = read;
        let now = self.table.clock.now();

        let held = if read.is_blocking() {
            let wait = blocking.time + self.table.rng.jitter(blocking.jitter_max);
            let wait = wait.saturating_sub(now - began);
            self.hold_after(stale(question), read.deadline_at(now), blocking.after, wait).await
        } else {
            self.hold(stale(question), read.deadline).await
        };

        let deadline = read.deadline_at(self.table.clock.now());
        match self.table.ask_leader_for_merge(question, deadline, held.is_ok()).await {
            Some(Ok(fresh)) if fresh.source != AnswerSource::LastKnown => {
                return Ok(match self.table.get(&stale(question)) {
                    Some(entry) => entry.merged_with(&self.table, fresh.answer.reply),
                    None => fresh.answer,
                });
            }
            Some(Err(error)) if !error.kind().is_unanswered() => return Err(error.into()),
            _ => {}
        }

        let (handle, answer) = held?;
        let mut answer = ViewAnswer::clone(&answer);
        answer.reply.meta.known_leader = false;
        answer.reply.meta.consistency = Consistency::Stale;
        answer.reply.meta.last_contact_ms = rt::millis(handle.age());
        Ok(counted(answer))
    }

    /// Prepares to run a query without a leader, unless that was done recently: reads its definition,
    /// and follows its service. A server that lags then cannot bring back older instances.
    pub(super) fn keep_query_inputs(&self, ViewQuery { op, token, namespace, .. }: &ViewQuery) {
        let (Op::PreparedQueryExecute(execution), Some(source)) = (op, self.peers()) else {
            return;
        };
        let (name, now_ms) = (Name::clone(&execution.query), self.table.now_ms());
        let key = [Name::clone(&name), Name::clone(token), Name::clone(namespace)];
        {
            let (since_ms, read) = &mut *rt::lock(&self.table.definitions);
            if now_ms >= *since_ms + DEFINITION_INTERVAL_MS {
                *since_ms = now_ms;
                read.clear();
            }
            if read.len() >= DEFINITIONS_MAX || !read.insert(key.clone()) {
                return;
            }
        }
        let view = Self { table: Arc::clone(&self.table), tasks: self.tasks.clone() };
        let (source, connect) = (Arc::clone(source), execution.connect);
        let question = explanation(&name, token, namespace);
        self.tasks.spawn_until_stop("query definition", async move {
            // A refusal would get a line in the audit log.
            let caller = source.caller(&question.token, &question.namespace).await.ok().flatten();
            let is_id = name.parse::<QueryId>().is_ok();
            let is_done = match caller {
                None => false,
                Some(caller) if !is_id && !caller.allows(Resource::Query, Access::Read, &name) => {
                    caller.is_checked()
                }
                Some(_) => match view.table.ask(&question, view.deadline(ASK_HOLD)).await {
                    Ok(explained) => {
                        let reply = explained.answer.reply;
                        if let Some(PreparedQueryV1 { service, .. }) = definition_in(&reply) {
                            let connect = connect || service.connect;
                            let all = instances_of(&service.service, connect, &question);
                            _ = view.hold(all, view.deadline(ASK_HOLD)).await;
                        }
                        reply.meta.known_leader
                    }
                    Err(error) => !error.kind().is_unanswered(),
                },
            };
            if !is_done {
                // The next execution tries again.
                rt::lock(&view.table.definitions).1.remove(&key);
            }
        });
    }

    /// Runs a prepared query with the help of peers. The future is boxed, so that it is not compiled
    /// again in each crate that reads from the view.
    fn run_query<'a>(
        &'a self,
        source: &'a PeerSource,
        question: &'a ViewQuery,
        execution: &'a QueryExecution,
        deadline: Deadline,
    ) -> BoxFuture<'a, Result<ViewAnswer, ViewError>> {
        Box::pin(self.execute_and_merge(source, question, execution, deadline))
    }

    async fn execute_and_merge(
        &self,
        source: &PeerSource,
        question: &ViewQuery,
        execution: &QueryExecution,
        deadline: Deadline,
    ) -> Result<ViewAnswer, ViewError> {
        if self.is_withheld() {
            return Err(ViewError::Outage);
        }
        let ViewQuery { token, namespace, .. } = question;
        let explain = explanation(&execution.query, token, namespace);
        let explaining = async {
            // A token without `query:read` has no stored definition, and must not wait for one.
            let is_optional =
                self.table.may_be_stored(question) && !self.table.may_be_stored(&explain);
            let now = self.table.clock.now();
            let silence = query_timeout(deadline, now).elapse(&*self.table.backend, now);
            tokio::select! {
                biased;
                explained = self.ask_query(&explain, deadline) => Some(explained.ok()?.answer.reply),
                () = silence, if is_optional => None,
            }
        };
        let (known, explained) = tokio::join!(self.execute_query(question, deadline), explaining);
        let definition = explained.as_ref().and_then(definition_in);
        let (known, has_result) = match (known, definition.zip(explained.as_ref())) {
            (Err(error), Some((query, reply))) if error.kind().is_unanswered() => {
                (Reply { meta: reply.meta, body: empty_result(query) }, false)
            }
            (known, _) => (known?, true),
        };
        let Body::PreparedQueryOutcome(outcome) = &known.body else {
            return Err(RpcError::unexpected_reply().into());
        };
        // After a failover, the result is from another datacenter.
        let is_local = outcome.failovers == 0;
        let definition = definition_for(definition, is_local.then_some(&**outcome));
        let mut local = QueryOutcome {
            instances: if is_local { outcome.instances.clone() } else { Vec::new() },
            datacenter: Name::clone(&source.datacenter),
            failovers: 0,
            ..QueryOutcome::clone(outcome)
        };
        // This entry keeps the subscription from one execution to the next.
        let connect = execution.connect || definition.is_some_and(|query| query.service.connect);
        let of_service = instances_of(&outcome.service, connect, question);
        let all = self.hold(of_service.clone(), deadline);
        let now = self.table.clock.now();
        let time_limit = match has_result {
            true if source.is_resuming() => deadline.for_answer(now),
            true => STEP_MIN,
            false => deadline.hold(now),
        };
        let all = tokio::time::timeout(time_limit, all).await.ok().and_then(Result::ok);
        let servers_index = all.as_ref().map_or(LogIndex::ZERO, |(entry, answer)| {
            entry.servers_index().min(answer.reply.meta.index)
        });
        // Silent servers must not delay the answer. `all` has the new rows that the token may read.
        let checking = tokio::time::timeout(SILENT_SERVER_WAIT, source.caller(token, namespace));
        let caller = checking.await.unwrap_or(Ok(None))?;
        let Some(reader) = source.follow_service(namespace, &outcome.service) else {
            return has_result.then(|| ViewAnswer::of_servers(known)).ok_or(ViewError::Outage);
        };
        let all = all.as_ref().map(|(_, answer)| &answer.reply);
        let others = match all.map(|reply| &reply.body) {
            Some(Body::Instances(rows)) => &rows[..],
            _ => &[],
        };
        // A server that lags has run the query on older rows than the cache has.
        if all.is_some_and(|reply| !reply.meta.filtered) {
            let index = (!self.table.contact.is_behind()).then_some(servers_index);
            keep_listed(&mut local.instances, others, index);
        }
        let rerun = QueryRerun {
            execution,
            definition: definition.map(|query| &query.service),
            known: &local,
            others,
            others_index: all.map_or(LogIndex::ZERO, |reply| reply.meta.index),
            threshold: source.protection_threshold(),
            rng: &self.table.rng,
        };
        let Some(mut merged) = rerun.run(&reader, caller.as_deref()) else {
            let is_usable =
                !outcome.instances.is_empty() || self.table.contact_facts().has_working_leader();
            return is_usable.then(|| ViewAnswer::of_servers(known)).ok_or(ViewError::Outage);
        };
        let has_order = !execution.near.is_empty()
            || definition.is_none_or(|query| !query.service.near.is_empty());
        // The rows of a member that has just returned are left out until it has spoken.
        let may_return = !merged.is_settled && source.mode() == DiscoveryMode::Returning;
        if let Body::PreparedQueryOutcome(found) = &mut merged.body {
            if may_return && is_local && found.instances.is_empty() {
                found.instances = reader.of_silent_nodes(&outcome.instances);
                found.protected = outcome.protected && !found.instances.is_empty();
            }
            if let Some(query) = definition.filter(|_| is_local)
                && !found.instances.iter().any(|row| query.service.is_healthy(row))
            {
                self.fail_over(&of_service, &query.service, deadline, found).await?;
                if execution.limit > 0 {
                    found.instances.truncate(execution.limit as usize);
                }
            }
            if !has_result && found.instances.is_empty() {
                return Err(ViewError::Outage);
            }
            if !is_local && (found.instances.is_empty() || found.protected) {
                return Ok(ViewAnswer::of_servers(known));
            }
            // The servers have found too few local instances, and peers know of no others.
            let borrowed = outcome.instances.iter().filter(|it| borrowed_from(it).is_some());
            let local_count = found.instances.len();
            found.instances.extend(borrowed.filter(|_| !is_local).cloned());
            if found.instances.len() > local_count {
                self.table.rng.shuffle(&mut found.instances);
                if execution.limit > 0 {
                    found.instances.truncate(execution.limit as usize);
                }
            }
            if !has_order && !known.meta.known_leader {
                self.table.rng.shuffle(&mut found.instances);
            }
        }
        Ok(counted(self.table.merged_answer(Some(&known), merged, known.meta.index)))
    }
}

/// Returns the question whose cache entry has the merged answer to `question`.
pub(super) fn stale(question: &ViewQuery) -> ViewQuery {
    ViewQuery { consistency: Consistency::Stale, client: None, ..question.clone() }
}

fn explanation(query: &Name, token: &Name, namespace: &Name) -> ViewQuery {
    ViewQuery {
        token: Name::clone(token),
        namespace: Name::clone(namespace),
        ..ViewQuery::new(Op::PreparedQueryExplain { query: Name::clone(query) })
    }
}

/// Returns the question for all instances of a service, with the token and namespace of `question`.
fn instances_of(service: &Name, connect: bool, question: &ViewQuery) -> ViewQuery {
    let service = Name::clone(service);
    let op = Op::HealthService { service, tags: Vec::new(), meta: NameMap::new(), connect };
    ViewQuery { op, ..stale(question) }
}

fn definition_in(explained: &Reply) -> Option<&PreparedQueryV1> {
    match &explained.body {
        Body::PreparedQueries(rows) => rows.first().map(|row| &**row),
        _ => None,
    }
}

fn empty_result(query: &PreparedQueryV1) -> Body {
    Body::PreparedQueryOutcome(Box::new(QueryOutcome {
        service: Name::clone(&query.service.service),
        instances: Vec::new(),
        dns_ttl: Name::clone(&query.dns_ttl),
        datacenter: Name::default(),
        peer: Name::clone(&query.service.peer),
        failovers: 0,
        protected: false,
    }))
}

fn counted(answer: ViewAnswer) -> ViewAnswer {
    if answer.is_from_peers {
        metrics::counter!("muster.peers.answers").increment(1);
    }
    answer
}
