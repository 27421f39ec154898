//! Copies policies, roles, tokens and users from the primary datacenter. Only the leader of a
//! secondary datacenter does this.
//!
//! The objects keep their ids, so the links between them stay valid. Tokens are copied only if
//! `enable_token_replication` is on. Local tokens are valid only in their own datacenter, so they
//! are neither copied nor changed.
//!
//! This module notices changes in the primary datacenter with blocking reads. `changes` computes
//! the commands that make our tables equal to the tables of the primary datacenter. `origin` stops
//! all tasks that copy from a primary datacenter that has started empty.

mod changes;
pub(crate) mod origin;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::acl::{AclRead, AclReplication, AclReply, TokenFilter};
use model::backend::BoxFuture;
use model::command::{AclCommandV1, Command};
use model::row::{AclPolicyV1, AclRoleV1, AclTokenV1, AclUserV1};
use model::rpc::{Op, RpcError, RpcResult};
use model::{LogIndex, Name};
use rt::{Backoff, Retry};

use self::changes::{ReplicatedObject, changes, replicated_tokens, surplus};
use self::origin::CopyOrigin;
use crate::acl::{HIDDEN, primary_datacenter, rejected};
use crate::config::Config;
use crate::leader::LeaderContext;
use crate::problems;

/// Maximum wait of a blocking read.
const WAIT: Duration = Duration::from_secs(60);
/// Minimum time between two rounds, unless a forwarded write waits for one. Changes in quick
/// succession are copied together.
const ROUND_GAP: Duration = Duration::from_secs(1);
/// Pause after the first error. Each further error doubles it.
pub(crate) const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Maximum pause after an error.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The pauses of all tasks that copy from the primary datacenter.
pub(crate) const RETRY: Backoff = Backoff { first: PAUSE_MIN, longest: PAUSE_MAX };
/// Maximum number of deleted objects that one line of the log names.
const LOGGED_MAX: usize = 20;

/// State of the replication. Only the leader of the datacenter has current values.
#[derive(Debug, Default)]
pub(crate) struct ReplicationStatus(Mutex<AclReplication>);

impl ReplicationStatus {
    /// Returns the state for clients.
    pub(crate) fn get(&self, config: &Config) -> AclReplication {
        let Some(source) = source(config) else { return AclReplication::default() };
        let kind = if config.acl.replicate_tokens { "tokens" } else { "policies" };
        AclReplication { enabled: true, source, kind: kind.into(), ..rt::lock(&self.0).clone() }
    }

    fn update(&self, change: impl FnOnce(&mut AclReplication)) {
        change(&mut rt::lock(&self.0));
    }
}

/// Marks the replication as running until this value is dropped.
struct RunningMark<'a>(&'a ReplicationStatus);

impl<'a> RunningMark<'a> {
    fn new(status: &'a ReplicationStatus) -> Self {
        status.update(|status| *status = AclReplication { running: true, ..Default::default() });
        Self(status)
    }
}

impl Drop for RunningMark<'_> {
    fn drop(&mut self) {
        self.0.update(|status| status.running = false);
    }
}

/// Returns the datacenter from which this datacenter copies the objects. `None` if it does not copy
/// any.
fn source(config: &Config) -> Option<Name> {
    primary_datacenter(config).filter(|_| config.acl.enabled)
}

/// Keeps the tables equal to those of the primary datacenter. Returns immediately if this is the
/// primary datacenter.
pub(crate) async fn run(context: LeaderContext) {
    let Some(primary) = source(&context.config) else { return };
    let status = &context.duties.replication;
    let _running = RunningMark::new(status);
    let replication = Replication { context: &context, primary };
    let mut retry = RETRY.retry(&problems::ACL_REPLICATION);
    loop {
        let Err(error) = replication.follow(&mut retry).await;
        let pause = retry.fail(&error) + context.rng.jitter(PAUSE_MIN);
        tracing::warn!(primary = %replication.primary, %error, retry_in = ?pause,
            "cannot copy tokens and policies from the primary datacenter; retrying");
        status.update(|status| {
            status.error_ms = context.clock.wall_ms();
            status.error = error.to_string().into();
        });
        let paused = context.clock.sleep_until(context.clock.now() + pause);
        context.duties.acl_rounds.unless_requested(paused).await;
    }
}

/// Logs the objects that a round deletes. In a leader's first round this is a warning: they may be
/// this datacenter's own objects, from the time before it became a secondary one.
pub(crate) fn log_deletions(kind: &str, mut names: Vec<String>, is_first: bool) {
    let number = names.len();
    names.truncate(LOGGED_MAX);
    match (number, is_first) {
        (0, _) => {}
        (_, true) => tracing::warn!(
            number,
            names = %names.join(", "),
            "deleting {kind} that the primary datacenter does not have; a secondary datacenter \
             keeps only copies of the primary one's {kind}"
        ),
        (_, false) => tracing::info!(
            number,
            names = %names.join(", "),
            "deleting {kind} that the primary datacenter no longer has"
        ),
    }
}

fn logged_changes<T: ReplicatedObject>(
    ours: &[Arc<T>],
    theirs: &[Arc<T>],
    is_first: bool,
) -> Vec<AclCommandV1> {
    log_deletions(T::PLURAL, surplus(ours, theirs).map(|row| row.label()).collect(), is_first);
    changes(ours, theirs)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ObjectKind {
    Policies,
    Roles,
    Tokens,
}

impl ObjectKind {
    /// Returns this kind, followed by the kinds to which its objects link.
    fn with_links(self) -> &'static [ObjectKind] {
        match self {
            ObjectKind::Policies => &[ObjectKind::Policies],
            ObjectKind::Roles => &[ObjectKind::Roles, ObjectKind::Policies],
            ObjectKind::Tokens => &[ObjectKind::Tokens, ObjectKind::Roles, ObjectKind::Policies],
        }
    }

    fn read(self) -> AclRead {
        match self {
            ObjectKind::Policies => AclRead::Policies,
            ObjectKind::Roles => AclRead::Roles { policy: "".into() },
            ObjectKind::Tokens => AclRead::Tokens(TokenFilter::default()),
        }
    }

    /// Returns the status field that contains the index up to which objects of this kind were
    /// copied.
    fn index(self, status: &mut AclReplication) -> &mut u64 {
        match self {
            ObjectKind::Policies => &mut status.policies_index,
            ObjectKind::Roles => &mut status.roles_index,
            ObjectKind::Tokens => &mut status.tokens_index,
        }
    }
}

/// All objects of one kind in the primary datacenter.
struct List {
    rows: Rows,
    index: LogIndex,
}

enum Rows {
    Policies(Vec<Arc<AclPolicyV1>>),
    Roles(Vec<Arc<AclRoleV1>>),
    Tokens(Vec<Arc<AclTokenV1>>),
}

impl List {
    fn new(answer: RpcResult) -> Result<Self, RpcError> {
        let reply = answer?;
        // A filtered list is incomplete. Using it would delete the missing objects in this
        // datacenter.
        if reply.meta.filtered {
            return Err(rejected("the replication token may not read all objects"));
        }
        let rows = match reply.body.try_into()? {
            AclReply::Policies(rows) => Rows::Policies(rows),
            AclReply::Roles(rows, _) => Rows::Roles(rows),
            AclReply::Tokens(rows, _) => Rows::Tokens(rows),
            _ => return Err(RpcError::unexpected_reply()),
        };
        Ok(Self { rows, index: reply.meta.index })
    }
}

struct Replication<'a> {
    context: &'a LeaderContext,
    primary: Name,
}

impl Replication<'_> {
    /// Copies everything, and then every change. Returns only if there is an error. Reports the
    /// first success to `retry`.
    async fn follow(&self, retry: &mut Retry) -> Result<!, RpcError> {
        let first = match self.context.config.acl.replicate_tokens {
            true => ObjectKind::Tokens,
            false => ObjectKind::Roles,
        };
        let rounds = &self.context.duties.acl_rounds;
        rounds.serve(self.copy(first, None)).await?;
        retry.succeed();
        let reads = first.with_links().iter().map(|kind| self.next_change(*kind));
        let mut reads: FuturesUnordered<_> = reads.collect();
        loop {
            let change = async {
                self.context.clock.sleep_until(self.context.clock.now() + ROUND_GAP).await;
                reads.next().await
            };
            let Some(change) = rounds.unless_requested(change).await else {
                rounds.serve(self.copy(first, None)).await?;
                continue;
            };
            let Some((kind, list)) = change else {
                return Err(RpcError::Broken("no reads are left".to_owned()));
            };
            let (list, known) = (list?, self.copied(kind));
            if list.index != known {
                // If the index of the response is lower, there are two possible reasons: an earlier
                // round has already copied newer objects, or the primary datacenter has restored an
                // archive. Reading the objects again is right in both cases.
                self.copy(kind, Some(list).filter(|list| list.index > known)).await?;
            }
            let now_ms = self.context.clock.wall_ms();
            self.context.duties.replication.update(|status| status.success_ms = now_ms);
            reads.push(self.next_change(kind));
        }
    }

    /// Index up to which a kind of objects was copied.
    fn copied(&self, kind: ObjectKind) -> LogIndex {
        let mut status = rt::lock(&self.context.duties.replication.0);
        LogIndex(*kind.index(&mut status))
    }

    /// Reads all objects of one kind. If `after` is not zero, first waits until one of them has
    /// changed after this index, but at most for [`WAIT`].
    fn read(&self, kind: ObjectKind, after: LogIndex) -> BoxFuture<'static, RpcResult> {
        self.context.ask_primary(&self.primary, Op::AclRead(kind.read()), after, WAIT)
    }

    /// Waits for the next change of a kind of objects.
    fn next_change(
        &self,
        kind: ObjectKind,
    ) -> BoxFuture<'static, (ObjectKind, Result<List, RpcError>)> {
        let answer = self.read(kind, self.copied(kind));
        Box::pin(async move { (kind, List::new(answer.await)) })
    }

    /// Copies all objects of one kind, and the objects that they link to. `changed` contains the
    /// objects of this kind if they were already read.
    ///
    /// The linked objects are read last and stored first. So a new token never lacks a policy that
    /// it has in the primary datacenter.
    async fn copy(&self, kind: ObjectKind, mut changed: Option<List>) -> Result<(), RpcError> {
        let origin = CopyOrigin::read(self.context, &self.primary).await?;
        let mut lists = Vec::new();
        for kind in kind.with_links() {
            let list = match changed.take() {
                Some(list) => list,
                None => List::new(self.read(*kind, LogIndex::ZERO).await)?,
            };
            let (plural, deletes) = self.compare(&list.rows);
            origin.admit(self.context, plural, list.index, deletes).await?;
            lists.push((*kind, list));
        }

        for (kind, list) in lists.into_iter().rev() {
            if kind == ObjectKind::Tokens {
                self.copy_users().await?;
            }
            for command in self.commands(&list.rows, self.copied(kind) == LogIndex::ZERO)? {
                let command = Command::AclV1(command);
                self.context.propose("acl-replication", command).await?;
            }
            let now_ms = self.context.clock.wall_ms();
            self.context.duties.replication.update(|status| {
                *kind.index(status) = list.index.0;
                status.success_ms = now_ms;
            });
        }
        Ok(())
    }

    /// Copies the users. Each change of a user also changes its token, so users need no blocking
    /// read of their own. They are read after the tokens and stored before them, so that an old
    /// password never leads to a new secret.
    async fn copy_users(&self) -> Result<(), RpcError> {
        let op = Op::AclRead(AclRead::Users);
        let answer = self.context.ask_primary(&self.primary, op, LogIndex::ZERO, Duration::ZERO);
        let AclReply::Users(theirs, _) = answer.await?.body.try_into()? else {
            return Err(RpcError::unexpected_reply());
        };
        let theirs: Vec<_> = theirs.into_iter().map(|row| row.user).collect();
        if theirs.iter().any(|user| &*user.password_hash.0 == HIDDEN) {
            return Err(rejected("the replication token needs acl:write to copy users"));
        }
        let ours = self.context.consensus.state().acl();
        // A user must not lead to a local token that has the same accessor id.
        let is_global =
            |user: &Arc<AclUserV1>| ours.token(user.accessor).is_none_or(|own| !own.local);
        let theirs: Vec<_> = theirs.into_iter().filter(is_global).collect();
        let commands = logged_changes(&ours.users(), &theirs, false);
        drop(ours);
        for command in commands {
            self.context.propose("acl-replication", Command::AclV1(command)).await?;
        }
        Ok(())
    }

    /// Returns the name of these objects, and whether we have any that the primary datacenter lacks.
    fn compare(&self, rows: &Rows) -> (&'static str, bool) {
        fn of<T: ReplicatedObject>(ours: &[Arc<T>], theirs: &[Arc<T>]) -> (&'static str, bool) {
            (T::PLURAL, surplus(ours, theirs).next().is_some())
        }

        let ours = self.context.consensus.state().acl();
        match rows {
            Rows::Policies(theirs) => of(&ours.policies(), theirs),
            Rows::Roles(theirs) => of(&ours.roles(), theirs),
            Rows::Tokens(theirs) => {
                let global: Vec<_> = ours.tokens().into_iter().filter(|row| !row.local).collect();
                of(&global, theirs)
            }
        }
    }

    /// Returns the commands that make our objects equal to those of the primary datacenter.
    /// `is_first` says whether this leader copies objects of this kind for the first time.
    fn commands(&self, rows: &Rows, is_first: bool) -> Result<Vec<AclCommandV1>, RpcError> {
        let ours = self.context.consensus.state().acl();
        Ok(match rows {
            Rows::Policies(theirs) => logged_changes(&ours.policies(), theirs, is_first),
            Rows::Roles(theirs) => logged_changes(&ours.roles(), theirs, is_first),
            Rows::Tokens(theirs) => {
                let now_ms = self.context.clock.wall_ms();
                let (local, global): (Vec<_>, Vec<_>) =
                    ours.tokens().into_iter().partition(|row| row.local);
                let theirs = replicated_tokens(theirs, &local, now_ms).map_err(rejected)?;
                logged_changes(&global, &theirs, is_first)
            }
        })
    }
}
