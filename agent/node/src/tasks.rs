//! The tasks of a node.

use std::time::Duration;

use rt::Tasks;

/// Time limit for tasks to stop. After this time, the process ends even if some tasks are still
/// running.
pub const STOP_MAX: Duration = Duration::from_secs(10);

/// The tasks of a node, in three sets that stop one after the other.
#[derive(Debug, Clone)]
pub struct NodeTasks {
    /// The tasks of the agent and the adapters.
    pub agent: Tasks,
    /// The tasks of the server, or of the connections to the servers.
    pub server: Tasks,
    /// The tasks of gossip. They stop last, because they must still announce that this node leaves.
    pub gossip: Tasks,
}

impl NodeTasks {
    /// Stops all tasks, and waits at most [`STOP_MAX`] for each set.
    pub async fn stop_and_wait(&self) {
        for tasks in [&self.agent, &self.server, &self.gossip] {
            tasks.stop_and_wait(STOP_MAX).await;
        }
    }
}
