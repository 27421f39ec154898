//! The leaves on disk, with which proxies can start after a restart of the agent without servers.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};

use cluster::record;
use model::acl::secret_hash;
use model::connect::LeafCertificate;
use model::row::SecretV1;
use model::{LogIndex, Name};
use rt::Tasks;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::{IssuedLeaf, LEAVES_MAX, LeafKey};

/// Name of the file in the data directory. It has one record: [`SavedLeaves`].
pub(crate) const FILE: &str = "last-known-certificates";

/// The leaves by their service and the hash of their token.
type SavedLeaves = BTreeMap<(Name, [u8; 32]), SavedLeaf>;

#[derive(Clone, Serialize, Deserialize)]
struct SavedLeaf {
    serial: Name,
    cert_pem: Name,
    key_pem: SecretV1,
    uri: Name,
    not_before_ms: u64,
    not_after_ms: u64,
    index: LogIndex,
    root_id: Name,
}

pub(super) struct LeafStore {
    leaves: Arc<Mutex<SavedLeaves>>,
    changed: Arc<Notify>,
}

impl LeafStore {
    pub(super) async fn open(data_dir: &Path, tasks: &Tasks) -> Self {
        let path = data_dir.join(FILE);
        let leaves: SavedLeaves = record::load(path.clone()).await.unwrap_or_default();
        let store = Self { leaves: Arc::new(leaves.into()), changed: Arc::default() };
        let leaves = Arc::clone(&store.leaves);
        record::keep_saved(path, &store.changed, tasks, move || {
            record::encode(&*rt::lock(&leaves))
        });
        store
    }

    /// Returns a leaf that is still valid.
    pub(super) fn get(&self, (service, token): &LeafKey, now_ms: u64) -> Option<IssuedLeaf> {
        let key = (Name::clone(service), secret_hash(token));
        let saved = rt::lock(&self.leaves).get(&key)?.clone();
        let leaf = LeafCertificate {
            serial: saved.serial,
            cert_pem: saved.cert_pem,
            key_pem: saved.key_pem,
            service: key.0,
            uri: saved.uri,
            not_before_ms: saved.not_before_ms,
            not_after_ms: saved.not_after_ms,
            index: saved.index,
        };
        (now_ms < leaf.not_after_ms).then_some(IssuedLeaf { leaf, root_id: saved.root_id })
    }

    pub(super) fn put(&self, token: &str, issued: &IssuedLeaf, now_ms: u64) {
        let leaf = issued.leaf.clone();
        let saved = SavedLeaf {
            serial: leaf.serial,
            cert_pem: leaf.cert_pem,
            key_pem: leaf.key_pem,
            uri: leaf.uri,
            not_before_ms: leaf.not_before_ms,
            not_after_ms: leaf.not_after_ms,
            index: leaf.index,
            root_id: Name::clone(&issued.root_id),
        };
        let mut leaves = rt::lock(&self.leaves);
        // If there is no room, the leaf that expires first goes too.
        let first_end = leaves.values().map(|leaf| leaf.not_after_ms).min();
        let end_ms = first_end.filter(|_| leaves.len() >= LEAVES_MAX).unwrap_or(0).max(now_ms);
        leaves.retain(|_, leaf| end_ms < leaf.not_after_ms);
        leaves.insert((leaf.service, secret_hash(token)), saved);
        self.changed.notify_one();
    }
}
