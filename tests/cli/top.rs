//! Tests `top`, also on a terminal.

use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, Stdio};

use serde_json::{Value, json};
use support::process::{cli, program};

use crate::{Muster, dev, eventually, run};

/// Sequence with which `top` returns to the terminal's normal screen (XTerm Control Sequences).
const LEAVE: &str = "\x1b[?1049l";

fn register(dev: &Muster, name: &str, status: &str) {
    let check = json!({"TTL": "1h", "Status": status});
    let service = json!({"Name": name, "Check": check}).to_string();
    dev.put("/v1/agent/service/register", service);
}

#[test]
fn top_prints_the_state_once_without_a_terminal() {
    let (_dir, dev) = dev();
    register(&dev, "web", "passing");
    register(&dev, "db\u{202e}", "critical");
    let text = eventually("both services are shown", || {
        let (code, out, err) = run(&dev, &["top"], &[]);
        let has_both = out.contains("\nweb ") && out.contains("\ndb\\u{202e} ");
        if code == 0 && has_both { Ok(out) } else { Err(format!("{out}{err}")) }
    });
    assert!(!text.contains(['\u{1b}', '\u{202e}']), "{text}");
    for part in ["Leader      n, 1 of 1 servers healthy", "2 passing, 0 warning, 1 critical"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let found: Value =
        serde_json::from_str(&run(&dev, &["top"], &["-format=json"]).1).expect("JSON");
    assert_eq!(found["Summary"]["Leader"], "n");
    assert_eq!(found["Members"][0]["Type"], "leader");
    assert_eq!(found["Services"][0]["Service"], "db\u{202e}", "the worst is first");
    assert_eq!(found["Errors"], json!([]));

    let (code, _, err) = cli(&["top", "-http-addr=127.0.0.1:1"]);
    assert!(code == 1 && err.starts_with("error: cannot reach the agent"), "{err}");
    let (code, _, err) = run(&dev, &["top"], &["-interval=1ms"]);
    assert!(code == 1 && err.contains("at least 500ms"), "{err}");
}

/// `muster top` on a terminal of 24 lines with 80 columns.
struct Top {
    child: Child,
    keys: ChildStdin,
    output: PathBuf,
}

impl Top {
    fn start(dev: &Muster, output: PathBuf) -> Self {
        // Ctrl-C does not end the shell. When `top` has ended, the shell prints the settings of the
        // terminal.
        let top = format!("{} top -http-addr={} -interval=500ms", program(), dev.address());
        let command = format!("trap : INT; stty rows 24 cols 80; {top}; echo code=$?; stty -a");
        let mut child = Command::new("script")
            .args(["--quiet", "--return", "--command", &command, "/dev/null"])
            .env("TERM", "xterm")
            .env("SHELL", "/bin/sh")
            .stdin(Stdio::piped())
            .stdout(File::create(&output).expect("a file"))
            .spawn()
            .expect("script runs");
        let keys = child.stdin.take().expect("piped");
        Self { child, keys, output }
    }

    fn output(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.output).expect("the output")).into_owned()
    }

    /// Returns what was drawn last.
    fn screen(&self) -> String {
        self.output().rsplit("\x1b[H").next().unwrap_or_default().to_owned()
    }

    fn wait_for(&self, text: &str) {
        eventually(text, || match self.screen() {
            screen if screen.contains(text) => Ok(()),
            screen => Err(screen),
        });
    }

    fn press(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).expect("the terminal reads");
    }

    /// Waits until the command has ended, and checks that the terminal is as before.
    fn end(mut self) {
        eventually("the command ends", || match self.child.try_wait() {
            Ok(Some(_)) => Ok(()),
            other => Err(format!("{other:?}: {}", self.screen())),
        });
        let output = self.output();
        let (_, after) = output.rsplit_once(LEAVE).expect("the terminal is given back");
        assert!(after.contains("code=0"), "{after}");
        assert!(after.contains(" icanon ") && after.contains(" echo "), "{after}");
    }
}

#[test]
fn top_follows_the_cluster_and_restores_the_terminal() {
    let (dir, mut dev) = dev();
    register(&dev, "web", "passing");
    let mut top = Top::start(&dev, dir.path().join("top"));
    top.wait_for("web");
    top.press("/dat\r");
    top.wait_for("/dat");
    register(&dev, "database", "critical");
    top.wait_for("database on n");
    top.press("\x1b2");
    top.wait_for("Behind");
    top.press("?");
    top.wait_for("scroll by one page");
    top.press("x");

    dev.kill();
    top.wait_for("cannot reach the agent");
    top.wait_for("leader");
    dev.start();
    eventually("it finds the agent again", || match top.screen() {
        screen if screen.contains("cannot") => Err(screen),
        _ => Ok(()),
    });
    top.press("q");
    top.end();
}

#[test]
fn top_restores_the_terminal_after_an_interrupt() {
    let (dir, dev) = dev();
    let mut top = Top::start(&dev, dir.path().join("top"));
    top.wait_for("Services");
    top.press("\x03");
    top.end();
}
