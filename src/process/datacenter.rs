//! Records the datacenter of a data directory, and removes what an agent knows of it when it moves to another.
//!
//! Stored answers, permissions and certificates do not name their datacenter. Without this record, the agent
//! would serve them as those of the new one, and take its servers for a cluster that has lost its data.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

/// Name of the file in the data directory that has the name of the datacenter.
const FILE: &str = "datacenter";

/// Prepares a locked data directory for an agent of this datacenter. Call this before any part of the node
/// reads its files. A directory without a record is taken to be of this datacenter. Blocks the thread.
pub(super) fn enter(dir: &Path, datacenter: &str) -> Result<(), String> {
    let path = dir.join(FILE);
    match fs::read(&path) {
        Ok(former) if former.trim_ascii().eq_ignore_ascii_case(datacenter.as_bytes()) => {
            return Ok(());
        }
        Ok(former) => leave(dir, &String::from_utf8_lossy(former.trim_ascii()))?,
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(format!("cannot read {}: {error}", path.display())),
    }

    // An agent also starts on a full disk. The next start writes the record then.
    if let Err(error) = rt::disk::replace(&path, format!("{datacenter}\n").as_bytes()) {
        tracing::warn!(path = %path.display(), %error, "cannot record the name of the datacenter");
    }
    Ok(())
}

/// Removes the files of the former datacenter. The record goes last, so that the next start completes an
/// interrupted removal.
fn leave(dir: &Path, former: &str) -> Result<(), String> {
    for name in agent::datacenter_files().chain([node::CERTIFICATE_FILE, FILE]) {
        let path = dir.join(name);
        remove(&path).map_err(|error| {
            format!(
                "cannot remove {}, which is from the datacenter {former:?}: {error}",
                path.display()
            )
        })?;
    }

    tracing::info!(%former, "this agent has moved to another datacenter; its data of the former one is removed");
    Ok(())
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The files that belong to the node, and not to its datacenter.
    const OWN: [&str; 4] = ["acl-tokens.json", FILE, "local.redb", "node-id"];
    const OF_DATACENTER: [&str; 9] = [
        "auto-encrypt.json",
        "last-known-certificates",
        "last-known-corrections",
        "last-known-permissions",
        "last-known.redb",
        "peer-backups",
        "peer-grants",
        "provisional-instances",
        "provisional-leases",
    ];

    /// Returns a directory with all files, except the record.
    fn filled() -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a folder");
        for name in OWN.into_iter().chain(OF_DATACENTER).filter(|name| *name != FILE) {
            fs::write(dir.path().join(name), "data").expect("written");
        }
        dir
    }

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).expect("a folder").flatten();
        let mut names = Vec::from_iter(entries.map(|it| it.file_name().display().to_string()));
        names.sort();
        names
    }

    #[test]
    fn files_stay_until_the_recorded_name_differs() {
        let dir = filled();
        for datacenter in ["dc1", "dc1", "DC1"] {
            enter(dir.path(), datacenter).expect("entered");
            assert_eq!(names(dir.path()).len(), OWN.len() + OF_DATACENTER.len());
        }

        enter(dir.path(), "dc2").expect("entered");
        assert_eq!(names(dir.path()), OWN);
        assert_eq!(fs::read_to_string(dir.path().join(FILE)).expect("recorded"), "dc2\n");
    }

    #[test]
    fn agent_does_not_start_while_a_file_of_the_former_datacenter_remains() {
        let dir = filled();
        enter(dir.path(), "dc1").expect("entered");
        let obstacle = dir.path().join("peer-grants");
        fs::remove_file(&obstacle).and_then(|()| fs::create_dir(&obstacle)).expect("replaced");

        for _ in 0..2 {
            let error = enter(dir.path(), "dc2").expect_err("not removed");
            assert!(error.contains("peer-grants, which is from the datacenter \"dc1\""), "{error}");
        }

        fs::remove_dir(&obstacle).expect("removed");
        enter(dir.path(), "dc2").expect("entered");
        assert_eq!(names(dir.path()), OWN);
    }
}
