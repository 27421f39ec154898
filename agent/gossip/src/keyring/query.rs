//! Keyring requests to all members: list the keys, or change them.
//!
//! Every member has to answer, so each member is asked directly: three times by datagram, then over
//! a stream. Before a key becomes primary or is removed, all members are first asked whether they
//! can carry out the change.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BufMut;
use model::gossip::keyring::{GossipKey, KeyringAnswer, KeyringMember, KeyringOp};
use model::{Name, NodeId};

use crate::context::{CoreContext, DriverAction};
use crate::keyring::KeyringManager;
use crate::keyring::rekey::{KeyringTask, RequestOrigin};
use crate::keyring::ring::{EMPTY, KEYS_MAX, KeyFingerprint, KeyringChange, MISSING, PRIMARY};
use crate::members::entry::MemberEntry;
use crate::timers::TimerAction;
use crate::wire::envelope::ExtensionKind;
use crate::wire::{Malformed, WireReader};

/// First byte of a keyring request on a stream, and first byte of the reply.
pub(crate) mod frame {
    pub(crate) const KEYS_QUESTION: u8 = 20;
    pub(crate) const KEYS_REPLY: u8 = 21;
}

/// Interval at which open requests are processed, and maximum number of datagrams that are sent
/// each time. With these values, 10,000 members are asked within 2 s, and their replies fit into
/// the socket's buffer.
const TICK: Duration = Duration::from_millis(50);
const PER_TICK: usize = 256;
/// Pause after each datagram to the same member. After the last pause, the member is asked over a
/// stream.
const PAUSES: [Duration; 3] =
    [Duration::from_millis(200), Duration::from_millis(400), Duration::from_millis(800)];
/// Maximum number of streams with keyring requests that are open at the same time.
const STREAMS_MAX: usize = 32;
/// Time that each member has to answer a request. In a large pool, the time to send the request to
/// all members is added.
const LIMIT: Duration = Duration::from_secs(10);
/// Maximum number of operators' requests that are processed at the same time.
const QUERIES_MAX: usize = 8;

/// A keyring request to the members of a pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyringRequest {
    /// The requested change; `None` if the members only have to list their keys.
    pub(crate) change: Option<KeyringChange>,
    pub(crate) audience: Audience,
}

impl From<Option<KeyringChange>> for KeyringRequest {
    fn from(change: Option<KeyringChange>) -> Self {
        Self { change, audience: Audience::All }
    }
}

/// The live members that a request is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Audience {
    All,
    /// All, but those that do not answer prevent no change.
    Answering,
    OtherServers,
    Ourselves,
}

/// A keyring request to one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyringQuestion {
    /// Lamport time of the request, and the node that sent it. Together, they identify the request
    /// and decide which of two changes is later.
    pub(crate) at: (u64, NodeId),
    /// The requested change. `None` if the member only has to list its keys.
    pub(crate) change: Option<KeyringChange>,
}

impl KeyringQuestion {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(8 + 16 + 1 + 32);
        out.put_u64(self.at.0);
        out.put_slice(&self.at.1.0);
        KeyringChange::put(self.change.as_ref(), &mut out);
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = WireReader(bytes);
        let at = (reader.u64()?, reader.node()?);
        let change = KeyringChange::take(reader)?;
        Ok(Self { at, change })
    }
}

impl KeyringChange {
    /// Returns the change that an operator requests; `None` if the operator only wants a list of
    /// the keys.
    pub(crate) fn of(op: KeyringOp) -> Option<Self> {
        match op {
            KeyringOp::List => None,
            KeyringOp::Install(key) => Some(Self::Install(key)),
            KeyringOp::Use(key) => Some(Self::Use(KeyFingerprint::of(&key))),
            KeyringOp::Remove(key) => Some(Self::Remove(KeyFingerprint::of(&key))),
        }
    }

    /// Appends the encoded change to a message. `None` stands for a request to list the keys.
    pub(crate) fn put(change: Option<&Self>, out: &mut Vec<u8>) {
        match change {
            None => out.put_u8(0),
            Some(Self::Install(key)) => {
                out.put_u8(1);
                out.put_slice(key.bytes());
            }
            Some(Self::Use(print)) => {
                out.put_u8(2);
                out.put_slice(&print.0);
            }
            Some(Self::Remove(print)) => {
                out.put_u8(3);
                out.put_slice(&print.0);
            }
            Some(Self::CheckSetting(print)) => {
                out.put_u8(4);
                out.put_slice(&print.0);
            }
        }
    }

    /// Decodes what [`KeyringChange::put`] has written. Reads the message to its end.
    pub(crate) fn take(mut reader: WireReader<'_>) -> Result<Option<Self>, Malformed> {
        let (kind, rest) = (reader.u8()?, reader.0);
        let print = || rest.try_into().map(KeyFingerprint).map_err(|_| Malformed);
        Ok(match kind {
            0 if rest.is_empty() => None,
            1 => Some(Self::Install(GossipKey::new(rest).map_err(|_| Malformed)?)),
            2 => Some(Self::Use(print()?)),
            3 => Some(Self::Remove(print()?)),
            4 => Some(Self::CheckSetting(print()?)),
            _ => return Err(Malformed),
        })
    }
}

/// The reply of one member to a keyring request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyringReply {
    /// Lamport time of the request. The node that sent the request uses it to match the reply to
    /// the request.
    pub(crate) ltime: u64,
    /// The member's keys after the request, or the reason why the member refused.
    pub(crate) keys: Result<Vec<KeyFingerprint>, String>,
}

impl KeyringReply {
    const TEXT_MAX: usize = 512;

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(64);
        out.put_u64(self.ltime);
        match &self.keys {
            Ok(keys) => {
                out.put_u8(0);
                keys.iter().for_each(|print| out.put_slice(&print.0));
            }
            Err(text) => {
                out.put_u8(1);
                out.put_slice(&text.as_bytes()[..text.len().min(Self::TEXT_MAX)]);
            }
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = WireReader(bytes);
        let (ltime, kind, rest) = (reader.u64()?, reader.u8()?, reader.0);
        let (prints, surplus) = rest.as_chunks::<{ KeyFingerprint::LEN }>();
        let keys = match kind {
            0 if surplus.is_empty() && prints.len() <= KEYS_MAX => {
                Ok(prints.iter().copied().map(KeyFingerprint).collect())
            }
            1 if rest.len() <= Self::TEXT_MAX => {
                // Remove control characters, because the text is printed in terminals.
                let text = String::from_utf8_lossy(rest);
                Err(text.chars().filter(|c| !c.is_control()).collect())
            }
            _ => return Err(Malformed),
        };
        Ok(Self { ltime, keys })
    }
}

/// A member to which a keyring request is sent over a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyringTarget {
    pub(crate) ltime: u64,
    pub(crate) node: NodeId,
    pub(crate) address: SocketAddr,
}

/// An operator's keyring request that is being processed.
#[derive(Debug)]
struct Query {
    /// The requested change; `None` if the members only have to list their keys.
    change: Option<KeyringChange>,
    /// True if this round only asks whether the members can make the change. If they can, the next
    /// round makes the change.
    checking: bool,
    /// Whether the change is made even if members do not answer.
    skips_silent: bool,
    question: KeyringQuestion,
    until: Duration,
    members: BTreeMap<NodeId, MemberProgress>,
}

#[derive(Debug)]
struct MemberProgress {
    name: Name,
    wan: bool,
    /// Number of datagrams sent to the member.
    asked: usize,
    /// When the member is asked again.
    next: Duration,
    by_stream: bool,
    answer: Option<Result<Vec<KeyFingerprint>, String>>,
    /// Why the last attempt to ask the member over a stream failed.
    broken: Option<String>,
}

impl MemberProgress {
    fn is_done(&self) -> bool {
        self.answer.is_some() || self.broken.is_some()
    }

    /// Replaces the member's answer with an error if the member's keys do not allow the change.
    fn object(&mut self, change: &KeyringChange) {
        let Some(Ok(keys)) = &self.answer else { return };
        let objection = match change {
            KeyringChange::Use(print) if !keys.contains(print) => MISSING,
            KeyringChange::Remove(print) if keys.first() == Some(print) => PRIMARY,
            _ => return,
        };
        self.answer = Some(Err(objection.to_owned()));
    }
}

/// The operators' requests that are being processed, by request number.
#[derive(Debug, Default)]
pub(crate) struct KeyringQueries {
    open: BTreeMap<u64, Query>,
    last_token: u64,
    ticking: bool,
}

impl KeyringManager {
    /// Starts a request to all members, and returns its number. The result follows as
    /// [`KeyringTask::Done`] with the same number. Without a change, the members list their keys.
    pub(crate) fn ask_members(
        &mut self,
        ctx: &mut CoreContext,
        KeyringRequest { change, audience }: KeyringRequest,
    ) -> u64 {
        self.queries.last_token += 1;
        let token = self.queries.last_token;
        if let Some(why) = self.refusal(ctx, change.is_some() && audience != Audience::Ourselves) {
            let answer = KeyringAnswer::Refused(why);
            let name = Name::from(ctx.config.node_name.as_str());
            let members = vec![KeyringMember { name, wan: false, answer }];
            ctx.effects.push_back(DriverAction::Keys(KeyringTask::Done { token, members }));
            return token;
        }
        let checking = change.as_ref().is_some_and(KeyringChange::can_cut_off);
        let skips_silent = audience == Audience::Answering;
        let members = members_to_ask(ctx, audience);
        let question = KeyringQuestion { at: (0, ctx.config.node_id), change: None };
        let query = Query { change, checking, skips_silent, question, until: ctx.now, members };
        self.queries.open.insert(token, query);
        self.ask_all(ctx, token);
        token
    }

    /// If this node must refuse the request without asking any member, returns the reason.
    fn refusal(&self, ctx: &CoreContext, changes: bool) -> Option<String> {
        let terms = ctx.seal.terms();
        let why = if self.queries.open.len() >= QUERIES_MAX {
            "too many requests for the keyring at once; try again"
        } else if !changes || terms.seals_with().is_some() {
            return None;
        } else if terms.ring.is_empty() {
            EMPTY
        } else {
            "this node sends gossip unencrypted, which would reveal a new key; turn \
             encrypt_verify_outgoing on first"
        };
        Some(why.to_owned())
    }

    /// Starts a round: handles the request on this node, then sends it to the other members.
    fn ask_all(&mut self, ctx: &mut CoreContext, token: u64) {
        let ltime = ctx.lamport.tick();
        let Some(query) = self.queries.open.get_mut(&token) else { return };
        let change = query.change.clone().filter(|_| !query.checking);
        query.question = KeyringQuestion { at: (ltime, ctx.config.node_id), change };
        query.until = ctx.now + LIMIT + TICK * (query.members.len() / PER_TICK) as u32;
        for member in query.members.values_mut() {
            (member.asked, member.next, member.by_stream) = (0, ctx.now, false);
            (member.answer, member.broken) = (None, None);
        }
        let question = query.question.clone();
        self.on_question(ctx, RequestOrigin::Ourselves, question);
        self.ask_due(ctx);
        if !std::mem::replace(&mut self.queries.ticking, true) {
            ctx.schedule(TICK, TimerAction::Queries);
        }
    }

    /// Repeats requests to members that have not answered, and ends the requests that are complete
    /// or have timed out.
    pub(crate) fn on_queries_due(&mut self, ctx: &mut CoreContext) {
        self.ask_due(ctx);
        let ended = |query: &Query| {
            ctx.now >= query.until || query.members.values().all(MemberProgress::is_done)
        };
        let open = self.queries.open.iter();
        let ended: Vec<u64> = open.filter(|(_, q)| ended(q)).map(|(token, _)| *token).collect();
        for token in ended {
            self.end_round(ctx, token);
        }
        self.queries.ticking = !self.queries.open.is_empty();
        if self.queries.ticking {
            ctx.schedule(TICK, TimerAction::Queries);
        }
    }

    fn ask_due(&mut self, ctx: &mut CoreContext) {
        let own = ctx.config.node_id;
        let mut datagrams = Vec::new();
        for query in self.queries.open.values_mut() {
            let mut streams = query.members.values().filter(|m| m.by_stream).count();
            for (node, member) in &mut query.members {
                if *node == own || member.answer.is_some() || member.next > ctx.now {
                    continue;
                }
                if let Some(pause) = PAUSES.get(member.asked) {
                    if datagrams.len() < PER_TICK {
                        member.asked += 1;
                        member.next = ctx.now + *pause;
                        datagrams.push((*node, query.question.clone()));
                    }
                } else if !member.by_stream && member.broken.is_none() && streams < STREAMS_MAX {
                    streams += 1;
                    member.by_stream = true;
                    let Some(id) = ctx.table.get(node).map(MemberEntry::id) else { continue };
                    let target =
                        KeyringTarget { ltime: query.question.at.0, node: *node, address: id.addr };
                    let mut question = vec![frame::KEYS_QUESTION];
                    question.put_slice(&node.0);
                    question.extend(query.question.encode());
                    ctx.effects
                        .push_back(DriverAction::Keys(KeyringTask::Ask { target, question }));
                }
            }
        }
        for (node, question) in datagrams {
            let extension = match question.change {
                None => ExtensionKind::KeysQuestion,
                Some(_) => ExtensionKind::KeysChange,
            };
            ctx.send_to_member(&node, extension, question.encode());
        }
    }

    /// Handles a member's reply to a keyring request of this node.
    pub(crate) fn on_reply(&mut self, ctx: &mut CoreContext, from: &NodeId, reply: KeyringReply) {
        let open = &mut self.queries.open;
        let asked = open.iter_mut().find(|(_, query)| query.question.at.0 == reply.ltime);
        let Some((token, query)) = asked else {
            return; // a duplicate or late reply
        };
        let token = *token;
        if let Some(member) = query.members.get_mut(from) {
            member.by_stream = false;
            member.answer.get_or_insert(reply.keys);
        }
        if query.members.values().all(MemberProgress::is_done) {
            self.end_round(ctx, token);
        }
    }

    /// Handles the reply to a keyring request that this node sent over a stream, or the failure of
    /// the request.
    pub(crate) fn on_stream_reply(
        &mut self,
        ctx: &mut CoreContext,
        target: KeyringTarget,
        reply: Result<Vec<u8>, String>,
    ) {
        let reply = reply.and_then(|bytes| match bytes.split_first() {
            Some((&frame::KEYS_REPLY, reply)) => {
                KeyringReply::decode(reply).map_err(|error| error.to_string())
            }
            _ => Err("this member does not support keyring requests".to_owned()),
        });
        match reply {
            Ok(reply) => self.on_reply(ctx, &target.node, reply),
            Err(why) => {
                let mut open = self.queries.open.values_mut();
                let query = open.find(|query| query.question.at.0 == target.ltime);
                let member = query.and_then(|query| query.members.get_mut(&target.node));
                if let Some(member) = member {
                    (member.by_stream, member.broken) = (false, Some(why));
                }
            }
        }
    }

    /// Ends a round once all members have answered or timed out. If this round only asked whether
    /// all members can make the change, and they can, starts the change. Otherwise reports the
    /// result to the operator.
    fn end_round(&mut self, ctx: &mut CoreContext, token: u64) {
        let Some(mut query) = self.queries.open.remove(&token) else { return };
        if let Some(change) = query.change.as_ref().filter(|_| query.checking) {
            query.checking = false;
            query.members.values_mut().for_each(|member| member.object(change));
            let agrees =
                |it: &MemberProgress| it.answer.as_ref().map_or(query.skips_silent, Result::is_ok);
            if query.members.values().all(agrees) {
                self.queries.open.insert(token, query);
                return self.ask_all(ctx, token);
            }
        }
        let ring = ctx.seal.ring();
        let text = |print: &KeyFingerprint| match ring.iter().find(|key| key.print == *print) {
            Some(key) => Name::from(key.secret.to_base64()),
            None => Name::from(print.to_string()),
        };
        let members = query
            .members
            .into_values()
            .map(|member| KeyringMember {
                name: member.name,
                wan: member.wan,
                answer: match member.answer {
                    Some(Ok(keys)) => KeyringAnswer::Keys(keys.iter().map(text).collect()),
                    Some(Err(why)) => KeyringAnswer::Refused(why),
                    None => KeyringAnswer::Silent(match member.broken {
                        Some(why) => format!("no answer: {why}"),
                        None => format!("no answer within {LIMIT:?}"),
                    }),
                },
            })
            .collect();
        ctx.effects.push_back(DriverAction::Keys(KeyringTask::Done { token, members }));
    }
}

fn members_to_ask(ctx: &CoreContext, audience: Audience) -> BTreeMap<NodeId, MemberProgress> {
    let is_meant = |node: &NodeId, entry: &MemberEntry| match audience {
        Audience::All | Audience::Answering => true,
        Audience::OtherServers => {
            *node != ctx.config.node_id && entry.tags().get("role").is_some_and(|it| it == "consul")
        }
        Audience::Ourselves => *node == ctx.config.node_id,
    };
    let live = ctx.table.iter().filter(|(node, entry)| entry.is_live() && is_meant(node, entry));
    live.map(|(node, entry)| {
        let member = MemberProgress {
            name: entry.name().map_or_else(|| node.to_string().into(), Name::clone),
            wan: entry.tags().contains_key("wan_join_port"),
            asked: 0,
            next: ctx.now,
            by_stream: false,
            answer: None,
            broken: None,
        };
        (*node, member)
    })
    .collect()
}
