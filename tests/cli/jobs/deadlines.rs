//! A job is gone before the next holder of its lock can start, whatever happens to its command or agent.

use std::path::Path;
use std::time::Duration;

use support::{PATIENCE, now};

use super::{holder, process_in, until_state, wait_for};
use crate::{dev, run};

/// The shortest lock-delay, to which a shorter one is raised.
const DELAY: Duration = Duration::from_secs(10);

/// Returns a job that only SIGKILL ends. It writes its process id, and a line for each SIGTERM.
fn stubborn_job(dir: &Path) -> String {
    let dir = dir.display();
    format!(
        "trap 'echo term >>{dir}/signals' TERM; echo $$ >{dir}/id; while :; do sleep 0.05; done 2>/dev/null"
    )
}

#[test]
fn job_of_a_paused_command_is_gone_before_its_deleted_lock_passes_on() {
    let (dir, dev) = dev();
    let first = dev.start_command(
        &["lock"],
        &["-lock-delay=6s", "-child-exit-code", "p", &stubborn_job(dir.path())],
    );
    let job = process_in(&dir.path().join("id"));
    let session = dev.json(&format!("/v1/session/info/{}", holder(&dev).expect("a holder")));

    // The queue hands the lock over at the earliest moment.
    let check = format!("if kill -0 {job} 2>/dev/null; then echo overlap; else echo alone; fi");
    first.signal(libc::SIGSTOP);
    let second = dev.start_command(&["lock"], &["-queue", "p", &check]);
    support::eventually("the second command waits", || {
        let queue = dev.json("/v1/lock/queue/p/.lock");
        if queue["Length"] == 1 { Ok(()) } else { Err(queue.to_string()) }
    });
    assert_eq!(run(&dev, &["kv", "delete"], &["-recurse", "p/"]).0, 0);
    assert_eq!(second.end(PATIENCE).1, "alone\n");

    first.signal(libc::SIGCONT);
    let (code, _, err) = first.end(PATIENCE);
    assert!(err.starts_with("Warning: -lock-delay is raised to 10s"), "{err}");
    assert!(code == 2 && err.contains("Lock lost, killing child: "), "{code}: {err}");
    assert_eq!(session[0]["LockDelay"], 10_000_000_000_u64);
    assert_eq!(wait_for(&dir.path().join("signals")), "term");
}

#[test]
fn job_is_gone_within_the_lock_delay_if_its_agent_is_paused() {
    let (dir, dev) = dev();
    let command =
        dev.start_command(&["lock"], &["-lock-delay=10s", "p", &stubborn_job(dir.path())]);
    let job = process_in(&dir.path().join("id"));

    dev.signal(libc::SIGSTOP);
    let paused = now();
    until_state(job, None);
    assert!(paused.elapsed() < DELAY, "{:?}", paused.elapsed());

    dev.signal(libc::SIGCONT);
    let (_, _, err) = command.end(PATIENCE);
    assert!(err.starts_with("Lock lost, killing child: it was not confirmed in time: "), "{err}");
    assert_eq!(wait_for(&dir.path().join("signals")), "term", "the job is asked only once");
}
