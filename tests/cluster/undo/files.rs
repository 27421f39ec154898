//! The files of undo: who can read them, and when they go.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use support::disk::Disk;
use support::{Muster, Network, eventually};

use super::{ROOT, ask, hinted_index, put, put_large_tree, run, run_as, start, value};

/// Returns the complete files in all folders `undo` below a directory.
fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_kept = |path: &Path| {
        path.extension().is_some_and(|it| it == "snap") && path.iter().any(|part| part == "undo")
    };
    entries.flat_map(|path| if is_kept(&path) { vec![path] } else { files(&path) }).collect()
}

/// Waits for this many files in folders with this name.
fn wait_for_files(dir: &Path, folder: &str, count: usize) -> Vec<PathBuf> {
    eventually(&format!("{count} files in {folder}"), || {
        let mut found = files(dir);
        found.retain(|path| path.iter().any(|part| part == folder));
        if found.len() == count { Ok(found) } else { Err(format!("{found:?}")) }
    })
}

#[test]
fn a_leader_without_the_file_gets_it_from_another_server_and_erasing_reaches_all() {
    let mut cluster = start(3, ROOT);
    let leader = cluster.leader();
    let agent = &cluster.servers[leader];
    run(agent, "namespace create", &["shop"]);
    put(agent, "/v1/kv/k?ns=shop", "kept");
    let index = hinted_index(&run(agent, "namespace delete", &["shop"]));
    for n in 0..20 {
        put(agent, &format!("/v1/kv/small/{n}"), "1");
        assert_eq!(ask(agent, ROOT, "DELETE", "/v1/kv/small/?recurse", "").status, 200);
    }

    let mut saved = wait_for_files(cluster.dir.path(), "namespace", 3);
    saved.sort();
    assert!(
        saved
            .iter()
            .all(|path| fs::metadata(path).expect("a file").permissions().mode() & 0o077 == 0)
    );
    wait_for_files(cluster.dir.path(), "keys", 0);
    fs::write(&saved[leader], "damaged").expect("written");
    let emptied = &saved[(leader + 1) % 3];
    let intact = fs::read(&saved[(leader + 2) % 3]).expect("a file");
    fs::remove_file(emptied).expect("removed");
    eventually("a copy of the intact file", || match fs::read(emptied) {
        Ok(copy) if copy == intact => Ok(()),
        other => Err(format!("{:?}", other.map(|copy| copy.len()))),
    });
    run(agent, "undo", &[&index]);
    assert_eq!(value(agent, "k", "&ns=shop").as_deref(), Some("kept"));

    let absent = (leader + 1) % 3;
    cluster.servers[absent].kill();
    let agent = &cluster.servers[leader];
    run(agent, "undo", &["-erase"]);
    assert_eq!(run_as(agent, ROOT, "kv history", &["small/0"]).0, 1);
    assert!(run_as(agent, ROOT, "undo", &[&index]).2.contains("nothing is kept"));
    cluster.servers[absent].start();
    wait_for_files(cluster.dir.path(), "namespace", 0);
}

#[test]
fn one_setting_turns_all_of_it_off() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut server =
        Muster::member(dir.path(), &Network::new(), 1, "s1", &["-server", "-bootstrap"]);
    server.wait_for_leader();
    put_large_tree(&server, 12);
    hinted_index(&run(&server, "kv delete", &["-recurse", "large/"]));
    put(&server, "/v1/kv/k", "1");
    wait_for_files(dir.path(), "undo", 2);

    server.kill();
    let mut server = server.argument("-hcl=undo { enabled = false }");
    server.start();
    wait_for_files(dir.path(), "undo", 0);
    eventually("undo is off", || match run_as(&server, ROOT, "undo", &[]) {
        (1, _, error) if error.contains("undo is off") => Ok(()),
        other => Err(format!("{other:?}")),
    });
    put(&server, "/v1/kv/k", "2");
    assert_eq!(run(&server, "kv delete", &["-recurse", "k"]).1, "");
}

#[test]
fn the_files_yield_on_a_full_disk_which_blocks_no_deletion() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(disk) = Disk::small(dir.path(), 160) else { return };
    let server = Muster::member(&disk.path, &Network::new(), 1, "s1", &["-server", "-bootstrap"]);
    server.wait_for_leader();
    put_large_tree(&server, 12);
    let file = dir.path().join("own.snap").display().to_string();
    run(&server, "snapshot save", &[&file]);
    wait_for_files(&disk.path, "snapshots", 1);

    disk.fill_but(40 << 20);
    wait_for_files(&disk.path, "undo", 0);
    let (code, _, error) = run_as(&server, ROOT, "snapshot restore", &[&file]);
    assert!(code == 1 && error.contains("add -force"), "{error}");
    run(&server, "snapshot restore", &["-force", &file]);
    let (_, said) = run(&server, "kv delete", &["-recurse", "large/"]);
    assert!(said.contains("There is no undo") && !said.contains("muster undo"), "{said}");

    server.wait_for_log("cannot save an undo file");
    assert_eq!(files(&disk.path), [] as [PathBuf; 0]);
}
