//! Tests `exec`, which runs programs on agents that allow it.

use serde_json::json;

use crate::{Muster, dev, dev_with, eventually, run};

/// Runs `exec` until the agent has answered in time. The command waits only 2 s for answers, and a
/// busy machine can be slower. Returns the exit code, stdout and stderr.
fn exec(dev: &Muster, rest: &[&str]) -> (i32, String, String) {
    eventually("the program has ended", || {
        let (code, out, error) = run(dev, &["exec"], rest);
        let has_ended = out.ends_with("\n1 / 1 node(s) completed / acknowledged\n");
        if has_ended { Ok((code, out, error)) } else { Err(format!("{code} {out}{error}")) }
    })
}

#[test]
fn program_runs_on_agents_that_allow_it() {
    let (_dir, dev) = dev_with(&["-hcl=disable_remote_exec = false"]);
    let (code, out, error) = exec(&dev, &["echo one; echo two >&2; exit 3"]);
    let wanted = "    n: one\n    n: two\n==> n: finished with exit code 3\n\
                  1 / 1 node(s) completed / acknowledged\n";
    assert_eq!((code, out.as_str(), error.as_str()), (2, wanted, ""));
    let (code, out, _) = exec(&dev, &["-shell=false", "-node=^n$", "echo", "$HOME"]);
    assert!(code == 0 && out.starts_with("    n: $HOME\n"), "{out}");
    let (code, out, error) = run(&dev, &["exec"], &["-service=none", "-wait=500ms", "uptime"]);
    assert!(error.contains("match no node") && !error.contains("disable_remote_exec"), "{error}");
    assert_eq!((code, out.as_str()), (0, "0 / 0 node(s) completed / acknowledged\n"));
    assert_eq!(dev.get("/v1/kv/_rexec?keys").status, 404, "nothing is left");
    assert_eq!(dev.json("/v1/session/list"), json!([]));
    assert_eq!(dev.json("/v1/event/list"), json!([]), "internal events are hidden");
}

#[test]
fn agents_ignore_it_by_default() {
    let (dir, dev) = dev();
    let file = dir.path().join("ran");
    let (code, out, error) = run(&dev, &["exec"], &["touch", &file.display().to_string()]);
    assert_eq!((code, out.as_str()), (0, "0 / 0 node(s) completed / acknowledged\n"));
    assert!(
        error.contains("disable_remote_exec = false") && error.contains("key:write"),
        "{error}"
    );
    dev.wait_for_log("remote execution ignored: it is disabled");
    assert!(!file.exists());
}
