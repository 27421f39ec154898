//! Runs the program of a remote execution, and uploads its output.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use model::EventId;
use rt::os::{self, CapturedGroup, OutputPipe, ProgramLaunch};
use tokio::io::AsyncReadExt as _;
use tokio::time::{Instant, sleep_until, timeout};

use super::NOT_RUN;
use super::job::ExecProgram;
use super::keys::JobKeys;

/// Maximum size of a part of the output, in bytes, as in Consul.
const PART_BYTES: usize = 4 << 10;
/// Time after which output is uploaded even if it does not fill a part.
const PART_WAIT: Duration = Duration::from_millis(500);
/// Maximum size of the output that is uploaded, in bytes. The servers hold the output of all nodes
/// in memory. If a program writes more, it continues to run, but the rest of its output is dropped.
const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// Last line of an output that is too long.
const CUT: &[u8] = b"\nmuster exec: the rest is missing, because the output has more than 1 MiB\n";
/// Maximum number of parts. Each part is a key. This includes the empty parts that are written
/// while a program has no output. A program that needs more parts is killed.
const PARTS_MAX: u32 = 1 << 14;
/// How long to keep reading output after the program has ended. A process that the program has left
/// behind may keep the pipe open forever.
const DRAIN: Duration = Duration::from_millis(200);

pub(super) struct RunningProgram {
    group: CapturedGroup,
    output: OutputPipe,
    /// File that the program was started from.
    _script: Option<Script>,
}

/// A script in a temporary file. The file is deleted when this value is dropped.
struct Script(PathBuf);

impl Script {
    /// Writes the script to a new file, which only this user can read and run.
    fn write(content: &[u8], id: EventId) -> io::Result<Self> {
        let path = std::env::temp_dir().join(format!("muster-exec-{id}{}", os::SCRIPT_SUFFIX));
        let mut file = os::create_new(&path, 0o700)?;
        let script = Self(path);
        file.write_all(content)?;
        // The kernel does not run a file that is open for writing. If another thread is starting a
        // program now, the new process has a copy of `file` until its program runs. Such a copy
        // also keeps the lock, so wait for the lock. If the file system has no locks, do not wait.
        if file.lock().is_ok() {
            drop(file);
            File::open(&script.0)?.lock_shared()?;
        }
        Ok(script)
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

/// Starts a program. `id` is the id of the event, and becomes part of the name of a temporary file.
pub(super) async fn start(program: &ExecProgram, id: EventId) -> Result<RunningProgram, String> {
    let (arguments, script) = match program {
        ExecProgram::Line(line) => (os::shell_words(line), None),
        ExecProgram::Arguments(arguments) => (arguments.clone(), None),
        ExecProgram::Script(content) => {
            let content = content.clone();
            let written = tokio::task::spawn_blocking(move || Script::write(&content, id)).await;
            let script = written
                .map_err(|error| error.to_string())?
                .map_err(|error| format!("cannot write the script: {error}"))?;
            (os::shell_words(&script.0.display().to_string()), Some(script))
        }
    };
    let (group, output) =
        ProgramLaunch::new(arguments).start().await.map_err(|error| error.to_string())?;
    Ok(RunningProgram { group, output, _script: script })
}

/// Uploads the output of a program until it has ended. Returns its exit code. If the output cannot
/// be written, kills the program and returns an error.
pub(super) async fn supervise(
    mut running: RunningProgram,
    wait: Duration,
    keys: &JobKeys,
) -> Result<i32, String> {
    let mut upload = Upload::new(keys);
    let (mut open, mut block) = (true, [0; PART_BYTES]);
    let status = loop {
        // Without output, an empty part says that the program still runs.
        let pause = if upload.part.is_empty() { wait } else { PART_WAIT };
        tokio::select! {
            read = running.output.read(&mut block), if open => {
                let length = read.unwrap_or(0);
                open = length > 0;
                upload.add(block.get(..length).unwrap_or_default());
                upload.send_full().await?;
            }
            status = running.group.0.wait() => break status.map_err(|error| error.to_string())?,
            () = sleep_until(upload.sent + pause) => upload.send(usize::MAX).await?,
        }
        if upload.parts >= PARTS_MAX {
            upload.part = b"\nmuster exec: killed, because the program ran too long\n".to_vec();
            upload.send(usize::MAX).await?;
            return Ok(NOT_RUN);
        }
    };
    if open {
        let rest = async {
            while let Ok(length @ 1..) = running.output.read(&mut block).await {
                upload.add(block.get(..length).unwrap_or_default());
            }
        };
        let _ = timeout(DRAIN, rest).await;
    }
    while !upload.part.is_empty() {
        upload.send(PART_BYTES).await?;
    }
    Ok(status.code().unwrap_or(NOT_RUN))
}

/// Uploads the output of a program to the key-value store.
struct Upload<'a> {
    keys: &'a JobKeys,
    /// Output that is not written yet.
    part: Vec<u8>,
    /// Number of bytes by which the output may still grow.
    left: usize,
    /// Whether output was dropped.
    is_cut: bool,
    /// Number of parts that are written.
    parts: u32,
    /// When the last part was written.
    sent: Instant,
}

impl<'a> Upload<'a> {
    fn new(keys: &'a JobKeys) -> Self {
        let (part, left, sent) = (Vec::new(), OUTPUT_BYTES_MAX, Instant::now());
        Self { keys, part, left, is_cut: false, parts: 0, sent }
    }

    /// Adds output of the program, unless there is too much already.
    fn add(&mut self, output: &[u8]) {
        let (kept, rest) = output.split_at(output.len().min(self.left));
        self.part.extend_from_slice(kept);
        self.left -= kept.len();
        if !rest.is_empty() && !self.is_cut {
            self.is_cut = true;
            self.part.extend_from_slice(CUT);
        }
    }

    /// Writes all full parts of the output.
    async fn send_full(&mut self) -> Result<(), String> {
        while self.part.len() >= PART_BYTES {
            self.send(PART_BYTES).await?;
        }
        Ok(())
    }

    /// Writes up to `bytes` of the output as one part.
    async fn send(&mut self, bytes: usize) -> Result<(), String> {
        let part = self.part.drain(..bytes.min(self.part.len())).collect();
        self.keys.write(&format!("out/{:05x}", self.parts), part).await?;
        self.parts += 1;
        self.sent = Instant::now();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[test]
    fn a_script_runs_while_other_threads_start_programs() {
        let (done, ids) = (AtomicBool::new(false), rt::Rng::from_os());
        let run = || {
            let script = Script::write(b"#!/bin/sh\n", EventId(ids.bytes16()))?;
            Command::new(&script.0).status()
        };
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    while !done.load(Ordering::Relaxed) {
                        let _ = Command::new("/bin/sh").args(["-c", ":"]).status();
                    }
                });
            }
            let error = (0..100).find_map(|_| run().err());
            done.store(true, Ordering::Relaxed);
            assert!(error.is_none(), "{error:?}");
        });
    }
}
