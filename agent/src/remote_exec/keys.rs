//! The keys of a remote execution: its job, and the results of this node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::backend::Backend;
use model::rpc::{Body, Consistency, KvWrite, Op, Request, RpcError};
use model::{Name, SessionId};

use super::job::ExecJobPrefix;

/// If no server can execute a write, the write is repeated after this pause.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Reads a job and writes the results of this node.
pub(super) struct JobKeys {
    backend: Arc<dyn Backend>,
    token: Name,
    session: SessionId,
    folder: String,
    node: Name,
}

impl JobKeys {
    pub(super) fn new(
        backend: Arc<dyn Backend>,
        token: Name,
        place: &ExecJobPrefix,
        node: &Name,
    ) -> Self {
        let (session, folder) = (place.session, place.folder.clone());
        Self { backend, token, session, folder, node: Name::clone(node) }
    }

    async fn ask(&self, consistency: Consistency, op: Op) -> Result<Body, RpcError> {
        let request = Request { token: Name::clone(&self.token), consistency, ..Request::new(op) };
        Ok(self.backend.ask(request).await?.body)
    }

    /// Returns the content of the job. All nodes read the job at the same time, so any server may
    /// answer, to spread the load. If that server does not have the job yet, asks the leader.
    pub(super) async fn read_job(&self) -> Result<Bytes, String> {
        for consistency in [Consistency::Stale, Consistency::Default] {
            let key = Bytes::from(format!("{}/job", self.folder));
            let found = self.ask(consistency, Op::KvGet { key }).await;
            match found.map_err(|error| error.to_string())? {
                Body::KvEntry(Some(entry)) if entry.session == Some(self.session) => {
                    return Ok(entry.value.clone());
                }
                Body::KvEntry(Some(_)) => {
                    return Err("the job does not belong to the session of the event".to_owned());
                }
                _ => {}
            }
        }
        Err("the job does not exist, or the agent's token cannot read it".to_owned())
    }

    /// Writes a result of this node. Fails if the session of the job has ended. While no server can
    /// execute the write, repeats it, because an election must not end a program.
    pub(super) async fn write(&self, name: &str, value: Vec<u8>) -> Result<(), String> {
        let write = KvWrite::Acquire {
            key: format!("{}/{}/{name}", self.folder, self.node).into(),
            value: value.into(),
            flags: 0,
            session: self.session.to_string().into(),
        };
        loop {
            match self.ask(Consistency::Default, Op::Kv(write.clone())).await {
                Ok(Body::Bool(true)) => return Ok(()),
                Ok(_) => return Err(format!("cannot write {name}: another session holds the key")),
                Err(error) if error.kind().is_outage() => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(error) => return Err(error.to_string()),
            }
        }
    }
}
