//! Folders of snapshots: the names of their files, how one is written, when none may be added to a
//! configured schedule, and its metrics. The leader's task `schedule` and the module `undo` decide when.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use model::DEFAULT_NAMESPACE;
use model::acl::builtin_policies;
use model::backend::ByteStream;
use model::config_entry::ConfigEntryRead;
use model::diagnosis::{BackupFacts, BackupPause};
use model::rpc::{ARCHIVE_TIME_MAX, Body, Op};
use rt::{Clock, os};
use state::{State, Table};
use tokio::time::timeout;

use crate::config::SnapshotSchedule;
use crate::consensus::Consensus;

/// Time between two updates of the metrics.
const MEASURE_EVERY: Duration = Duration::from_secs(5);
const BEGIN: &str = "muster-";
const END: &str = ".snap";
/// Suffix of an archive that is still being written.
const PARTIAL: &str = ".tmp";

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

/// Whether a text is the name of a scheduled snapshot.
pub fn is_scheduled_name(text: &str) -> bool {
    ArchiveName::parse(text).is_some()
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
pub(crate) fn is_empty(state: &State) -> bool {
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
    os::check_folder_is_writable(existing)
}

/// Runs file operations on a thread for blocking work.
pub(crate) async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    match rt::spawn_blocking(work).await {
        Ok(done) => done.map_err(|error| error.to_string()),
        Err(_) => Err("the file operation was cancelled".to_owned()),
    }
}

/// Creates the directory, deletes unfinished archives, and lists the complete ones.
pub(crate) fn prepare(directory: &Path) -> io::Result<Vec<ArchiveName>> {
    fs::create_dir_all(directory)?;
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let text = entry.file_name();
        let Some(text) = text.to_str() else { continue };
        if text.strip_suffix(PARTIAL).and_then(ArchiveName::parse).is_some() {
            fs::remove_file(entry.path())?;
        }
        names.extend(ArchiveName::parse(text));
    }
    Ok(names)
}

/// Writes an archive of at most `bytes_max` under a temporary name. Renames the file when its content is safely
/// on disk, and returns its size.
pub(crate) async fn write(path: &Path, archive: ByteStream, bytes_max: u64) -> Result<u64, String> {
    let mut partial = path.as_os_str().to_owned();
    partial.push(PARTIAL);
    let partial = PathBuf::from(partial);

    let written =
        timeout(ARCHIVE_TIME_MAX, write_partial(partial.clone(), archive, bytes_max)).await;
    let written = written.unwrap_or_else(|_| Err("writing took too long".to_owned()));
    let path = path.to_owned();
    match written {
        Ok(_) => on_disk(move || os::rename_durably(&partial, &path)).await?,
        // If that fails too, `prepare` deletes the file later.
        Err(_) => _ = on_disk(move || fs::remove_file(partial)).await,
    }
    written
}

async fn write_partial(
    path: PathBuf,
    mut archive: ByteStream,
    bytes_max: u64,
) -> Result<u64, String> {
    // Readable only by the owner: an archive contains all data of the cluster.
    let open =
        move || os::open_or_create(File::options().write(true).truncate(true), &path, os::PRIVATE);
    let mut file = on_disk(open).await?;

    let mut bytes = 0;
    while let Some(part) = archive.next().await {
        let part = part.map_err(|error| error.to_string())?;
        bytes += part.len() as u64;
        if bytes > bytes_max {
            return Err(format!("there is only room for {bytes_max} bytes"));
        }
        file = on_disk(move || file.write_all(&part).map(|()| file)).await?;
    }
    on_disk(move || file.sync_all()).await?;
    Ok(bytes)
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
        rt::sleep_until_tick(MEASURE_EVERY).await;
    }
}
