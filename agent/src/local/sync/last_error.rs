//! Why the catalog lacks changes of this agent, for `muster doctor`.

use std::time::Duration;

use model::rpc::RpcError;
use tokio::time::{sleep, timeout};

use crate::local::LocalRegistry;

/// Maximum wait for the result of another attempt.
const ATTEMPT_MAX: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(50);

impl LocalRegistry {
    /// Returns the last error of the synchronization, unless all changes have arrived since.
    pub(crate) fn last_sync_error(&self) -> Option<RpcError> {
        rt::lock(&self.sync_error).clone()
    }

    /// Sends refused changes again at once, because their token may have been created meanwhile. Returns
    /// when they have arrived, or after a short time.
    pub(crate) async fn retry_refused(&self) {
        let is_refused = || self.last_sync_error().is_some_and(|error| error.is_denied());
        if !is_refused() {
            return;
        }
        self.full_wanted.notify_one();
        let arrival = async {
            while is_refused() {
                sleep(LOOK_EVERY).await;
            }
        };
        let _ = timeout(ATTEMPT_MAX, arrival).await;
    }
}
