//! Follows reads in other datacenters. All callers of this server share each read.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::rpc::{Consistency, FailureKind, Op, Reply, Request, RpcError};
use model::{LogIndex, Name, wire};
use rt::Tasks;
use tokio::time::{sleep, timeout};

use crate::datacenters::{Datacenters, FIRST_ANSWER_USUAL};
use crate::watched::{ValueReceiver, ValueSender};

/// Maximum number of reads that a server follows.
const READS_MAX: usize = 16_384;

/// Time between two looks at whether a read is still in use.
const IDLE_STEP: Duration = Duration::from_secs(30);

/// Longest wait for a change. After it, the other datacenter sends the whole answer again.
const WAIT: Duration = Duration::from_secs(120);

/// Time for which a request may look for a server in the other datacenter.
const HOLD: Duration = Duration::from_secs(5);

/// Shortest pause after an answer. Changes during a pause arrive together.
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// The pause after a large answer keeps one read below this rate, in bytes per second.
const BYTES_PER_SECOND: f64 = 256.0 * 1_024.0;

/// Longest pause after an answer, and the pause after a refusal.
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// Pause between two attempts to reach a silent datacenter.
const SILENT_PAUSE: Duration = Duration::from_secs(1);

/// Identifies a read.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct ReadKey {
    pub(super) datacenter: Name,
    pub(super) namespace: Name,
    pub(super) token: Name,
    pub(super) op: Op,
}

/// What is known of a read. Both fields are `None` until its first attempt has ended.
#[derive(Debug, Clone, Default)]
pub(super) struct ReadState {
    /// The last reply. It stays while the datacenter is silent.
    pub(super) reply: Option<Arc<Reply>>,
    /// Why the last attempt has failed.
    pub(super) error: Option<RpcError>,
}

struct SharedRead {
    state: ValueSender<ReadState>,
    /// Time for which the read stays without a further caller.
    time_left: Duration,
}

/// The reads that are in use. Each has a task.
pub(super) struct SharedReads {
    datacenters: Arc<dyn Datacenters>,
    reads: Mutex<HashMap<ReadKey, SharedRead>>,
    tasks: Tasks,
}

impl SharedReads {
    pub(super) fn new(datacenters: &Arc<dyn Datacenters>, tasks: &Tasks) -> Arc<Self> {
        let datacenters = Arc::clone(datacenters);
        Arc::new(Self { datacenters, reads: Mutex::default(), tasks: tasks.clone() })
    }

    /// Returns a receiver of a read, which it starts if necessary. The read lasts for at least `kept`.
    pub(super) fn subscribe(
        self: &Arc<Self>,
        key: ReadKey,
        kept: Duration,
    ) -> Result<ValueReceiver<ReadState>, RpcError> {
        let mut reads = rt::lock(&self.reads);
        if let Some(read) = reads.get_mut(&key) {
            read.time_left = read.time_left.max(kept);
            return Ok(read.state.watch());
        }
        if reads.len() >= READS_MAX {
            return Err(RpcError::Busy);
        }

        let state = ValueSender::default();
        let receiver = state.watch();
        reads.insert(key.clone(), SharedRead { state: state.clone(), time_left: kept });
        let this = Arc::clone(self);
        self.tasks.spawn_until_stop("remote-read", async move {
            tokio::select! {
                biased;
                () = this.until_idle(&key) => {}
                () = this.follow(&key, &state) => {}
            }
        });
        Ok(receiver)
    }

    /// Removes the read once it has no callers.
    async fn until_idle(&self, key: &ReadKey) {
        loop {
            sleep(IDLE_STEP).await;
            let mut reads = rt::lock(&self.reads);
            let Some(read) = reads.get_mut(key) else { return };
            if read.time_left.is_zero() && !read.state.has_receivers() {
                reads.remove(key);
                return;
            }
            read.time_left = read.time_left.saturating_sub(IDLE_STEP);
        }
    }

    /// Keeps the state current. Never returns.
    async fn follow(&self, key: &ReadKey, state: &ValueSender<ReadState>) {
        let mut index = LogIndex::ZERO;
        loop {
            let answer = self.ask(key, index, state).await;
            let has_waited = std::mem::take(&mut index) > LogIndex::ZERO;

            let pause = match answer {
                Ok(reply) => {
                    index = reply.meta.index;
                    let bytes = wire::size(&reply.body);
                    metrics::counter!("muster.failover.received_bytes").increment(bytes);
                    state.set(ReadState { reply: Some(Arc::new(reply)), error: None });
                    Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND)
                        .clamp(PAUSE_MIN, PAUSE_MAX)
                }
                // Servers that lose their leader end the reads that wait, but still answer others.
                Err(error) if has_waited && error.kind().is_temporary() => PAUSE_MIN,
                Err(error) if is_overloaded(&error) && state.get().reply.is_some() => PAUSE_MAX,
                Err(error) if error.kind().is_temporary() => {
                    set_error(state, error);
                    SILENT_PAUSE
                }
                Err(error) => {
                    set_error(state, error);
                    PAUSE_MAX
                }
            };
            sleep(pause).await;
        }
    }

    /// Sends one request. If one without a wait is late, the datacenter counts as silent meanwhile.
    async fn ask(
        &self,
        key: &ReadKey,
        min_index: LogIndex,
        state: &ValueSender<ReadState>,
    ) -> Result<Reply, RpcError> {
        let request = Request {
            token: Name::clone(&key.token),
            namespace: Name::clone(&key.namespace),
            consistency: Consistency::Stale,
            min_index,
            wait_ms: rt::millis(WAIT),
            hold_ms: rt::millis(HOLD),
            ..Request::new(key.op.clone())
        };
        let mut asking = self.datacenters.ask(&key.datacenter, request);

        if min_index == LogIndex::ZERO {
            match timeout(FIRST_ANSWER_USUAL, &mut asking).await {
                Ok(answer) => return answer,
                Err(_) => set_error(state, RpcError::remote_outage()),
            }
        }
        asking.await
    }
}

fn is_overloaded(error: &RpcError) -> bool {
    matches!(error.kind(), FailureKind::Limited | FailureKind::Overloaded)
}

fn set_error(state: &ValueSender<ReadState>, error: RpcError) {
    let old = state.get();
    if old.error.as_ref() != Some(&error) {
        let reply = old.reply.filter(|_| error.kind().is_temporary());
        state.set(ReadState { reply, error: Some(error) });
    }
}
