//! Exchanges of member tables over streams: which members this node contacts and why, and what both
//! sides send each other.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use model::gossip::members::MembershipError;
use model::{Name, NodeId};

use crate::context::{CoreContext, CoreRequest, DriverAction};
use crate::handle::AnsweringNode;
use crate::planted::{Bug, planted};
use crate::sync::own_id::JoinTarget;
use crate::sync::{TableSync, merge};
use crate::timers::TimerAction;
use crate::wire::buckets::BucketHashes;
use crate::wire::exchange::{FullState, Hello, HelloRefusal, RefusalKind, frame};
use crate::wire::share::MemberTablePart;
use crate::wire::{Malformed, WireReader, dropped};

/// Maximum number of exchanges that this node has open at the same time, not counting those that
/// other nodes started.
const DIALS_MAX: usize = 64;
/// Minimum time between two exchanges that settle differences between member tables.
const SYNC_EVERY: Duration = Duration::from_secs(2);
/// Minimum time between two exchanges that settle differences, if the first exchange brought at
/// most 125 members. If it brought more, the minimum time is `PER_MEMBER` for each of them, but at
/// most [`SYNC_EVERY`]. The time is short, so that the last differences are settled soon after many
/// nodes have started together. The traffic is low: 250 members per second take only 15 KB.
const SMALL_SYNC_EVERY: Duration = Duration::from_millis(500);
const PER_MEMBER: Duration = Duration::from_millis(4);
/// Time after joining at which a node compares its member table with that of a second member.
/// Without this second comparison, nodes that joined each other in pairs at the same moment would
/// not learn of the other pairs.
const SECOND_AFTER: Duration = Duration::from_millis(1_500);

/// The reason for exchanging member tables with a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SyncReason {
    /// An attempt to join. The caller gets the result.
    Join,
    /// Asks whether this node may join with its id. Neither side merges anything.
    Question,
    /// The other member's digest of the live members differs from this node's digest.
    Sync,
    /// The member was marked as failed, but may be alive.
    Reconnect,
    /// The previous exchange has shown that the member lacks entries that this node has. This
    /// exchange sends them.
    Push,
}

/// An exchange that this node started and that is still open.
#[derive(Debug, Clone, Copy)]
pub(super) struct PendingExchange {
    purpose: SyncReason,
    to: SocketAddr,
    /// The node that must answer. `None` for a join address, at which any node may.
    node: Option<NodeId>,
}

/// The result of an exchange that this node started. It contains the two frames of the response, or
/// only one frame if the response is a refusal. An error means that no response arrived.
pub(crate) type DialResult = Result<(Vec<u8>, Option<Vec<u8>>), String>;

impl TableSync {
    /// Joins the pool through the node at this address, unless another one is `expected`. The result
    /// arrives as [`DriverAction::Joined`] with the returned token.
    pub(crate) fn join(
        &mut self,
        ctx: &mut CoreContext,
        to: SocketAddr,
        expected: Option<NodeId>,
    ) -> u64 {
        let token = self.next_token();
        if ctx.leaving || self.pending.len() + self.own_id.waiting() >= DIALS_MAX {
            let why = "this node is leaving, or contacts too many nodes at once".to_owned();
            let result = Err(MembershipError::Join(why));
            ctx.effects.push_back(DriverAction::Joined { token, result });
        } else if self.own_id.must_ask() {
            self.ask(ctx, token, (to, expected));
        } else {
            self.compare_with(ctx, token, to, SyncReason::Join, expected);
        }
        token
    }

    fn next_token(&mut self) -> u64 {
        self.last_token += 1;
        self.last_token
    }

    /// Asks a node whether this one may join with its id.
    fn ask(&mut self, ctx: &mut CoreContext, token: u64, (to, node): JoinTarget) {
        let state = FullState { ltime: ctx.lamport.now(), entries: Vec::new() }.encode();
        let pending = PendingExchange { purpose: SyncReason::Question, to, node };
        self.open_dial(ctx, token, pending, BucketHashes::NONE, state);
    }

    fn on_question_answered(
        &mut self,
        ctx: &mut CoreContext,
        token: u64,
        target: JoinTarget,
        result: Result<AnsweringNode, MembershipError>,
    ) {
        match &result {
            Ok(AnsweringNode::Member(_)) => {
                // No caller waits for the tokens of these questions.
                for witness in self.own_id.on_accepted(ctx, token, target) {
                    let token = self.next_token();
                    self.ask(ctx, token, witness);
                }
                return;
            }
            Err(MembershipError::IdTaken(_)) => {
                for token in self.own_id.on_refused(ctx.now, target) {
                    ctx.effects.push_back(DriverAction::Joined { token, result: result.clone() });
                }
            }
            _ => {}
        }
        ctx.effects.push_back(DriverAction::Joined { token, result });
    }

    /// Joins through the members that have accepted a question, now that none has refused one in time.
    pub(crate) fn on_join_decision_due(&mut self, ctx: &mut CoreContext) {
        for (token, (to, node)) in self.own_id.on_decision_due(ctx.now) {
            self.compare_with(ctx, token, to, SyncReason::Join, node);
        }
    }

    /// Starts an exchange with a member.
    pub(crate) fn contact(&mut self, ctx: &mut CoreContext, node: &NodeId, purpose: SyncReason) {
        let Some(to) = ctx.table.get(node).map(|entry| entry.id().addr) else { return };
        let busy = self.pending.values().any(|pending| pending.node.as_ref() == Some(node));
        if ctx.leaving || busy {
            return;
        }
        if self.pending.len() >= DIALS_MAX {
            return dropped("too many exchanges");
        }
        let token = self.next_token();
        self.compare_with(ctx, token, to, purpose, Some(*node));
    }

    /// Starts an exchange in which both sides compare their tables, and asks for all entries that
    /// differ.
    fn compare_with(
        &mut self,
        ctx: &mut CoreContext,
        token: u64,
        to: SocketAddr,
        purpose: SyncReason,
        node: Option<NodeId>,
    ) {
        let buckets = BucketHashes::of(ctx.table.summaries(), ctx.rng.u64() as u32);
        // Send only our own entry and the other node's. If our entry about the other node says that
        // it is gone, the other node refutes this.
        let told = [Some(ctx.config.node_id), node];
        let entries = merge::entries(ctx, |node| told.contains(&Some(*node)));
        let state = FullState { ltime: ctx.lamport.now(), entries }.encode();
        self.open_dial(ctx, token, PendingExchange { purpose, to, node }, buckets, state);
    }

    fn open_dial(
        &mut self,
        ctx: &mut CoreContext,
        token: u64,
        pending: PendingExchange,
        buckets: BucketHashes,
        state: Vec<u8>,
    ) {
        self.pending.insert(token, pending);
        let hello = Hello { expected: pending.node, ..hello(ctx, buckets) }.encode(frame::HELLO);
        metrics::counter!("memberlist.tcp.connect").increment(1);
        ctx.effects.push_back(DriverAction::Dial { token, to: pending.to, hello, state });
    }

    /// Compares this node's digest with the digest of a member that answered a probe.
    pub(crate) fn on_digest(
        &mut self,
        ctx: &mut CoreContext,
        from: &NodeId,
        body: &[u8],
    ) -> Result<(), Malformed> {
        let mut reader = WireReader(body);
        let (live, hash) = (reader.u32()?, reader.u64()?);
        if planted(Bug::DigestIgnored) {
            return Ok(());
        }
        let own = ctx.table.digest();
        if (own.live, own.hash) == (live, hash) {
            self.mismatches = 0;
            return Ok(());
        }
        self.mismatches = self.mismatches.saturating_add(1);
        metrics::counter!("memberlist.digest.mismatch").increment(1);
        // The missing changes may still arrive by gossip. Do not wait for gossip if the other side
        // has more live members, if this node lacks a member's record, if the digests differ
        // repeatedly, or if this node has nothing left to gossip.
        if live > own.live || ctx.table.has_nameless() || self.mismatches >= 2 || ctx.backlog() == 0
        {
            self.sync_with(ctx, from, SyncReason::Sync);
        }
        Ok(())
    }

    /// Starts an exchange that settles the differences between this node's table and the member's.
    /// Does nothing if the last such exchange was too recent.
    pub(crate) fn sync_with(&mut self, ctx: &mut CoreContext, node: &NodeId, purpose: SyncReason) {
        if ctx.now >= self.next_sync {
            self.next_sync = ctx.now + SYNC_EVERY;
            self.mismatches = 0;
            self.contact(ctx, node, purpose);
        }
    }

    /// Compares this node's table with the table of a second member, other than the one through
    /// which this node joined.
    pub(crate) fn on_second_sync_due(&mut self, ctx: &mut CoreContext) {
        let Some(first) = self.joined.take() else { return };
        let others = ctx.table.live_others().map(|entry| entry.id().node);
        let others: Vec<NodeId> = others.filter(|node| *node != first).collect();
        let pick = ctx.rng.below(others.len().max(1) as u64) as usize;
        if let Some(other) = others.get(pick) {
            self.contact(ctx, other, SyncReason::Sync);
        }
    }

    /// Handles the result of an exchange that this node started. `admit` checks the hello of the
    /// other side.
    pub(crate) fn on_dialed(
        &mut self,
        ctx: &mut CoreContext,
        token: u64,
        answer: DialResult,
        admit: impl FnOnce(&mut CoreContext, &Hello) -> Result<(), HelloRefusal>,
    ) {
        let Some(pending) = self.pending.remove(&token) else { return };
        let is_unanswered = answer.is_err();
        let result = answer.map_err(MembershipError::Join).and_then(|(welcome, state)| {
            self.on_answer(ctx, pending, &welcome, state.as_deref(), admit)
        });

        let is_stranger = matches!(result, Ok(AnsweringNode::Stranger(_)));
        if is_stranger {
            dropped("other node");
        }
        if pending.purpose == SyncReason::Reconnect && (is_unanswered || is_stranger) {
            self.on_reconnect_unanswered(ctx);
        }
        if let Err(MembershipError::IdTaken(text)) = &result {
            self.own_id.on_objection(ctx, text);
        }

        match pending.purpose {
            SyncReason::Question => {
                self.on_question_answered(ctx, token, (pending.to, pending.node), result);
            }
            SyncReason::Join => ctx.effects.push_back(DriverAction::Joined { token, result }),
            SyncReason::Sync | SyncReason::Reconnect | SyncReason::Push => {
                if let Err(error) = &result {
                    tracing::debug!(to = %pending.to, %error,
                        "cannot exchange member lists with another member; trying again later");
                }
            }
        }
    }

    fn on_answer(
        &mut self,
        ctx: &mut CoreContext,
        pending: PendingExchange,
        welcome: &[u8],
        state: Option<&[u8]>,
        admit: impl FnOnce(&mut CoreContext, &Hello) -> Result<(), HelloRefusal>,
    ) -> Result<AnsweringNode, MembershipError> {
        if welcome.first() == Some(&frame::REFUSAL) {
            let refusal = HelloRefusal::decode(welcome).map_err(|_| not_gossip())?;
            return match refusal.kind {
                RefusalKind::Yourself => Ok(AnsweringNode::Ourselves),
                RefusalKind::OtherNode => {
                    refusal.text.parse().map(AnsweringNode::Stranger).map_err(|_| not_gossip())
                }
                RefusalKind::ConflictingId => Err(MembershipError::IdTaken(refusal.text)),
                _ => Err(refused(refusal)),
            };
        }
        let hello = Hello::decode(frame::WELCOME, welcome).map_err(|_| not_gossip())?;
        if pending.purpose == SyncReason::Question {
            return Ok(AnsweringNode::Member(Name::from(hello.name)));
        }

        let state = state.ok_or_else(not_gossip)?;
        admit(ctx, &hello).map_err(refused)?;
        let share = MemberTablePart::decode(state).map_err(|_| not_gossip())?;
        self.on_share(ctx, pending, hello.id.node, share);
        if pending.purpose == SyncReason::Join {
            self.joined = Some(hello.id.node);
            ctx.schedule(SECOND_AFTER, TimerAction::SecondSync);
        }
        Ok(AnsweringNode::Member(Name::from(hello.name)))
    }

    /// Merges the entries in which the other side's table differs from ours. Then sends the other
    /// side the entries that it lacks.
    fn on_share(
        &mut self,
        ctx: &mut CoreContext,
        pending: PendingExchange,
        from: NodeId,
        share: MemberTablePart,
    ) {
        if pending.purpose == SyncReason::Sync {
            let brought = u32::try_from(share.entries.len()).unwrap_or(u32::MAX);
            let pause = PER_MEMBER.saturating_mul(brought).max(SMALL_SYNC_EVERY);
            self.next_sync = self.next_sync.min(ctx.now + pause);
        }
        let lacking = merge::lacking(ctx, &share);
        merge::merge(ctx, share.ltime, share.entries);
        if !lacking.is_empty() && pending.purpose != SyncReason::Push && !ctx.leaving {
            // Queue a request instead of sending the entries now, so that the merge finishes first.
            ctx.requests.push_back(CoreRequest::Push { to: pending.to, node: from, lacking });
        }
    }

    /// Sends a node the entries that it lacks.
    pub(crate) fn push(
        &mut self,
        ctx: &mut CoreContext,
        to: SocketAddr,
        node: NodeId,
        lacking: &BTreeSet<NodeId>,
    ) {
        let entries = merge::entries(ctx, |node| lacking.contains(node));
        let buckets = BucketHashes::NONE.differing(ctx.table.summaries());
        let state = MemberTablePart { ltime: ctx.lamport.now(), buckets, entries }.encode();
        let pending = PendingExchange { purpose: SyncReason::Push, to, node: Some(node) };
        let token = self.next_token();
        self.open_dial(ctx, token, pending, BucketHashes::NONE, state);
    }
}

/// Builds the hello with which this node introduces itself.
pub(crate) fn hello(ctx: &CoreContext, buckets: BucketHashes) -> Hello {
    Hello {
        label: ctx.config.label.clone(),
        datacenter: ctx.config.scope().to_owned(),
        id: ctx.own(),
        name: ctx.config.node_name.clone(),
        buckets,
        expected: None,
    }
}

/// Merges the member-table entries that a node sent after its hello was accepted. Returns the
/// hello.
pub(crate) fn on_state(
    ctx: &mut CoreContext,
    hello: &[u8],
    bytes: &[u8],
) -> Result<Hello, Malformed> {
    let hello = Hello::decode(frame::HELLO, hello).map_err(|_| Malformed)?;
    let (ltime, entries) = if bytes.first() == Some(&frame::SHARE) {
        let share = MemberTablePart::decode(bytes)?;
        (share.ltime, share.entries)
    } else {
        let state = FullState::decode(bytes)?;
        (state.ltime, state.entries)
    };
    metrics::counter!("memberlist.tcp.accept").increment(1);
    merge::merge(ctx, ltime, entries);
    Ok(hello)
}

/// Returns the two frames of the response to the node that sent this hello.
pub(crate) fn response(ctx: &mut CoreContext, to: &Hello) -> (Vec<u8>, Vec<u8>) {
    let buckets = to.buckets.differing(ctx.table.summaries());
    let mut entries = merge::entries(ctx, |node| buckets.holds(node));
    entries.extend(merge::removal(ctx, &to.id));

    let state = MemberTablePart { ltime: ctx.lamport.now(), buckets, entries }.encode();
    (hello(ctx, BucketHashes::NONE).encode(frame::WELCOME), state)
}

fn not_gossip() -> MembershipError {
    MembershipError::Join("the other side does not speak Muster's gossip protocol".to_owned())
}

fn refused(refusal: HelloRefusal) -> MembershipError {
    match refusal.kind {
        RefusalKind::NameTaken | RefusalKind::ConflictingId => MembershipError::Taken(refusal.text),
        _ => MembershipError::Join(refusal.text),
    }
}
