//! Copies the global objects from the primary datacenter. Only the leader of a secondary one does this.
//!
//! Access control and config entries are two streams, so that a token which may read only one of them still
//! copies that. The objects keep their ids, so the links between them stay valid.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use futures_util::FutureExt as _;
use model::acl::AclReplication;
use model::backend::BoxFuture;
use model::command::Command;
use model::primary::{GlobalObject, ObjectList, PrimaryCommandV1, PrimaryOp, PrimaryReply};
use model::row::ObjectGroupV1;
use model::rpc::{Reply, RpcError};
use model::{LogIndex, Name};
use rt::Retry;
use tokio::time::sleep;

use super::previous_release::PreviousRelease;
use super::{PAUSE_MIN, RETRY, ReplicationRounds, new_period};
use crate::acl::rejected;
use crate::leader::LeaderContext;
use crate::primary::status::is_upgraded;
use crate::primary::{BreakPolicy, ReplicationRound};
use crate::problems;

/// Maximum wait of a blocking read, and so the precision of the copies' age.
const WAIT: Duration = Duration::from_secs(15);
/// Minimum time between two rounds, unless a request waits for one. Changes in quick succession are copied
/// together.
const ROUND_GAP: Duration = Duration::from_secs(1);
/// Maximum number of deleted objects that one line of the log names.
const LOGGED_MAX: usize = 20;

/// The objects that one task copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ObjectStream {
    Acl,
    Entries,
}

/// Waits for the next change in the primary datacenter. Returns its reply, if a round can use that.
type NextChange = BoxFuture<'static, Result<Option<Reply>, RpcError>>;

pub(super) struct Replication {
    pub(super) context: LeaderContext,
    pub(super) primary: Name,
    pub(super) stream: ObjectStream,
    /// Number of rounds with the requests of the previous release.
    pub(super) earlier_rounds: AtomicU32,
}

pub(super) async fn run(context: LeaderContext, primary: Name, stream: ObjectStream) {
    let mut tokens = context.config.acl.tokens.0.clone();
    let replication = Replication { context, primary, stream, earlier_rounds: AtomicU32::new(0) };
    replication.report(|status| *status = AclReplication { running: true, ..Default::default() });
    let mut retry = RETRY.retry(match stream {
        ObjectStream::Acl => &problems::ACL_REPLICATION,
        ObjectStream::Entries => &problems::CONFIG_REPLICATION,
    });
    let _unknown_afterwards = StreamGauges(stream);

    loop {
        let Err(error) = replication.follow(&mut retry).await;
        stream.set_gauges("status", 0.0);
        let Replication { context, primary, .. } = &replication;
        let pause = retry.fail(&error) + context.rng.jitter(PAUSE_MIN);
        tracing::warn!(%primary, %error, retry_in = ?pause,
            "cannot copy {} from the primary datacenter; retrying", stream.plural());
        replication.report(|status| {
            status.error_ms = context.clock.wall_ms();
            status.error = error.to_string().into();
        });

        // An operator who sets the token should see the result at once.
        let paused = async {
            tokio::select! {
                biased;
                Ok(()) = tokens.changed() => {}
                () = sleep(pause) => {}
            }
        };
        replication.rounds().unless_requested(paused).await;
    }
}

/// Sets the metrics of a stream to NaN when its task ends. Otherwise a former leader would keep an alert firing.
struct StreamGauges(ObjectStream);

impl Drop for StreamGauges {
    fn drop(&mut self) {
        self.0.set_gauges("status", f64::NAN);
        self.0.set_gauges("index", f64::NAN);
    }
}

impl ObjectStream {
    /// Sets Consul's metrics `leader.replication.*.NAME`.
    fn set_gauges(self, name: &str, value: f64) {
        let kinds: &[&str] = match self {
            Self::Acl => &["acl-policies", "acl-roles", "acl-tokens"],
            Self::Entries => &["config-entries"],
        };
        for kind in kinds {
            metrics::gauge!(format!("leader.replication.{kind}.{name}")).set(value);
        }
    }

    fn plural(self) -> &'static str {
        match self {
            Self::Acl => "tokens and policies",
            Self::Entries => "config entries",
        }
    }
}

impl Replication {
    fn rounds(&self) -> &ReplicationRounds {
        match self.stream {
            ObjectStream::Acl => &self.context.duties.replication.acl,
            ObjectStream::Entries => &self.context.duties.replication.entries,
        }
    }

    pub(super) fn groups(&self) -> &'static [ObjectGroupV1] {
        match self.stream {
            ObjectStream::Acl => self.context.role(&self.context.consensus.state()).acl_groups(),
            ObjectStream::Entries => &[ObjectGroupV1::Entries],
        }
    }

    /// Changes what clients see of the replication of access control.
    fn report(&self, change: impl FnOnce(&mut AclReplication)) {
        if self.stream == ObjectStream::Acl {
            change(&mut rt::lock(&self.context.duties.replication.status));
        }
    }

    /// Copies everything, and then every change. Returns only if there is an error.
    async fn follow(&self, retry: &mut Retry) -> Result<!, RpcError> {
        let rounds = self.rounds();
        let mut changed = None;
        loop {
            let (index, next) = match changed {
                Some(reply) => self.round(Some(reply), BreakPolicy::Hold).await?,
                None => rounds.serve(|policy| self.round(None, policy)).await?,
            };

            retry.succeed();
            self.stream.set_gauges("status", 1.0);
            #[expect(clippy::cast_precision_loss, reason = "indexes are below 2^53")]
            self.stream.set_gauges("index", index.0 as f64);
            let now_ms = self.context.clock.wall_ms();
            rounds.confirm(now_ms);
            self.report(|status| {
                let has_tokens = self.groups().contains(&ObjectGroupV1::Tokens);
                status.policies_index = index.0;
                status.roles_index = index.0;
                status.tokens_index = if has_tokens { index.0 } else { 0 };
                status.success_ms = now_ms;
            });

            let waiting = sleep(ROUND_GAP).then(|()| next);
            changed = rounds.unless_requested(waiting).await.transpose()?.flatten();
        }
    }

    /// Reads the objects. If `after` is not zero, first waits until they have another index.
    fn read(&self, after: LogIndex) -> BoxFuture<'static, Result<Reply, RpcError>> {
        let op = PrimaryOp::Objects(self.groups().to_vec()).into();
        self.context.ask_primary(&self.primary, op, after, WAIT)
    }

    /// Stores what the primary datacenter has, and returns its index. `changed` is its reply to a blocking read.
    async fn round(
        &self,
        changed: Option<Reply>,
        policy: BreakPolicy,
    ) -> Result<(LogIndex, NextChange), RpcError> {
        let answer = match changed {
            Some(reply) => Some(Ok(reply)),
            None if is_upgraded(&self.context.consensus.state()) => {
                Some(self.read(LogIndex::ZERO).await)
            }
            None => None,
        };
        let Some(answer) = answer.filter(|it| !matches!(it, Err(RpcError::Protocol(_)))) else {
            let (index, changed) = PreviousRelease(self).round(policy).await?;
            return Ok((index, changed.map(|done| done.map(|()| None)).boxed()));
        };

        let Reply { meta, body } = answer?;
        match body.try_into()? {
            PrimaryReply::Objects(Some(theirs)) => self.store(theirs, policy).await?,
            PrimaryReply::Objects(None) => {}
            _ => return Err(RpcError::unexpected_reply()),
        }
        Ok((meta.index, self.read(meta.index).map(|answer| answer.map(Some)).boxed()))
    }

    async fn store(&self, theirs: ObjectList, policy: BreakPolicy) -> Result<(), RpcError> {
        let context = &self.context;
        let groups = self.groups();
        let is_listed = |object: &GlobalObject| groups.contains(&object.key().group());
        if !theirs.seen.iter().map(|(group, _)| group).eq(groups)
            || !theirs.objects.iter().all(|(object, _)| is_listed(object))
        {
            return Err(RpcError::unexpected_reply());
        }

        if context.consensus.state().global().row().is_none() {
            let id = new_period(&context.rng);
            let after = LogIndex(u64::MAX);
            let first = PrimaryCommandV1::Turn { id, is_primary: false, after };
            context.propose("primary", first.into()).await?;
        }
        let policy = if self.is_upgrade(&theirs).await? { BreakPolicy::Accept } else { policy };

        let round = self.compare(theirs, policy).await;
        if round.newly_held > 0 {
            tracing::warn!(primary = %self.primary, number = round.newly_held,
                "holding back differences in {}, because the past of the primary datacenter is not \
                 the one that this datacenter knows; see `muster operator primary`", self.stream.plural());
        }
        self.propose(&round, round.commands()).await
    }

    /// Whether the previous release has copied our objects from this primary datacenter, and left no versions.
    async fn is_upgrade(&self, theirs: &ObjectList) -> Result<bool, RpcError> {
        let state = self.context.consensus.state();
        let Some(row) = state.global().row() else { return Ok(false) };
        let seen = theirs.seen.iter().flat_map(|(_, seen)| &seen.0);
        let periods: BTreeSet<_> = seen.map(|change| change.period).collect();

        let has_versions = row.choice.is_some()
            || self.groups().iter().any(|group| row.group(*group).copied.is_some())
            || row.periods.iter().any(|own| periods.contains(&own.id));
        drop(state);
        Ok(!has_versions && PreviousRelease(self).has_copied_from(theirs).await?)
    }

    pub(super) async fn compare(
        &self,
        theirs: ObjectList,
        policy: BreakPolicy,
    ) -> ReplicationRound {
        let state = self.context.consensus.state();
        let now_ms = self.context.clock.wall_ms();
        rt::large_work(move || ReplicationRound::new(&state, &theirs, policy, now_ms)).await
    }

    pub(super) async fn propose(
        &self,
        round: &ReplicationRound,
        commands: Vec<Command>,
    ) -> Result<(), RpcError> {
        if !round.deleted_labels.is_empty() {
            let names: Vec<&str> =
                round.deleted_labels.iter().take(LOGGED_MAX).map(|it| &**it).collect();
            tracing::info!(number = round.deleted_labels.len(), names = %names.join(", "),
                "deleting {} that the primary datacenter no longer has", self.stream.plural());
        }

        let duty = match self.stream {
            ObjectStream::Acl => "acl-replication",
            ObjectStream::Entries => "config-replication",
        };
        for command in commands {
            if self.context.source().as_ref() != Some(&self.primary) {
                return Err(rejected("another datacenter has been promoted"));
            }
            self.context.propose(duty, command).await?;
        }
        Ok(())
    }
}
