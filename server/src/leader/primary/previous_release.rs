//! Copies while the primary datacenter, or this one, has servers of 0.6.0.
//!
//! Objects have no versions then, so a round takes over all of them or none. `origin` recognises a primary
//! datacenter that has started empty.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::select_all;
use model::LogIndex;
use model::acl::{AclRead, AclReply, RESERVED_PREFIX, TokenFilter};
use model::backend::BoxFuture;
use model::config_entry::ConfigEntryRead;
use model::primary::{GlobalObject, ObjectList};
use model::row::{ObjectGroupV1, ObjectKeyV1, ObjectVersionV1, SeenChangesV1};
use model::rpc::{Body, Op, Reply, RpcError};
use rt::Backoff;

use super::origin::CopyOrigin;
use super::replication::{ObjectStream, Replication};
use crate::acl::{HIDDEN, rejected};
use crate::primary::BreakPolicy;

/// The waits of the blocking reads, after which the next round finds out whether the upgrade is over. They begin
/// short, because a new cluster of the current release also takes a moment to raise its state version.
const WAITS: Backoff =
    Backoff { first: Duration::from_millis(250), longest: Duration::from_secs(30) };

/// Waits for the next change.
type NextChange = BoxFuture<'static, Result<(), RpcError>>;

/// One stream of replication, with the requests of the previous release.
pub(super) struct PreviousRelease<'a>(pub(super) &'a Replication);

impl PreviousRelease<'_> {
    /// Makes our objects equal to those of the primary datacenter, and returns their highest index.
    pub(super) async fn round(
        &self,
        policy: BreakPolicy,
    ) -> Result<(LogIndex, NextChange), RpcError> {
        let Replication { context, primary, .. } = self.0;
        if context.role(&context.consensus.state()).relies_on_versions() {
            return Err(rejected(format!(
                "the primary datacenter {primary} has servers of an earlier release, which cannot say \
                 what it has changed since the last copy; upgrade them"
            )));
        }

        let origin = CopyOrigin::read(context, primary).await?;
        let seen = self.0.groups().iter().map(|group| (*group, SeenChangesV1::default())).collect();
        let mut theirs = ObjectList { seen, ..ObjectList::default() };
        let wait = WAITS.nth(self.0.earlier_rounds.fetch_add(1, Ordering::Relaxed));
        let mut index = LogIndex::ZERO;
        let mut changes = Vec::new();
        for op in self.0.groups().iter().rev().flat_map(|group| reads(*group)) {
            let reply = context.ask_primary(primary, op.clone(), LogIndex::ZERO, wait).await?;
            index = index.max(reply.meta.index);
            // Each change of a user also changes its token.
            if op != Op::AclRead(AclRead::Users) {
                changes.push(context.ask_primary(primary, op, reply.meta.index, wait));
            }
            theirs
                .objects
                .extend(objects(reply)?.into_iter().map(|it| (it, ObjectVersionV1::default())));
        }

        let is_copy = origin.is_noted(context, self.note()) || self.shares_an_id(&theirs);
        let round = self.0.compare(theirs, BreakPolicy::Accept).await;
        let is_guarded = policy == BreakPolicy::Hold;
        if is_guarded && round.overwrites && !is_copy {
            return Err(rejected(format!(
                "this datacenter has objects that are not from the primary datacenter {primary}, \
                 and keeps them. Upgrade all servers of both, or delete these objects with \
                 `muster operator primary follow`"
            )));
        }
        let deletes = is_guarded && !round.deleted_labels.is_empty();
        origin.admit(context, self.note(), index, deletes).await?;

        self.0.propose(&round, round.object_commands()).await?;
        Ok((index, select_all(changes).map(|(answer, ..)| answer.map(drop)).boxed()))
    }

    /// Whether our objects are copies of those that the primary datacenter has now.
    pub(super) async fn has_copied_from(&self, theirs: &ObjectList) -> Result<bool, RpcError> {
        let Replication { context, primary, .. } = self.0;
        let origin = CopyOrigin::read(context, primary).await?;
        Ok(origin.is_same(context, self.note()).unwrap_or_else(|| self.shares_an_id(theirs)))
    }

    /// Returns the name under which the origin of the stream's copies is noted.
    fn note(&self) -> &'static str {
        match self.0.stream {
            ObjectStream::Acl => "policies",
            ObjectStream::Entries => "config entries",
        }
    }

    /// Whether both datacenters have an object with the same random id. 0.6.0 has left no other trace of
    /// replication if the service mesh was off.
    fn shares_an_id(&self, theirs: &ObjectList) -> bool {
        let state = self.0.context.consensus.state();
        let ours = self.0.groups().iter().flat_map(|group| state.global().objects(*group));
        let ours: BTreeSet<ObjectKeyV1> = ours.map(|object| object.key()).collect();

        let is_random = |key: &ObjectKeyV1| match key {
            ObjectKeyV1::Policy(id) | ObjectKeyV1::Role(id) | ObjectKeyV1::Token(id) => {
                !id.to_string().starts_with(RESERVED_PREFIX)
            }
            ObjectKeyV1::User(_) | ObjectKeyV1::Entry(..) => false,
        };
        theirs
            .objects
            .iter()
            .map(|(object, _)| object.key())
            .any(|key| ours.contains(&key) && is_random(&key))
    }
}

/// Returns the reads for a group. Objects are read before those to which they link, so that no link is missing.
fn reads(group: ObjectGroupV1) -> Vec<Op> {
    match group {
        ObjectGroupV1::Tokens => {
            [AclRead::Tokens(TokenFilter::default()), AclRead::Users].map(Op::AclRead).into()
        }
        ObjectGroupV1::Policies => {
            [AclRead::Roles { policy: "".into() }, AclRead::Policies].map(Op::AclRead).into()
        }
        ObjectGroupV1::Entries => vec![Op::ConfigEntryRead(ConfigEntryRead::All)],
    }
}

fn objects(reply: Reply) -> Result<Vec<GlobalObject>, RpcError> {
    // A filtered list is incomplete. Using it would delete the missing objects in this datacenter.
    if reply.meta.filtered {
        return Err(rejected("the replication token may not read all objects"));
    }
    if let Body::ConfigEntries(rows) = reply.body {
        return Ok(rows.into_iter().map(GlobalObject::Entry).collect());
    }

    Ok(match reply.body.try_into()? {
        AclReply::Policies(rows) => rows.into_iter().map(GlobalObject::Policy).collect(),
        AclReply::Roles(rows, _) => rows.into_iter().map(GlobalObject::Role).collect(),
        AclReply::Tokens(rows, _) if rows.iter().any(|token| &*token.secret.0 == HIDDEN) => {
            return Err(rejected(
                "Failed to retrieve unredacted tokens - replication requires acl:write",
            ));
        }
        AclReply::Tokens(rows, _) => {
            rows.into_iter().filter(|token| !token.local).map(GlobalObject::Token).collect()
        }
        AclReply::Users(rows, _) if rows.iter().any(|row| &*row.user.password_hash.0 == HIDDEN) => {
            return Err(rejected("the replication token needs acl:write to copy users"));
        }
        AclReply::Users(rows, _) => {
            rows.iter().map(|row| GlobalObject::User(Arc::clone(&row.user))).collect()
        }
        _ => return Err(RpcError::unexpected_reply()),
    })
}
