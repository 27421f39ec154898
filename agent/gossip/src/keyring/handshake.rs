//! Agrees on the ciphers of a stream, and encrypts the records of the stream (README.md describes
//! the bytes). This module has no sockets and no random source: nonces are arguments.
//!
//! The side that connects sends the names of its keys, which reveal nothing about the keys. The
//! handshake succeeds only if each side has the other's primary key. Otherwise, the two nodes could
//! not read each other's datagrams.
//!
//! The ciphers depend on a nonce from each side, so a recorded stream cannot be replayed. No
//! information about the cluster is sent before the first record.

use std::sync::Arc;

use aws_lc_rs::aead::{Aad, LessSafeKey, Nonce};

use crate::config::PoolSecurity;
use crate::keyring::ring::{EncryptionKey, KEYS_MAX, KeyList};
use crate::wire::{Malformed, WireReader};

/// First byte of offers and answers in the handshake. An unencrypted frame starts with 0 instead:
/// its first byte is part of its length, and no frame is as long as 16 MiB.
pub(crate) const MAGIC: u8 = 0xc5;
const VERSION: u8 = 1;
const NONCE: usize = 16;
/// Length of the part of an offer that precedes the names of the keys.
pub(crate) const OFFER_HEAD: usize = 1 + 1 + 1 + NONCE;
/// Length of an answer. An answer is never longer than the offer.
pub(crate) const ANSWER: usize = 1 + 1 + 4 + NONCE;
/// Maximum size of the data in one record. The receiver reads this much before it can verify that
/// the record is authentic.
pub(crate) const RECORD_MAX: usize = 64 * 1_024;
/// Number of bytes that encryption adds to a record, not counting the record's length field.
pub(crate) const RECORD_TAG: usize = 16;

/// The encryption settings of this node, with its keys.
#[derive(Debug, Clone)]
pub(crate) struct EncryptionSettings {
    pub(crate) ring: Arc<KeyList>,
    /// Whether unencrypted streams and datagrams are refused.
    pub(crate) verify_incoming: bool,
    /// Whether outgoing streams and datagrams are encrypted.
    pub(crate) verify_outgoing: bool,
}

impl EncryptionSettings {
    /// Takes the settings from the configuration. The caller must have checked that the keys form a
    /// valid ring.
    pub(crate) fn new(security: &PoolSecurity) -> Self {
        Self {
            ring: Arc::new(KeyList::new(&security.keys).expect("they were a ring before")),
            verify_incoming: security.verify_incoming,
            verify_outgoing: security.verify_outgoing,
        }
    }

    /// The key to encrypt with; `None` if outgoing traffic is not encrypted.
    pub(crate) fn seals_with(&self) -> Option<&EncryptionKey> {
        self.ring.primary().filter(|_| self.verify_outgoing)
    }

    /// Whether unencrypted traffic is accepted.
    pub(crate) fn takes_plain(&self) -> bool {
        self.ring.is_empty() || !self.verify_incoming
    }
}

/// Why a handshake failed. The error texts make sense on both sides.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HandshakeError {
    /// One side lacks the key with which the other side encrypts.
    #[error(
        "wrong gossip key: the two nodes have different keys; compare `muster keyring -list` with \
         serf/local.keyring of the one that is not in the cluster"
    )]
    WrongKey,
    /// Only one side has gossip keys.
    #[error("wrong gossip key: only one of the two nodes encrypts gossip; see -encrypt")]
    OneSided,
    /// The bytes are not a handshake of this protocol.
    #[error(
        "this is no port for Muster's gossip; the default is 8301, or 8302 between datacenters"
    )]
    Foreign,
}

/// Builds the offer of the side that connects: the names of its keys, the primary key first.
pub(crate) fn offer(ring: &KeyList, nonce: [u8; NONCE]) -> Vec<u8> {
    let mut offer = vec![MAGIC, VERSION, 0];
    offer.extend(nonce);
    for key in ring.iter() {
        offer[2] += 1;
        offer.extend(key.print.short().to_be_bytes());
    }
    offer
}

/// Reads the start of an offer, and returns the length of the rest.
pub(crate) fn offer_rest(head: &[u8; OFFER_HEAD]) -> Result<usize, HandshakeError> {
    match head[..3] {
        [MAGIC, VERSION, keys] if (1..=KEYS_MAX).contains(&keys.into()) => {
            Ok(usize::from(keys) * 4)
        }
        _ => Err(HandshakeError::Foreign),
    }
}

/// Answers an offer. Also returns the session if the handshake succeeds.
pub(crate) fn answer(
    ring: &KeyList,
    offer: &[u8],
    nonce: [u8; NONCE],
) -> ([u8; ANSWER], Result<StreamCiphers, HandshakeError>) {
    let mut answer = [0; ANSWER];
    answer[0] = MAGIC;
    match choose(ring, offer) {
        Ok(key) => {
            answer[2..6].copy_from_slice(&key.print.short().to_be_bytes());
            answer[6..].copy_from_slice(&nonce);
            (answer, Ok(StreamCiphers::new(key, offer, &answer, false)))
        }
        Err(why) => {
            answer[1] = if why == HandshakeError::OneSided { 2 } else { 1 };
            (answer, Err(why))
        }
    }
}

/// Chooses the key of the session: our primary key, if the other side has that key and this node
/// has the other side's primary key.
fn choose<'a>(ring: &'a KeyList, offer: &[u8]) -> Result<&'a EncryptionKey, HandshakeError> {
    let own = ring.primary().ok_or(HandshakeError::OneSided)?;
    let mut names = WireReader(offer.get(OFFER_HEAD..).unwrap_or_default());
    let theirs = names.u32().map_err(|_| HandshakeError::Foreign)?;
    let mut theirs_has_ours = theirs == own.print.short();
    while let Ok(name) = names.u32() {
        theirs_has_ours |= name == own.print.short();
    }
    let common = theirs_has_ours && ring.by_short(theirs).is_some();
    common.then_some(own).ok_or(HandshakeError::WrongKey)
}

/// Handles the answer to our offer, and returns the session if the other side accepted.
pub(crate) fn accepted(
    ring: &KeyList,
    offer: &[u8],
    answer: &[u8; ANSWER],
) -> Result<StreamCiphers, HandshakeError> {
    match answer[..2] {
        [MAGIC, 0] => {}
        [MAGIC, 1] => return Err(HandshakeError::WrongKey),
        [MAGIC, 2] => return Err(HandshakeError::OneSided),
        _ => return Err(HandshakeError::Foreign),
    }
    let name = WireReader(&answer[2..]).u32().map_err(|_| HandshakeError::Foreign)?;
    let key = ring.by_short(name).ok_or(HandshakeError::Foreign)?;
    Ok(StreamCiphers::new(key, offer, answer, true))
}

/// The ciphers of a stream in both directions.
#[derive(Debug)]
pub(crate) struct StreamCiphers {
    outgoing: Direction,
    incoming: Direction,
}

#[derive(Debug)]
struct Direction {
    cipher: LessSafeKey,
    records: u64,
}

impl StreamCiphers {
    fn new(key: &EncryptionKey, offer: &[u8], answer: &[u8], we_offered: bool) -> Self {
        let direction = |offered: bool| Direction {
            cipher: key.cipher(&[b"stream", &[u8::from(offered)], offer, answer]),
            records: 0,
        };
        Self { outgoing: direction(we_offered), incoming: direction(!we_offered) }
    }

    /// Encrypts `part`, of at most [`RECORD_MAX`] bytes, into a record that starts with its length.
    pub(crate) fn seal(&mut self, part: &[u8]) -> Vec<u8> {
        debug_assert!(part.len() <= RECORD_MAX);
        let length = (part.len() as u32).to_be_bytes();
        let mut record = Vec::with_capacity(length.len() + part.len() + RECORD_TAG);
        record.extend(length);
        record.extend(part);
        let nonce = self.outgoing.nonce();
        let cipher = &self.outgoing.cipher;
        let tag = cipher.seal_in_place_separate_tag(nonce, Aad::from(length), &mut record[4..]);
        record.extend_from_slice(tag.expect("a record is shorter than 64 GiB").as_ref());
        record
    }

    /// Decrypts the part of a record that follows its length.
    pub(crate) fn open(&mut self, length: [u8; 4], record: &mut Vec<u8>) -> Result<(), Malformed> {
        let nonce = self.incoming.nonce();
        let cipher = &self.incoming.cipher;
        let part = cipher.open_in_place(nonce, Aad::from(length), record).map_err(|_| Malformed)?;
        let part = part.len();
        record.truncate(part);
        Ok(())
    }
}

impl Direction {
    fn nonce(&mut self) -> Nonce {
        let mut nonce = [0; 12];
        nonce[4..].copy_from_slice(&self.records.to_be_bytes());
        self.records += 1;
        Nonce::assume_unique_for_key(nonce)
    }
}

#[cfg(test)]
mod tests {
    use model::gossip::keyring::GossipKey;

    use super::*;

    fn ring(keys: &[u8]) -> KeyList {
        let keys: Vec<_> =
            keys.iter().map(|n| GossipKey::new(&[*n; 32]).expect("32 bytes")).collect();
        KeyList::new(&keys).expect("few")
    }

    fn meet(
        one: &KeyList,
        other: &KeyList,
    ) -> Result<(StreamCiphers, StreamCiphers), HandshakeError> {
        let offer = offer(one, [1; NONCE]);
        let head = offer.first_chunk().expect("a head");
        assert_eq!(offer_rest(head), Ok(offer.len() - OFFER_HEAD));
        let (answer, theirs) = answer(other, &offer, [2; NONCE]);
        assert!(answer.len() <= offer.len(), "nobody gets more than it sent");
        let ours = accepted(one, &offer, &answer);
        assert_eq!(ours.as_ref().err(), theirs.as_ref().err(), "both know why");
        Ok((ours?, theirs?))
    }

    #[test]
    fn a_handshake_needs_the_primary_key_of_the_other_node() {
        use HandshakeError::{OneSided, WrongKey};
        for (one, other, wanted) in [
            (&[1][..], &[1][..], None),
            (&[1, 2], &[2, 1], None),
            (&[1], &[1, 2], None),
            (&[1], &[2, 1], Some(WrongKey)), // one node could not read the other's datagrams
            (&[2, 1], &[1], Some(WrongKey)),
            (&[1], &[2], Some(WrongKey)),
            (&[1], &[], Some(OneSided)),
        ] {
            let found = meet(&ring(one), &ring(other)).err();
            assert_eq!(found, wanted, "{one:?} {other:?}");
        }
    }

    #[test]
    fn each_record_is_accepted_once_and_only_unchanged() {
        let (mut one, mut other) = meet(&ring(&[1]), &ring(&[1])).expect("they meet");
        let open = |session: &mut StreamCiphers, record: &[u8]| {
            let (length, rest) = record.split_first_chunk().expect("a length");
            let mut rest = rest.to_vec();
            session.open(*length, &mut rest).map(|()| rest)
        };
        let (first, second) = (one.seal(b"first"), one.seal(b""));
        assert!(!first.windows(5).any(|part| part == b"first"));
        assert_eq!(open(&mut other, &first), Ok(b"first".to_vec()));
        assert_eq!(open(&mut other, &second), Ok(Vec::new()));
        for change in 0..first.len() {
            let (mut one, mut other) = meet(&ring(&[1]), &ring(&[1])).expect("they meet");
            let mut record = one.seal(b"first");
            assert!(open(&mut one, &record).is_err(), "played back to its sender");
            record[change] ^= 1;
            assert!(open(&mut other, &record).is_err(), "byte {change}");
        }
        let (mut one, mut other) = meet(&ring(&[1]), &ring(&[1])).expect("they meet");
        let record = one.seal(b"once");
        assert!(open(&mut other, &record).is_ok() && open(&mut other, &record).is_err());
    }

    #[test]
    fn invalid_offers_are_refused() {
        for head in [[0; 3], [MAGIC, 2, 1], [MAGIC, 1, 0], [MAGIC, 1, 33]] {
            let mut offer = [0; OFFER_HEAD];
            offer[..3].copy_from_slice(&head);
            assert_eq!(offer_rest(&offer), Err(HandshakeError::Foreign), "{head:?}");
        }
        let (_, session) = answer(&ring(&[1]), &[MAGIC], [0; NONCE]);
        assert_eq!(session.err(), Some(HandshakeError::Foreign));
    }
}
