//! Only the agent's user can read what it stores, also in a data directory that is open to all.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use support::{Muster, Network};

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("changed");
}

/// Returns the names in a folder for which the group or other users have any permission.
fn open_names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).expect("a folder").flatten();
    let is_open =
        |it: &fs::DirEntry| it.metadata().is_ok_and(|it| it.permissions().mode() & 0o077 != 0);
    entries.filter(is_open).map(|it| it.file_name().display().to_string()).collect()
}

#[test]
fn stored_data_is_private_from_the_first_start_and_is_corrected_at_later_ones() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("s1");
    fs::create_dir(&data).expect("made");
    set_mode(&data, 0o755);
    fs::write(data.join("notes.txt"), "").expect("written");
    set_mode(&data.join("notes.txt"), 0o644);

    let mut server = Muster::server(dir.path(), &Network::new(), 1, 1);
    server.wait_for_leader();
    server.put("/v1/agent/service/register", r#"{"Name": "web"}"#);
    assert_eq!(open_names(&data), ["notes.txt"]);

    server.kill();
    set_mode(&data.join("raft"), 0o755);
    set_mode(&data.join("local.redb"), 0o644);
    server.start();
    server.wait_for_leader();
    assert_eq!(open_names(&data), ["notes.txt"]);
    assert_eq!(open_names(dir.path()).iter().filter(|name| *name == "s1").count(), 1);
}
