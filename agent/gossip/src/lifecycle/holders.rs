//! Asks the holder of a name or id whether it is alive, because a joining node wants the same one.
//!
//! The holder is asked over UDP and over TCP. Otherwise, a member that datagrams do not reach would
//! give every id away.

use std::collections::BTreeMap;
use std::time::Duration;

use model::NodeId;

use crate::context::{CoreContext, CoreRequest, DriverAction};
use crate::failure::stream_ping;
use crate::members::entry::MemberEntry;
use crate::wire::identity::Id;

/// Time in which a holder must answer unless its port accepts connections. Also the minimum time between two
/// questions to it. It is below the pause between two attempts of a refused node.
const ANSWER_TIME: Duration = Duration::from_millis(700);
/// How long a question is remembered. It is above the default pause between two attempts to join.
const ASKED_FOR: Duration = Duration::from_secs(40);
/// Maximum number of remembered questions.
const ASKED_MAX: usize = 256;

/// The recent questions, by the node that was asked.
#[derive(Debug, Default)]
pub(crate) struct HolderQuestions(BTreeMap<NodeId, HolderQuestion>);

#[derive(Debug, Clone, Copy)]
struct HolderQuestion {
    /// The run that was asked.
    holder: Id,
    /// When it was asked first since its last answer.
    since: Duration,
    /// When it was asked last.
    asked: Duration,
    has_answered_stream: bool,
    /// Whether its port has accepted a connection, as the system does for a paused process.
    is_listening: bool,
}

impl HolderQuestions {
    /// Asks another member whether it is alive, unless it has just been asked.
    pub(super) fn ask(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        let Some(holder) = ctx.table.other(node).map(MemberEntry::id) else { return };
        let now = ctx.now;
        self.0.retain(|_, question| now < question.asked + ASKED_FOR);
        let may_ask = match self.0.get(node) {
            Some(question) => now >= question.asked + ANSWER_TIME,
            None => self.0.len() < ASKED_MAX,
        };
        if !may_ask {
            return;
        }

        let first = HolderQuestion {
            holder,
            since: now,
            asked: now,
            has_answered_stream: false,
            is_listening: false,
        };
        let question = self.unanswered(ctx, node).unwrap_or(first);
        self.0.insert(*node, HolderQuestion { asked: now, ..question });

        // Only some members of a large pool carry out the probe, so ask directly too.
        ctx.requests.push_back(CoreRequest::ProbeNow(*node));
        ctx.effects.push_back(DriverAction::StreamKnock { node: *node, to: holder.addr });
        stream_ping::ping(ctx, &holder, None);
    }

    /// Whether the member was asked, and has not answered in time. If its port accepts connections,
    /// it may only be paused, and gets as long as failure detection gives it at least.
    pub(super) fn is_gone(&self, ctx: &CoreContext, node: &NodeId) -> bool {
        self.unanswered(ctx, node).is_some_and(|question| {
            let suspicion = ctx.config.timing.suspicion_timeout(ctx.others() + 1);
            let shortest = suspicion.after(suspicion.confirmations);
            ctx.now >= question.since + if question.is_listening { shortest } else { ANSWER_TIME }
        })
    }

    /// Records that a member has answered a ping over TCP.
    pub(crate) fn on_pong(&mut self, node: &NodeId) {
        self.0.entry(*node).and_modify(|question| question.has_answered_stream = true);
    }

    /// Records that a member's port has accepted a connection.
    pub(crate) fn on_listening(&mut self, node: &NodeId) {
        self.0.entry(*node).and_modify(|question| question.is_listening = true);
    }

    fn unanswered(&self, ctx: &CoreContext, node: &NodeId) -> Option<HolderQuestion> {
        let entry = ctx.table.other(node)?;
        self.0.get(node).copied().filter(|question| {
            let has_answered = question.has_answered_stream || entry.peer.heard > question.since;
            question.holder == entry.id() && ctx.now < question.asked + ASKED_FOR && !has_answered
        })
    }
}
