//! Pings over TCP, for members that UDP datagrams do not reach. A network that drops or blocks UDP
//! is no reason to mark a member as failed.

use std::time::Duration;

use bytes::BufMut as _;
use model::NodeId;

use crate::context::{CoreContext, CoreRequest, DriverAction};
use crate::failure::FailureDetector;
use crate::members::entry::MemberEntry;
use crate::members::swim::{State, Update};
use crate::wire::exchange::{VERSION, frame};
use crate::wire::identity::{Id, Incarnation, addressee};
use crate::wire::question::LivenessQuestion;
use crate::wire::{Malformed, WireReader};

/// Maximum size of a ping or pong, in bytes.
pub(crate) const PING_MAX: usize = 64;
/// Minimum time between two warnings that datagrams do not reach a member.
const WARN_EVERY: Duration = Duration::from_secs(600);
/// Minimum time between two exchanges of member tables with members that datagrams do not reach.
const COMPARE_EVERY: Duration = Duration::from_secs(30);
/// Number of members that must answer only over streams before this node takes itself for the cause.
const STREAM_ONLY_MEMBERS: usize = 3;

/// Sends a ping to this member over TCP. The ping consists of the cluster's label, a hash that
/// identifies the receiver, and the question "are you alive?" in the same format as in a datagram.
pub(crate) fn ping(ctx: &mut CoreContext, to: &Id, suspected: Option<Incarnation>) {
    let mut frame = vec![frame::PING, VERSION];
    frame.put_slice(&ctx.label.0);
    frame.put_u64(addressee(to));
    frame.put_slice(&LivenessQuestion { nonce: 0, suspected }.encode());
    ctx.effects.push_back(DriverAction::StreamPing { node: to.node, to: to.addr, frame });
}

/// Handles a ping over TCP. Returns the frame with the answer, or `None` if the ping is not meant
/// for this node.
pub(crate) fn answer(ctx: &mut CoreContext, bytes: &[u8]) -> Option<Vec<u8>> {
    let question = read_ping(ctx, bytes).ok()?;
    if ctx.leaving {
        return None;
    }
    if question.suspected.is_some() {
        ctx.refute(question.suspected);
    }
    let incarnation = ctx.own_incarnation();
    let mut out = vec![frame::PONG, VERSION];
    out.put_u64(addressee(&ctx.own()));
    out.put_u16(incarnation);
    Some(out)
}

fn read_ping(ctx: &CoreContext, bytes: &[u8]) -> Result<LivenessQuestion, Malformed> {
    let mut reader = WireReader(bytes);
    let ours = reader.u8()? == frame::PING
        && reader.u8()? == VERSION
        && reader.take(8)? == ctx.label.0
        && reader.u64()? == addressee(&ctx.own());
    if ours { LivenessQuestion::take(&mut reader) } else { Err(Malformed) }
}

impl FailureDetector {
    /// Handles the answer to a ping over TCP. The answer shows that the member is alive, although
    /// the member did not answer over UDP.
    pub(crate) fn on_pong(&mut self, ctx: &mut CoreContext, node: &NodeId, bytes: &[u8]) {
        let Some(id) = ctx.table.other(node).map(MemberEntry::id) else { return };
        let mut reader = WireReader(bytes);
        let mut read = || -> Result<(bool, Incarnation), Malformed> {
            let ours = reader.u8()? == frame::PONG
                && reader.u8()? == VERSION
                && reader.u64()? == addressee(&id);
            Ok((ours, reader.u16()?))
        };
        let Ok((true, incarnation)) = read() else { return };
        ctx.requests.push_back(CoreRequest::AnsweredStream(*node));
        metrics::counter!("memberlist.degraded.stream").increment(1);
        let silent = self.checks.contains_key(node);
        if silent && self.compared.is_none_or(|at| ctx.now >= at + COMPARE_EVERY) {
            // Perhaps an operator has removed this node while it was cut off. In that case, the
            // member ignores our datagrams, but an exchange of member tables tells this node about
            // the removal.
            self.compared = Some(ctx.now);
            ctx.requests.push_back(CoreRequest::Compare(*node));
        }
        if silent && self.warned.is_none_or(|at| ctx.now >= at + WARN_EVERY) {
            self.warned = Some(ctx.now);
            tracing::warn!(address = %id.addr, "a member answers over TCP but not over UDP: is \
                the gossip port open for both, in both directions?");
        }
        self.note_received(ctx);
        // Broadcast that the member is alive, because its own refutation may not reach any other
        // member.
        let alive = Update::new(id, incarnation, State::Alive);
        ctx.apply_admitted(vec![alive], true);

        // Only an answer in a datagram empties this list.
        let mut stream_only = std::mem::take(&mut self.stream_only);
        self.on_answer_of(ctx, node);
        if silent && stream_only.len() < STREAM_ONLY_MEMBERS {
            stream_only.insert(*node);
        }
        self.stream_only = stream_only;
    }

    /// Whether this node's datagrams get lost on their way out: members answer it, but only over streams.
    pub(crate) fn is_mute(&self, ctx: &CoreContext) -> bool {
        self.stream_only.len() >= ctx.others().clamp(1, STREAM_ONLY_MEMBERS)
    }
}
