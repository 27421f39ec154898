//! Checks a single member: asks it "are you alive?" until it answers or is marked as failed.
//!
//! A check starts when there is a reason to doubt a member:
//!
//! - a connection to the member broke ([`FailureDetector::probe_now`]),
//! - a direct probe timed out,
//! - the member is the neighbour that this node watches, and has fallen silent (`watch`),
//! - another member asked this node whether the member answers (`confirm`),
//! - this node has asked the member such a question about another one, which seems to have died,
//!   and gets no reply, or
//! - a Down update about the member arrived while outdated Down updates are spreading
//!   (`admission`).
//!
//! A check asks the member three times. If this node itself doubts the member, it also asks other
//! members whether the member answers them. It does so with every second question.
//!
//! If the member remains silent, it becomes a suspect. The member learns of the suspicion and can
//! refute it. The member is marked as failed when the suspicion times out (`timing`), or earlier if
//! its port proves that the process is gone (`refusal`).

use std::collections::BTreeMap;
use std::time::Duration;

use model::NodeId;

use crate::context::{CoreContext, DriverAction};
use crate::failure::confirm::LivenessResult;
use crate::failure::refusal::ClosedPorts;
use crate::failure::{FailureDetector, isolation, reason, stream_ping};
use crate::members::entry::MemberEntry;
use crate::members::swim::{State, Update};
use crate::planted::{Bug, planted};
use crate::timers::TimerAction;
use crate::wire::envelope::ExtensionKind;
use crate::wire::failure_reason::{FailureEvidence, FailureReason};
use crate::wire::identity::{Id, Incarnation};
use crate::wire::question::LivenessQuestion;
use crate::wire::{Malformed, WireReader, dropped};

/// Number of unanswered questions "are you alive?" after which a member is suspected. If the
/// member's port has refused our packets, twice as many questions are needed.
const QUESTIONS: u32 = 3;
/// Maximum number of members that are checked at the same time. If more members fail together, the
/// others are checked when they are probed again.
pub(crate) const CHECKS_MAX: usize = 1_024;
/// Approximate number of client agents that check a server when their connections to it break. If
/// the pool has more agents, the others do not check the server. Otherwise, all agents together
/// could flood a server that has merely restarted.
const HINTED_MAX: usize = 32;

/// A check whether one member is alive.
#[derive(Debug)]
pub(crate) struct LivenessCheck {
    id: Id,
    nonce: u32,
    /// When this node sent the first question that is still unanswered.
    since: Duration,
    /// When to take the next step of the check. Timers that fire earlier are ignored.
    next: Duration,
    /// Number of questions sent to the member.
    asked: u32,
    /// Whether this node itself doubts the member. If so, silence leads to a suspicion. Otherwise,
    /// the result is only reported to the members that asked for the check.
    pub(crate) own: bool,
    /// The member that sent a Down update about the checked member, and the incarnation in that
    /// update. This node accepts the update only if the checked member does not answer this node
    /// either.
    reported_down: Option<(NodeId, Incarnation)>,
    /// Members that asked this node whether the checked member answers, and that wait for the
    /// result.
    pub(crate) askers: Vec<NodeId>,
    /// Whether this node passes their question on to other members.
    pub(super) passes_on: bool,
    pub(crate) refusals: ClosedPorts,
    /// Members that this node asked whether the checked member answers them, with their findings so
    /// far.
    pub(crate) findings: BTreeMap<NodeId, Option<LivenessResult>>,
    /// The incarnation at which this node suspects the member. `None` if it does not suspect the
    /// member.
    pub(crate) suspected: Option<Incarnation>,
}

impl LivenessCheck {
    /// Returns how many other members reported this finding about the checked member.
    pub(crate) fn found(&self, wanted: LivenessResult) -> usize {
        self.findings.values().filter(|finding| **finding == Some(wanted)).count()
    }

    /// Returns for how long the checked member has not answered, and which other members got no
    /// answer from it either. `None` if this node does not suspect the member.
    pub(crate) fn suspicion(&self, now: Duration) -> Option<(Duration, Vec<NodeId>)> {
        self.suspected?;
        let silent = |finding: &Option<LivenessResult>| {
            matches!(finding, Some(LivenessResult::Silent | LivenessResult::Refused))
        };
        let others = self.findings.iter().filter(|(_, finding)| silent(finding));
        Some((now.saturating_sub(self.since), others.map(|(node, _)| *node).collect()))
    }

    /// Number of other members that got no answer from the checked member either.
    pub(crate) fn confirmed(&self) -> usize {
        if planted(Bug::ConfirmationsIgnored) {
            return 0;
        }
        self.found(LivenessResult::Silent) + self.found(LivenessResult::Refused)
    }

    /// Discards all evidence and starts again with the first question.
    fn start_over(&mut self, now: Duration) {
        (self.since, self.next, self.asked) = (now, now, 0);
        self.suspected = None;
        self.findings.clear();
        self.refusals = ClosedPorts::default();
    }
}

impl FailureDetector {
    /// Checks whether a node is still alive. Called if the node may have failed, for example
    /// because a connection to it broke.
    pub(crate) fn probe_now(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        let is_server = |node: &NodeId| {
            let entry = ctx.table.get(node);
            entry.is_some_and(|entry| entry.tags().get("role").as_deref() == Some("consul"))
        };
        let others = ctx.others();
        if others > HINTED_MAX
            && is_server(node)
            && !is_server(&ctx.config.node_id)
            && ctx.rng.below(others as u64) >= HINTED_MAX as u64
        {
            return;
        }
        self.start_check(ctx, node);
    }

    /// Starts a check because this node itself doubts the member.
    pub(crate) fn start_check(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        let now = ctx.now;
        self.start_check_since(ctx, node, now);
    }

    /// Like [`FailureDetector::start_check`]. `since` is when this node sent a question that was not
    /// answered.
    pub(super) fn start_check_since(
        &mut self,
        ctx: &mut CoreContext,
        node: &NodeId,
        since: Duration,
    ) {
        if let Some(check) = self.open_check(ctx, node) {
            check.own = true;
            check.since = check.since.min(since);
        }
    }

    /// Returns the check of a live member, starting one if there is none.
    pub(super) fn open_check(
        &mut self,
        ctx: &mut CoreContext,
        node: &NodeId,
    ) -> Option<&mut LivenessCheck> {
        if !self.checks.contains_key(node) {
            let id = ctx.table.other(node).filter(|entry| entry.is_live()).map(MemberEntry::id)?;
            if self.checks.len() >= CHECKS_MAX {
                dropped("too many checks");
                return None;
            }
            let check = LivenessCheck {
                id,
                nonce: (ctx.rng.u64() & u64::from(u32::MAX)) as u32,
                since: ctx.now,
                next: ctx.now,
                asked: 0,
                own: false,
                reported_down: None,
                askers: Vec::new(),
                passes_on: false,
                refusals: ClosedPorts::default(),
                findings: BTreeMap::new(),
                suspected: None,
            };
            self.checks.insert(*node, check);
            ctx.timers.push(ctx.now, TimerAction::Check(*node));
        }
        self.checks.get_mut(node)
    }

    /// Verifies a Down update about `node`, which the member `by` sent. The update is accepted as
    /// soon as `node` fails to answer this node too.
    pub(crate) fn verify_down(
        &mut self,
        ctx: &mut CoreContext,
        node: &NodeId,
        at: Incarnation,
        by: NodeId,
    ) {
        let live = ctx.is_live(node);
        let Some(check) = self.open_check(ctx, node) else {
            // Too many checks are open to verify the Down update, so accept the update.
            if live {
                self.mark_failed(ctx, node, FailureReason::reported_by(by));
            }
            return;
        };
        check.reported_down = Some((by, at));
        if check.suspected == Some(at) && !self.is_isolated(ctx) {
            self.mark_failed(ctx, node, FailureReason::reported_by(by));
        }
    }

    /// Returns the member that sent a Down update about `node`; `None` if `node` has refuted the
    /// update.
    fn reporter(&self, ctx: &CoreContext, node: &NodeId) -> Option<NodeId> {
        let (by, at) = self.checks.get(node)?.reported_down?;
        (ctx.table.other(node)?.peer.incarnation <= at).then_some(by)
    }

    /// Handles a failed probe, after which the SWIM library considers the member suspect.
    pub(crate) fn on_suspect(&mut self, ctx: &mut CoreContext, id: &Id, incarnation: Incarnation) {
        // Usually, the check was already started when the direct probe timed out.
        self.start_check(ctx, &id.node);
        if let Some(check) = self.checks.get_mut(&id.node)
            && check.suspected.is_none()
        {
            check.suspected = Some(incarnation);
            note_suspect(ctx, &id.node);
        }
    }

    /// Marks the member as suspected and broadcasts the suspicion, so that the member can refute
    /// it.
    fn suspect(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        let run = ctx.table.other(node).map(MemberEntry::run);
        if let (Some(check), Some((id, incarnation))) = (self.checks.get_mut(node), run) {
            check.suspected = Some(incarnation);
            note_suspect(ctx, node);
            ctx.apply(vec![Update::new(id, incarnation, State::Suspect)], true);
        }
    }

    /// Takes the next step of a check: decides the check, or asks the member once more.
    pub(crate) fn on_check_due(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        let Some(check) = self.checks.get(node).filter(|check| ctx.now >= check.next) else {
            return;
        };
        if let Some(found) = settled(ctx, check) {
            return self.end_check(ctx, node, found);
        }
        let (silence, confirmed) = (ctx.now.saturating_sub(check.since), check.confirmed());
        if self.is_isolated(ctx) {
            // This node receives nothing from anyone, so the member's silence proves nothing. Keep
            // asking: any answer shows that we can receive again.
            if let Some(check) = self.checks.get_mut(node) {
                check.since = ctx.now;
            }
        } else if let Some(by) = self.reporter(ctx, node).filter(|_| check.asked >= QUESTIONS) {
            self.report(ctx, node, LivenessResult::Silent);
            return self.mark_failed(ctx, node, FailureReason::reported_by(by));
        } else if check.suspected.is_some() {
            let timeout = ctx.config.timing.suspicion_timeout(ctx.others() + 1);
            if silence >= timeout.after(confirmed) {
                let count = |count: usize| u8::try_from(count).unwrap_or(u8::MAX);
                let (confirmed, asked) = (count(confirmed), count(check.findings.len()));
                // Too few refusals to hasten the decision still show that the machine runs.
                let refused =
                    check.findings.values().filter(|it| **it == Some(LivenessResult::Refused));
                let evidence = match count(refused.count()) {
                    0 if !check.refusals.any() => {
                        FailureEvidence::Silent { silence, confirmed, asked }
                    }
                    witnesses => FailureEvidence::Refused { witnesses },
                };
                return self.mark_failed(ctx, node, found(ctx, evidence));
            }
        } else if check.asked >= if check.refusals.any() { QUESTIONS * 2 } else { QUESTIONS } {
            let own = check.own;
            self.report(ctx, node, LivenessResult::Silent);
            if !own {
                self.checks.remove(node);
                return;
            }
            self.suspect(ctx, node);
        }
        self.ask(ctx, node);
    }

    /// Asks the member by datagram whether it is alive. If this node itself doubts the member,
    /// every second call does more: it also pings the member over TCP, and asks other members
    /// whether they get an answer.
    fn ask(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        // Do not lengthen this pause if this node's health score is bad, because fewer questions
        // would be weaker evidence.
        let pause = ctx.config.timing.question_pause();
        let timeout = ctx.config.timing.suspicion_timeout(ctx.others() + 1);
        let suspected = ctx.table.other(node).and_then(|entry| {
            // Mention a suspicion even if it comes from another member. The sooner the checked
            // member knows of a suspicion, the sooner it refutes.
            entry.peer.suspected.then_some(entry.peer.incarnation)
        });
        let Some(check) = self.checks.get_mut(node) else { return };
        check.asked += 1;
        check.next = ctx.now + pause;
        if check.suspected.is_some() && !check.refusals.any() {
            let deadline = check.since + timeout.after(check.confirmed());
            check.next = (ctx.now + pause * 2).min(deadline.max(ctx.now + pause / 4));
        }
        let (id, asked, own, since) = (check.id, check.asked, check.own, check.since);
        let question = LivenessQuestion { nonce: check.nonce, suspected };
        ctx.timers.push(check.next, TimerAction::Check(*node));
        ctx.send_extra(id, ExtensionKind::Check, question.encode().to_vec());
        ctx.effects.push_back(DriverAction::Knock { node: *node, to: id.addr });
        if own && asked.is_multiple_of(2) {
            stream_ping::ping(ctx, &id, suspected);
            self.check_silent_verifiers(ctx, node);
            self.ask_others(ctx, node);
        } else if asked == 2 {
            self.pass_on_question(ctx, node);
        }
        self.test_reception(ctx, since);
    }

    /// Handles the report that the member's port refused a packet, because no process listens
    /// there.
    pub(crate) fn on_refused(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        let bystanders = self.bystanders(ctx, node);
        let heard = if bystanders == 0 {
            // Every other member seems to be dead. A packet from any of them disproves that.
            self.heard
        } else {
            ctx.table.other(node).map_or(ctx.now, |entry| entry.peer.heard)
        };
        let Some(check) = self.checks.get_mut(node) else { return };
        let first = !check.refusals.any();
        check.refusals.note(ctx.now, heard);
        // If another member has asked for this check, it would end here. In a small pool, continue
        // it as a check of our own: after most members have died, gossip about the failures may not
        // reach this node.
        check.own |= isolation::is_small(ctx);
        let witnesses = check.found(LivenessResult::Refused);
        let gone = ctx
            .config
            .timing
            .gone_after
            .is_some_and(|after| check.refusals.proves(ctx.now, after, witnesses, bystanders));
        let own = check.own;
        self.report(ctx, node, LivenessResult::Refused);
        let reporter = self.reporter(ctx, node);
        if let Some(by) = reporter.filter(|_| !self.is_isolated(ctx)) {
            self.mark_failed(ctx, node, FailureReason::reported_by(by));
        } else if !own && reporter.is_none() {
            self.checks.remove(node);
        } else if gone && !self.is_isolated(ctx) {
            let witnesses = u8::try_from(witnesses).unwrap_or(u8::MAX);
            let why = found(ctx, FailureEvidence::Refused { witnesses });
            self.mark_failed(ctx, node, why);
        } else if first || witnesses < bystanders.min(2) {
            self.ask_others(ctx, node);
        }
    }

    /// Handles any answer from the member, whether it came by UDP, over TCP or through another
    /// member.
    pub(super) fn on_answer_of(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        self.close_probe(ctx, node);
        // If the member is suspected, an answer does not end the check. The member must also refute
        // with a higher incarnation, which tells all members that it is alive.
        let over =
            |check: &LivenessCheck| check.suspected.is_none() || settled(ctx, check).is_some();
        if self.checks.get(node).is_some_and(over) {
            self.end_check(ctx, node, LivenessResult::Alive);
        }
        self.note_answer(ctx);
    }

    /// Ends the check and reports the finding to the members that asked for it.
    pub(super) fn end_check(
        &mut self,
        ctx: &mut CoreContext,
        node: &NodeId,
        found: LivenessResult,
    ) {
        self.report(ctx, node, found);
        self.checks.remove(node);
    }

    /// Moves the check's deadline to an earlier time, because another member gets no answer from
    /// the checked member either.
    pub(super) fn hasten_check(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        let timeout = ctx.config.timing.suspicion_timeout(ctx.others() + 1);
        if let Some(check) = self.checks.get_mut(node)
            && check.suspected.is_some()
        {
            let deadline = ctx.now.max(check.since + timeout.after(check.confirmed()));
            if deadline < check.next {
                check.next = deadline;
                ctx.timers.push(deadline, TimerAction::Check(*node));
            }
        }
    }

    /// Marks the member as failed and broadcasts the failure.
    fn mark_failed(&mut self, ctx: &mut CoreContext, node: &NodeId, why: FailureReason) {
        self.checks.remove(node);
        let Some(entry) = ctx.table.other(node) else { return };
        let (id, incarnation) = entry.run();
        let (name, text) = (entry.name().map_or("?", |name| name), reason::explain(ctx, &why));
        tracing::info!(name, reason = text, "this node has marked a member as failed");
        metrics::counter!("memberlist.msg.dead").increment(1);
        reason::broadcast(ctx, node, id.generation, &why);
        let down = Update::new(id, incarnation, State::Down);
        // Without a witness, all other members seem to be dead, so none of them needs the update.
        // If a firewall on this machine is the real cause, the update is wrong and must not reach
        // them later.
        let broadcast = !matches!(
            why.evidence,
            FailureEvidence::Refused { witnesses: 0 }
                | FailureEvidence::Silent { confirmed: 0, .. }
        );
        ctx.apply_because(Some(why), vec![down], broadcast);
        // Send now: the other members should not wait for the next round of gossip.
        ctx.gossip();
    }

    /// Discards the evidence against one member and asks it again.
    pub(super) fn start_over(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        if let Some(check) = self.checks.get_mut(node) {
            check.start_over(ctx.now);
            ctx.timers.push(ctx.now, TimerAction::Check(*node));
        }
    }

    /// Restarts all checks when packets arrive again after this node was isolated. Silence during
    /// that time is no evidence against a member.
    pub(super) fn restart_checks(&mut self, ctx: &mut CoreContext) {
        for (node, check) in &mut self.checks {
            check.start_over(ctx.now);
            ctx.timers.push(ctx.now, TimerAction::Check(*node));
        }
    }

    /// Extends all checks by the time for which this process was stalled. During this time, it
    /// could not receive answers.
    pub(crate) fn shift_checks(&mut self, by: Duration) {
        for check in self.checks.values_mut() {
            check.since += by;
            check.refusals.shift(by);
        }
        self.shift_probe(by);
    }

    /// Handles the answer to our question "are you alive?". The member's incarnation was in the
    /// packet's header.
    pub(crate) fn on_checked(
        &mut self,
        ctx: &mut CoreContext,
        from: &NodeId,
        body: &[u8],
    ) -> Result<(), Malformed> {
        let nonce = WireReader(body).u32()?;
        if self.checks.get(from).is_some_and(|check| check.nonce == nonce) {
            self.on_answer_of(ctx, from);
        }
        self.note_answer(ctx);
        Ok(())
    }
}

/// Asks a member whether it is alive, but starts no check. If the member does not answer, nothing
/// follows.
pub(super) fn ask_for_life(ctx: &mut CoreContext, member: Id) {
    let question = LivenessQuestion { nonce: 0, suspected: None };
    ctx.send_extra(member, ExtensionKind::Check, question.encode().to_vec());
}

/// Answers another member's question whether this node is alive. If the other member suspects this
/// node, also refutes the suspicion.
pub(crate) fn on_question(
    ctx: &mut CoreContext,
    from: &NodeId,
    body: &[u8],
) -> Result<(), Malformed> {
    let LivenessQuestion { nonce, suspected } = LivenessQuestion::take(&mut WireReader(body))?;
    if ctx.leaving {
        return Ok(());
    }
    if suspected.is_some() {
        ctx.refute(suspected);
    }
    ctx.send_to_member(from, ExtensionKind::Checked, nonce.to_be_bytes().to_vec());
    Ok(())
}

/// Returns the outcome if the check is already decided: the member refuted, restarted, or is known
/// to be down.
fn settled(ctx: &CoreContext, check: &LivenessCheck) -> Option<LivenessResult> {
    let Some(entry) = ctx.table.other(&check.id.node).filter(|entry| entry.is_live()) else {
        return Some(LivenessResult::Silent);
    };
    let (id, incarnation) = entry.run();
    let refuted = check.suspected.is_some_and(|suspected| incarnation > suspected);
    (refuted || id != check.id).then_some(LivenessResult::Alive)
}

/// Counts a suspicion in the metrics, and records it, so that our packets to the member mention it.
fn note_suspect(ctx: &mut CoreContext, node: &NodeId) {
    metrics::counter!("memberlist.msg.suspect").increment(1);
    if let Some(peer) = ctx.table.peer_mut(node) {
        peer.suspected = true;
    }
}

/// Builds the reason for a failure that this node has detected itself.
fn found(ctx: &CoreContext, evidence: FailureEvidence) -> FailureReason {
    FailureReason { by: ctx.config.node_id, evidence }
}
