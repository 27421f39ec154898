//! The folder of scheduled snapshots: the names of its files, when none may be added, and its
//! metrics. The leader's task `schedule` writes the files.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use model::DEFAULT_NAMESPACE;
use model::acl::builtin_policies;
use model::config_entry::ConfigEntryRead;
use model::diagnosis::{BackupFacts, BackupPause};
use model::rpc::{Body, Op};
use rt::Clock;
use state::{State, Table};

use crate::config::SnapshotSchedule;
use crate::consensus::Consensus;

/// Time between two updates of the metrics.
const MEASURE_EVERY: Duration = Duration::from_secs(5);
const BEGIN: &str = "muster-";
const END: &str = ".snap";

/// File name of an archive. It contains the time when the archive was written, and the index of the
/// last log entry in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ArchiveName {
    pub(crate) wall_ms: u64,
    pub(crate) index: u64,
}

impl ArchiveName {
    pub(crate) fn text(self) -> String {
        format!("{BEGIN}{}-{}{END}", self.wall_ms, self.index)
    }

    /// Parses a file name. Accepts only names that [`ArchiveName::text`] returns, because other
    /// files in the directory must not be touched.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let rest = text.strip_prefix(BEGIN)?.strip_suffix(END)?;
        let (wall_ms, index) = rest.split_once('-')?;
        let name = Self { wall_ms: wall_ms.parse().ok()?, index: index.parse().ok()? };
        (name.text() == text).then_some(name)
    }
}

/// Returns why this state must not be saved next to the `newest` archive. After a disaster, a new
/// cluster would otherwise add archives that look newest, and delete those that it needs.
pub(crate) fn pause(state: &State, newest: Option<ArchiveName>) -> Option<BackupPause> {
    // The index of a cluster never goes back, so such an archive is from another one.
    if state.epoch() == 0 && newest.is_some_and(|name| name.index > state.applied().0) {
        return Some(BackupPause::AwaitsRestore);
    }
    is_empty(state).then_some(BackupPause::Empty)
}

/// Whether the state has only what a new cluster creates by itself.
fn is_empty(state: &State) -> bool {
    let lists_nothing = |op: Op| match state::query(state, DEFAULT_NAMESPACE, &op) {
        Some(found) => match found.body {
            Body::ConfigEntries(rows) => rows.is_empty(),
            Body::PreparedQueries(rows) => rows.is_empty(),
            _ => false,
        },
        None => false,
    };
    let never_written = |table| state.table_index(DEFAULT_NAMESPACE, table).0 == 0;
    let znodes = |state: &State| state.znodes(DEFAULT_NAMESPACE).totals().znodes;
    let acl = state.acl();
    state.sizes().keys == 0
        && state.namespaces().all(|name| &**name == DEFAULT_NAMESPACE)
        && state.service_names(DEFAULT_NAMESPACE).all(|name| &**name == "consul")
        && state.appconfig(DEFAULT_NAMESPACE).usage().bytes == 0
        && znodes(state) <= znodes(&State::default())
        && never_written(Table::TrafficRules)
        && lists_nothing(Op::ConfigEntryRead(ConfigEntryRead::All))
        && lists_nothing(Op::PreparedQueries)
        && acl.policies().len() <= builtin_policies().len()
        // The anonymous token and the first one.
        && acl.tokens().len() <= 2
        && acl.roles().is_empty()
        && acl.auth_methods().is_empty()
}

/// Checks that this process can create files in the folder, or can create the folder. Changes
/// nothing.
///
/// # Errors
/// The operating system's reason.
pub fn check_snapshot_folder(folder: &Path) -> io::Result<()> {
    // The last ancestor of a relative path is the empty path.
    let existing = folder.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    if !existing.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    rt::os::check_folder_is_writable(existing)
}

/// Looks at the folder of this server. Blocks the thread.
pub(crate) fn facts(schedule: &SnapshotSchedule, state: &State, now_ms: u64) -> BackupFacts {
    let entries = fs::read_dir(&schedule.path).into_iter().flatten().flatten();
    let newest = entries.filter_map(|entry| ArchiveName::parse(entry.file_name().to_str()?)).max();
    let error = check_snapshot_folder(&schedule.path).err();
    BackupFacts {
        interval_ms: rt::millis(schedule.interval),
        age_ms: newest.map(|name| now_ms.saturating_sub(name.wall_ms)),
        error: error.map(|error| format!("{}: {error}", schedule.path.display()).into()),
        pause: pause(state, newest),
    }
}

/// Returns the gauge that is 1 on a leader that cannot save a snapshot that is due.
pub(crate) fn failing_gauge() -> metrics::Gauge {
    metrics::gauge!("muster.snapshot.schedule_failing")
}

/// Keeps the metrics of scheduled snapshots current.
pub(crate) async fn measure(
    schedule: Option<SnapshotSchedule>,
    consensus: Arc<dyn Consensus>,
    clock: Clock,
) {
    let age = metrics::gauge!("muster.snapshot.age_seconds");
    let interval = metrics::gauge!("muster.snapshot.interval_seconds");
    // Export it from the start, also on servers that never lead.
    failing_gauge().increment(0.0);
    let seconds = |ms: Option<u64>| ms.map_or(f64::NAN, |ms| (ms / 1_000) as f64);
    interval.set(seconds(schedule.as_ref().map(|schedule| rt::millis(schedule.interval))));
    age.set(seconds(None));
    while let Some(schedule) = schedule.clone() {
        let (state, now_ms) = (consensus.state(), clock.wall_ms());
        let found = rt::spawn_blocking(move || facts(&schedule, &state, now_ms)).await;
        let due = found.ok().filter(|facts| facts.pause != Some(BackupPause::Empty));
        age.set(seconds(due.and_then(|facts| facts.age_ms)));
        tokio::time::sleep(MEASURE_EVERY).await;
    }
}
