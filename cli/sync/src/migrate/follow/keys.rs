//! Follows keys from Consul to Muster, and reads only the prefixes that have changed.

use std::collections::BTreeSet;
use std::time::Duration;

use client::ApiError;
use cmdline::out;
use rt::Clock;
use tokio::task::spawn_blocking;

use super::rounds::{Changes, Follower, PAUSE_FACTOR, RoundOutcome, watch};
use super::{confirm_reads, save};
use crate::migrate::cluster::{ClusterClient, ClusterPair};
use crate::migrate::inventory::{KeyInventory, KeyRange, SkippedItem};
use crate::migrate::plan::keys::{self, KeyState, KeyStates};
use crate::migrate::plan::prefixes::{ChangeSearch, KeySizes};
use crate::migrate::plan::record::{CopyRecord, RECORD_PREFIX};
use crate::migrate::{read, write};

/// Longest pause after a large read.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A read is large if its values have more bytes than this.
const LARGE_BYTES: usize = 1 << 20;
/// With more keys than this, each search is a large read: Consul visits all of them for a list.
const LARGE_KEYS: usize = 5_000;
/// The lag is printed if the pause is at least this long.
const PRINTED_PAUSE_MIN: Duration = Duration::from_secs(1);
/// Time after which all keys are read again. Indexes can hide a change: Consul forgets that of a
/// deletion after 15 minutes, and a restore brings back old ones.
const TRUST_MAX: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct KeyFollower {
    /// `None` until a round has succeeded, and after one that has failed while it wrote.
    known: Option<KnownKeys>,
}

/// What the rounds since the last read of all keys have found.
#[derive(Default)]
struct KnownKeys {
    /// The time of that read since 1970. Unlike a monotonic clock, it advances while the machine sleeps.
    since: Duration,
    /// Consul's changes up to this index have been read.
    index: u64,
    sizes: KeySizes,
    record: CopyRecord,
    /// The changes that Muster has refused.
    pending: KeyStates,
}

impl Follower for KeyFollower {
    const WHAT: &'static str = "keys";

    fn watches(pair: &ClusterPair) -> Vec<Changes<'_>> {
        vec![watch(&pair.source, client::kv::path(""), read::ONE_LEVEL)]
    }

    async fn round(&mut self, pair: &ClusterPair) -> Result<RoundOutcome, ApiError> {
        // While Muster is down, Consul need not be read.
        confirm_reads(pair).await?;

        let clock = Clock::system();
        let start = clock.now();
        let (index, names) = read::key_names(&pair.source, "").await?;
        self.known.take_if(|it| index < it.index || clock.wall().abs_diff(it.since) > TRUST_MAX);
        let ranges = match &self.known {
            Some(known) => changed_ranges(&pair.source, known, index, &names).await?,
            None => vec![KeyRange::ALL],
        };
        let source = read_ranges(&pair.source, &ranges).await?;
        let duration = clock.now().duration_since(start);

        let bytes: usize = source.values().map(|key| key.value.len()).sum();
        let count = source.len().max(self.known.as_ref().map_or(0, |known| known.sizes.len()));
        let is_large = !ranges.is_empty() && (bytes > LARGE_BYTES || count > LARGE_KEYS);
        let pause = if is_large { PAUSE_MAX.min(duration * PAUSE_FACTOR) } else { Duration::ZERO };
        let refused = self.mirror(pair, &ranges, source, index).await?;
        if pause >= PRINTED_PAUSE_MIN {
            let lag = pause + clock.now().duration_since(start);
            let [pause, lag] = [pause, lag].map(|time| time.as_secs_f64());
            out::line(format!(
                "Keys pause for {pause:.1} s after a large read, and lag by up to {lag:.1} s"
            ));
        }
        Ok(RoundOutcome { refused, pause, unfinished: None })
    }
}

impl KeyFollower {
    /// Writes the changes in these ranges, in which Consul had the keys `source` at this index.
    async fn mirror(
        &mut self,
        pair: &ClusterPair,
        ranges: &[KeyRange],
        source: KeyInventory,
        index: u64,
    ) -> Result<Vec<SkippedItem>, ApiError> {
        let mut target = read_ranges(&pair.target, ranges).await?;
        let pending = self.known.iter().flat_map(|known| known.pending.keys());
        let pending: Vec<KeyRange> = pending.cloned().map(KeyRange::Single).collect();
        target.append(&mut read_ranges(&pair.target, &pending).await?);
        let sizes: KeySizes =
            source.iter().map(|(name, it)| (name.clone(), it.value.len())).collect();
        let found = states_of(&pair.source, source).await?;
        confirm_reads(pair).await?;

        let mut known = match self.known.take() {
            Some(known) => known,
            None => KnownKeys::new(&pair.target, found.keys().chain(target.keys())).await?,
        };
        let mut states = std::mem::take(&mut known.pending);
        for range in ranges {
            // The keys of the range are deleted, unless the read has found them again.
            let earlier = range.of(&known.sizes).map(|(name, _)| name);
            let names = earlier.chain(range.of(&target).map(|(name, _)| name));
            let names: Vec<String> = names.cloned().collect();
            names.iter().for_each(|name| _ = known.sizes.remove(name));
            states.extend(names.into_iter().map(|name| (name, None)));
        }
        states.extend(found);
        known.sizes.extend(sizes);
        known.index = index;

        let refused = known.write(&pair.target, states, &target).await?;
        self.known = Some(known);
        Ok(refused)
    }
}

impl KnownKeys {
    /// Reads the record, and drops the entries of keys other than these.
    async fn new(
        muster: &ClusterClient,
        names: impl Iterator<Item = &String>,
    ) -> Result<Self, ApiError> {
        let stored = read::keys(muster, &KeyRange::Prefix(RECORD_PREFIX.to_owned())).await?;
        let mut record = CopyRecord::new(RECORD_PREFIX, &stored);
        record.keep_only(&names.map(|name| keys::name_hash(name)).collect::<BTreeSet<_>>());
        Ok(Self { since: Clock::system().wall(), record, ..Self::default() })
    }

    async fn write(
        &mut self,
        muster: &ClusterClient,
        mut states: KeyStates,
        target: &KeyInventory,
    ) -> Result<Vec<SkippedItem>, ApiError> {
        let mut changes = keys::follow(&self.record, &states, target);
        let locked = keys::take_locked(&mut changes, target);
        let mut failures = write::keys(muster, &changes, drop).await?;
        if changes.len() > failures.len() {
            out::line(format!("Muster: keys changed: {}", changes.len() - failures.len()));
        }
        failures.extend(locked.into_iter().map(|name| (name, keys::LOCKED.to_owned())));

        let failed: Vec<String> = failures.iter().map(|(name, _)| (*name).to_owned()).collect();
        let mut refused: Vec<SkippedItem> = failures.into_iter().map(keys::refusal).collect();
        self.pending = failed.iter().filter_map(|name| states.remove_entry(name)).collect();
        keys::remember(&mut self.record, &states);
        refused.extend(save(muster, &mut self.record).await?);
        Ok(refused)
    }
}

/// Returns the ranges with all changes that are not known. `index` and `names` are those of all keys.
async fn changed_ranges(
    consul: &ClusterClient,
    known: &KnownKeys,
    index: u64,
    names: &[String],
) -> Result<Vec<KeyRange>, ApiError> {
    if index == known.index {
        return Ok(Vec::new());
    }
    let mut search = ChangeSearch::new(&known.sizes, known.index);
    search.on_list(index, names);
    while let Some(prefix) = search.next_prefix() {
        match client::per_object(read::key_names(consul, &prefix).await)? {
            Ok((index, names)) => search.on_list(index, &names),
            Err(_) => search.on_refusal(),
        }
    }
    Ok(search.finish())
}

async fn read_ranges(
    cluster: &ClusterClient,
    ranges: &[KeyRange],
) -> Result<KeyInventory, ApiError> {
    let mut keys = KeyInventory::new();
    for range in ranges {
        let found = read::keys(cluster, range).await?;
        keys.extend(found.into_iter().filter(|(name, _)| !name.starts_with(RECORD_PREFIX)));
    }
    Ok(keys)
}

async fn states_of(consul: &ClusterClient, keys: KeyInventory) -> Result<KeyStates, ApiError> {
    let has_locks = keys.values().any(|key| key.session.is_some());
    let sessions = if has_locks { read::sessions(consul).await? } else { Vec::new() };
    let session_keys = read::session_keys(&keys, &sessions);

    // The hashes of many keys take long, and the health of instances must not wait for them.
    let states = spawn_blocking(move || {
        let states = keys.into_iter().map(|(name, content)| {
            let state = KeyState::new(content, session_keys.contains(&name));
            (name, Some(state))
        });
        states.collect()
    });
    states.await.map_err(|error| ApiError::Malformed(error.to_string()))
}
