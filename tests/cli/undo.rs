//! The questions of commands that delete data, or bring it back.

use support::{Muster, eventually};

use crate::appconfig::on_terminal;
use crate::{dev, dev_with};

fn run(dev: &Muster, words: &[&str], arguments: &[&str]) -> (String, String) {
    let (code, stdout, stderr) = dev.command(words, arguments);
    assert_eq!(code, 0, "{words:?}: {stderr}");
    (stdout, stderr)
}

#[test]
fn a_terminal_sees_what_a_part_of_a_file_would_overwrite_and_is_asked() {
    let (dir, dev) = dev();
    let file = dir.path().join("state.snap").display().to_string();
    run(&dev, &["kv", "put"], &["p/k", "old"]);
    run(&dev, &["snapshot", "save"], &[&file]);

    let restore = "muster snapshot restore -prefix=p/ -overwrite";
    for line in [format!("{restore} state.snap"), format!("cat state.snap | {restore} -")] {
        run(&dev, &["kv", "put"], &["p/k", "new"]);
        for (typed, expected) in [("n\n", "new\n"), ("y\n", "old\n")] {
            let screen =
                on_terminal(&dev, &format!("cd {} && {line}", dir.path().display()), typed);
            assert!(
                screen.contains("Would overwrite 1 key") && screen.contains("[y/N]"),
                "{screen}"
            );
            assert_eq!(run(&dev, &["kv", "get"], &["p/k"]).0, expected, "{line}");
        }
    }
}

#[test]
fn without_room_a_terminal_is_asked_and_a_script_is_told() {
    let (_dir, dev) = dev_with(&["-hcl=undo { history_max_bytes = 65536 }"]);
    let keys = || dev.command(&["kv", "get"], &["-keys", "app/"]).1;
    for key in ["app/a", "app/b"] {
        run(&dev, &["kv", "put"], &[key, &"x".repeat(50_000)]);
    }
    eventually("the leader's setting", || match dev.json("/v1/undo-room?prefix=app/") {
        room if room["LacksRoom"] == true => Ok(()),
        room => Err(room.to_string()),
    });

    let screen = on_terminal(&dev, "muster kv delete -recurse app/", "n\n");
    assert!(screen.contains("no room") && screen.contains("nothing was deleted"), "{screen}");
    assert_eq!(keys(), "app/a\napp/b\n");

    let (_, said) = run(&dev, &["kv", "delete"], &["-recurse", "app/"]);
    assert!(said.contains("There is no undo") && !said.contains("muster undo"), "{said}");
    assert_eq!(keys(), "");
}
