//! A member that accepts arbitrary input. Used for fuzzing, and for tests with millions of packets.

use std::sync::Arc;
use std::time::Duration;

use rt::Rng;

use super::Sim;
use crate::core::Core;
use crate::sync::dial;
use crate::wire::buckets::BucketHashes;
use crate::wire::exchange::{FullState, HelloRefusal, frame};
use crate::wire::share::MemberTablePart;

/// A member of a pool of five in which some changes have happened.
pub struct FuzzTarget {
    core: Core,
    now: Duration,
    datagrams: Arc<[Vec<u8>]>,
    state: Arc<[u8]>,
    hello: Arc<[u8]>,
}

impl Default for FuzzTarget {
    fn default() -> Self {
        Self::with_keys(&[])
    }
}

impl Clone for FuzzTarget {
    /// Creates another target that knows the same members. The new target knows nothing else.
    fn clone(&self) -> Self {
        let (datagrams, state) = (Arc::clone(&self.datagrams), Arc::clone(&self.state));
        let generation = self.core.own().generation;
        let config = self.core.context.config.clone();
        let mut core = Core::new(config, generation, Rng::from_seed(1), self.now);
        let known = FullState::decode(&state).expect("a member wrote it");
        core.merge(self.now, known.ltime, known.entries);
        while core.effect().is_some() {}
        Self { core, now: self.now, datagrams, state, hello: Arc::clone(&self.hello) }
    }
}

impl FuzzTarget {
    /// Creates a target in a pool with these keys, each of which repeats one byte 32 times. With
    /// keys, the target accepts only encrypted packets.
    pub fn with_keys(keys: &[u8]) -> Self {
        let mut sim = Sim::joined_with_keys(1, 5, keys);
        sim.overheard = Some(Vec::new());
        sim.run(Duration::from_secs(2));
        sim.kill_machine(4);
        sim.with(3, |core, now| core.leave(now));
        sim.set_tags(2, [("role".into(), "consul".into())].into());
        sim.run(Duration::from_secs(10));
        let entries = sim.with(1, |core, now| core.entries(now));
        let state = FullState { ltime: 1, entries }.encode();
        let hello = sim
            .with(1, |core, _| dial::hello(&core.context, BucketHashes::NONE).encode(frame::HELLO));
        let heard = sim.overheard.take().unwrap_or_default();
        let datagrams = heard.into_iter().filter(|(_, to, _)| *to == 0).map(|(.., bytes)| bytes);
        let node = sim.nodes.swap_remove(0);
        Self {
            now: sim.now + node.clock,
            core: node.core,
            datagrams: datagrams.collect(),
            state: state.into(),
            hello: hello.into(),
        }
    }

    /// The datagrams that other members have sent to the target.
    pub fn datagrams(&self) -> &[Vec<u8>] {
        &self.datagrams
    }

    /// The member-table entries that another member sends in an exchange.
    pub fn state(&self) -> &[u8] {
        &self.state
    }

    /// Replaces the end of a genuine datagram. The first byte of `patch` selects the datagram. The
    /// next two bytes are the offset from which the rest of `patch` replaces the datagram.
    ///
    /// The start stays genuine, because it contains the hash of the cluster's label. A fuzzer would
    /// never guess this hash.
    pub fn patched(&self, patch: &[u8]) -> Vec<u8> {
        let [which, high, low, end @ ..] = patch else {
            return patch.to_vec();
        };
        let datagram = &self.datagrams[usize::from(*which) % self.datagrams.len()];
        let at = usize::from(u16::from_be_bytes([*high, *low])).min(datagram.len());
        [&datagram[..at], end].concat()
    }

    /// Passes a datagram to the target, then advances the time by a millisecond.
    pub fn take_datagram(&mut self, bytes: &[u8]) {
        self.core.on_datagram(self.now, self.now, bytes);
        self.now += Duration::from_millis(1);
        self.core.on_time(self.now);
        while self.core.effect().is_some() {}
    }

    /// Passes the bytes to the target once for each kind of frame in an exchange.
    pub fn take_frame(&mut self, bytes: &[u8]) {
        let _ = self.core.on_hello(self.now, bytes);
        let _ = self.core.on_state(self.now, &self.hello, bytes);
        let _ = HelloRefusal::decode(bytes);
        if let Ok(share) = MemberTablePart::decode(bytes) {
            assert_eq!(
                MemberTablePart::decode(&share.encode()).as_ref(),
                Ok(&share),
                "it comes back"
            );
        }
        if let Ok(state) = FullState::decode(bytes) {
            assert_eq!(FullState::decode(&state.encode()).as_ref(), Ok(&state), "it comes back");
        }
        while self.core.effect().is_some() {}
    }
}
