//! A copy of the registry as requests use it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use adapter::http::gzip;
use bytes::Bytes;
use model::row::InstanceKeyV1;
use model::rpc::RpcError;
use model::text::case::fold_str;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout};

use super::registry::{InstanceFilter, InstanceListing, Registry};
use crate::codec::{DocumentWriter, Encoding};

/// Longest time that a request waits for the first load. Python's client waits 5 s for a response.
const LOAD_WAIT: Duration = Duration::from_secs(4);
/// Longest time that a request waits until the copy shows an earlier write.
const WRITE_WAIT: Duration = Duration::from_secs(2);
/// Maximum number of instances that are encoded on the request's own thread.
const INLINE_INSTANCES_MAX: usize = 32;
/// Maximum number of encoded responses for single applications and virtual addresses.
const BODIES_MAX: usize = 1_024;
/// Number of values of [`WriteSlot`].
const WRITE_SLOTS: usize = 1_024;

/// A short hash of an instance's name. A request about one instance waits only for the writes of its slot.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WriteSlot(usize);

impl WriteSlot {
    /// Ids share a slot if they can compete for one key of the catalog. That key ignores case, and gets the
    /// name of the application unless the id has it.
    pub(crate) fn of(app: &str, id: &str) -> Self {
        let parts = id.split(':').filter(|part| !part.eq_ignore_ascii_case(app));
        let mut hasher = DefaultHasher::new();
        for part in parts.chain([app]) {
            fold_str(part).hash(&mut hasher);
        }
        Self((hasher.finish() % WRITE_SLOTS as u64) as usize)
    }
}

/// How far the follower of a copy has come.
#[derive(Debug, Clone, Default)]
pub(super) struct FollowerProgress {
    /// The result of the last attempt to load the copy; `None` during the first one. It stays a
    /// success while no server can be reached.
    pub(super) loaded: Option<Result<(), RpcError>>,
    /// Number of writes that the follower has handled.
    pub(super) writes: u64,
}

/// A copy of the registry.
pub(crate) struct RegistryCopy {
    registry: Mutex<Registry>,
    pub(super) progress: watch::Sender<FollowerProgress>,
    /// The keys of the instances that requests have written since the follower has last looked.
    written: Mutex<BTreeSet<InstanceKeyV1>>,
    /// Number of all writes so far. It changes only under the lock of `written`.
    writes: AtomicU64,
    /// For each [`WriteSlot`], the value of `writes` after its latest write.
    latest_writes: [AtomicU64; WRITE_SLOTS],
    /// Tells the follower of a write.
    pub(super) wake: Notify,
    /// Tells the follower that a request waits until the copy shows a write.
    pub(super) awaited: Notify,
    /// Whether a request has used the copy since the follower has last looked.
    pub(super) is_used: AtomicBool,
    /// Encoded responses, each with the generation of the registry that it shows.
    bodies: Mutex<BTreeMap<(InstanceFilter, Encoding), (u64, Bytes)>>,
    /// One response at a time is encoded of the whole registry, of the delta, and of all others.
    turns: [Arc<Semaphore>; 3],
}

impl RegistryCopy {
    pub(super) fn new() -> Self {
        Self {
            registry: Mutex::default(),
            progress: watch::Sender::new(FollowerProgress::default()),
            written: Mutex::default(),
            writes: AtomicU64::new(0),
            latest_writes: [const { AtomicU64::new(0) }; WRITE_SLOTS],
            wake: Notify::new(),
            awaited: Notify::new(),
            is_used: AtomicBool::new(true),
            bodies: Mutex::default(),
            turns: std::array::from_fn(|_| Arc::new(Semaphore::new(1))),
        }
    }

    pub(crate) fn registry(&self) -> MutexGuard<'_, Registry> {
        rt::lock(&self.registry)
    }

    /// Records that a request has changed these instances, so that later requests see the change.
    pub(crate) fn on_write(&self, slot: WriteSlot, keys: impl IntoIterator<Item = InstanceKeyV1>) {
        let mut written = rt::lock(&self.written);
        written.extend(keys);
        let writes = self.writes.fetch_add(1, Ordering::Relaxed) + 1;
        self.latest_writes[slot.0].store(writes, Ordering::Relaxed);
        drop(written);
        self.wake.notify_one();
    }

    /// Moves the keys of the written instances to `keys`. Returns the number of all writes so far.
    pub(super) fn take_written(&self, keys: &mut BTreeSet<InstanceKeyV1>) -> u64 {
        let mut written = rt::lock(&self.written);
        keys.extend(std::mem::take(&mut *written));
        self.writes.load(Ordering::Relaxed)
    }

    /// Lets the requests go on that wait for this number of writes.
    pub(super) fn on_handled(&self, writes: u64) {
        self.progress.send_if_modified(|progress| {
            let before = progress.writes;
            progress.writes = before.max(writes);
            writes > before
        });
    }

    /// Returns how many writes the copy must show for a request about one slot, or about all.
    fn needed_writes(&self, slot: Option<WriteSlot>) -> u64 {
        slot.map_or(&self.writes, |slot| &self.latest_writes[slot.0]).load(Ordering::Relaxed)
    }

    /// Whether the copy is loaded, and shows the writes that requests have made with it: those of one
    /// slot, or all.
    pub(crate) fn is_current(&self, slot: Option<WriteSlot>) -> bool {
        let progress = self.progress.borrow();
        matches!(progress.loaded, Some(Ok(()))) && progress.writes >= self.needed_writes(slot)
    }

    /// Waits until the copy is loaded, and for a short time until it [is current](Self::is_current).
    pub(crate) async fn wait_until_current(&self, slot: Option<WriteSlot>) -> Result<(), RpcError> {
        let mut progress = self.progress.subscribe();
        let writes = self.needed_writes(slot);
        if progress.borrow().writes < writes {
            self.awaited.notify_one();
        }

        _ = timeout(LOAD_WAIT, progress.wait_for(|it| it.loaded.is_some())).await;
        let loaded = progress.borrow().loaded.clone();
        loaded.unwrap_or(Err(RpcError::NotReady))?;
        _ = timeout(WRITE_WAIT, progress.wait_for(|it| it.writes >= writes)).await;
        Ok(())
    }

    /// Returns a response that is at least as new as the copy is now. It is empty if the request is
    /// for an application without instances.
    pub(crate) async fn body(
        self: &Arc<Self>,
        selection: InstanceFilter,
        encoding: Encoding,
    ) -> Bytes {
        let turn = match selection {
            InstanceFilter::All => &self.turns[0],
            InstanceFilter::Delta => &self.turns[1],
            InstanceFilter::App(_) | InstanceFilter::Vip(..) => &self.turns[2],
        };
        let (key, wanted) = ((selection, encoding), self.registry().generation());
        if let Some(body) = self.encoded(&key, wanted) {
            return body;
        }
        let turn = Arc::clone(turn).acquire_owned().await;
        if let Some(body) = self.encoded(&key, wanted) {
            return body;
        }
        let (listing, generation) = {
            let registry = self.registry();
            (registry.listing(&key.0), registry.generation())
        };
        let (this, is_small) = (Arc::clone(self), listing.instances.len() <= INLINE_INSTANCES_MAX);
        // The work keeps the turn, because it goes on even if the client hangs up.
        let work = move || {
            let (body, _turn) = (encode(&key.0, &listing, encoding), turn);
            let mut bodies = rt::lock(&this.bodies);
            if bodies.len() < BODIES_MAX || key.0 <= InstanceFilter::Delta {
                bodies.insert(key, (generation, body.clone()));
            }
            body
        };
        if is_small { work() } else { rt::spawn_blocking(work).await.unwrap_or_default() }
    }

    fn encoded(&self, key: &(InstanceFilter, Encoding), wanted: u64) -> Option<Bytes> {
        let bodies = rt::lock(&self.bodies);
        bodies
            .get(key)
            .filter(|(generation, _)| *generation >= wanted)
            .map(|(_, body)| body.clone())
    }

    /// Removes old changes from the delta, and frees outdated responses.
    pub(super) fn tidy(&self, now: Instant, retention: Duration) {
        let mut registry = self.registry();
        registry.forget_changes(now, retention);
        let current = registry.generation();
        drop(registry);
        rt::lock(&self.bodies).retain(|_, (generation, _)| *generation >= current);
    }

    /// Returns the estimated memory of the instances and the encoded responses, in bytes.
    pub(super) fn memory(&self) -> usize {
        let bodies: usize = rt::lock(&self.bodies).values().map(|(_, body)| body.len()).sum();
        self.registry().memory() + bodies
    }
}

fn encode(selection: &InstanceFilter, listing: &InstanceListing, encoding: Encoding) -> Bytes {
    let (mut writer, InstanceListing { version, hash, instances }) =
        (DocumentWriter::new(encoding), listing);
    match selection {
        InstanceFilter::App(_) if instances.is_empty() => return Bytes::new(),
        InstanceFilter::App(_) => writer.application(instances),
        _ => writer.applications(version, hash, instances),
    }
    metrics::counter!("muster.eureka.encodings").increment(1);
    let mut plain = writer.finish();
    if encoding.is_gzip {
        return gzip(&plain);
    }
    plain.shrink_to_fit();
    plain.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_about_one_instance_waits_only_for_its_writes() {
        let copy = RegistryCopy::new();
        copy.progress.send_modify(|progress| progress.loaded = Some(Ok(())));
        let slot = |id| WriteSlot::of("WEB", id);
        let current =
            || [Some("a"), Some("A:web"), Some("b"), None].map(|id| copy.is_current(id.map(slot)));

        copy.on_write(slot("a"), []);
        assert_eq!(current(), [false, false, true, false]);

        copy.on_handled(copy.take_written(&mut BTreeSet::new()));
        assert_eq!(current(), [true; 4]);
    }
}
