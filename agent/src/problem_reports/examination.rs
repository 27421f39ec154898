//! Finds the problems of a client agent that no task runs into. It uses no network.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::backend::BackendControl;
use model::diagnosis::{AgentFactsSource, INDIRECT_SERVERS};
use model::gossip::members::Membership;
use model::problem_report::report_interval;

use crate::problems;

/// A disk with less free space counts as full, in bytes. A client agent writes only small files.
const FREE_BYTES_MIN: u64 = 1 << 20;
/// The file by which a deleted data directory is noticed. Other writes create the directory again.
const NODE_ID_FILE: &str = "node-id";

/// The task that examines a client agent once in each interval between two reports.
pub(crate) struct SelfExamination {
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) facts: AgentFactsSource,
    pub(crate) backend_control: Arc<dyn BackendControl>,
    pub(crate) gossip: Arc<dyn Membership>,
}

impl SelfExamination {
    /// Runs for as long as the agent does.
    pub(crate) async fn run(self) {
        let mut data_dir = problems::DATA_DIR.handle();
        let mut certificates = problems::CERTIFICATE_LIFETIME.handle();
        let mut files = problems::FILE_RESERVE.handle();
        let mut connections = problems::DIRECT_CONNECTION.handle();
        // An agent with the setting `node_id` has no such file.
        let id_file = self.data_dir.as_ref().map(|dir| dir.join(NODE_ID_FILE));
        let id_file =
            rt::spawn_blocking(|| id_file.filter(|file| file.exists())).await.ok().flatten();

        loop {
            tokio::time::sleep(report_interval(&self.gossip.members())).await;

            let mut stats = self.backend_control.stats().remove("consul").unwrap_or_default();
            connections.set(stats.remove(INDIRECT_SERVERS));

            let source = self.facts.clone();
            let path = id_file.clone().or_else(|| self.data_dir.clone());
            let read = move || ((source.0)(), path.as_deref().and_then(disk_fault));
            let Ok((facts, fault)) = rt::spawn_blocking(read).await else { return };
            data_dir.set(fault);
            certificates.set(facts.expiring_certificates.first().map(|it| &it.place));
            files.set(facts.limits.iter().find(|it| it.is_high()).map(|it| &it.limit));
        }
    }
}

/// Says what is wrong if the path is missing, or its disk is full.
fn disk_fault(path: &Path) -> Option<String> {
    let shown = path.display();
    let folder = if path.is_file() { path.parent()? } else { path };
    match rt::os::disk_space(folder) {
        Ok(space) if space.free >= FREE_BYTES_MIN => None,
        Ok(space) => Some(format!("{}: only {} KiB are free", folder.display(), space.free >> 10)),
        Err(error) => Some(format!("{shown}: {error}")),
    }
}
