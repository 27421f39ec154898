//! Lets periodic work that has no deadline share one wake-up in each second. Waking up costs an idle agent more
//! than most of that work.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// Time between two shared wake-ups.
const TICK: Duration = Duration::from_secs(1);

/// The first tick. Tests and simulations have clocks of their own, and leave it unset.
static ORIGIN: OnceLock<Instant> = OnceLock::new();

/// Starts the ticks of this process. Until then, all periods are exact.
pub fn start_ticks() {
    ORIGIN.get_or_init(Instant::now);
}

/// Returns the last tick within `period` from `now`, or the end of that time if it has none. Work that waits for
/// it in a loop runs once in each period of whole seconds.
pub fn tick_within(now: Instant, period: Duration) -> Instant {
    ORIGIN.get().and_then(|origin| last_tick(*origin, now, period)).unwrap_or(now + period)
}

/// Sleeps until [`tick_within`].
pub fn sleep_until_tick(period: Duration) -> Sleep {
    sleep_until(tick_within(Instant::now(), period))
}

fn last_tick(origin: Instant, now: Instant, period: Duration) -> Option<Instant> {
    let ticks = (now + period).saturating_duration_since(origin).as_secs();
    Some(origin + TICK * u32::try_from(ticks).ok()?).filter(|tick| *tick > now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn periods_end_at_a_tick_and_never_later_than_asked() {
        let origin = Instant::now();
        let at = |ms| origin + Duration::from_millis(ms);

        for (now, period, end) in [
            (300, 1_000, Some(1_000)),
            (1_000, 1_000, Some(2_000)),
            (1_002, 5_000, Some(6_000)),
            (300, 500, None),
        ] {
            assert_eq!(last_tick(origin, at(now), Duration::from_millis(period)), end.map(at));
        }
    }
}
