//! Runs a program as a check: without a shell, and in its own process group.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use model::row::Status;
use model::text::duration::GoDuration;
use rt::os::{CapturedGroup, OutputPipe, ProgramLaunch};
use tokio::io::AsyncReadExt as _;

use super::{ProbeResult, unit_limits};
use crate::local::status::output::OutputTail;

/// How long to keep reading output after the program has ended. If the program has left a child
/// process running, the output pipe may stay open forever.
const DRAIN: Duration = Duration::from_millis(200);

/// Pause between two looks at the processes that a program has left running.
const LEFT_LOOK: Duration = Duration::from_millis(20);

/// Time that the result of a program waits if a signal has ended it. A service manager or a container's
/// first process may signal the program before the agent, and a stopping agent ignores the result.
const SIGNALLED_WAIT: Duration = Duration::from_secs(1);
/// The same for other failures. A program may catch the signal, and then exit with any code.
const FAILED_WAIT: Duration = Duration::from_millis(100);

/// The processes of one run. Dropping this kills all that are left, so that they cannot pile up.
struct CheckProcesses(CapturedGroup);

impl CheckProcesses {
    /// Gives the children of the program the time [`DRAIN`] to end, or to leave the group as a daemon does.
    async fn await_children(&self) {
        let ended = async {
            while self.0.handle().is_alive() {
                tokio::time::sleep(LEFT_LOOK).await;
            }
        };
        _ = tokio::time::timeout(DRAIN, ended).await;
    }
}

impl Drop for CheckProcesses {
    fn drop(&mut self) {
        // While the group has a process, no other group can get its id.
        if self.0.handle().is_alive() {
            _ = self.0.handle().kill();
        }
    }
}

/// Runs a program. Exit code 0 means passing, 1 warning, and all others critical. When the time
/// limit is reached, the check turns critical immediately, whatever its thresholds are. No process
/// of the program's group outlives the run.
pub(super) async fn probe(argv: &[String], timeout: Duration, limit: usize) -> ProbeResult {
    let (group, mut output) = match ProgramLaunch::new(argv.to_vec()).start().await {
        Ok(started) => started,
        Err(cause) => {
            let program = argv.first().map_or("", String::as_str);
            let output = format!("cannot run {program}: {cause}");
            return ProbeResult::new(Status::Critical, unit_limits::explained(output));
        }
    };
    let mut tail = OutputTail::new(limit);
    let mut processes = CheckProcesses(group);
    let group = &mut processes.0;
    let ended = tokio::time::timeout(timeout, wait_for_exit(group, &mut output, &mut tail)).await;
    match ended {
        Ok(Ok(exit)) => {
            processes.await_children().await;
            match status_after_exit(exit.code().map(i64::from)).await {
                Status::Passing => ProbeResult::new(Status::Passing, tail.into_text()),
                status => ProbeResult::new(status, unit_limits::explained(tail.into_text())),
            }
        }
        Ok(Err(cause)) => ProbeResult::new(Status::Critical, cause.to_string()),
        Err(_) => {
            group.kill();
            // Wait until the killed program has ended, so that two runs of a check never overlap.
            let _ = group.0.wait().await;
            timed_out(timeout, tail)
        }
    }
}

/// Returns the status for the exit code of a program. `exit_code` is `None` if a signal has ended
/// the program. After a failure, first waits whether the agent stops too.
pub(super) async fn status_after_exit(exit_code: Option<i64>) -> Status {
    let wait = match exit_code {
        Some(0) => return Status::Passing,
        // A shell adds 128 to the number of SIGHUP, SIGINT or SIGTERM.
        None | Some(129 | 130 | 143) => SIGNALLED_WAIT,
        Some(_) => FAILED_WAIT,
    };
    tokio::time::sleep(wait).await;

    if exit_code == Some(1) { Status::Warning } else { Status::Critical }
}

/// Returns the result for a program that was still running at its time limit.
pub(super) fn timed_out(timeout: Duration, output: OutputTail) -> ProbeResult {
    let limit_ms = rt::millis(timeout);
    let mut text = format!("Timed out ({}) running check", GoDuration::from_millis(limit_ms));
    let said = output.into_text();
    if !said.is_empty() {
        text.push_str("\n\n");
        text.push_str(&said);
    }
    ProbeResult { status: Status::Critical, output: text, final_word: true }
}

/// Reads output until the program has ended and the output pipe is closed. If the pipe stays open,
/// stops when [`DRAIN`] has passed since the end of the program.
pub(crate) async fn wait_for_exit(
    group: &mut CapturedGroup,
    output: &mut OutputPipe,
    tail: &mut OutputTail,
) -> io::Result<ExitStatus> {
    read_until_exit(group.0.wait(), output, tail).await
}

/// Like [`wait_for_exit`], for any way to wait for the program.
pub(crate) async fn read_until_exit(
    waiting: impl Future<Output = io::Result<ExitStatus>>,
    output: &mut OutputPipe,
    tail: &mut OutputTail,
) -> io::Result<ExitStatus> {
    let mut waiting = std::pin::pin!(waiting);
    let mut open = true;
    let exit = loop {
        let mut block = [0; 4096];
        tokio::select! {
            biased;
            read = output.read(&mut block), if open => match read? {
                0 => open = false,
                length => tail.push(&block[..length]),
            },
            exit = &mut waiting => break exit?,
        }
    };
    let rest = async {
        let mut block = [0; 4096];
        loop {
            match output.read(&mut block).await? {
                0 => return Ok::<(), io::Error>(()),
                length => tail.push(&block[..length]),
            }
        }
    };
    if open {
        let _ = tokio::time::timeout(DRAIN, rest).await;
    }
    Ok(exit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::fake::LIMITS;

    async fn sh(script: &str, timeout: Duration, limit: usize) -> ProbeResult {
        probe(&["/bin/sh".into(), "-c".into(), script.into()], timeout, limit).await
    }

    /// Waits until a process of a killed group has ended. A zombie that init has not reaped yet
    /// counts as ended.
    async fn ended(process: u32) {
        for _ in 0..6_000 {
            let stat = std::fs::read_to_string(format!("/proc/{process}/stat"));
            if stat.is_err() || stat.is_ok_and(|stat| stat.contains(") Z ")) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("process {process} still runs");
    }

    const LONG: Duration = Duration::from_secs(20);

    #[tokio::test]
    async fn exit_codes_are_statuses_and_both_outputs_are_merged_in_order() {
        for (script, status, output) in [
            ("echo out; echo err >&2; echo more", Status::Passing, "out\nerr\nmore\n"),
            ("echo careful; exit 1", Status::Warning, "careful\n"),
            ("exit 2", Status::Critical, ""),
            ("kill -9 $$", Status::Critical, ""),
        ] {
            assert_eq!(
                sh(script, LONG, 4096).await,
                ProbeResult::new(status, output.into()),
                "{script}"
            );
        }
    }

    #[tokio::test]
    async fn the_last_bytes_are_kept() {
        let found = sh("printf 0123456789", LONG, 4).await;
        assert_eq!(found.output, "Captured 4 of 10 bytes\n...\n6789");
    }

    #[tokio::test]
    async fn arguments_are_not_interpreted_by_a_shell() {
        let found = probe(&["/bin/echo".into(), "$HOME;".into()], LONG, 4096).await;
        assert_eq!(found, ProbeResult::new(Status::Passing, "$HOME;\n".into()));
    }

    #[tokio::test]
    async fn missing_program_is_critical() {
        let found = probe(&["/no/such/program".into()], LONG, 4096).await;
        assert_eq!(found.status, Status::Critical);
        assert!(found.output.starts_with("cannot run /no/such/program: "), "{}", found.output);
        assert_eq!(probe(&[], LONG, 4096).await.status, Status::Critical);
    }

    #[tokio::test]
    async fn timeout_kills_the_process_group_and_takes_effect_immediately() {
        let script = "echo started; sleep 1000 & echo $! ; wait";
        let mut output = String::new();
        for (limit, text) in LIMITS {
            let found = sh(script, limit, 4096).await;
            assert!(found.final_word);
            assert_eq!(found.status, Status::Critical);
            output = found.output;
            let start = format!("Timed out ({text}) running check\n\nstarted\n");
            let grandchild = output.strip_prefix(&start).map(|rest| rest.trim().parse::<u32>());
            if let Some(Ok(grandchild)) = grandchild {
                return ended(grandchild).await;
            }
        }
        panic!("the output before the time limit is missing: {output}");
    }

    #[tokio::test]
    async fn background_process_does_not_delay_the_result() {
        let found = sh("sleep 30 & echo done", LONG, 4096).await;
        assert_eq!(found, ProbeResult::new(Status::Passing, "done\n".into()));
    }
}
