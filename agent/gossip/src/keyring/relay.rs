//! Keyring requests that a member passes on to other datacenters (no I/O). README.md describes the
//! bytes.
//!
//! 1. An agent sends the request to a server of its own datacenter, through the LAN pool.
//! 2. This server sends it to one server of each other datacenter, through the WAN pool.
//! 3. Each of these servers asks all members of its own LAN pool. These members only reply, so a
//!    request cannot circulate.

use std::collections::BTreeMap;

use bytes::BufMut;
use model::gossip::keyring::{GossipKey, KeyringAnswer, KeyringDatacenter, KeyringMember};
use model::{Name, NodeId};

use crate::keyring::query::{Audience, KeyringRequest};
use crate::keyring::ring::{KEYS_MAX, KeyFingerprint, KeyList, KeyringChange, MISSING, PRIMARY};
use crate::keyring::unreached::DatacenterView;
use crate::wire::{MEMBERS_MAX, Malformed, WireReader, put_block};

/// First byte of a relayed request on a stream.
const RELAY_QUESTION: u8 = 22;
/// First byte of the reply to a relayed request.
pub(crate) const RELAY_REPLY: u8 = 23;
/// Like [`RELAY_QUESTION`], for a change that leaves out the members that do not answer.
const FORCED_QUESTION: u8 = 24;
/// First byte of [`RelayRequest::Views`].
const VIEW_QUESTION: u8 = 25;
/// First byte of its reply.
pub(crate) const VIEW_REPLY: u8 = 26;
/// A frame that only tests a key. Every release refuses it, as it does with all unknown frames.
pub(crate) const KEY_TRIAL: u8 = 27;
/// Maximum number of datacenters in a reply.
const DATACENTERS_MAX: usize = 1_024;
/// Maximum length of a name or an error text, in bytes.
const TEXT_MAX: usize = 1_024;

/// A request that a server passes on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RelayRequest {
    Keys(KeyringRequest),
    /// Asks for the [`DatacenterView`]s.
    Views,
}

impl RelayRequest {
    /// Whether a frame with this first byte is such a request.
    pub(crate) fn begins_with(kind: u8) -> bool {
        matches!(kind, RELAY_QUESTION | FORCED_QUESTION | VIEW_QUESTION)
    }

    /// Whether the request may only be sent over an encrypted stream.
    pub(crate) fn needs_encryption(&self) -> bool {
        matches!(self, Self::Keys(request) if request.change.is_some())
    }

    /// Encodes the request for the node `to`.
    pub(crate) fn encode(&self, to: &NodeId) -> Vec<u8> {
        let (kind, change) = match self {
            Self::Keys(KeyringRequest { change, audience: Audience::Answering }) => {
                (FORCED_QUESTION, change.as_ref())
            }
            Self::Keys(request) => (RELAY_QUESTION, request.change.as_ref()),
            Self::Views => (VIEW_QUESTION, None),
        };
        let mut out = vec![kind];
        out.put_slice(&to.0);
        KeyringChange::put(change, &mut out);
        out
    }

    /// Decodes a request. `own` is the id of this node, and `sealed` says whether the stream is encrypted.
    pub(crate) fn decode(own: &NodeId, sealed: bool, bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = WireReader(bytes);
        let kind = reader.u8()?;
        // If the request is meant for another node, an attacker may have redirected the stream. See
        // `KeyringManager::on_stream_question`.
        if reader.node()? != *own {
            return Err(Malformed);
        }

        let change = KeyringChange::take(reader)?;
        let request = match kind {
            RELAY_QUESTION => Self::Keys(change.into()),
            FORCED_QUESTION => Self::Keys(KeyringRequest { change, audience: Audience::Answering }),
            VIEW_QUESTION if change.is_none() => Self::Views,
            _ => return Err(Malformed),
        };
        if request.needs_encryption() && !sealed { Err(Malformed) } else { Ok(request) }
    }
}

/// Encodes the reply to [`RelayRequest::Views`].
pub(crate) fn view_reply(views: &[DatacenterView]) -> Vec<u8> {
    let mut out = vec![VIEW_REPLY];
    serde_json::to_writer(&mut out, views).expect("views have only texts and lists");
    out
}

/// Decodes the reply to [`RelayRequest::Views`], without its first byte.
pub(crate) fn decode_views(bytes: &[u8]) -> Result<Vec<DatacenterView>, Malformed> {
    serde_json::from_slice(bytes).map_err(|_| Malformed)
}

/// Encodes the reply. It contains fingerprints in place of the keys.
pub(crate) fn reply(datacenters: &[KeyringDatacenter]) -> Vec<u8> {
    let mut prints = FingerprintCache::default();
    let mut out = vec![RELAY_REPLY];
    out.put_u16(u16::try_from(datacenters.len()).unwrap_or(u16::MAX));
    for datacenter in datacenters {
        put_text(&mut out, &datacenter.name);
        let members = match &datacenter.members {
            Ok(members) => members,
            Err(why) => {
                out.put_u8(1);
                put_text(&mut out, why);
                continue;
            }
        };
        out.put_u8(0);
        out.put_u32(u32::try_from(members.len()).unwrap_or(u32::MAX));
        for member in members {
            put_text(&mut out, &member.name);
            out.put_u8(member.wan.into());
            match &member.answer {
                KeyringAnswer::Keys(keys) => {
                    let keys: Vec<KeyFingerprint> =
                        keys.iter().filter_map(|key| prints.of(key)).collect();
                    out.put_u8(0);
                    out.put_u8(u8::try_from(keys.len()).unwrap_or(u8::MAX));
                    keys.iter().for_each(|print| out.put_slice(&print.0));
                }
                KeyringAnswer::Refused(why) => {
                    out.put_u8(1);
                    put_text(&mut out, why);
                }
                KeyringAnswer::Silent(why) => {
                    out.put_u8(2);
                    put_text(&mut out, why);
                }
            }
        }
    }
    out
}

/// Decodes a reply. The caller has already removed its first byte, the type.
pub(crate) fn decode_reply(bytes: &[u8]) -> Result<Vec<KeyringDatacenter>, Malformed> {
    let mut reader = WireReader(bytes);
    let count = usize::from(reader.u16()?);
    if count > DATACENTERS_MAX {
        return Err(Malformed);
    }
    let datacenters = (0..count).map(|_| {
        let name = take_text(&mut reader)?.into();
        let members = match reader.u8()? {
            0 => Ok(take_members(&mut reader)?),
            1 => Err(take_text(&mut reader)?),
            _ => return Err(Malformed),
        };
        Ok(KeyringDatacenter { name, members })
    });
    let datacenters = datacenters.collect::<Result<_, _>>()?;
    if reader.is_empty() { Ok(datacenters) } else { Err(Malformed) }
}

fn take_members(reader: &mut WireReader<'_>) -> Result<Vec<KeyringMember>, Malformed> {
    let count = reader.u32()? as usize;
    if count > MEMBERS_MAX {
        return Err(Malformed);
    }
    let member = |_| {
        let name = take_text(reader)?.into();
        let wan = reader.u8()? != 0;
        let answer = match reader.u8()? {
            0 => {
                let count = usize::from(reader.u8()?);
                if count > KEYS_MAX {
                    return Err(Malformed);
                }
                let bytes = reader.take(count * KeyFingerprint::LEN)?;
                let (prints, _) = bytes.as_chunks::<{ KeyFingerprint::LEN }>();
                let texts = prints.iter().map(|print| KeyFingerprint(*print).to_string().into());
                KeyringAnswer::Keys(texts.collect())
            }
            1 => KeyringAnswer::Refused(take_text(reader)?),
            2 => KeyringAnswer::Silent(take_text(reader)?),
            _ => return Err(Malformed),
        };
        Ok(KeyringMember { name, wan, answer })
    };
    (0..count).map(member).collect()
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    put_block(out, &text.as_bytes()[..text.floor_char_boundary(TEXT_MAX)]);
}

/// Reads a text. Removes control characters, because the text is printed in terminals.
fn take_text(reader: &mut WireReader<'_>) -> Result<String, Malformed> {
    Ok(reader.text(TEXT_MAX)?.chars().filter(|c| !c.is_control()).collect())
}

/// A cache of the fingerprints of keys. Computing one takes microseconds, and thousands of members
/// have the same keys.
#[derive(Debug, Default)]
struct FingerprintCache(BTreeMap<Name, Option<KeyFingerprint>>);

impl FingerprintCache {
    /// Returns the fingerprint of a key that is written as in [`KeyringAnswer::Keys`].
    fn of(&mut self, key: &Name) -> Option<KeyFingerprint> {
        if let Some(known) = self.0.get(key) {
            return *known;
        }
        let print = KeyFingerprint::parse(key)
            .or_else(|| key.parse::<GossipKey>().ok().map(|key| KeyFingerprint::of(&key)));
        self.0.insert(Name::clone(key), print);
        print
    }
}

/// Finds the members that cannot make the change with the keys that they have, and replaces their
/// answers with errors.
pub(crate) fn object(datacenters: &mut [KeyringDatacenter], change: &KeyringChange) {
    let mut prints = FingerprintCache::default();
    for member in
        datacenters.iter_mut().flat_map(|datacenter| datacenter.members.iter_mut().flatten())
    {
        let KeyringAnswer::Keys(keys) = &member.answer else { continue };
        let objection = match change {
            KeyringChange::Use(print) if !keys.iter().any(|key| prints.of(key) == Some(*print)) => {
                MISSING
            }
            KeyringChange::Remove(print)
                if keys.first().and_then(|key| prints.of(key)) == Some(*print) =>
            {
                PRIMARY
            }
            _ => continue,
        };
        member.answer = KeyringAnswer::Refused(objection.to_owned());
    }
}

/// Whether there are members, and all of them have answered with a keyring that lacks this key.
pub(crate) fn all_lack(members: &[KeyringMember], print: KeyFingerprint) -> bool {
    let mut prints = FingerprintCache::default();
    let lacks = |member: &KeyringMember| match &member.answer {
        KeyringAnswer::Keys(keys) => keys.iter().all(|key| prints.of(key) != Some(print)),
        KeyringAnswer::Refused(_) | KeyringAnswer::Silent(_) => false,
    };
    !members.is_empty() && members.iter().all(lacks)
}

/// Replaces fingerprints with the keys themselves, if these keys are in `ring`.
pub(crate) fn reveal(datacenters: &mut [KeyringDatacenter], ring: &KeyList) {
    let known = ring.iter().map(|key| (key.print.to_string(), Name::from(key.secret.to_base64())));
    let known: BTreeMap<String, Name> = known.collect();
    for member in
        datacenters.iter_mut().flat_map(|datacenter| datacenter.members.iter_mut().flatten())
    {
        let KeyringAnswer::Keys(keys) = &mut member.answer else { continue };
        for key in keys {
            if let Some(secret) = known.get(&**key) {
                *key = Name::clone(secret);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(n: u8) -> GossipKey {
        GossipKey::new(&[n; 32]).expect("32 bytes")
    }

    /// Two datacenters, of which one has a member with keys 1 and 2.
    fn datacenters() -> Vec<KeyringDatacenter> {
        let member = |name: &str, answer| KeyringMember { name: name.into(), wan: true, answer };
        let keys = [1, 2].map(|n| Name::from(key(n).to_base64())).to_vec();
        let members = vec![
            member("s1", KeyringAnswer::Keys(keys)),
            member("s2", KeyringAnswer::Refused("no".into())),
            member("s3", KeyringAnswer::Silent("é".repeat(600))),
        ];
        vec![
            KeyringDatacenter { name: "dc2".into(), members: Ok(members) },
            KeyringDatacenter { name: "dc3".into(), members: Err("cut off".into()) },
        ]
    }

    fn first(datacenters: &[KeyringDatacenter]) -> &KeyringAnswer {
        &datacenters[0].members.as_ref().expect("answered")[0].answer
    }

    #[test]
    fn replies_do_not_contain_keys() {
        let bytes = reply(&datacenters());
        assert!(!bytes.windows(16).any(|part| part == [1; 16]));
        let mut back = decode_reply(&bytes[1..]).expect("decodes");
        let ids = [1, 2].map(|n| Name::from(KeyFingerprint::of(&key(n)).to_string()));
        assert_eq!(first(&back), &KeyringAnswer::Keys(ids.to_vec()));
        // A node sees the keys that it has itself. In place of other keys, it sees their
        // fingerprints.
        reveal(&mut back, &KeyList::new(&[key(1)]).expect("a ring"));
        let shown = [key(1).to_base64(), KeyFingerprint::of(&key(2)).to_string()].map(Name::from);
        assert_eq!(first(&back), &KeyringAnswer::Keys(shown.to_vec()));
        reveal(&mut back, &KeyList::new(&[key(2)]).expect("a ring"));
        let mut sent = datacenters();
        let cut = KeyringAnswer::Silent("é".repeat(512));
        sent[0].members.as_mut().expect("answered")[2].answer = cut;
        assert_eq!(back, sent);
        for cut in 1..bytes.len() {
            assert!(decode_reply(&bytes[1..cut]).is_err(), "{cut}");
        }
    }

    #[test]
    fn changes_are_only_accepted_by_the_right_node_over_encrypted_streams() {
        let (own, other) = (NodeId([1; 16]), NodeId([2; 16]));
        for change in [
            None,
            Some(KeyringChange::Install(key(3))),
            Some(KeyringChange::Use(KeyFingerprint::of(&key(3)))),
            Some(KeyringChange::Remove(KeyFingerprint::of(&key(3)))),
            Some(KeyringChange::CheckSetting(KeyFingerprint::of(&key(3)))),
        ] {
            for audience in [Audience::All, Audience::Answering] {
                let request =
                    RelayRequest::Keys(KeyringRequest { change: change.clone(), audience });
                let bytes = request.encode(&own);
                assert_eq!(RelayRequest::decode(&own, true, &bytes), Ok(request));
                assert_eq!(RelayRequest::decode(&own, false, &bytes).is_ok(), change.is_none());
                assert!(RelayRequest::decode(&other, true, &bytes).is_err());
                assert!(RelayRequest::decode(&own, true, &bytes[..17]).is_err());
            }
        }
    }

    #[test]
    fn members_that_cannot_make_a_change_object() {
        let using = |n| KeyringChange::Use(KeyFingerprint::of(&key(n)));
        let remove = |n| KeyringChange::Remove(KeyFingerprint::of(&key(n)));
        for (change, objection) in [
            (using(1), None),
            (using(2), None),
            (using(3), Some(MISSING)),
            (remove(1), Some(PRIMARY)),
            (remove(2), None),
            (remove(3), None),
        ] {
            let mut datacenters = datacenters();
            object(&mut datacenters, &change);
            let found = match first(&datacenters) {
                KeyringAnswer::Refused(why) => Some(&**why),
                _ => None,
            };
            assert_eq!(found, objection, "{change:?}");
        }
    }
}
