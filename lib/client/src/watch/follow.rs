//! The loop of a watch: repeats a blocking query until its data has changed.

use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{WatchError, WatchState};

/// Sends the requests of a watch, and reports their failures.
pub trait WatchSource {
    /// The error that ends the watch.
    type Error;

    /// Reads the index and the data. If `state` has an index, waits until the data has another one.
    fn look(&self, state: &WatchState) -> impl Future<Output = Result<(u64, Value), WatchError>>;

    /// Reports a failure. Returns the time until the next request, for which `pause` is a proposal.
    fn on_failure(&self, error: WatchError, pause: Duration) -> Result<Duration, Self::Error>;
}

/// Waits until there is new data for the handler, and returns it with its index.
pub async fn next_change<S: WatchSource>(
    source: &S,
    state: &mut WatchState,
) -> Result<(u64, Value), S::Error> {
    loop {
        let asked = Instant::now();
        let pause = match source.look(state).await {
            Ok((index, data)) => match state.on_answer(index, data) {
                Some(data) => return Ok((index, data)),
                None => state.pause(asked.elapsed()),
            },
            Err(error) => source.on_failure(error, state.on_failure())?,
        };
        sleep(pause).await;
    }
}
