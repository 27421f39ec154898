//! Pauses between attempts to send a request. All pauses are random, so that clients that fail
//! together do not try again together.

use std::time::Duration;

use model::rpc::RpcError;
use rt::Rng;

/// Longest pause before the first retry. Doubles with each further retry.
const PAUSE_MIN: Duration = Duration::from_millis(25);
/// Longest pause before any retry. An election takes about half a second.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// Like [`PAUSE_MIN`], but for requests that were rejected because of overload. The pause is
/// longer, because each attempt adds to the load.
const LIMITED_MIN: Duration = Duration::from_millis(250);
/// Like [`PAUSE_MAX`], but for requests that were rejected because of overload.
const LIMITED_MAX: Duration = Duration::from_secs(2);

/// Returns the pause before a request is sent again. `error` is the reason for the retry, and
/// `retries` the number of earlier retries. The pause is random, but at least half of the longest
/// pause for this retry.
pub fn retry_pause(error: &RpcError, retries: u32, rng: &Rng) -> Duration {
    let (first, longest) = match error.is_limited() {
        true => (LIMITED_MIN, LIMITED_MAX),
        false => (PAUSE_MIN, PAUSE_MAX),
    };
    let pause = first.saturating_mul(1 << retries.min(10)).min(longest);
    pause / 2 + rng.jitter(pause / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_and_are_longer_after_an_overload() {
        let rng = Rng::from_seed(1);
        let limited = RpcError::leader_limited();
        for (error, retries, longest_ms) in [
            (&RpcError::NoLeader, 0, 25),
            (&RpcError::NoLeader, 3, 200),
            (&RpcError::NoLeader, u32::MAX, 500),
            (&RpcError::Busy, 0, 250),
            (&limited, 1, 500),
            (&limited, u32::MAX, 2_000),
        ] {
            let longest = Duration::from_millis(longest_ms);
            let pauses: Vec<_> = (0..100).map(|_| retry_pause(error, retries, &rng)).collect();
            assert!(pauses.iter().all(|pause| (longest / 2..longest).contains(pause)));
            let early = pauses.iter().filter(|pause| **pause < longest * 3 / 4).count();
            assert!((20..80).contains(&early), "{early} of 100 pauses are in the first half");
        }
    }
}
