//! Confirms that a member is silent: other members check whether it answers them.
//!
//! This combines SWIM's indirect probes with Lifeguard's confirmations. The checking node asks
//! eight other members at a time, and each of them replies only to the checking node. So the time
//! to a decision does not grow with the pool.
//!
//! The check ends as soon as one of the eight reports that the silent member is alive. The check
//! starts again if one of them reports that the member has refuted, because the refutation may not
//! have reached the checking node.
//!
//! In a small pool, each asked member passes the question on once. With several cut links, the
//! checking node may not reach the only member that gets an answer.

use bytes::BufMut as _;
use model::NodeId;

use crate::context::CoreContext;
use crate::failure::{FailureDetector, isolation};
use crate::members::entry::MemberEntry;
use crate::members::recency::GOODBYE;
use crate::members::swim::{State, Update};
use crate::wire::envelope::ExtensionKind;
use crate::wire::failure_reason::FailureEvidence;
use crate::wire::identity::{Id, Incarnation};
use crate::wire::{Malformed, WireReader};

/// Number of other members that are asked whether the silent member answers them.
const VERIFIERS: usize = 8;
/// Maximum number of members that wait for this node's finding about the same silent member.
/// Requests of further members are ignored, and these members ask again.
const ASKERS_MAX: usize = 16;

/// The last byte of a question that was passed on.
const PASSED_ON: u8 = 1;

/// The result of checking a member, as reported to the members that asked for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum LivenessResult {
    /// The member answered.
    Alive = 0,
    /// The member did not answer.
    Silent = 1,
    /// The member's port refused a packet.
    Refused = 2,
    /// The checked member has refuted: its incarnation is higher than the one that the asking
    /// member knows.
    Refuted = 3,
}

impl FailureDetector {
    /// Asks a few other members whether `node` answers them.
    pub(super) fn ask_others(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        let Some((id, incarnation)) = ctx.table.other(node).map(MemberEntry::run) else { return };
        let found = |other: &NodeId| {
            let check = self.checks.get(node);
            check.is_some_and(|check| check.findings.get(other).is_some_and(Option::is_some))
        };
        let asked = some_others(ctx, VERIFIERS, |other| other != node && !found(other));
        let body = about(&id, incarnation);
        for other in asked {
            if let Some(check) = self.checks.get_mut(node) {
                check.findings.entry(other.node).or_insert(None);
            }
            ctx.send_extra(other, ExtensionKind::Verify, body.clone());
        }
    }

    /// Passes on the question about `node` to the members that have not asked it.
    pub(super) fn pass_on_question(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        let check = self.checks.get(node).filter(|it| it.passes_on && !it.refusals.any());
        let Some((check, (id, incarnation))) =
            check.zip(ctx.table.other(node).map(MemberEntry::run))
        else {
            return;
        };
        let mut body = about(&id, incarnation);
        body.put_u8(PASSED_ON);
        let is_unasked = |other: &NodeId| other != node && !check.askers.contains(other);
        for other in some_others(ctx, ctx.table.live_others().count(), is_unasked) {
            ctx.send_extra(other, ExtensionKind::Verify, body.clone());
        }
    }

    /// Checks the members that were asked about `node` and do not reply, because they may have died
    /// together with `node`.
    ///
    /// Does so only in small pools, and only if the port of `node` refuses packets or another member has
    /// replied. Otherwise, this node's own network may be the reason.
    pub(super) fn check_silent_verifiers(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        let check = self.checks.get(node).filter(|it| it.refusals.any() || it.confirmed() > 0);
        let Some(check) = check.filter(|_| isolation::is_small(ctx)) else { return };
        // The members in `findings` were asked around the time of the previous question to `node`,
        // or earlier. Those that have sent nothing since that question are silent.
        let asked = ctx.now.saturating_sub(ctx.config.timing.question_pause());
        let is_silent =
            |other: &NodeId| ctx.table.other(other).is_some_and(|entry| entry.peer.heard <= asked);
        let waiting = check.findings.iter().filter(|(_, finding)| finding.is_none());
        let silent: Vec<NodeId> = waiting.map(|(other, _)| *other).filter(is_silent).collect();
        for other in &silent {
            self.start_check(ctx, other);
        }
    }

    /// Handles a question of the member `from`: does a certain node answer this node? The member
    /// `from` itself gets no answer from that node.
    pub(crate) fn on_verify(
        &mut self,
        ctx: &mut CoreContext,
        from: &NodeId,
        body: &[u8],
    ) -> Result<(), Malformed> {
        let mut reader = WireReader(body);
        let (node, generation, incarnation) = (reader.node()?, reader.u64()?, reader.u16()?);
        // An isolated node cannot know whether other members are alive.
        if ctx.leaving || node == ctx.config.node_id || self.is_isolated(ctx) {
            return Ok(());
        }
        // Ignore the question if it is about another run of the node than the one in our table.
        let entry = ctx.table.other(&node).filter(|entry| entry.id().generation == generation);
        let Some(entry) = entry else {
            return Ok(());
        };
        let (is_live, known) = (entry.is_live(), entry.peer.incarnation);
        let reason = entry.failure_reason().map(|reason| reason.evidence);
        let unanswered =
            |refused| if refused { LivenessResult::Refused } else { LivenessResult::Silent };
        if !is_live {
            let refused = matches!(reason, Some(FailureEvidence::Refused { .. }));
            tell(ctx, from, &node, unanswered(refused));
        } else if known > incarnation && known != GOODBYE {
            tell(ctx, from, &node, LivenessResult::Refuted);
        } else if let Some(check) = self.open_check(ctx, &node) {
            let refused = check.refusals.any();
            if refused || check.suspected.is_some() {
                tell(ctx, from, &node, unanswered(refused));
            } else if check.askers.len() < ASKERS_MAX && !check.askers.contains(from) {
                check.askers.push(*from);
                check.passes_on |= isolation::is_small(ctx) && reader.u8().ok() != Some(PASSED_ON);
            }
        }
        Ok(())
    }

    /// Sends the finding about `node` to all members that asked for it.
    pub(super) fn report(&mut self, ctx: &mut CoreContext, node: &NodeId, found: LivenessResult) {
        let askers = self.checks.get_mut(node).map(|check| std::mem::take(&mut check.askers));
        for asker in askers.into_iter().flatten() {
            tell(ctx, &asker, node, found);
        }
    }

    /// Handles the finding that another member sends at this node's request.
    pub(crate) fn on_found(
        &mut self,
        ctx: &mut CoreContext,
        from: &NodeId,
        body: &[u8],
    ) -> Result<(), Malformed> {
        let mut reader = WireReader(body);
        let (node, generation, incarnation) = (reader.node()?, reader.u64()?, reader.u16()?);
        let found = match reader.u8()? {
            0 => LivenessResult::Alive,
            1 => LivenessResult::Silent,
            2 => LivenessResult::Refused,
            3 => LivenessResult::Refuted,
            _ => return Err(Malformed),
        };
        self.note_answer(ctx);
        let id = ctx.table.other(&node).map(MemberEntry::id);
        let Some(id) = id.filter(|id| id.generation == generation) else {
            return Ok(());
        };
        let Some(check) = self.checks.get_mut(&node) else {
            return Ok(());
        };
        // Ignore findings of members that this node did not ask. If it has only passed on a question,
        // only a sign of life counts.
        let Some(finding) = check.findings.get_mut(from) else {
            if check.passes_on && !check.own && found == LivenessResult::Alive {
                self.end_check(ctx, &node, found);
            }
            return Ok(());
        };
        match found {
            LivenessResult::Alive => {
                self.watch.excuse(&node, ctx.now);
                self.close_probe(ctx, &node);
                self.end_check(ctx, &node, LivenessResult::Alive);
            }
            LivenessResult::Silent | LivenessResult::Refused => {
                *finding = Some(found);
                self.hasten_check(ctx, &node);
            }
            LivenessResult::Refuted => {
                let news = Update::new(id, incarnation, State::Alive);
                ctx.apply_admitted(vec![news], true);
                // The member may have failed after it refuted, so start again with the first
                // question.
                self.start_over(ctx, &node);
            }
        }
        Ok(())
    }
}

/// Chooses up to `count` random live members. Never chooses this node itself.
fn some_others(ctx: &CoreContext, count: usize, eligible: impl Fn(&NodeId) -> bool) -> Vec<Id> {
    let candidates = ctx.table.live_others().filter(|entry| eligible(&entry.id().node));
    // Use reservoir sampling. It needs a pass over the whole table, which is acceptable, because
    // this function is called only during a check.
    let mut chosen: Vec<Id> = Vec::with_capacity(count);
    for (i, entry) in candidates.enumerate() {
        if chosen.len() < count {
            chosen.push(entry.id());
        } else if let Ok(place) = usize::try_from(ctx.rng.below(i as u64 + 1))
            && let Some(slot) = chosen.get_mut(place)
        {
            *slot = entry.id();
        }
    }
    chosen
}

/// Sends this node's finding about `node` to the member `asker`.
fn tell(ctx: &mut CoreContext, asker: &NodeId, node: &NodeId, found: LivenessResult) {
    let Some((id, incarnation)) = ctx.table.other(node).map(MemberEntry::run) else { return };
    let mut body = about(&id, incarnation);
    body.put_u8(found as u8);
    ctx.send_to_member(asker, ExtensionKind::Found, body);
}

/// Encodes what a message is about: the node, its generation, and its incarnation as the sender
/// knows it.
fn about(id: &Id, incarnation: Incarnation) -> Vec<u8> {
    let mut body = Vec::with_capacity(27);
    body.put_slice(&id.node.0);
    body.put_u64(id.generation);
    body.put_u16(incarnation);
    body
}
