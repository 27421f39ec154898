//! A semaphore: a lock that several sessions can hold at a time. One key contains a document that
//! lists the holders. Each holder also has its own key, which is deleted when the holder's session
//! ends. Consul's clients use the same layout.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::kv::KvEntry;
use client::{ApiError, ApiResult};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::super::kv::decode_base64;
use super::kv_client::{KvClient, ReadOptions, join};
use super::{HeldLock, LEFT_ALONE, WAIT, WatchResult, context, remaining};

/// Flags of a semaphore's keys. All Consul clients use this value.
const FLAGS: u64 = 16_210_313_421_097_356_768;

/// A semaphore, whose keys all begin with the same prefix.
pub(super) struct Semaphore<'a> {
    client: KvClient<'a>,
    prefix: String,
    limit: u64,
}

/// Document stored at `<prefix>/.lock`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Document {
    limit: u64,
    #[serde(default)]
    holders: Option<BTreeMap<String, bool>>,
}

/// The content of the document, without holders whose session has ended.
#[derive(Debug, PartialEq, Eq)]
struct Slots {
    limit: u64,
    holders: BTreeSet<String>,
    /// Modify index of the document, for the next write. 0 if there is no document.
    modify_index: u64,
}

impl Slots {
    /// Reads the document and its holders from all entries below the prefix.
    fn read(entries: &[KvEntry], key: &str, limit: u64) -> Result<Self, String> {
        let alive = entries.iter().filter_map(|entry| entry.session.as_deref());
        let alive: BTreeSet<&str> = alive.collect();
        let mut slots = Self::document(entries.iter().find(|entry| entry.key == key), limit)?;
        slots.holders.retain(|holder| alive.contains(holder.as_str()));
        Ok(slots)
    }

    fn document(entry: Option<&KvEntry>, limit: u64) -> Result<Self, String> {
        let Some(entry) = entry else {
            return Ok(Self { limit, holders: BTreeSet::new(), modify_index: 0 });
        };
        if entry.flags != FLAGS {
            return Err("Existing key does not match semaphore use".to_owned());
        }
        let modify_index = entry.modify_index;
        let Some(value) = entry.value.as_deref().filter(|value| !value.is_empty()) else {
            return Ok(Self { limit, holders: BTreeSet::new(), modify_index });
        };
        let found: Document = serde_json::from_slice(&decode_base64(value)?)
            .map_err(|error| format!("lock decoding failed: {error}"))?;
        let holders = found.holders.unwrap_or_default().into_keys().collect();
        Ok(Self { limit: found.limit, holders, modify_index })
    }

    fn write(&self) -> Vec<u8> {
        let holders = self.holders.iter().map(|holder| (holder.clone(), true)).collect();
        let document = Document { limit: self.limit, holders: Some(holders) };
        serde_json::to_vec(&document).expect("numbers, texts and booleans")
    }
}

impl<'a> Semaphore<'a> {
    pub(super) fn new(client: KvClient<'a>, prefix: &str, limit: u64) -> Self {
        Self { client, prefix: join(prefix, ""), limit }
    }

    fn key(&self) -> String {
        join(&self.prefix, ".lock")
    }

    /// Acquires a slot for this session. Returns `None` if the deadline passes first.
    pub(super) async fn acquire(
        &self,
        session: &str,
        deadline: Option<Instant>,
    ) -> ApiResult<Option<HeldLock>> {
        let flags = FLAGS.to_string();
        let query = [("acquire", session), ("flags", flags.as_str())];
        let entered = self.client.put(&join(&self.prefix, session), &query, Vec::new()).await;
        if !entered.map_err(context("failed to make contender entry"))? {
            return Err(ApiError::Malformed("failed to make contender entry".to_owned()));
        }
        let mut read = ReadOptions { recurse: true, ..ReadOptions::NOW };
        loop {
            let (mut slots, index) = self.slots(read).await?;
            if slots.limit != self.limit {
                let (theirs, ours) = (slots.limit, self.limit);
                let text = format!("semaphore limit conflict (lock: {theirs}, local: {ours})");
                return Err(ApiError::Malformed(text));
            }
            // An earlier write may have added this session, although its response was lost.
            let inside = slots.holders.contains(session);
            if inside || (slots.holders.len() as u64) < slots.limit {
                slots.holders.insert(session.to_owned());
                if inside || self.swap(&slots).await? {
                    return Ok(Some(self.held(session)));
                }
                // The write failed because another client changed the document first. Keep the old
                // index, so that the next read returns the new document immediately.
            } else {
                read.index = index;
            }
            // Check the deadline only after the first attempt, so that a free slot is taken even if
            // the timeout is very short.
            match remaining(deadline, WAIT) {
                Some(wait) => read.wait = wait,
                None => return Ok(None),
            }
        }
    }

    fn held(&self, session: &str) -> HeldLock {
        let facts =
            vec![("MUSTER_LOCK_KEY", self.key()), ("MUSTER_LOCK_SESSION", session.to_owned())];
        HeldLock { index: 0, facts, confirmed: None }
    }

    /// Returns whether this session holds a slot now, and will last for another TTL.
    pub(super) async fn is_held(&self, session: &str, limit: Duration) -> ApiResult<bool> {
        if self.client.agent.renew_session(session).within(limit).await?.found()?.is_none() {
            return Ok(false);
        }
        let read = ReadOptions { recurse: true, limit, ..ReadOptions::CONFIRMED };
        Ok(self.slots(read).await?.0.holders.contains(session))
    }

    /// Waits for a change of the semaphore after an index.
    pub(super) async fn watch(&self, session: &str, index: u64) -> WatchResult {
        let key = self.key();
        let read = ReadOptions { recurse: true, index, wait: WAIT, ..ReadOptions::CONFIRMED };
        let (slots, next) =
            self.slots(read).await.map_err(context(format!("cannot watch {key}")))?;

        let lost = || format!("session {session} no longer holds a slot in {key}");
        Ok(slots.holders.contains(session).then_some(next).ok_or_else(lost))
    }

    /// Releases the slot. It is no error if this session does not hold one any more.
    pub(super) async fn release(&self, session: &str) -> ApiResult<()> {
        let key = self.key();
        loop {
            let (entries, _) = self.client.read(&key, ReadOptions::NOW).await?;
            let mut slots =
                Slots::document(entries.first(), self.limit).map_err(ApiError::Malformed)?;
            if !slots.holders.remove(session) || self.swap(&slots).await? {
                break;
            }
        }
        // Delete the session's own key now. Otherwise the key would remain until the session ends.
        let contender = join(&self.prefix, session);
        let (entries, _) = self.client.read(&contender, ReadOptions::NOW).await?;
        if let Some(entry) = entries.first() {
            self.client.delete(&contender, entry.modify_index).await?;
        }
        Ok(())
    }

    /// Deletes the document, unless a session holds a slot. Returns a message if the document was
    /// left in place.
    pub(super) async fn clean_up(&self) -> ApiResult<Option<&'static str>> {
        let (slots, _) = self.slots(ReadOptions { recurse: true, ..ReadOptions::NOW }).await?;
        if slots.modify_index == 0 {
            return Ok(None);
        }
        let gone =
            slots.holders.is_empty() && self.client.delete(&self.key(), slots.modify_index).await?;
        Ok((!gone).then_some(LEFT_ALONE))
    }

    async fn slots(&self, read: ReadOptions) -> ApiResult<(Slots, u64)> {
        let below =
            if self.prefix.is_empty() { String::new() } else { format!("{}/", self.prefix) };
        let (entries, index) =
            self.client.read(&below, read).await.map_err(context("failed to read prefix"))?;
        let slots = Slots::read(&entries, &self.key(), self.limit).map_err(ApiError::Malformed)?;
        Ok((slots, index))
    }

    /// Writes the document if it has not changed since it was read.
    async fn swap(&self, slots: &Slots) -> ApiResult<bool> {
        let (flags, index) = (FLAGS.to_string(), slots.modify_index.to_string());
        let query = [("cas", index.as_str()), ("flags", flags.as_str())];
        let written = self.client.put(&self.key(), &query, slots.write()).await;
        written.map_err(context("failed to update lock"))
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;

    use super::*;

    const KEY: &str = "p/.lock";

    fn entry(key: &str, session: Option<&str>, value: Option<&str>) -> KvEntry {
        let encode = |text| base64::engine::general_purpose::STANDARD.encode(text);
        KvEntry {
            key_base64: None,
            key: key.to_owned(),
            value: value.map(encode),
            flags: FLAGS,
            lock_index: 0,
            create_index: 3,
            modify_index: 7,
            session: session.map(str::to_owned),
        }
    }

    fn holders(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn holders_count_while_their_session_lives() {
        let document = r#"{"Limit":2,"Holders":{"a":true,"b":true}}"#;
        let entries = [
            entry(KEY, None, Some(document)),
            entry("p/a", Some("a"), None),
            entry("p/c", Some("c"), None),
        ];
        let slots = Slots::read(&entries, KEY, 2).expect("valid");
        assert_eq!(slots, Slots { limit: 2, holders: holders(&["a"]), modify_index: 7 });
        assert_eq!(slots.write(), br#"{"Limit":2,"Holders":{"a":true}}"#);
    }

    #[test]
    fn a_missing_or_empty_document_has_no_holders() {
        let none = Slots::read(&[], KEY, 3).expect("valid");
        assert_eq!(none, Slots { limit: 3, holders: holders(&[]), modify_index: 0 });
        for value in [None, Some(""), Some(r#"{"Limit":3,"Holders":null}"#)] {
            let empty = Slots::read(&[entry(KEY, None, value)], KEY, 3).expect("valid");
            assert_eq!(empty, Slots { limit: 3, holders: holders(&[]), modify_index: 7 });
        }
    }

    #[test]
    fn keys_that_are_not_a_semaphore_are_refused() {
        let mut lock = entry(KEY, Some("a"), None);
        lock.flags = 1;
        let error = Slots::read(&[lock], KEY, 3).expect_err("another use");
        assert_eq!(error, "Existing key does not match semaphore use");
        let error = Slots::read(&[entry(KEY, None, Some("no"))], KEY, 3).expect_err("no JSON");
        assert!(error.starts_with("lock decoding failed"), "{error}");
    }
}
