//! Merges the answer of a cache entry with what peers say, during an outage and just after it.
//!
//! Merged rows have no index of the log. Each change of them raises the entry's index by one, so
//! that blocking reads wake up. The entry keeps counting in this way until the index of the servers
//! has caught up. So an index never goes back, and never stands for two different answers.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::LogIndex;
use model::rpc::{Consistency, Meta, Reply};
use rt::Backoff;
use tokio::time::{sleep, sleep_until};

use super::entry::{CacheEntry, OutageOverlay};
use super::publication::{AcceptedRows, KnownAnswer, MergeFacts, Publication};
use super::read_plan::SILENT_SERVER_WAIT;
use super::size::measured;
use super::table::{EntryGuard, EntryTable};
use super::{ViewAnswer, ViewError};
use crate::Deadline;
use crate::merge::{AnswerReader, DiscoveryMode, MergedBody, PeerSource, is_empty};

/// How long a new question waits for peers if the servers' rows are likely to be wrong. This is enough to
/// ask a second directory.
const PEERS_TIME: Duration = Duration::from_millis(700);

/// Length of an outage after which the servers' rows are likely to be wrong.
const OUTDATED_AFTER: Duration = Duration::from_secs(5);

/// Time between two looks at the permissions of the token, which can expire.
const TOKEN_INTERVAL: Duration = Duration::from_secs(5);

/// The same while they are unknown, as on a server that has just started. The token then sees no new instances.
const TOKEN_RETRY: Backoff = Backoff { first: Duration::from_millis(100), longest: TOKEN_INTERVAL };

/// Merges the entry's answer in each outage. Returns only if the entry must end.
pub(super) async fn follow_peers(guard: &EntryGuard, deadline: Deadline) -> ViewError {
    let EntryGuard { table, entry } = guard;
    let Some(source) = table.peers_for(&entry.question) else { return pending().await };
    loop {
        source.until(|mode| mode != DiscoveryMode::Normal).await;
        // Most entries never see an outage, and should not reserve memory for it.
        if let Err(error) = Box::pin(merge_until_normal(guard, source, deadline)).await {
            return error;
        }
    }
}

/// `deadline` is that of the first request for the entry.
async fn merge_until_normal(
    guard: &EntryGuard,
    source: &PeerSource,
    deadline: Deadline,
) -> Result<(), ViewError> {
    let EntryGuard { table, entry } = guard;
    let question = &entry.question;
    let reader = AnswerReader::new(source, &question.op, &question.namespace);
    let Some(reader) = reader else {
        source.until(|mode| mode == DiscoveryMode::Normal).await;
        return Ok(());
    };
    let mut changes = reader.changes();
    let is_wide = reader.is_wide();
    entry.begin_overlay(table, reader);
    let update = |change: &dyn Fn(&mut OutageOverlay)| {
        let (is_changed, answer) = (entry.change_overlay(table, change), entry.answer());
        // An entry without an answer must count too, so that it can be evicted.
        if is_changed {
            guard.resize(answer.map_or(0, |answer| measured(&answer.reply.body).1));
        }
    };
    let checking = async {
        let mut pause = Duration::ZERO;
        loop {
            let caller = match source.caller(&question.token, &question.namespace).await {
                Ok(caller) => caller,
                Err(error) => return error,
            };
            update(&|overlay| (overlay.caller, overlay.has_checked_token) = (caller.clone(), true));
            pause = if caller.is_some() { TOKEN_INTERVAL } else { TOKEN_RETRY.after(pause) };
            match table.permissions {
                Some(_) => sleep(pause).await,
                None => pending().await,
            }
        }
    };
    let merging = async {
        while changes.changed().await.is_ok() {
            table.until_merge_is_due().await;
            changes.mark_unchanged();
            table.count_as_merge(|| update(&|_| {}));
            if is_wide {
                sleep(SILENT_SERVER_WAIT).await;
            }
        }
    };
    let waiting = async {
        let is_outage = source.mode() == DiscoveryMode::Outage || source.is_resuming();
        let are_rows_recent = is_outage && table.contact.leaderless() < OUTDATED_AFTER;
        let now = table.clock.now();
        let left = deadline.for_answer(now);

        sleep(if are_rows_recent { SILENT_SERVER_WAIT } else { PEERS_TIME.min(left) }).await;
        update(&|overlay| overlay.accepted = overlay.accepted.max(AcceptedRows::OfServers));
        if entry.answer().is_none() {
            // Without the servers' rows, an answer from only the first peers would lack most instances.
            sleep_until(now + left.max(PEERS_TIME)).await;
            update(&|overlay| overlay.accepted = AcceptedRows::Any);
        }
        source.until(|mode| mode == DiscoveryMode::Normal).await;
    };
    tokio::select! {
        biased;
        error = checking => return Err(error.into()),
        () = waiting => {}
        () = merging => {}
    }
    update(&|overlay| overlay.reader = None);
    let has_nothing = entry.overlay().as_ref().is_some_and(|it| it.has_asked && it.known.is_none());
    if has_nothing { Err(ViewError::Outage) } else { Ok(()) }
}

impl CacheEntry {
    fn begin_overlay(&self, table: &EntryTable, reader: AnswerReader) {
        let mut overlay = self.overlay();
        let overlay = overlay.get_or_insert_with(|| {
            table.overlays.fetch_add(1, Ordering::Relaxed);
            let mut known = self.answer();
            // The index of an empty list grows with other services, which wakes no blocking read.
            let index =
                table.stored_read(&self.question).and_then(|(all, read)| all.index_of_empty(&read));
            if let Some((answer, index)) =
                known.as_mut().filter(|it| is_empty(&it.reply.body)).zip(index)
            {
                let meta = &mut Arc::make_mut(answer).reply.meta;
                meta.index = meta.index.max(index);
            }
            Box::new(OutageOverlay {
                has_asked: known.is_some(),
                known,
                ..OutageOverlay::default()
            })
        });
        overlay.reader = Some(reader);
    }

    /// Stores what a read of the servers has found; `None` if no server has answered the first one.
    pub(super) fn offer(&self, table: &EntryTable, known: Option<Arc<ViewAnswer>>) {
        let mut overlay = self.overlay();
        match (overlay.as_deref_mut(), known) {
            (Some(parts), known) => {
                parts.has_asked = true;
                parts.known = known.or(parts.known.take());
                self.publish(table, &mut overlay);
            }
            (None, Some(answer)) => self.replace(answer),
            (None, None) => {}
        }
    }

    /// Returns the merged answer for a reply that a request has read itself.
    pub(super) fn merged_with(&self, table: &EntryTable, reply: Reply) -> ViewAnswer {
        let (meta, fresh) = (reply.meta, Arc::new(ViewAnswer::of_servers(reply)));
        let mut overlay = self.overlay();
        let Some(parts) = overlay.as_deref_mut() else { return Arc::unwrap_or_clone(fresh) };
        if parts.known.as_ref().is_none_or(|known| known.reply.meta.index <= meta.index) {
            parts.known = Some(Arc::clone(&fresh));
        }
        parts.has_asked = true;
        self.publish(table, &mut overlay);
        let Some(shown) = self.answer() else { return Arc::unwrap_or_clone(fresh) };
        let ViewAnswer { reply, is_from_peers } = &*shown;
        let meta = Meta { index: reply.meta.index, filtered: reply.meta.filtered, ..meta };
        let reply = Reply { meta, body: reply.body.clone() };
        ViewAnswer { reply, is_from_peers: *is_from_peers }
    }

    /// Changes the overlay and merges again. Returns whether the entry's size must be recorded.
    fn change_overlay(&self, table: &EntryTable, change: &dyn Fn(&mut OutageOverlay)) -> bool {
        let mut overlay = self.overlay();
        let Some(parts) = overlay.as_deref_mut() else { return false };
        change(parts);
        self.publish(table, &mut overlay)
    }

    /// Merges the parts, and replaces the answer. Removes the overlay once it makes no difference.
    /// Returns whether the rows have changed.
    fn publish(&self, table: &EntryTable, overlay: &mut Option<Box<OutageOverlay>>) -> bool {
        let parts = overlay.as_deref().filter(|parts| parts.has_asked && !self.has_ended());
        let Some(parts) = parts else { return false };
        let known = parts.known.as_ref().map(|known| &known.reply);
        let shown = self.answer();

        let merged = match (&parts.reader, known) {
            (Some(reader), _) => reader.merge(&self.question.op, known, parts.caller.as_deref()),
            (None, Some(known)) => MergedBody::unchanged(known.body.clone()),
            (None, None) => return false,
        };
        match parts.facts(table, &merged, shown.is_some()).decide() {
            Publication::Wait => return false,
            Publication::Unknown => {
                self.set_unknown();
                return true;
            }
            Publication::Publish => {}
        }

        let before = shown.as_ref().map(|shown| &shown.reply).or(known);
        let is_changed = before.is_none_or(|before| before.body != merged.body);
        let known_index = known.map_or(LogIndex::ZERO, |known| known.meta.index);
        let old_index = before.map_or(LogIndex::ZERO, |before| before.meta.index);
        let index = LogIndex(old_index.0.saturating_add(is_changed.into())).max(known_index);
        let shared_age = merged.shared_age.filter(|_| known.is_none());
        let mut answer = table.merged_answer(known, merged, index);
        if let Some(age) = shared_age {
            // These rows are older than the entry, which adds its own time without servers.
            let age_ms = rt::millis(age.max(table.contact.unconfirmed_time()));
            answer.reply.meta.last_contact_ms = age_ms.saturating_sub(self.broken_for_ms(table));
        }
        debug_assert!(
            shown.as_ref().is_none_or(|shown| answer.follows(shown)),
            "the index of an entry with an overlay never falls, and rises with each change"
        );

        if parts.reader.is_none() && index == known_index {
            *overlay = None;
            table.count_ended_overlay();
        }
        self.replace(Arc::new(answer));
        is_changed || shown.is_none()
    }
}

impl OutageOverlay {
    fn facts(&self, table: &EntryTable, merged: &MergedBody, has_answer: bool) -> MergeFacts {
        let source = table.peers.get();
        let known = self.known.as_ref().map(|known| KnownAnswer {
            is_empty: is_empty(&known.reply.body),
            has_leader: known.reply.meta.known_leader,
        });
        let has_removals = self.reader.as_ref().is_some_and(AnswerReader::has_inherited_removals);
        let has_working_leader = table.contact_facts().has_working_leader();

        MergeFacts {
            is_first: !has_answer && self.reader.is_some(),
            accepted: self.accepted,
            known,
            has_checked_token: self.has_checked_token,
            is_empty: is_empty(&merged.body),
            is_settled: merged.is_settled,
            has_server_rows: merged.has_server_rows,
            has_seen_removals: has_removals && !merged.is_filtered,
            mode: source.map_or(DiscoveryMode::Normal, |source| source.mode()),
            is_resuming: source.is_some_and(|source| source.is_resuming()),
            expects_server_rows: has_working_leader || merged.has_just_found_server,
        }
    }
}

impl ViewAnswer {
    /// Whether a blocking read can tell by the index if this answer differs from an earlier one.
    fn follows(&self, earlier: &Self) -> bool {
        let index = self.reply.meta.index;
        let earlier_index = earlier.reply.meta.index;
        index > earlier_index || index == earlier_index && self.reply.body == earlier.reply.body
    }
}

impl EntryTable {
    async fn until_merge_is_due(&self) {
        let pause = rt::lock(&self.merge_budget).pause(Duration::from_millis(self.now_ms()));
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }

    fn count_as_merge(&self, merge: impl FnOnce()) {
        let began = self.clock.now();
        merge();
        let took = self.clock.now() - began;
        rt::lock(&self.merge_budget).on_merge(Duration::from_millis(self.now_ms()), took);
    }

    /// Gives merged rows their index and source.
    pub(super) fn merged_answer(
        &self,
        known: Option<&Reply>,
        merged: MergedBody,
        index: LogIndex,
    ) -> ViewAnswer {
        let differs = known.is_none_or(|known| known.body != merged.body);
        let mode = self.peers.get().map_or(DiscoveryMode::Normal, |source| source.mode());
        let is_current =
            mode != DiscoveryMode::Outage && known.is_some_and(|it| it.meta.known_leader);
        if is_current && differs {
            self.contact.on_catalog_behind();
        }
        let meta = Meta {
            index,
            known_leader: is_current,
            last_contact_ms: known.map_or(0, |known| known.meta.last_contact_ms),
            consistency: known
                .filter(|_| is_current)
                .map_or(Consistency::Stale, |known| known.meta.consistency),
            filtered: merged.is_filtered || known.is_some_and(|known| known.meta.filtered),
        };
        let is_from_peers = differs || merged.is_complete && !is_current;
        ViewAnswer { reply: Reply { meta, body: merged.body }, is_from_peers }
    }
}
