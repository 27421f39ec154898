//! Simulates encrypted pools: the handshakes of streams, and keyring requests.

use std::time::Duration;

use model::gossip::keyring::GossipKey;
#[cfg(test)]
use model::gossip::keyring::{KeyringMember, KeyringOp};

use super::node::Delivery;
use super::{Sim, config};
use crate::config::GossipConfig;
use crate::keyring::handshake::{self, EncryptionSettings, HandshakeError};
use crate::keyring::rekey::KeyringTask;
#[cfg(test)]
use crate::keyring::ring::KeyringChange;

/// Returns a key that consists of the byte `n`, repeated 32 times.
pub(crate) fn key(n: u8) -> GossipKey {
    GossipKey::new(&[n; 32]).expect("32 bytes")
}

/// Like [`config`], but with these keys. Each key repeats one byte 32 times.
pub fn config_with_keys(index: usize, keys: &[u8]) -> GossipConfig {
    let mut config = config(index);
    config.security.keys = keys.iter().map(|n| key(*n)).collect();
    config
}

impl Sim {
    /// Runs an operator's keyring request at this node, and returns the replies of all members.
    #[cfg(test)]
    pub(crate) fn keyring(&mut self, index: usize, op: KeyringOp) -> Vec<KeyringMember> {
        let token =
            self.with(index, |core, now| core.ask_keyring(now, KeyringChange::of(op).into()));
        self.run_until(Duration::from_secs(15), "the keyring's answer", |sim| {
            sim.nodes[index].keyrings.contains_key(&token)
        });
        self.nodes[index].keyrings.remove(&token).expect("just seen")
    }

    pub(super) fn carry_out(&mut self, index: usize, task: KeyringTask) {
        let soon = Duration::from_millis(2);
        match task {
            KeyringTask::Store(keys) => {
                let full = self.nodes[index].disk_full;
                if !full {
                    self.nodes[index].keys = keys;
                }
                let written = if full { Err("disk full".to_owned()) } else { Ok(()) };
                self.later(soon, index, Delivery::KeysStored(written));
            }
            KeyringTask::Ask { target, question } => {
                let to = self.index_of(target.address).filter(|to| self.nodes[*to].up);
                let met = match to.filter(|to| self.connected(index, *to)) {
                    Some(to) => self.meet(index, to).map(|sealed| (to, sealed)),
                    None => Err("connection refused".to_owned()),
                };
                match met {
                    Ok((to, sealed)) => {
                        let asked = Delivery::Question { from: index, target, sealed, question };
                        self.later(soon, to, asked);
                    }
                    Err(why) => {
                        self.later(soon, index, Delivery::Reply { target, reply: Err(why) });
                    }
                }
            }
            KeyringTask::Reply { stream, reply } => {
                let (from, target) = self.asked.remove(&stream).expect("a stream that is open");
                self.later(soon, from, Delivery::Reply { target, reply: Ok(reply) });
            }
            KeyringTask::Done { token, members } => {
                self.nodes[index].keyrings.insert(token, members);
            }
        }
    }

    fn terms(&self, index: usize) -> &EncryptionSettings {
        self.nodes[index].core.context.seal.terms()
    }

    /// Performs the handshake of a stream. Returns whether the stream is encrypted.
    pub(super) fn meet(&self, from: usize, to: usize) -> Result<bool, String> {
        let (ours, theirs) = (self.terms(from), self.terms(to));
        if ours.seals_with().is_none() {
            let taken = theirs.takes_plain();
            return if taken { Ok(false) } else { Err(HandshakeError::OneSided.to_string()) };
        }
        let offer = handshake::offer(&ours.ring, [1; 16]);
        let (answer, _) = handshake::answer(&theirs.ring, &offer, [2; 16]);
        let session = handshake::accepted(&ours.ring, &offer, &answer);
        session.map(|_| true).map_err(|why| why.to_string())
    }
}
