//! Files that the agent creates outside of its data directory. Finds mistakes in their paths before
//! the start, without creating the files.

use std::fs::OpenOptions;
use std::io::ErrorKind;
use std::path::Path;

use agent::config::HttpListen;
use rt::os;

use crate::config::tree::SettingsTree;

/// Maximum length of the path of a Unix socket in bytes (unix(7)).
const SOCKET_PATH_MAX: usize = 107;

/// Checks the paths of the pid file, the log file and the Unix sockets.
pub(super) fn check<'a>(
    tree: &SettingsTree,
    log_file: Option<&Path>,
    listeners: impl IntoIterator<Item = &'a HttpListen>,
) -> Result<(), String> {
    let is_in_new = |path: &Path| is_in_new_data_dir(tree, path);
    let pid_file = tree.filled("pid_file").map(Path::new);
    for (setting, path) in [("pid_file", pid_file), ("log_file", log_file)] {
        if let Some(path) = path.filter(|path| !is_in_new(path)) {
            writable(path).map_err(|why| {
                format!("{setting} {}: cannot write this file: {why}", path.display())
            })?;
        }
    }
    for listener in listeners {
        let HttpListen::Unix(path) = listener else { continue };
        let shown = path.display().to_string();
        let located = |error: String| {
            let mut settings = vec!["addresses.http", "addresses.https", "client_addr"];
            settings.retain(|setting| tree.text(setting).is_some_and(|text| text.contains(&shown)));
            tree.locate_at(&settings, error)
        };
        os::check_unix_sockets().map_err(|why| located(format!("unix://{shown}: {why}")))?;
        if path.as_os_str().len() > SOCKET_PATH_MAX {
            return Err(located(format!(
                "the path of the socket unix://{shown} has more than {SOCKET_PATH_MAX} bytes"
            )));
        }
        if !is_in_new(path) {
            in_directory(path).map_err(|why| {
                located(format!("cannot create the socket unix://{shown}: {why}"))
            })?;
        }
    }
    Ok(())
}

/// Checks the path of the audit log.
pub(super) fn check_audit_log(
    tree: &SettingsTree,
    path: &Path,
    log_file: Option<&Path>,
) -> Result<(), String> {
    let refusal = |why: String| format!("audit.sink {}: {why}", path.display());
    if log_file == Some(path) {
        return Err(refusal("the audit log needs another file than log_file".to_owned()));
    }
    if is_in_new_data_dir(tree, path) {
        return Ok(());
    }
    writable(path).map_err(|why| refusal(format!("cannot write this file: {why}")))
}

/// If the data directory does not exist yet, the agent creates it later. So paths in it cannot be
/// checked now.
fn is_in_new_data_dir(tree: &SettingsTree, path: &Path) -> bool {
    let data_dir = tree.filled("data_dir").map(Path::new);
    data_dir.is_some_and(|dir| !dir.exists() && path.starts_with(dir))
}

/// Returns an error if a file cannot be written. Ignores errors of the disk, for example if it is
/// full, because they must not prevent the start.
fn writable(path: &Path) -> Result<(), std::io::Error> {
    match OpenOptions::new().append(true).open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => in_directory(path),
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::IsADirectory | ErrorKind::NotADirectory | ErrorKind::PermissionDenied
            ) =>
        {
            Err(error)
        }
        _ => Ok(()),
    }
}

/// Returns an error if no file can be created in the directory of this path.
fn in_directory(path: &Path) -> Result<(), std::io::Error> {
    match os::check_folder_is_writable(os::folder_of(path)) {
        Err(error) if error.kind() == ErrorKind::ReadOnlyFilesystem => Ok(()),
        checked => checked,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn paths_without_a_directory_are_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name);
        let checked = |settings: serde_json::Value, log: Option<&Path>, socket: Option<&Path>| {
            let mut tree = SettingsTree::default();
            tree.merge_object("a.json", &settings).expect("known settings");
            let socket = socket.map(|path| HttpListen::Unix(path.to_owned()));
            check(&tree, log, &socket)
        };
        let good = json!({"pid_file": path("pid")});
        assert_eq!(checked(good, Some(&path("a.log")), Some(&path("http.sock"))), Ok(()));
        assert_eq!(
            std::fs::read_dir(dir.path()).expect("a directory").count(),
            0,
            "none is created"
        );
        // The agent creates the data directory later, so a path in it is accepted.
        let new = json!({"data_dir": path("new"), "pid_file": path("new/pid")});
        assert_eq!(checked(new, Some(&path("new/a.log")), Some(&path("new/s"))), Ok(()));
        let none = path("none/a");
        for (settings, log, socket, said) in [
            (json!({"pid_file": none}), None, None, "pid_file "),
            (json!({}), Some(none.as_path()), None, "log_file "),
            (json!({}), Some(dir.path()), None, "cannot write this file"),
            (json!({}), None, Some(none.as_path()), "cannot create the socket unix://"),
            (json!({}), None, Some(Path::new(&*"x".repeat(108))), "more than 107 bytes"),
        ] {
            let error = checked(settings, log, socket).expect_err(said);
            assert!(error.contains(said), "{error}");
        }
    }
}
