//! Metrics and warnings about the stored files: how much of its budget a namespace uses, and whether
//! this server has the master keys that the data keys need.

use std::collections::{BTreeMap, BTreeSet};

use model::Name;
use state::{AppUsage, State};

use super::cipher::DataKey;
use crate::master_keys::MasterKeys;

/// Share of the budget in percent from which the log warns.
const WARN_PERCENT: u64 = 80;
/// The warning is only repeated after the share has fallen below this one.
const CALM_PERCENT: u64 = 75;
/// Only one of this many looks counts the bound keys without a file, because that visits them all.
const COUNT_KEYS_EVERY: u64 = 30;

/// Remembers what was reported, so that each warning appears once.
#[derive(Debug, Default)]
pub(crate) struct FileMonitor {
    /// The namespaces that had files at the last look, and whether the log has warned about each.
    namespaces: BTreeMap<Name, bool>,
    /// Why data keys could not be decrypted at the last look.
    key_errors: BTreeSet<String>,
    /// Number of looks that have found files.
    looks: u64,
}

impl FileMonitor {
    pub(crate) fn look(&mut self, state: &State, master_keys: &MasterKeys) {
        let mut before = std::mem::take(&mut self.namespaces);
        let (mut key_errors, mut unavailable) = (BTreeSet::new(), 0_u32);
        let (counts_keys, mut plain_keys) = (self.looks.is_multiple_of(COUNT_KEYS_EVERY), 0);
        for namespace in state.namespaces() {
            let tables = state.appconfig(namespace);
            let usage = tables.usage();
            let AppUsage { bytes, budget, .. } = usage;
            if bytes == 0 {
                continue;
            }
            set_gauges(namespace, usage);
            if counts_keys {
                plain_keys += tables.plain_keys();
            }
            let has_warned = before.remove(namespace).unwrap_or(false);
            let percent = bytes.saturating_mul(100) / budget.max(1);
            let is_high = percent >= if has_warned { CALM_PERCENT } else { WARN_PERCENT };
            if is_high && !has_warned {
                tracing::warn!(%namespace, bytes, budget,
                    "configuration files use most of the namespace's budget; when it is full, old \
                     releases are removed early");
            }
            self.namespaces.insert(Name::clone(namespace), is_high);
            for row in tables.data_keys() {
                if let Err(error) = DataKey::open(row, namespace, master_keys) {
                    key_errors.insert(error.to_string());
                    unavailable += 1;
                }
            }
        }
        for error in key_errors.difference(&self.key_errors) {
            tracing::warn!(%error, "this server cannot decrypt some secret files");
        }
        metrics::gauge!("muster.appconfig.unavailable_keys").set(unavailable);
        if !self.namespaces.is_empty() || !before.is_empty() {
            if counts_keys {
                metrics::gauge!("muster.appconfig.plain_keys").set(plain_keys as f64);
            }
            self.looks += 1;
        }
        before.keys().for_each(|emptied| set_gauges(emptied, AppUsage::default()));
        self.key_errors = key_errors;
    }
}

/// Returns the id of the master key of each data key that this server cannot decrypt.
pub(crate) fn missing_master_keys<'a>(
    state: &'a State,
    master_keys: &'a MasterKeys,
) -> impl Iterator<Item = Name> + 'a {
    state.namespaces().flat_map(move |namespace| {
        let rows = state.appconfig(namespace).data_keys();
        let closed = rows.filter(move |row| DataKey::open(row, namespace, master_keys).is_err());
        closed.map(|row| Name::clone(&row.master_key))
    })
}

fn set_gauges(namespace: &str, usage: AppUsage) {
    let AppUsage { files, releases, bytes, budget } = usage;
    let name = || namespace.to_owned();
    metrics::gauge!("muster.appconfig.files", "namespace" => name()).set(files as f64);
    metrics::gauge!("muster.appconfig.releases", "namespace" => name()).set(releases as f64);
    metrics::gauge!("muster.appconfig.bytes", "namespace" => name()).set(bytes as f64);
    metrics::gauge!("muster.appconfig.budget_bytes", "namespace" => name()).set(budget as f64);
}
