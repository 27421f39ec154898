//! Follows the [`ReadPlan`] of a read. Reads of HTTP, DNS, the adapters and prepared queries all run here,
//! unless a cache entry has their answer.
//!
//! | function | its part of the plan | it first tries | and otherwise |
//! |---|---|---|---|
//! | [`View::read`] | `source` | `ask_unmerged` | the merge with peers |
//! | [`EntryTable::ask_unmerged`] | `last_known` | `ask_servers` | the last known answer |
//! | [`EntryTable::ask_servers`] | `first_attempt` | the servers in the mode of the read | any server |
//!
//! Cache entries and merges begin at the second row, through [`EntryTable::ask`].
//!
//! Tens of thousands of blocking reads may wait in these functions. So the futures that they rarely need
//! are boxed, and large ones are passed by reference.

use std::future::pending;
use std::pin::{Pin, pin};
use std::time::Duration;

use futures_util::future::OptionFuture;
use model::backend::BoxFuture;
use model::rpc::{Body, Consistency, Op, Reply, Request, RpcError, RpcResult};
use tokio::time::{Instant, sleep};

use super::client_read::{AnswerSource, ClientRead, RequestSender, ServerAttempt, SourcedAnswer};
use super::merged_reads::stale;
use super::read_plan::{self, AttemptLimits, ELECTION_WAIT, FirstAttempt, ReadData};
use super::read_plan::{ContactFacts, LastKnownRule, ReadFacts, ReadPlan, ReadSource};
use super::table::EntryTable;
use super::{ReadPolicy, View, ViewError, ViewQuery};
use crate::Deadline;
use crate::last_known::{AnswerWithOrigin, LastKnown, ReadBounds, ReadKey, is_configuration};
use crate::merge::{DiscoveryMode, is_mergeable};

impl View {
    /// Answers a read without a cache entry, from the best source that its policy allows.
    pub async fn read(
        &self,
        read: &ClientRead,
        sender: &dyn RequestSender,
    ) -> Result<SourcedAnswer, ViewError> {
        let began = self.table.clock.now();
        let (facts, plan) = self.plan(read, began);

        let answer = match plan.source {
            ReadSource::Nothing => return Err(ViewError::Outage),
            ReadSource::Merged => None,
            ReadSource::Servers if facts.is_fast_query() => {
                Some(Box::pin(self.ask_query(&read.question, read.deadline)).await?)
            }
            ReadSource::Servers => Some(self.table.ask_unmerged(read, &plan, sender).await?),
            ReadSource::ServersUntilOutage { alarm_after } => {
                let alarm = alarm_after.map(|after| self.table.contact.alarm_at(began + after));
                tokio::select! {
                    biased;
                    answer = self.table.ask_unmerged(read, &plan, sender) => Some(answer?),
                    () = self.table.until_mode(|mode| mode != DiscoveryMode::Normal) => None,
                    Some(never) = OptionFuture::from(alarm) => match never {},
                }
            }
        };

        if let Some(answer) = answer.filter(|it| self.on_reply(read, &facts, &it.answer.reply)) {
            return Ok(answer);
        }
        let answer = Box::pin(self.ask_merged(read, began)).await?;
        Ok(SourcedAnswer { answer, source: AnswerSource::Merged })
    }

    /// Waits for `asking`, which reads from the cache. Returns the last known answer instead, at the time
    /// at which [`View::read`] would.
    pub async fn cached_or_last_known<T>(
        &self,
        read: &ClientRead,
        asking: Pin<&mut (dyn Future<Output = Result<T, RpcError>> + Send + '_)>,
    ) -> Result<AnswerWithOrigin<T>, RpcError> {
        let stored = self.table.stored_read(&read.question);
        let planned = stored.map(|stored| (stored, self.plan(read, self.table.clock.now()).1));

        match planned.filter(|(_, plan)| plan.source != ReadSource::Merged) {
            Some(((last_known, key), plan)) => {
                or_last_known(last_known, &key, read, plan.last_known, asking).await
            }
            None => asking.await.map(AnswerWithOrigin::Servers),
        }
    }

    /// Whether a new cache entry for this question could not get any answer now.
    pub(super) fn has_no_source(&self, question: &ViewQuery, deadline: Deadline) -> bool {
        // The plan would say the same, but it costs a copy of the question.
        if !self.table.contact.is_unreachable() {
            return false;
        }

        let read = ClientRead::available(question.clone(), deadline);
        self.plan(&read, self.table.clock.now()).1.source == ReadSource::Nothing
    }

    fn plan(&self, read: &ClientRead, now: Instant) -> (ReadFacts, ReadPlan) {
        let contact = self.table.contact_facts();
        let mut facts = self.table.read_facts(read, &contact);

        if self.table.has_overlays() && facts.is_correctable() {
            let entry = self.table.get(&stale(&read.question));
            facts.has_overlay = entry.is_some_and(|entry| entry.has_overlay());
        }
        (facts, ReadPlan::new(&facts, &contact, read.deadline_at(now), now))
    }

    /// Learns from a reply: notices that this node counts as failed, and prepares a query for the next
    /// outage. Returns false if the reply must be merged with what peers say.
    fn on_reply(&self, read: &ClientRead, facts: &ReadFacts, reply: &Reply) -> bool {
        let Some(peers) = self.peers().filter(|_| facts.is_correctable()) else { return true };
        let contact = &self.table.contact;

        // The servers take this node for failed: it still receives, but its own packets are lost.
        let has_other_mode = reply.meta.consistency != read.question.consistency;
        let is_checked = read.policy != ReadPolicy::Available;
        if has_other_mode && is_checked && peers.is_taken_for_failed(&reply.body) {
            contact.on_catalog_doubted();
            return false;
        }

        if !matches!(reply.body, Body::PreparedQueryOutcome(_)) {
            return true;
        }
        if reply.meta.known_leader {
            self.keep_query_inputs(&read.question);
            return true;
        }
        // The result of a query has no index that would show whether a server without a leader lags.
        contact.has_leader() || !contact.is_connected()
    }
}

impl EntryTable {
    /// Asks the servers with [`ReadPolicy::Available`], or else returns the last known answer.
    pub(super) async fn ask(
        &self,
        question: &ViewQuery,
        deadline: Deadline,
    ) -> Result<SourcedAnswer, RpcError> {
        let read = ClientRead::available(question.clone(), deadline);
        self.ask_unmerged(&read, &self.plan_without_peers(&read), self).await
    }

    /// Returns the plan for a read whose caller merges the answer, or does not need that.
    pub(super) fn plan_without_peers(&self, read: &ClientRead) -> ReadPlan {
        let contact = self.contact_facts();
        let facts = self.read_facts(read, &contact);
        ReadPlan::new(&facts, &contact, read.deadline, self.clock.now())
    }

    /// Asks the servers, and stores their answer. Returns the last known one if the plan says so.
    async fn ask_unmerged(
        &self,
        read: &ClientRead,
        plan: &ReadPlan,
        sender: &dyn RequestSender,
    ) -> Result<SourcedAnswer, RpcError> {
        let Some((last_known, key)) = self.stored_read(&read.question) else {
            let (answer, source) = self.ask_servers(read, &plan.first_attempt, sender).await;
            return Ok(SourcedAnswer::new(answer?, source));
        };

        let asking = pin!(async {
            let (answer, source) = self.ask_servers(read, &plan.first_attempt, sender).await;
            let reply = Box::pin(last_known.accepted(&key, answer)).await?;
            Ok(SourcedAnswer::new(reply, source))
        });
        Ok(or_last_known(last_known, &key, read, plan.last_known, asking).await?.into())
    }

    /// Makes the first attempt. If that is skipped or given up, asks any server.
    pub(super) async fn ask_servers(
        &self,
        read: &ClientRead,
        first_attempt: &FirstAttempt,
        sender: &dyn RequestSender,
    ) -> (RpcResult, AnswerSource) {
        let began = self.clock.now();

        if let FirstAttempt::Limited(limits) = first_attempt {
            let ask = || sender.send(read, ServerAttempt::AsAsked);
            let answer = if limits.needs_timers() {
                Box::pin(self.attempt(read, limits, sender, ask)).await
            } else {
                Some(ask().await)
            };

            match answer {
                Some(Err(error)) if limits.on_error && error.may_retry() && !error.is_limited() => {
                }
                Some(answer) => return (answer, AnswerSource::Servers),
                None => {}
            }
        }

        let answer = sender.send(read, self.any_server(read, began)).await;
        let has_leader = answer.as_ref().is_ok_and(|reply| reply.meta.known_leader);
        (answer, if has_leader { AnswerSource::Servers } else { AnswerSource::LeaderlessServer })
    }

    /// Like [`EntryTable::ask`], as long as a leader may answer a merged read. `None` if the attempt is
    /// skipped or given up.
    pub(super) async fn ask_leader_for_merge(
        &self,
        question: &ViewQuery,
        deadline: Deadline,
        has_other_rows: bool,
    ) -> Option<Result<SourcedAnswer, RpcError>> {
        let read = ClientRead::available(question.clone(), deadline);
        let contact = self.contact_facts();
        let facts = self.read_facts(&read, &contact);
        let now = self.clock.now();

        let ask = || self.ask(question, deadline);
        match read_plan::attempt_for_merge(&facts, &contact, has_other_rows, deadline, now) {
            FirstAttempt::Skipped => None,
            FirstAttempt::Limited(limits) => self.attempt(&read, &limits, self, ask).await,
        }
    }

    /// Waits for `ask`, until one of the limits is reached.
    async fn attempt<T, F: Future<Output = Result<T, RpcError>>>(
        &self,
        read: &ClientRead,
        limits: &AttemptLimits,
        sender: &dyn RequestSender,
        ask: impl Fn() -> F,
    ) -> Option<F::Output> {
        let began = self.clock.now();

        let repeat = limits.repeat_after.map(async |after| {
            sleep(after).await;
            // The first request was admitted, and may only be slow.
            match Box::pin(ask()).await {
                Err(error) if error.is_limited() => pending().await,
                answer => answer,
            }
        });
        let silence = limits.on_silence.map(|timeout| timeout.elapse(&*self.backend, began));
        let outage = self.until_mode(|mode| mode == DiscoveryMode::Outage);
        let has_no_remote_leader = async {
            sleep(ELECTION_WAIT).await;
            let answer = sender.send(read, self.any_server(read, began)).await;
            answer.is_ok_and(|reply| !reply.meta.known_leader)
        };

        // No timer starts if the answer is ready at once, as it is on the leader.
        tokio::select! {
            biased;
            answer = ask() => Some(answer),
            Some(answer) = OptionFuture::from(repeat) => Some(answer),
            () = outage, if limits.on_outage => None,
            Some(()) = OptionFuture::from(silence) => None,
            () = self.contact.until_leaderless(ELECTION_WAIT), if limits.on_long_election => None,
            true = has_no_remote_leader, if limits.on_remote_election => None,
        }
    }

    fn any_server(&self, read: &ClientRead, began: Instant) -> ServerAttempt {
        let contact = self.contact_facts();
        let facts = self.read_facts(read, &contact);
        let now = self.clock.now();

        let hold = read_plan::any_server_hold(&facts, &contact, read.deadline_at(now), now);
        ServerAttempt::AnyServer { hold, waited: now - began }
    }

    /// Returns as soon as the mode is a wanted one; never if the agent does not use its peers.
    async fn until_mode(&self, is_wanted: fn(DiscoveryMode) -> bool) {
        match self.peers.get() {
            Some(source) => source.until(is_wanted).await,
            None => pending().await,
        }
    }

    /// Returns the state of the contact. While there is a leader, this takes no lock.
    pub(super) fn contact_facts(&self) -> ContactFacts {
        let contact = &self.contact;
        ContactFacts {
            leaderless: contact.leaderless(),
            is_connected: contact.is_connected(),
            is_unreachable: contact.is_unreachable(),
            is_behind: contact.is_behind(),
            has_had_leader: contact.has_leader() || contact.status().has_had_leader,
            mode: self.peers.get().map(|source| source.mode()),
            is_server: self.is_server,
        }
    }

    fn read_facts(&self, read: &ClientRead, contact: &ContactFacts) -> ReadFacts {
        let question = &read.question;
        let data = match &question.op {
            Op::PreparedQueryExecute(_) => ReadData::QueryResult,
            Op::PreparedQueryExplain { .. } | Op::Datacenters => ReadData::QueryInput,
            op if is_mergeable(op, &question.namespace) => ReadData::Mergeable,
            op if is_configuration(op) => ReadData::Configuration,
            _ => ReadData::Other,
        };
        let needs_store = read.policy == ReadPolicy::Available && !contact.has_working_leader();

        ReadFacts {
            policy: read.policy,
            consistency: question.consistency,
            data,
            is_local: question.dc.is_empty(),
            is_blocking: read.is_blocking(),
            is_cacheable: question.is_held(),
            has_overlay: false,
            is_stored: needs_store && self.may_be_stored(question),
        }
    }
}

impl RequestSender for EntryTable {
    fn send(&self, read: &ClientRead, attempt: ServerAttempt) -> BoxFuture<'_, RpcResult> {
        debug_assert!(!read.is_blocking(), "the view waits for changes in its cache entries");

        self.backend.ask(match attempt {
            ServerAttempt::AsAsked => read.question.request(read.deadline.hold(self.clock.now())),
            ServerAttempt::AnyServer { hold, .. } => {
                Request { consistency: Consistency::Stale, ..read.question.request(hold) }
            }
        })
    }
}

impl AttemptLimits {
    fn needs_timers(&self) -> bool {
        Self { on_error: false, ..*self } != Self::default()
    }
}

impl From<AnswerWithOrigin<SourcedAnswer>> for SourcedAnswer {
    fn from(answer: AnswerWithOrigin<Self>) -> Self {
        match answer {
            AnswerWithOrigin::Servers(answer) => answer,
            AnswerWithOrigin::LastKnown(reply) => Self::new(reply, AnswerSource::LastKnown),
        }
    }
}

/// Waits for `asking`, or returns the last known answer. A blocking read gets that when its wait is over.
pub(super) fn or_last_known<'a, T: 'a>(
    last_known: &'a LastKnown,
    key: &'a ReadKey,
    read: &ClientRead,
    rule: LastKnownRule,
    asking: impl Future<Output = Result<T, RpcError>> + 'a,
) -> impl Future<Output = Result<AnswerWithOrigin<T>, RpcError>> + 'a {
    let blocking = read.blocking;
    let bounds = ReadBounds {
        after: blocking.after,
        wait: if read.is_blocking() { blocking.time + blocking.jitter_max } else { Duration::ZERO },
        age_max: read.last_known_age_max(),
        silence: rule.on_silence,
    };

    let is_replaced = move |error: &RpcError| match rule.on_rate_limit {
        true => error.kind().is_outage(),
        false => error.kind().is_unanswered(),
    };
    last_known.or_last_known(key, bounds, asking, is_replaced)
}
