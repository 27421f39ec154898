//! Measures for how long this process has really run during some work.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, timeout};

/// Time between two looks at the clock.
const TICK: Duration = Duration::from_millis(100);

/// A longer time between two looks means that the process was stopped or starved.
const GAP_MIN: Duration = Duration::from_secs(1);

/// Returns the result of `work`, and its duration without the gaps.
pub(super) async fn without_gaps<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let mut work = pin!(work);
    let mut total = Duration::ZERO;
    loop {
        let start = Instant::now();
        let result = timeout(TICK, &mut work).await;
        total += Some(start.elapsed()).filter(|time| *time < GAP_MIN).unwrap_or_default();

        if let Ok(result) = result {
            return (result, total);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_work_counts_and_a_stopped_process_does_not() {
        let work = async {
            tokio::time::sleep(Duration::from_secs(20)).await;
            tokio::time::advance(Duration::from_secs(16)).await;
        };
        assert_eq!(without_gaps(work).await.1.as_secs_f64().round(), 20.0);
    }
}
