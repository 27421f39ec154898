//! Reads the stored answers at the start, and writes new ones in batches.

use std::sync::Arc;
use std::time::Duration;

use model::rpc::{Body, RpcError};
use model::{LogIndex, Name};
use tokio_util::sync::CancellationToken;

use super::answer_records::AnswerRecords;
use super::app_files::{secret_bytes, without_secrets};
use super::erasure::{Erasure, HandledErasures};
use super::file::AnswerFileEdits;
use super::read_key::namespace_of;
use super::share::AnswerBudget;
use super::values::{AnswerEdit, ValueScope};
use super::{LastKnown, ReadKey};
use crate::problems;
use crate::record::RECORD_BYTES_MAX;

/// Shortest pause before a write. All answers that arrive in this time are written together.
const PAUSE: Duration = Duration::from_secs(2);

/// Maximum average amount of data written, in bytes per second. After a large write, the pause is
/// longer.
const BYTES_PER_SECOND: usize = 256 << 10;

/// Pause after a write that failed.
const RETRY: Duration = Duration::from_secs(60);

/// For each answer, the file contains the time at which the answer was last confirmed. This is the
/// pause between two updates of these times.
const INFOS_EVERY: Duration = Duration::from_secs(300);

/// Maximum number of writes when the agent stops.
const LAST_WRITES: usize = 16;

/// An answer that must be written to disk.
struct UnsavedAnswer {
    read: ReadKey,
    body: Arc<Body>,
    /// Time from which the token is invalid, in Unix milliseconds; 0 if it never expires.
    expires_ms: u64,
}

/// Writes answers until the agent stops, and then those that are left.
pub(super) async fn run(last_known: Arc<LastKnown>, stop: CancellationToken) {
    last_known.load().await;
    let mut infos_due = last_known.clock.now() + INFOS_EVERY;
    let mut pause = PAUSE;
    let memory = rt::MemoryGauge::new("last_known");
    loop {
        memory.set(AnswerBudget::ALL.iter().map(|share| last_known.answers(*share).memory()).sum());

        // Wait for the next answer, and for those that follow it.
        let batch = async {
            last_known.unsaved.notified().await;
            tokio::time::sleep(pause).await;
        };
        let stopping = tokio::select! {
            biased;
            () = stop.cancelled() => true,
            () = batch => false,
            () = last_known.clock.sleep_until(infos_due) => false,
        };
        if stopping {
            for _ in 0..LAST_WRITES {
                let written = last_known.write_shares(true, true).await;
                if written.is_none() || !last_known.has_unsaved() {
                    break;
                }
            }
            return last_known.erase_if_due().await;
        }
        let now = last_known.clock.now();
        let with_infos = now >= infos_due;
        if with_infos {
            infos_due = now + INFOS_EVERY;
        }
        pause = match last_known.write_shares(with_infos, false).await {
            Some(bytes) => PAUSE.max(Duration::from_secs((bytes / BYTES_PER_SECOND) as u64)),
            None => RETRY,
        };
        last_known.erase_if_due().await;
        if last_known.has_unsaved() || rt::lock(&last_known.erasures).is_pending() {
            last_known.unsaved.notify_one();
        }
    }
}

impl LastKnown {
    /// Reads which answers are on disk.
    async fn load(&self) {
        let (file, is_on_server) = (Arc::clone(&self.file), self.is_on_server);
        let open = move || {
            let existed = file.exists();
            // Most servers never store an answer, and need no file.
            let found = if is_on_server && !existed { Vec::new() } else { file.open()? };

            let keys = found.iter().map(|(key, _)| &**key);
            let handled =
                existed.then(|| file.handled_erasures().unwrap_or_else(|| unhandled(keys)));
            Ok::<_, redb::Error>((found, handled.unwrap_or_default()))
        };
        match rt::spawn_blocking(open).await {
            Ok(Ok((found, handled))) => {
                rt::lock(&self.erasures).load(handled);
                found.iter().for_each(|(key, _)| self.note_namespace(key));
                for share in AnswerBudget::ALL {
                    let own = found.iter().filter(|(key, _)| AnswerBudget::of_key(key) == share);
                    self.answers(share).load(own.cloned().collect(), self.clock.wall_ms());
                }
            }
            Ok(Err(cause)) => tracing::warn!(%cause,
                "cannot open the file with the last known answers of the servers; after a restart, \
                 this agent answers requests for services only when a server responds"),
            Err(_) => {}
        }
        self.loaded.send_replace(true);
    }

    /// Has the namespace of an answer checked from now on. The answer's token must be known by then.
    fn note_namespace(&self, key: &[u8]) {
        if let Some(name) = namespace_of(key) {
            rt::lock(&self.namespaces).entry(name.into()).or_default();
        }
    }

    fn has_unsaved(&self) -> bool {
        AnswerBudget::ALL.into_iter().any(|share| self.answers(share).has_unsaved())
    }

    /// Removes erased values and the earlier contents of secret files from the disk, if that is due.
    async fn erase_if_due(self: &Arc<Self>) {
        let Some((erasure, handled)) = rt::lock(&self.erasures).begin(self.clock.now()) else {
            return;
        };
        let this = Arc::clone(self);
        let erase = move || {
            let copied = this.erase(&erasure, &handled);
            problems::OUTAGE_FILES.note("last known answers without secrets", &copied);
            match copied {
                Ok(()) => rt::lock(&this.erasures).on_erased(erasure),
                Err(cause) => tracing::warn!(%cause,
                    "cannot remove erased values and secrets from the last known answers; retrying"),
            }
        };
        // This fails only if the runtime stops.
        let _ = rt::spawn_blocking(erase).await;
    }

    /// Replaces the file by a copy without the values, and drops them from the memory. Blocks the thread.
    fn erase(&self, erasure: &Erasure, handled: &HandledErasures) -> Result<(), redb::Error> {
        let mut edited = Vec::new();
        let mut edit_record = |key: &[u8], record: &[u8]| {
            let edit = erasure.edit_record(key, record);
            if edit != AnswerEdit::Keep {
                edited.push((key.to_vec(), edit == AnswerEdit::Remove));
            }
            edit
        };
        self.file.replace_by_copy(&mut edit_record, handled)?;

        let answers = || self.answers(AnswerBudget::Configuration);
        for (key, is_removed) in edited {
            answers().on_edited_on_disk(&key, is_removed);
        }
        let held = answers().in_memory();
        for (key, body) in held {
            let edit = erasure.edit_body(&key, &body);
            answers().edit_in_memory(&key, &body, edit);
        }
        Ok(())
    }

    /// Calls [`LastKnown::write_next`] for each share, and returns the sum of the results.
    async fn write_shares(self: &Arc<Self>, with_infos: bool, stopping: bool) -> Option<usize> {
        let mut bytes = 0;
        for share in AnswerBudget::ALL {
            bytes += self.write_next(share, with_infos, stopping).await?;
        }
        Some(bytes)
    }

    /// Writes the next answers. With `with_infos`, also updates the times at which all other
    /// answers were last confirmed. Returns the number of bytes written, or `None` if the write
    /// failed.
    async fn write_next(
        self: &Arc<Self>,
        share: AnswerBudget,
        with_infos: bool,
        stopping: bool,
    ) -> Option<usize> {
        let next = self.answers(share).next_unsaved();
        let mut unsaved = Vec::with_capacity(next.len());
        let mut are_busy = false;
        for (read, body) in next {
            if are_busy {
                self.answers(share).requeue(read);
                continue;
            }
            match self.expiry(&read.token, stopping).await {
                Ok(Some(expires_ms)) => unsaved.push(UnsavedAnswer { read, body, expires_ms }),
                Ok(None) if stopping => {}
                Ok(None) if !self.contact.has_no_server(Duration::MAX) => {
                    self.answers(share).remove(&read.bytes);
                }
                Ok(None) => self.answers(share).requeue(read),
                // The servers are too busy to answer. Do not ask them about the other tokens now,
                // because each request would add to their load.
                Err(_) => {
                    are_busy = true;
                    self.answers(share).requeue(read);
                }
            }
        }
        unsaved.iter().for_each(|answer| self.note_namespace(&answer.read.bytes));
        let this = Arc::clone(self);
        let writing = rt::spawn_blocking(move || this.write(share, &unsaved, with_infos));
        writing.await.ok().flatten()
    }

    /// Returns the time at which a token expires, in Unix milliseconds; 0 if it never does. The
    /// servers are asked once for each token. Returns `None` if the token is invalid or the servers
    /// do not respond, and an error if they cannot answer now.
    async fn expiry(&self, token: &Name, stopping: bool) -> Result<Option<u64>, RpcError> {
        if !self.acl || token.is_empty() {
            return Ok(Some(0));
        }
        match stopping {
            true => Ok(self.authorizer.known_expiry(token)),
            false => self.authorizer.expiry(token).await,
        }
    }

    /// Encodes and writes answers. Rows that are equal to those on disk are not written again.
    /// Blocks the thread. Returns the number of bytes written, or `None` if this failed.
    fn write(
        &self,
        share: AnswerBudget,
        unsaved: &[UnsavedAnswer],
        with_infos: bool,
    ) -> Option<usize> {
        let encode = |answer: &UnsavedAnswer| {
            let withheld = secret_bytes(&answer.body).filter(|_| !self.cache_secrets);
            let records = match withheld {
                Some(_) => AnswerRecords::new(&without_secrets(&answer.body), None),
                None => AnswerRecords::new(&answer.body, self.file.base_of(&answer.read.bytes)),
            };
            // Secrets count as if they were written, which limits the memory that they take.
            let size = u32::try_from(records.size + withheld.unwrap_or(0)).unwrap_or(u32::MAX);
            (records, size)
        };
        for UnsavedAnswer { read, body, .. } in unsaved {
            let mut erasures = rt::lock(&self.erasures);
            erasures.on_values(&read.bytes, body);
            if !self.cache_secrets {
                erasures.on_files(&read.bytes, body);
            }
        }

        // Encode before taking the lock, because this may take milliseconds.
        let encoded: Vec<_> = unsaved.iter().map(encode).collect();
        let mut changes = AnswerFileEdits::default();
        let mut answers = self.answers(share);
        for (answer, (records, size)) in unsaved.iter().zip(encoded) {
            let key = &answer.read.bytes;
            if records.size > RECORD_BYTES_MAX {
                answers.remove(key);
                continue;
            }
            let identity = (size, records.checksum);
            if let Some(info) = answers.save(key, &answer.body, identity, answer.expires_ms) {
                changes.infos.push((Arc::clone(key), info));
                changes.answers.push((Arc::clone(key), records));
            }
        }
        if with_infos {
            answers.expire(self.clock.wall_ms());
            changes.infos.extend(answers.take_touched());
        }
        changes.removed = answers.take_removed();
        drop(answers);
        if changes.is_empty() {
            return Some(0);
        }
        changes.erasures = rt::lock(&self.erasures).handled();
        let written = self.file.write(&changes);
        problems::OUTAGE_FILES.note("last known answers", &written);
        let mut answers = self.answers(share);
        if let Err(cause) = written {
            tracing::warn!(%cause,
                "cannot write the last known answers of the servers to disk; retrying");
            for UnsavedAnswer { read, body, .. } in unsaved {
                answers.unsave(read.clone(), Arc::clone(body));
            }
            answers.restore_removed(changes.removed);
            return None;
        }
        if !self.contact.has_no_server(Duration::MAX) {
            answers.forget_saved();
        }
        Some(changes.answers.iter().map(|(_, records)| records.new_bytes()).sum())
    }
}

/// Returns the datacenters to follow for a file that records none. Its freed pages may have values of ours.
fn unhandled<'a>(keys: impl Iterator<Item = &'a [u8]>) -> HandledErasures {
    let datacenters = keys.filter_map(ValueScope::of).map(|scope| scope.dc).chain([String::new()]);
    datacenters.map(|dc| (dc, LogIndex::ZERO)).collect()
}
