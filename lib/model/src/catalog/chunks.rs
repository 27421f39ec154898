//! Answers agents of release 0.3.0, which ask for the chunks of a long list that they do not have. Later
//! agents use [`super::delta`].
//!
//! Both sides cut their lists into chunks, at places that depend only on the instances there. The agent
//! names its chunks by their hashes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::instance::{CatalogInstance, InstanceRead, InstanceReply};
use crate::rpc::{Body, Instance, Op};

/// Average number of instances in a chunk.
const CHUNK_INSTANCES: u64 = 8;
/// Maximum number of chunks in a request. The instances of further ones are sent again.
const CHUNKS_MAX: usize = 16_384;

/// Content of [`Body::InstanceDelta`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceDelta {
    /// The parts of the list, in order.
    pub parts: Vec<InstanceRun>,
    /// The instances of the new parts.
    pub new: NewInstances,
}

/// Consecutive instances of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum InstanceRun {
    /// The agent's chunks from the first position up to, and without, the second.
    Known(usize, usize),
    /// This many of the new instances.
    New(usize),
}

/// The usual body of a reply, without the instances that the agent has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NewInstances {
    /// Of [`Body::Instances`].
    Catalog(Vec<Instance>),
    /// Of [`Body::ClientInstances`].
    Clients(InstanceReply),
}

/// Replaces a valid [`Op::InstanceDelta`] by its inner read, and returns the hashes for [`shorten`].
#[inline]
pub fn take_known(outer: &mut Op) -> Option<Vec<u64>> {
    let Op::InstanceDelta { known, op } = outer else { return None };
    if known.len() > CHUNKS_MAX || !is_supported(op) {
        return None;
    }
    let (known, op) = (std::mem::take(known), Op::clone(op));
    *outer = op;
    Some(known)
}

/// Leaves the known chunks out of an answer, which must already be filtered for the token.
pub fn shorten(body: Body, known: &[u64]) -> Body {
    let (parts, new) = match body {
        Body::Instances(rows) => {
            let (parts, new) = split(&rows, known);
            (parts, NewInstances::Catalog(new))
        }
        Body::ClientInstances(reply) => {
            let (parts, instances) = split(&reply.instances, known);
            (parts, NewInstances::Clients(InstanceReply { instances, ..*reply }))
        }
        other => return other,
    };
    Body::InstanceDelta(Box::new(InstanceDelta { parts, new }))
}

fn is_supported(op: &Op) -> bool {
    matches!(op, Op::HealthService { .. } | Op::ServiceNodes { .. })
        || matches!(InstanceRead::of(op), Some(InstanceRead::Service(_)))
}

trait ListedRow: Clone {
    /// Returns a hash that changes with the instance. Hashing all fields would cost a server as much
    /// as sending them, so this relies on the indexes. The endpoint and the statuses are included
    /// because a restore can bring other rows with the same indexes.
    fn fingerprint(&self) -> u64;
}

impl ListedRow for Instance {
    fn fingerprint(&self) -> u64 {
        let Self { node, service, checks } = self;
        let texts = [&node.name, &node.address, &service.id, &service.address];
        let bytes = texts.into_iter().flat_map(|text| text.bytes().chain([0]));
        let numbers = [node.modify_index.0, service.modify_index.0, service.port as u64];
        let checks = checks.iter().flat_map(|it| [it.modify_index.0, it.status as u64]);
        bytes.map(u64::from).chain(numbers).chain(checks).fold(1, mix)
    }
}

impl ListedRow for CatalogInstance {
    fn fingerprint(&self) -> u64 {
        mix(self.rows.fingerprint(), self.details.as_ref().map_or(0, |it| it.modify_index.0))
    }
}

/// If two releases hashed differently, they would only send each other whole lists.
fn mix(hash: u64, value: u64) -> u64 {
    let product = (hash ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ (product >> 32)
}

fn chunks<T: ListedRow>(rows: &[T]) -> Vec<(u64, &[T])> {
    let (mut chunks, mut start, mut hash) = (Vec::new(), 0, 1);
    for (at, row) in rows.iter().enumerate() {
        let own = row.fingerprint();
        hash = mix(hash, own);
        if own <= u64::MAX / CHUNK_INSTANCES || at + 1 == rows.len() {
            chunks.push((hash, &rows[start..=at]));
            (start, hash) = (at + 1, 1);
        }
    }
    chunks
}

fn split<T: ListedRow>(rows: &[T], known: &[u64]) -> (Vec<InstanceRun>, Vec<T>) {
    let places: BTreeMap<u64, usize> = known.iter().copied().zip(0..).collect();
    let (mut parts, mut new) = (Vec::new(), Vec::new());
    for (hash, chunk) in chunks(rows) {
        match (places.get(&hash).copied(), parts.last_mut()) {
            (Some(at), Some(InstanceRun::Known(_, end))) if *end == at => *end += 1,
            (Some(at), _) => parts.push(InstanceRun::Known(at, at + 1)),
            (None, _) => {
                parts.push(InstanceRun::New(chunk.len()));
                new.extend_from_slice(chunk);
            }
        }
    }
    (parts, new)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;
    use crate::LogIndex;
    use crate::row::ServiceV1;

    /// Returns 200 instances. `changes` has other indexes for some, and 0 for those that are absent.
    fn list(changes: &BTreeMap<u8, u64>) -> Vec<Instance> {
        let instance = |n: u8| {
            let modify_index = LogIndex(changes.get(&n).copied().unwrap_or(9));
            let service =
                ServiceV1 { id: n.to_string().into(), modify_index, ..Default::default() };
            Instance { node: Arc::default(), service: Arc::new(service), checks: Vec::new() }
        };
        (0..200).map(instance).filter(|row| row.service.modify_index.0 > 0).collect()
    }

    proptest! {
        #[test]
        fn known_and_new_parts_make_up_the_list(lists in vec(btree_map(0..200_u8, 0..3_u64, 0..9), 2)) {
            let (old, new) = (list(&lists[0]), list(&lists[1]));
            let (hashes, known): (Vec<_>, Vec<_>) = chunks(&old).into_iter().unzip();
            let (parts, sent) = split(&new, &hashes);
            let (mut sent, mut joined) = (sent.into_iter(), Vec::new());
            for part in parts {
                match part {
                    InstanceRun::Known(start, end) => joined.extend(known[start..end].concat()),
                    InstanceRun::New(count) => joined.extend(sent.by_ref().take(count)),
                }
            }
            prop_assert_eq!(joined, new);
        }
    }

    #[test]
    fn only_reads_of_services_are_unwrapped() {
        let mut op = Op::InstanceDelta { known: Vec::new(), op: Box::new(Op::SessionList) };
        assert_eq!(take_known(&mut op), None);
    }
}
