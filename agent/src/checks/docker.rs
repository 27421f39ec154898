//! Runs programs in Docker containers as checks, through the HTTP API of Docker (Docker Engine API,
//! "Exec").

mod client;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::Name;
use model::row::Status;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;

pub(crate) use self::client::{DockerClient, DockerError, DockerStream};
use super::dial::Dialer;
use super::{ProbeResult, command};
use crate::local::status::output::OutputTail;

/// Maximum size of a response in JSON, in bytes.
const JSON_BYTES_MAX: usize = 64 << 10;
/// Pause before Docker is asked again for the exit code of a program whose output has ended.
const EXIT_PAUSE: Duration = Duration::from_millis(50);

/// Access to Docker, for all checks of the node.
#[derive(Debug)]
pub(super) struct DockerProber {
    client: DockerClient,
    /// Ids of runs that could still be in progress, by check. Docker has no request to stop a
    /// program, so a program that hangs keeps running after the time limit of its check.
    running: Mutex<BTreeMap<Name, String>>,
}

impl DockerProber {
    pub(super) fn new(dialer: Arc<Dialer>, host: &str) -> Self {
        Self { client: DockerClient::with_dialer(dialer, host), running: Mutex::default() }
    }

    /// Forgets a check that was removed.
    pub(super) fn forget(&self, check: &str) {
        rt::lock(&self.running).remove(check);
    }

    /// Runs a program in a container. Exit codes have the same meaning as for programs outside of
    /// containers. The program does not start again before its last run has ended.
    pub(super) async fn probe(
        &self,
        check: &Name,
        container: &str,
        argv: &[String],
        timeout: Duration,
        limit: usize,
    ) -> ProbeResult {
        let mut output = OutputTail::new(limit);
        let run = self.run(check, container, argv, &mut output);
        let ran = tokio::time::timeout(timeout, run).await;
        match ran {
            Ok(Ok(code)) => {
                ProbeResult::new(command::status_after_exit(code).await, output.into_text())
            }
            Ok(Err(error)) => ProbeResult::cut(Status::Critical, &error.to_string(), limit),
            Err(_) => command::timed_out(timeout, output),
        }
    }

    /// Runs a program to its end, and returns its exit code.
    async fn run(
        &self,
        check: &Name,
        container: &str,
        argv: &[String],
        output: &mut OutputTail,
    ) -> Result<Option<i64>, DockerError> {
        let last = rt::lock(&self.running).get(check).cloned();
        if let Some(id) = last {
            self.check_ended(&id).await?;
        }
        let container = utf8_percent_encode(container, NON_ALPHANUMERIC);
        let body = json!({"AttachStdout": true, "AttachStderr": true, "Cmd": argv});
        let created =
            self.json("POST", &format!("/containers/{container}/exec"), &body.to_string()).await?;
        let id = created["Id"].as_str();
        let id = id.ok_or_else(|| "Docker has not returned the id of the run".to_owned())?;
        rt::lock(&self.running).insert(Name::clone(check), id.to_owned());
        self.start(id, output).await?;
        let mut run = self.inspect(id).await?;
        while is_running(&run) {
            tokio::time::sleep(EXIT_PAUSE).await;
            run = self.inspect(id).await?;
        }
        self.forget(check);
        Ok(run["ExitCode"].as_i64())
    }

    /// Returns an error unless it is certain that this run has ended.
    async fn check_ended(&self, id: &str) -> Result<(), DockerError> {
        match self.inspect(id).await {
            Ok(run) if is_running(&run) => {
                Err("not started, because the last run has not ended".to_owned().into())
            }
            // Docker forgets a run after its end, and when its container is removed.
            Ok(_) | Err(DockerError::NotFound(_)) => Ok(()),
            Err(error) => {
                Err(format!("not started, because the last run may not have ended: {error}").into())
            }
        }
    }

    /// Starts a run, and reads its output until it ends.
    async fn start(&self, id: &str, output: &mut OutputTail) -> Result<(), DockerError> {
        let path = format!("/exec/{}/start", utf8_percent_encode(id, NON_ALPHANUMERIC));
        let body = json!({"Detach": false, "Tty": false}).to_string();
        let (mut reader, _) = self.client.send("POST", &path, &body).await?;
        let mut frames = DockerFrames::default();
        let mut block = [0; 4_096];
        loop {
            match reader.read(&mut block).await.map_err(|error| error.to_string())? {
                0 => return Ok(()),
                length => frames.push(block.get(..length).unwrap_or_default(), output),
            }
        }
    }

    async fn inspect(&self, id: &str) -> Result<Value, DockerError> {
        let path = format!("/exec/{}/json", utf8_percent_encode(id, NON_ALPHANUMERIC));
        self.json("GET", &path, "").await
    }

    /// Sends a request whose response is JSON.
    async fn json(&self, method: &str, path: &str, body: &str) -> Result<Value, DockerError> {
        self.client.json(method, path, body, JSON_BYTES_MAX).await
    }
}

fn is_running(run: &Value) -> bool {
    run["Running"].as_bool().unwrap_or(false)
}

/// Reads the output of a program. Docker sends it in frames: one byte for the stream, three zeros,
/// the size of the content in four bytes, and the content.
#[derive(Debug, Default)]
struct DockerFrames {
    /// The part of the next frame's head that has arrived.
    head: Vec<u8>,
    /// Bytes of the current frame that have not arrived yet.
    left: usize,
}

impl DockerFrames {
    /// Reads the next bytes, and adds the content of the frames to the output.
    fn push(&mut self, mut bytes: &[u8], output: &mut OutputTail) {
        const HEAD_BYTES: usize = 8;
        while !bytes.is_empty() {
            let in_head = self.left == 0;
            let wanted = if in_head { HEAD_BYTES - self.head.len() } else { self.left };
            let (part, rest) = bytes.split_at(wanted.min(bytes.len()));
            bytes = rest;
            if !in_head {
                output.push(part);
                self.left -= part.len();
                continue;
            }
            self.head.extend_from_slice(part);
            if let Some((_, size)) = self.head.split_last_chunk::<4>()
                && self.head.len() == HEAD_BYTES
            {
                self.left = usize::try_from(u32::from_be_bytes(*size)).unwrap_or(usize::MAX);
                self.head.clear();
            }
        }
    }
}

#[cfg(test)]
mod tests;
