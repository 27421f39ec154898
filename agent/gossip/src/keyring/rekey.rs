//! Answers keyring requests of other members. A changed keyring is first written to disk, then
//! used, and then confirmed to the asking member.

use std::sync::Arc;

use model::NodeId;
use model::gossip::keyring::{GossipKey, KeyringMember};

use crate::context::{CoreContext, DriverAction};
use crate::keyring::KeyringManager;
use crate::keyring::query::{KeyringQuestion, KeyringReply, KeyringTarget, frame};
use crate::keyring::ring::{EMPTY, KeyFingerprint, KeyList, KeyringChange};
use crate::pool::PoolKind;
use crate::wire::envelope::ExtensionKind;
use crate::wire::{Malformed, WireReader};

/// Maximum number of requests that wait while one change is written to disk. One node can have
/// several requests here, because it may ask by datagram and then over a stream.
const ASKERS_MAX: usize = 16;
const BUSY: &str = "another change of the keyring is being written; try again";

const WAN: &str = "the WAN pool uses the keys of the LAN pools: change them there";

/// A keyring task that the core gives to the driver.
#[derive(Debug)]
pub(crate) enum KeyringTask {
    /// Write these keys to the keyring's file, then call `Core::on_keys_stored`.
    Store(Vec<GossipKey>),
    /// Send a request to this member over a stream, then call `Core::on_stream_reply`.
    Ask { target: KeyringTarget, question: Vec<u8> },
    /// Send the reply on the stream on which the request arrived. `stream` is the stream's number.
    Reply { stream: u64, reply: Vec<u8> },
    /// Report the result of an operator's request.
    Done { token: u64, members: Vec<KeyringMember> },
}

/// Where a keyring request came from, and so where the reply must go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestOrigin {
    Ourselves,
    Member(NodeId),
    Stream(u64),
}

/// A change of the keyring that is being written to disk.
#[derive(Debug)]
struct PendingKeyChange {
    ring: Arc<KeyList>,
    at: (u64, NodeId),
    askers: Vec<RequestOrigin>,
}

/// The state of the changes to this node's own keyring.
#[derive(Debug, Default)]
pub(crate) struct KeyChangeState {
    /// Lamport time of the latest change, and the node that asked for the change. A change with an
    /// earlier Lamport time is refused if it arrives later, because an attacker may have delayed
    /// it.
    changed: Option<(u64, NodeId)>,
    storing: Option<PendingKeyChange>,
}

impl KeyringManager {
    /// Handles a keyring request from a datagram. A request to change keys must be sent as
    /// [`ExtensionKind::KeysChange`], which is accepted only from encrypted datagrams.
    pub(crate) fn on_member_question(
        &mut self,
        ctx: &mut CoreContext,
        from: &NodeId,
        extension: ExtensionKind,
        body: &[u8],
    ) -> Result<(), Malformed> {
        let question = KeyringQuestion::decode(body)?;
        if question.change.is_some() != (extension == ExtensionKind::KeysChange) {
            return Err(Malformed);
        }
        self.on_question(ctx, RequestOrigin::Member(*from), question);
        Ok(())
    }

    /// Handles a keyring request from a stream. Changes are accepted only over encrypted streams.
    pub(crate) fn on_stream_question(
        &mut self,
        ctx: &mut CoreContext,
        stream: u64,
        sealed: bool,
        body: &[u8],
    ) -> Result<(), Malformed> {
        let mut reader = WireReader(body);
        // If the request is meant for another member, an attacker may have redirected the stream.
        // In that case, do not reply, because our reply would count as the reply of the other
        // member.
        if reader.node()? != ctx.config.node_id {
            return Err(Malformed);
        }
        let question = KeyringQuestion::decode(reader.0)?;
        if question.change.is_some() && !sealed {
            return Err(Malformed);
        }
        self.on_question(ctx, RequestOrigin::Stream(stream), question);
        Ok(())
    }

    /// Replies to a keyring request, either at once or when the change is on disk.
    pub(crate) fn on_question(
        &mut self,
        ctx: &mut CoreContext,
        asker: RequestOrigin,
        question: KeyringQuestion,
    ) {
        let KeyringQuestion { at, change } = question;
        let ltime = at.0;
        ctx.lamport.witness(ltime);
        let refused = match &change {
            _ if ctx.config.pool == PoolKind::Wan => Some(WAN.to_owned()),
            None => None,
            Some(KeyringChange::CheckSetting(key)) if self.setting != Some(*key) => {
                Some("the setting encrypt has another key".to_owned())
            }
            Some(check @ KeyringChange::CheckSetting(_)) => ctx.seal.ring().changed(check).err(),
            Some(_) if ltime > ctx.lamport.now() => {
                Some("the Lamport time of this change is too far ahead".to_owned())
            }
            Some(change) => match self.begin_change(ctx, at, change) {
                Ok(true) if self.await_change(asker) => return,
                Ok(true) => Some(BUSY.to_owned()),
                Ok(false) => None,
                Err(why) => Some(why),
            },
        };
        let keys = refused.map_or_else(|| own_keys(ctx), Err);
        self.reply(ctx, asker, KeyringReply { ltime, keys });
    }

    /// Starts a change of the keyring. Returns whether the reply has to wait until the change is on
    /// disk.
    fn begin_change(
        &mut self,
        ctx: &mut CoreContext,
        at: (u64, NodeId),
        change: &KeyringChange,
    ) -> Result<bool, String> {
        if let Some(storing) = &self.rekey.storing {
            let same = storing.at == at;
            return if same { Ok(true) } else { Err(BUSY.to_owned()) };
        }
        if Some(at) < self.rekey.changed {
            return Err("a newer change of the keyring was already made; try again".to_owned());
        }
        let Some(ring) = ctx.seal.ring().changed(change)? else {
            self.rekey.changed = Some(at);
            return Ok(false);
        };
        let ring = Arc::new(ring);
        if ctx.config.keyring_path().is_some() {
            let keys = ring.iter().map(|key| key.secret.clone()).collect();
            ctx.effects.push_back(DriverAction::Keys(KeyringTask::Store(keys)));
            self.rekey.storing = Some(PendingKeyChange { ring, at, askers: Vec::new() });
            return Ok(true);
        }
        self.take_ring(ctx, ring, at);
        Ok(false)
    }

    /// Lets a request wait until the change is on disk. Returns false if too many requests already
    /// wait.
    fn await_change(&mut self, asker: RequestOrigin) -> bool {
        let Some(storing) = &mut self.rekey.storing else { return false };
        let known = storing.askers.contains(&asker);
        let room = storing.askers.len() < ASKERS_MAX;
        if !known && room {
            storing.askers.push(asker);
        }
        known || room
    }

    fn take_ring(&mut self, ctx: &mut CoreContext, ring: Arc<KeyList>, at: (u64, NodeId)) {
        tracing::info!(keys = ring.iter().count(), "the gossip keyring has changed");
        self.rekey.changed = Some(at);
        ctx.seal.set_ring(Arc::clone(&ring));
        ctx.effects.push_back(DriverAction::Rekeyed(ring));
    }

    /// Handles the result of writing the keyring file. If writing failed, the old keys stay in use.
    pub(crate) fn on_keys_stored(&mut self, ctx: &mut CoreContext, written: Result<(), String>) {
        let Some(PendingKeyChange { ring, at, askers }) = self.rekey.storing.take() else { return };
        let keys = match written {
            Ok(()) => {
                self.take_ring(ctx, ring, at);
                own_keys(ctx)
            }
            Err(error) => {
                tracing::error!(%error,
                    "gossip keys not changed: cannot write the keyring file; repeat the change \
                     when the disk works");
                Err(format!("cannot write the keyring: {error}"))
            }
        };
        for asker in askers {
            self.reply(ctx, asker, KeyringReply { ltime: at.0, keys: keys.clone() });
        }
    }

    fn reply(&mut self, ctx: &mut CoreContext, asker: RequestOrigin, reply: KeyringReply) {
        match asker {
            RequestOrigin::Ourselves => {
                let own = ctx.config.node_id;
                self.on_reply(ctx, &own, reply);
            }
            RequestOrigin::Member(node) => {
                ctx.send_to_member(&node, ExtensionKind::KeysReply, reply.encode());
            }
            RequestOrigin::Stream(stream) => {
                let mut bytes = vec![frame::KEYS_REPLY];
                bytes.extend(reply.encode());
                ctx.effects
                    .push_back(DriverAction::Keys(KeyringTask::Reply { stream, reply: bytes }));
            }
        }
    }
}

/// Returns the fingerprints of this node's keys, or the reason why it has none.
fn own_keys(ctx: &CoreContext) -> Result<Vec<KeyFingerprint>, String> {
    let ring = ctx.seal.ring();
    if ring.is_empty() {
        return Err(EMPTY.to_owned());
    }
    Ok(ring.iter().map(|key| key.print).collect())
}
