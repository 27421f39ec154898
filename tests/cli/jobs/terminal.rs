//! Jobs on a pseudo-terminal, below an interactive shell.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use support::process::{command_without_cloud, program};

use super::{holder, process_in, sleeper, state, take_lock_away, until_state, wait_for};
use crate::{Muster, Network, dev, eventually};

const CTRL_C: &str = "\x03";
const CTRL_Z: &str = "\x1a";

/// An interactive shell. Dropping it closes its terminal, as a lost SSH connection does.
struct Session {
    script: Child,
    screen: PathBuf,
    /// Bytes of the screen that the test has seen.
    seen: usize,
}

impl Session {
    fn open(dev: &Muster, dir: &Path) -> Self {
        let screen = dir.join("screen");
        let folder = Path::new(program()).parent().expect("a folder").display();
        let script = command_without_cloud("script")
            .args(["-qfc", "exec bash --norc --noediting -i", "/dev/null"])
            .current_dir(dir)
            .env("PATH", format!("{folder}:/usr/bin:/bin"))
            .envs([("SHELL", "/bin/sh"), ("HISTFILE", ""), ("LC_ALL", "C")])
            .env("MUSTER_HTTP_ADDR", dev.address())
            .stdin(Stdio::piped())
            .stdout(File::create(&screen).expect("a file"))
            .spawn()
            .expect("script runs");

        let mut session = Self { script, screen, seen: 0 };
        session.enter("PS1='ready''> '");
        session.expect("ready> ");
        session
    }

    fn press(&mut self, keys: &str) {
        self.script.stdin.as_mut().expect("a pipe").write_all(keys.as_bytes()).expect("typed");
    }

    fn enter(&mut self, line: &str) {
        self.press(&format!("{line}\n"));
    }

    /// Waits for a text after the one that was last expected.
    #[track_caller]
    fn expect(&mut self, text: &str) {
        self.seen += eventually(&format!("the screen shows {text:?}"), || {
            let screen = fs::read_to_string(&self.screen).unwrap_or_default();
            screen[self.seen..].find(text).map(|at| at + text.len()).ok_or(screen)
        });
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let _ = self.script.kill();
        let _ = self.script.wait();
    }
}

fn write(dir: &Path, name: &str, text: &str) {
    fs::write(dir.join(name), text).expect("written");
}

#[test]
fn jobs_can_read_the_terminal() {
    let (dir, dev) = dev();
    let dir = dir.path();
    write(
        dir,
        "ask",
        "echo asking; stty -echo </dev/tty; read a </dev/tty; stty echo </dev/tty; echo got $a >/dev/tty",
    );
    write(
        dir,
        "t.hcl",
        r#"template { contents = "a" destination = "out" command = "sh ask >/dev/tty" }"#,
    );
    let mut session = Session::open(&dev, dir);

    for (line, fails) in [
        ("muster lock -pass-stdin p 'echo ask\"\"ing; read a; echo got $a'", false),
        ("muster lock p sh ask", false),
        // This program ignores the signals with which the terminal stops its child.
        ("muster lock -shell=false p timeout 100 sh ask", false),
        ("muster watch -type=key -key=k 'sh ask; exit 1'", true),
        ("muster template render -config=t.hcl out", false),
    ] {
        // The script that has started the command gets the terminal back.
        write(dir, "outer", &format!("{line}\necho code $?\nread b\necho then $b"));
        session.enter("sh outer");
        session.expect("asking");
        session.enter("one");
        session.expect("got one");
        session.expect(if fails { "code 1" } else { "code 0" });
        session.enter("two");
        session.expect("then two");
        session.expect("ready> ");
    }
}

#[test]
fn closed_terminal_ends_the_whole_job_before_the_lock_is_free() {
    let (dir, dev) = dev();
    for flag in ["-pass-stdin=false", "-pass-stdin=true"] {
        let file = dir.path().join(flag);
        write(dir.path(), "job", &format!("timeout 100 {} && echo done", sleeper(&file)));
        let mut session = Session::open(&dev, dir.path());
        session.enter(&format!("muster lock {flag} p 'sh job && echo done'"));
        let job = process_in(&file);

        drop(session);
        eventually("the lock is free", || holder(&dev).map_or(Ok(()), Err));
        assert_eq!(state(job), None, "{flag}");
    }
}

#[test]
fn ctrl_z_stops_the_whole_job_and_fg_continues_it() {
    let (dir, dev) = dev();
    let mut session = Session::open(&dev, dir.path());
    // With `-pass-stdin`, the job has the terminal, and the keys reach only the job.
    for (number, command) in
        ["lock p", "lock -pass-stdin p", "watch -type=key -key=k"].iter().enumerate()
    {
        let file = dir.path().join(number.to_string());
        write(dir.path(), "job", &format!("timeout 100 {} & wait", sleeper(&file)));
        session.enter(&format!("muster {command} sh job"));
        let job = process_in(&file);

        session.press(CTRL_Z);
        session.expect("Stopped");
        session.expect("ready> ");
        until_state(job, Some('T'));

        session.enter("fg");
        until_state(job, Some('S'));
        session.press(CTRL_C);
        session.expect("ready> ");
        assert_eq!((state(job), holder(&dev)), (None, None), "{command}");
    }
}

#[test]
fn suspended_job_never_runs_again_if_its_lock_is_gone() {
    let (dir, dev) = dev();
    let [id, ran] = ["id", "ran"].map(|name| dir.path().join(name));
    write(
        dir.path(),
        "job",
        "trap 'echo >ran' TERM CONT; echo $$ >id; while :; do sleep 0.05; done",
    );
    let mut session = Session::open(&dev, dir.path());
    session.enter("muster lock p sh job");
    let job = process_in(&id);
    session.press(CTRL_Z);
    session.expect("Stopped");

    take_lock_away(&dev);
    session.enter("fg");
    session.expect("Lock lost, killing child: ");
    session.expect("ready> ");
    assert_eq!((state(job), ran.exists()), (None, false));
}

#[test]
fn command_in_the_background_stops_until_its_job_can_have_the_terminal() {
    let (dir, dev) = dev();
    let mut session = Session::open(&dev, dir.path());
    session.enter("set -b; muster lock p 'read a </dev/tty; echo got $a' &");
    session.expect("Stopped");
    session.enter("fg");
    session.enter("one");
    session.expect("got one");
    session.expect("ready> ");

    // No shell knows this command, so it must not wait with the lock.
    session.enter("(muster lock p 'until test -e go; do sleep 0.05; done; read a </dev/tty' &)");
    session.expect("ready> ");
    write(dir.path(), "go", "");
    session.expect("the program needs the terminal, but the command runs in the background");
    eventually("the lock is free", || holder(&dev).map_or(Ok(()), Err));
}

#[test]
fn ctrl_z_suspends_a_command_that_has_no_job_yet() {
    let (dir, dev) = dev();
    let mut session = Session::open(&dev, dir.path());
    session.enter("muster watch -type=key -key=k 'echo $PPID >guard'");
    until_state(process_in(&dir.path().join("guard")), None);
    session.press(CTRL_Z);
    session.expect("Stopped");
}

#[test]
fn agent_keeps_its_signals_and_gives_no_terminal_to_its_programs() {
    let (dir, dev) = dev();
    let check = r#"["sh", "-c", "if (: </dev/tty); then echo yes; else echo no; fi >terminal; echo $PPID >agent"]"#;
    write(
        dir.path(),
        "c.hcl",
        &format!(r#"check {{ name = "c" args = {check} interval = "1s" }}"#),
    );
    let network = Network::new();
    let ip = network.ip(1);
    let mut session = Session::open(&dev, dir.path());
    session.enter(&format!(
        "timeout --foreground 60 nohup muster agent -dev -bind={ip} -client={ip} -log-level=info \
         -enable-script-checks -config-file=c.hcl 2>&1 | cat"
    ));
    assert_eq!(wait_for(&dir.path().join("terminal")), "no");

    let agent = process_in(&dir.path().join("agent"));
    assert!(support::process::signal(agent, libc::SIGHUP));
    session.expect("reload");
    session.press(CTRL_C);
    until_state(agent, None);
}
