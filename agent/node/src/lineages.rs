//! Keeps the lineages that a recovery has replaced in a file, so that a client agent does not return
//! to their servers after a restart.

use std::path::Path;
use std::sync::Arc;

use cluster::record;
use net::{LineageId, ReplacedLineages};
use rt::Tasks;
use tokio::sync::Notify;

/// Name of the file in the data directory. It exists only after a recovery.
const FILE: &str = "replaced-histories";

/// Returns the ids that an earlier run has saved.
pub(crate) async fn load(data_dir: Option<&Path>) -> Vec<LineageId> {
    let Some(folder) = data_dir else { return Vec::new() };
    record::load(folder.join(FILE)).await.unwrap_or_default()
}

/// Starts to save each later change of the list.
pub(crate) fn keep_saved(replaced: &ReplacedLineages, data_dir: &Path, tasks: &Tasks) {
    let changed = Arc::<Notify>::default();
    let current = replaced.watch();
    record::keep_saved(data_dir.join(FILE), &changed, tasks, move || {
        record::encode(&*current.borrow())
    });

    let mut changes = replaced.watch();
    tasks.spawn_until_stop("replaced lineages", async move {
        while changes.changed().await.is_ok() {
            changed.notify_one();
        }
    });
}
