//! The driver's part of the keyring. It writes the keyring file, and keeps the requests of
//! operators and other members until they are answered.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use model::gossip::keyring::{GossipKey, KeyringMember};
use tokio::sync::oneshot;

use crate::io::channel::{HandshakeParams, PeerStream};
use crate::io::keyfile;
use crate::io::stream::{self, IncomingPeer, IoStepFuture, IoStepResult};
use crate::keyring::handshake::HandshakeError;
use crate::keyring::rekey::KeyringTask;
use crate::wire::dropped;

/// Maximum number of streams that wait while a change of the keyring is written to disk.
const STREAMS_MAX: usize = 32;
/// Minimum time between two log messages about refused nodes that have none of our keys. The
/// metrics count every refusal.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// State of the open keyring requests.
#[derive(Default)]
pub(crate) struct KeyringRequests {
    path: Option<PathBuf>,
    operators: BTreeMap<u64, oneshot::Sender<Vec<KeyringMember>>>,
    streams: BTreeMap<u64, (PeerStream, IncomingPeer)>,
    last_stream: u64,
    warned: Option<Duration>,
}

impl KeyringRequests {
    /// Creates a state that contains no open requests. `path` is the keyring file, if this node
    /// keeps one.
    pub(crate) fn new(path: Option<PathBuf>) -> Self {
        Self { path, ..Self::default() }
    }

    /// Registers an operator's request, whose result will be sent to `done`.
    pub(crate) fn expect(&mut self, token: u64, done: oneshot::Sender<Vec<KeyringMember>>) {
        self.operators.insert(token, done);
    }

    /// Keeps a stream until its keyring request is answered. Returns the number by which the core
    /// identifies the stream, or `None` if too many streams wait.
    pub(crate) fn hold(&mut self, stream: PeerStream, from: IncomingPeer) -> Option<u64> {
        if self.streams.len() >= STREAMS_MAX {
            return None;
        }
        self.last_stream += 1;
        self.streams.insert(self.last_stream, (stream, from));
        Some(self.last_stream)
    }

    /// Drops a stream whose request the core does not answer.
    pub(crate) fn release(&mut self, stream: u64) {
        self.streams.remove(&stream);
    }

    /// Carries out a keyring task of the core. If the task needs I/O, returns a future that
    /// performs the I/O.
    pub(crate) fn carry_out(
        &mut self,
        task: KeyringTask,
        params: impl FnOnce() -> HandshakeParams,
        limit: Duration,
    ) -> Option<IoStepFuture> {
        match task {
            KeyringTask::Store(keys) => Some(store(self.path.clone()?, keys)),
            KeyringTask::Ask { target, question } => {
                Some(stream::ask(target, question, params(), limit))
            }
            KeyringTask::Reply { stream, reply } => {
                let (stream, from) = self.streams.remove(&stream)?;
                Some(stream::answer(stream, from, vec![reply], limit))
            }
            KeyringTask::Done { token, members } => {
                if let Some(done) = self.operators.remove(&token) {
                    let _ = done.send(members);
                }
                None
            }
        }
    }

    /// Counts and logs that a node without any of our keys tried to connect.
    pub(crate) fn note_wrong_key(&mut self, now: Duration, from: SocketAddr, why: HandshakeError) {
        dropped("key");
        if self.warned.is_none_or(|at| now >= at + WARN_EVERY) {
            self.warned = Some(now);
            tracing::warn!(address = %from, reason = %why, "refused a node that wanted to join");
        }
    }
}

/// Writes the keyring's file on a blocking thread.
fn store(path: PathBuf, keys: Vec<GossipKey>) -> IoStepFuture {
    Box::pin(async move {
        let written = rt::spawn_blocking(move || {
            keyfile::store(&path, &keys).map_err(|error| format!("{}: {error}", path.display()))
        });
        IoStepResult::KeysStored(written.await.unwrap_or_else(|error| Err(error.to_string())))
    })
}
