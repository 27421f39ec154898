//! `snapshot save`, `restore`, `list`, `inspect` and `decode`: snapshots of the cluster's entire state.

mod decode;
mod inspect;
mod restore;

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufRead as _, Read, Write};
use std::path::{Path, PathBuf};

use client::BlockingClient;
use client::agent::AgentDescription;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::progress::Progress;
use cmdline::{Command, CommandResult, Failure, input, out};
use rt::os;
use server::raft::archive::{self, ArchiveError, ArchiveMeta, BlockConsumer, ChecksumsOnly};

static SAVE: &[Flag] = &[flag(
    "append-filename",
    Kind::Value,
    "Add to the file name, before its extension: some of version,dc,node,status.",
)];

pub(super) const COMMANDS: [Command; 5] = [
    Command {
        name: "snapshot decode",
        summary: "Verifies a snapshot and prints its nodes, services, checks, sessions and keys as \
                  lines of JSON. Needs no agent.",
        arguments: "<file | ->",
        flags: Vec::new,
        client: false,
        run: decode::run,
    },
    Command {
        name: "snapshot inspect",
        summary: "Verifies a snapshot and shows what it contains. Needs no agent.",
        arguments: "<file | ->",
        flags: || inspect::FLAGS.to_vec(),
        client: false,
        run: inspect::run,
    },
    Command {
        name: "snapshot list",
        summary: "Lists the scheduled snapshots of all servers, newest first.
snapshot restore takes their names.",
        arguments: "",
        flags: || vec![cmdline::FORMAT],
        client: true,
        run: restore::list,
    },
    Command {
        name: "snapshot restore",
        summary: "Replaces the cluster's entire state with a snapshot. muster undo takes that back.
With -namespace or -prefix, it only brings back what is missing there, and leaves everything else.
It warns of servers that lack a master key for the snapshot's secret files. It also warns if the
snapshot is from another datacenter, or from another cluster while this one has data, and then
asks on a terminal.

    muster snapshot restore state.snap
    muster snapshot restore -prefix=app/ muster-1798800000000-48211.snap",
        arguments: "<file | - | scheduled snapshot>",
        flags: || restore::FLAGS.to_vec(),
        client: true,
        run: restore::run,
    },
    Command {
        name: "snapshot save",
        summary: "Saves the cluster's entire state to a snapshot, and verifies it.
With - the snapshot goes to stdout. A pipe or device receives it before it is verified: use it only
if the exit code is 0. If the reader pauses for 30 s, the agent ends the transfer.

    muster snapshot save state.snap
    muster snapshot save - | ssh backup 'cat > state.snap'",
        arguments: "<file | ->",
        flags: || SAVE.to_vec(),
        client: true,
        run: save,
    },
];

/// File name that means stdout for `save`, and stdin for the other commands.
const STDIO: &str = "-";
const ARCHIVE: &str = "/v1/snapshot";

/// Returns the only argument.
fn file(given: &ParsedArgs) -> Result<PathBuf, Failure> {
    match given.rest.as_slice() {
        [] => Err("Missing FILE argument".into()),
        [file] if !file.is_empty() => Ok(PathBuf::from(file)),
        rest => Err(format!("Too many arguments (expected 1, got {})", rest.len()).into()),
    }
}

/// Returns the path of the snapshot to read.
fn source(given: &ParsedArgs) -> Result<PathBuf, Failure> {
    let path = file(given)?;
    input::refuse_at_sign(&path.to_string_lossy())?;
    Ok(if path == Path::new(STDIO) { PathBuf::from(os::STDIN_PATH) } else { path })
}

/// Reads and verifies a snapshot. The file can also be a `state.bin` that was unpacked from a
/// snapshot.
fn read<C: BlockConsumer>(path: &Path, consumer: C) -> Result<C::Output, Failure> {
    let failed = |error| format!("cannot open snapshot {}: {error}", path.display());
    let file = os::open_input(path).map_err(failed)?;
    // A pipe has no size, and on Windows no metadata either.
    let size = file.metadata().map_or(0, |found| found.len());
    let mut bytes = io::BufReader::new(file);
    let read = if archive::is_state(bytes.fill_buf().map_err(failed)?) {
        let description = description(&path.with_file_name("meta.json"))?;
        archive::inspect_state(bytes, size, description.as_deref(), consumer)
    } else {
        archive::inspect(bytes, consumer)
    };
    read.map_err(|error| unusable(path, &error))
}

fn unusable(path: &Path, error: &ArchiveError) -> Failure {
    let path = path.display();
    Failure::Message(match error {
        ArchiveError::Consul => format!("{path}: {error}"),
        _ => format!("{path} is damaged or is not a Muster snapshot: {error}"),
    })
}

/// Reads the metadata file that belongs to an unpacked `state.bin`, if there is one.
fn description(path: &Path) -> Result<Option<Vec<u8>>, Failure> {
    match input::file(path, archive::SMALL_BYTES_MAX).map(Some) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map_err(|error| format!("cannot read {}: {error}", path.display()).into()),
    }
}

fn save(given: &ParsedArgs) -> CommandResult {
    let agent = BlockingClient::new(given)?;
    let mut path = file(given)?;
    if let Some(additions) = given.get("append-filename") {
        if path == Path::new(STDIO) {
            return Err("-append-filename needs the name of a file".into());
        }
        path = appended(&path, additions, &agent)?;
    }
    let saved = |meta: ArchiveMeta| format!("Saved and verified snapshot to index {}", meta.index);
    match target(&path)? {
        Target::File(path) => out::line(saved(save_file(&agent, &path)?)),
        // Print the message to stderr, because stdout may receive the snapshot.
        Target::Stream(into) => out::error(saved(pass_on(&agent, into, &path)?)),
    }
    Ok(())
}

/// Destination of a snapshot.
enum Target {
    /// A regular file. An existing one is replaced only when the snapshot is complete.
    File(PathBuf),
    /// Pipe or device that receives the snapshot while it is downloaded.
    Stream(Box<dyn Write>),
}

fn target(path: &Path) -> Result<Target, Failure> {
    if path == Path::new(STDIO) {
        return Ok(Target::Stream(Box::new(out::Stdout)));
    }
    let failed = |error: io::Error| format!("cannot write {}: {error}", path.display());
    match std::fs::metadata(path) {
        // If the path is a symbolic link, keep the link and replace the file it points to.
        Ok(found) if found.is_file() => Ok(Target::File(path.canonicalize().map_err(failed)?)),
        Ok(_) => {
            let stream = File::options().write(true).open(path).map_err(failed)?;
            Ok(Target::Stream(Box::new(stream)))
        }
        Err(_) if path.is_symlink() => {
            Err(format!("cannot write {}: it is a broken symbolic link", path.display()).into())
        }
        Err(_) => Ok(Target::File(path.to_owned())),
    }
}

/// Saves a snapshot next to its target, verifies it, and renames it.
fn save_file(agent: &BlockingClient, path: &Path) -> Result<ArchiveMeta, Failure> {
    let mut unverified = OsString::from(path);
    unverified.push(".unverified");
    let unverified = PathBuf::from(unverified);
    let saved = download(agent, &unverified).and_then(|()| {
        let meta = read(&unverified, ChecksumsOnly)?;
        os::rename_durably(&unverified, path)
            .map_err(|error| format!("cannot move the snapshot to {}: {error}", path.display()))?;
        Ok(meta)
    });
    saved.inspect_err(|_| {
        // Remove the incomplete file, so that nobody mistakes it for a snapshot.
        let _ = std::fs::remove_file(&unverified);
    })
}

fn download(agent: &BlockingClient, path: &Path) -> CommandResult {
    let failed = |error: io::Error| format!("cannot write {}: {error}", path.display());
    // The snapshot contains all data of the cluster, so only its owner may read it.
    let file = os::open_or_create(File::options().write(true).truncate(true), path, os::PRIVATE)
        .map_err(failed)?;
    let mut tee = TeeReader::new(agent.open(ARCHIVE)?, &file);
    tee.finish(path)?;
    file.sync_all().map_err(failed)?;
    Ok(())
}

/// Writes a snapshot to a pipe or device while it is downloaded, and verifies it at the same time.
fn pass_on(
    agent: &BlockingClient,
    into: Box<dyn Write>,
    path: &Path,
) -> Result<ArchiveMeta, Failure> {
    let mut tee = TeeReader::new(agent.open(ARCHIVE)?, into);
    let checked = archive::inspect(&mut tee, ChecksumsOnly);
    tee.finish(path)?;
    checked.map_err(|error| match error {
        ArchiveError::Consul => error.to_string().into(),
        _ => format!("the snapshot was damaged in transit: {error}").into(),
    })
}

/// A reader that also writes everything it reads to `into`. It remembers whether reading or writing
/// failed.
struct TeeReader<R, W> {
    from: R,
    into: W,
    failed: Option<TeeError>,
    progress: Progress,
}

enum TeeError {
    Reading(String),
    Writing(String),
}

impl<R: Read, W: Write> TeeReader<R, W> {
    fn new(from: R, into: W) -> Self {
        Self { from, into, failed: None, progress: Progress::bytes("Saving", None) }
    }

    /// Copies the rest of the input. Fails if any part could not be read or written.
    fn finish(&mut self, path: &Path) -> CommandResult {
        if self.failed.is_none() {
            // The reader remembers the error in `failed`, so ignore it here.
            let _ = io::copy(self, &mut io::sink());
        }
        match &self.failed {
            None => Ok(()),
            Some(TeeError::Reading(why)) => Err(why.clone().into()),
            Some(TeeError::Writing(why)) => {
                // If stdout was closed, fail without a message.
                out::written()?;
                Err(format!("cannot write {}: {why}", path.display()).into())
            }
        }
    }
}

impl<R: Read, W: Write> Read for TeeReader<R, W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.from.read(buffer).inspect_err(|error| {
            self.failed = Some(TeeError::Reading(error.to_string()));
        })?;
        self.into.write_all(&buffer[..length]).inspect_err(|error| {
            self.failed = Some(TeeError::Writing(error.to_string()));
        })?;
        self.progress.add(length as u64);
        Ok(length)
    }
}

/// Adds facts about the agent to the file name, always in Consul's order.
fn appended(path: &Path, additions: &str, agent: &BlockingClient) -> Result<PathBuf, Failure> {
    const PARTS: [&str; 4] = ["version", "dc", "node", "status"];
    let additions: Vec<&str> = additions.split(',').map(str::trim).collect();
    if let Some(other) = additions.iter().find(|part| !PARTS.contains(part)) {
        return Err(format!("-append-filename {other}: use some of {}", PARTS.join(",")).into());
    }

    let AgentDescription { config, stats, .. } = agent.read(agent.agent_self())?;
    let leads = stats.get("consul").and_then(|it| it.get("leader")).is_some_and(|it| it == "true");
    let status = if leads { "leader" } else { "follower" };
    let values = [config.version, config.datacenter, config.node_name, status.to_owned()];

    let wanted = PARTS.iter().zip(values).filter(|(part, _)| additions.contains(part));
    let parts: Vec<String> = wanted.map(|(_, value)| value.replace(['/', '\\'], "_")).collect();
    Ok(renamed(path, &parts))
}

fn renamed(path: &Path, parts: &[String]) -> PathBuf {
    let mut name = path.file_stem().unwrap_or_default().to_owned();
    for part in parts {
        name.push("-");
        name.push(part);
    }
    if let Some(extension) = path.extension() {
        name.push(".");
        name.push(extension);
    }
    path.with_file_name(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_stand_before_the_extension() {
        for (path, parts, name) in [
            ("/a/b.snap", &["1.2", "dc1"][..], "/a/b-1.2-dc1.snap"),
            ("b.snap", &["dc1"], "b-dc1.snap"),
            ("b", &["1.2"], "b-1.2"),
            ("b.snap", &[], "b.snap"),
        ] {
            let parts: Vec<String> = parts.iter().map(|part| (*part).to_owned()).collect();
            assert_eq!(renamed(Path::new(path), &parts), Path::new(name));
        }
    }
}
