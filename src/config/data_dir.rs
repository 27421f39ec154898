//! The data directory: locks it for one process, and keeps the node's id in it.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read as _};
use std::path::Path;

use cmdline::escape::quoted;
use model::NodeId;
use model::text::encoding::decode;
use rt::os::{self, AccountKind};

/// Name of the file that holds the node's id.
const NODE_ID: &str = "node-id";

/// Files that Muster creates at its first start. A directory that has one of them is Muster's own,
/// even if Consul used it before.
const MUSTERS_FILES: [&str; 2] = ["local.redb", "raft/raft.redb"];

/// Files and directories that Consul creates and Muster does not, each with a description of its
/// content.
const CONSULS_FILES: [(&str, &str); 4] = [
    ("raft/raft.db", "the Raft log of a server"),
    ("raft/wal", "the Raft log of a server"),
    ("checkpoint-signature", "an update check"),
    ("server_metadata.json", "when a server was last seen"),
];

/// Directories in which Consul keeps one file for each registration. The file names are hashes.
/// Other files in these directories may be definitions that an operator wrote.
const CONSULS_REGISTRATIONS: [(&str, &str); 2] = [
    ("services", "services that were registered over HTTP"),
    ("checks", "checks that were registered over HTTP"),
];

/// Lengths of the hashes in file names, in hexadecimal digits. Old releases of Consul use MD5,
/// newer ones SHA-256.
const HASH_DIGITS: [usize; 2] = [32, 64];

/// Refuses a data directory that Consul created. Muster cannot read Consul's files, and would start
/// as if there were no services and no keys.
fn refuse_consuls(dir: &Path) -> Result<(), String> {
    if MUSTERS_FILES.iter().any(|file| dir.join(file).exists()) {
        return Ok(());
    }
    let files = CONSULS_FILES.iter().filter(|(file, _)| dir.join(file).exists());
    let registrations =
        CONSULS_REGISTRATIONS.iter().filter(|(folder, _)| holds_hashes(&dir.join(folder)));
    let snapshot = ("serf/local.snapshot", "known members");
    let snapshot = is_serfs(&dir.join(snapshot.0)).then_some(&snapshot);
    let found = files.chain(registrations).chain(snapshot);
    let found: Vec<String> = found.map(|(file, what)| format!("{file} ({what})")).collect();
    if found.is_empty() {
        return Ok(());
    }
    Err(format!(
        "data_dir {} holds the data of a Consul agent: {}. Muster cannot read it and has changed \
         nothing. Choose a new directory with -data-dir; `muster docs migrating-from-consul` describes \
         how to migrate services and keys",
        dir.display(),
        found.join(", ")
    ))
}

fn holds_hashes(folder: &Path) -> bool {
    let is_hash = |name: &str| {
        HASH_DIGITS.contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    let files = fs::read_dir(folder).into_iter().flatten().flatten();
    files.into_iter().any(|file| file.file_name().to_str().is_some_and(is_hash))
}

/// Checks whether Consul wrote this file, which lists known gossip members. Consul writes lines
/// such as `alive: …`, and Muster writes JSON.
fn is_serfs(snapshot: &Path) -> bool {
    let mut start = [0; 1];
    let read = File::open(snapshot).and_then(|mut file| file.read_exact(&mut start));
    read.is_ok() && start[0].is_ascii_lowercase()
}

/// Creates the directory if it is missing, and locks it for this process. The lock lasts as long as
/// the returned file is open. A directory that Consul created is refused and left unchanged.
pub(crate) fn lock(dir: &Path) -> Result<File, String> {
    let shown = dir.display();
    if dir.exists() && !dir.is_dir() {
        return Err(format!("data_dir {shown} is not a directory"));
    }
    refuse_consuls(dir)?;
    os::create_private_folders(dir).map_err(|error| {
        format!("cannot create data_dir {shown}: {error}{}", owner_advice(dir, &error))
    })?;
    let path = dir.join("lock");
    let file = os::open_or_create(OpenOptions::new().write(true), &path, os::PRIVATE).map_err(
        |error| format!("cannot open {}: {error}{}", path.display(), owner_advice(dir, &error)),
    )?;
    match file.try_lock() {
        Ok(()) => protect_stored_data(dir).map(|()| file),
        Err(TryLockError::WouldBlock) => Err(format!(
            "data_dir {shown} is in use by another process; stop it or choose another -data-dir"
        )),
        Err(TryLockError::Error(error)) => Err(format!("cannot lock {}: {error}", path.display())),
    }
}

/// Takes the permissions of other users from what the agent has stored. The directory itself, and the
/// operator's files in it, stay as they are.
fn protect_stored_data(dir: &Path) -> Result<(), String> {
    let entries =
        fs::read_dir(dir).map_err(|error| format!("cannot read {}: {error}", dir.display()))?;
    let is_stored_data =
        |name: &str| matches!(name, "raft" | "local.redb") || name.starts_with("raft.reset-");

    for entry in entries.flatten().filter(|it| it.file_name().to_str().is_some_and(is_stored_data))
    {
        // Some file systems have no permissions.
        _ = os::make_private(&entry.path());
    }
    Ok(())
}

/// Returns the command that gives the directory to this user, if a missing permission is the error.
fn owner_advice(dir: &Path, error: &io::Error) -> String {
    let account = os::own_account(AccountKind::User).zip(os::own_account(AccountKind::Group));
    let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
    let Some((user, group)) = account.filter(|_| is_denied) else { return String::new() };

    let create = if dir.exists() { "" } else { "create the directory and " };
    let owner = quoted(&format!("{user}:{group}"));
    let dir = quoted(&dir.to_string_lossy());
    format!(
        "; as root, {create}run: chown -R {owner} {dir} (for a container, name the \
         volume's folder on the host)"
    )
}

/// Checks whether an agent could start with this data directory and the configured id. Does not
/// change any file. Returns a warning if this process has no permission to read the directory.
pub(crate) fn check(dir: &Path, configured: Option<&str>) -> Result<Option<String>, String> {
    match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            return Ok(Some(format!(
                "data_dir {} was not checked, because this user cannot read it",
                dir.display()
            )));
        }
        _ => {}
    }
    refuse_consuls(dir)?;
    let retired = server::raft::retired(dir).map_err(|error| error.to_string())?;
    known_id(Some(&dir.join(NODE_ID)), configured, &retired.unwrap_or_default()).map(|_| None)
}

/// Returns the node's id and stores it in the data directory. The configured id takes precedence
/// over the stored one; if there is neither, a new id is created.
///
/// A reset of the Raft log retires the node's old id ([`server::raft::reset`]). Such an id is
/// refused if it is configured, and replaced if it is only stored.
pub(crate) fn node_id(
    dir: Option<&Path>,
    configured: Option<&str>,
    retired: &[NodeId],
    fresh: impl FnOnce() -> NodeId,
) -> Result<NodeId, String> {
    let path = dir.map(|dir| dir.join(NODE_ID));
    let id = known_id(path.as_deref(), configured, retired)?.unwrap_or_else(fresh);
    if let Some(path) = path {
        write(&path, id)?;
    }
    Ok(id)
}

/// Returns the configured id. If no id is configured, returns the id in the file at `path`, unless
/// that id is retired.
fn known_id(
    path: Option<&Path>,
    configured: Option<&str>,
    retired: &[NodeId],
) -> Result<Option<NodeId>, String> {
    match (configured, path) {
        (Some(text), _) => {
            let id = text.parse().map_err(|error| format!("node_id \"{text}\" is {error}"))?;
            if retired.contains(&id) {
                return Err(format!(
                    "node_id {id} was retired when this server's Raft log was reset: its vote is \
                     lost with the log, so it can never vote again; remove node_id from the \
                     settings, or name a new one"
                ));
            }
            Ok(Some(id))
        }
        (None, Some(path)) => Ok(read(path)?.filter(|id| !retired.contains(id))),
        (None, None) => Ok(None),
    }
}

fn read(path: &Path) -> Result<Option<NodeId>, String> {
    let shown = path.display();
    match fs::read(path) {
        // Operators write this file too, to give a machine the id of its predecessor.
        Ok(bytes) => {
            let id = decode(&bytes).and_then(|text| {
                text.trim().parse::<NodeId>().map_err(|error| format!("its content is {error}"))
            });
            id.map(Some).map_err(|why| {
                format!("{shown} is damaged: {why}; restore it, or remove it to join as a new node")
            })
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("cannot read {shown}: {error}")),
    }
}

fn write(path: &Path, id: NodeId) -> Result<(), String> {
    let text = id.to_string();
    if fs::read_to_string(path).is_ok_and(|old| old == text) {
        return Ok(());
    }
    rt::disk::replace(path, text.as_bytes())
        .map_err(|error| format!("cannot write {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fresh() -> NodeId {
        NodeId([7; 16])
    }

    #[test]
    fn node_id_is_created_once_and_can_be_configured() {
        let dir = tempfile::tempdir().expect("a directory");
        let first = node_id(Some(dir.path()), None, &[], fresh).expect("made");
        let again = node_id(Some(dir.path()), None, &[], || NodeId([8; 16])).expect("read");
        assert_eq!(first, again);
        let retired = [first];
        let text = first.to_string();
        let refused = node_id(Some(dir.path()), Some(&text), &retired, fresh);
        assert!(refused.expect_err("retired").contains("was retired"));
        let new = node_id(Some(dir.path()), None, &retired, || NodeId([8; 16]));
        assert_eq!(new, Ok(NodeId([8; 16])));
        let text = "40e4a748-2192-161a-0510-9bf59fe950b5";
        assert_eq!(
            node_id(Some(dir.path()), Some(text), &[], fresh).map(|id| id.to_string()),
            Ok(text.to_owned())
        );
        let saved_by_windows: Vec<u8> =
            format!("\u{feff}{text}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(dir.path().join(NODE_ID), saved_by_windows).expect("written");
        assert_eq!(
            node_id(Some(dir.path()), None, &[], fresh).map(|id| id.to_string()),
            Ok(text.to_owned())
        );
    }

    #[test]
    fn damaged_node_id_and_second_process_are_rejected() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("node-id"), "half").expect("written");
        assert!(
            node_id(Some(dir.path()), None, &[], fresh).expect_err("damaged").contains("node-id")
        );
        let held = lock(dir.path()).expect("first");
        assert!(lock(dir.path()).expect_err("second").contains("in use by another process"));
        drop(held);
        assert!(lock(dir.path()).is_ok());
    }

    #[test]
    fn directory_of_consul_is_rejected_and_left_unchanged() {
        let hash = "5f4dcc3b5aa765d61d8327deb882cf99";
        for (file, content, named) in [
            ("raft/raft.db", "bolt", "the Raft log of a server"),
            ("raft/wal/00000000000000000001.wal", "", "the Raft log of a server"),
            (&*format!("services/{hash}"), "{}", "services that were registered"),
            (&*format!("checks/{hash}{hash}"), "{}", "checks that were registered"),
            ("serf/local.snapshot", "alive: n1 10.0.0.1:8301\n", "known members"),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().expect("inside")).expect("made");
            fs::write(&path, content).expect("written");
            let refused = lock(dir.path()).expect_err(file);
            assert!(
                refused.contains(named) && refused.contains("migrating-from-consul"),
                "{refused}"
            );
            assert_eq!(refused.lines().count(), 1);
            assert!(!dir.path().join("lock").exists(), "nothing is written there");
            // A directory in which Muster has already started counts as Muster's own.
            fs::write(dir.path().join("local.redb"), "").expect("written");
            lock(dir.path()).expect("Muster's own");
        }
    }

    #[test]
    fn definitions_of_an_operator_in_the_data_directory_are_accepted() {
        let dir = tempfile::tempdir().expect("a directory");
        for file in ["services/web.json", "checks/disk.hcl", "serf/local.snapshot"] {
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().expect("inside")).expect("made");
            fs::write(&path, "{}").expect("written");
        }
        lock(dir.path()).expect("not Consul's");
    }
}
