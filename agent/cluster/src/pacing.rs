//! Paces the clients of all protocols that get a whole list after each change.
//!
//! The lists that an agent sends about one service within a short time are a *round*. A client that has had
//! its list waits for the end of the round, which lasts longer the more bytes it has cost. It then gets the
//! newest state, so changes are merged and never reordered. After a quiet time, no client waits.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::Name;
use model::text::case::fold_str;
use rt::Clock;
use tokio::time::Instant;

/// Bytes per second that the lists of one service may take, before compression. Clients have to read all
/// of them.
const BYTES_PER_SECOND: usize = 6_000_000;

/// Bytes of a round that cause no pause.
const FREE_BYTES: usize = 256 << 10;

/// Shortest time in which further lists count as the same round.
const ROUND_MIN: Duration = Duration::from_millis(20);

/// Longest round, and so the longest delay of a change.
const ROUND_MAX: Duration = Duration::from_secs(1);

/// The current round of each service.
pub struct ListPacer {
    rounds: Mutex<RoundTable>,
    clock: Clock,
}

struct RoundTable {
    /// By namespace, and the name of the service in lower case.
    by_service: BTreeMap<(Name, Name), Arc<ListRound>>,
    /// When the rounds that had ended were last removed.
    swept: Instant,
}

/// The lists of one service that were sent at about the same time.
pub struct ListRound {
    start: Instant,
    bytes: AtomicUsize,
}

impl ListPacer {
    /// Creates a pacer without rounds.
    pub fn new(clock: Clock) -> Arc<Self> {
        let rounds = Mutex::new(RoundTable { by_service: BTreeMap::new(), swept: clock.now() });
        Arc::new(Self { rounds, clock })
    }

    /// Records that clients get this many bytes of a service's list. Returns the round whose end they
    /// must await before they get the next one.
    pub fn on_sent(&self, namespace: &Name, service: &str, bytes: usize) -> Arc<ListRound> {
        let (key, now) = ((Name::clone(namespace), fold_str(service)), self.clock.now());
        let mut table = rt::lock(&self.rounds);
        if now >= table.swept + ROUND_MAX {
            table.by_service.retain(|_, round| round.is_open(now));
            table.swept = now;
        }
        let new = || Arc::new(ListRound { start: now, bytes: AtomicUsize::new(0) });
        let round = table.by_service.entry(key).or_insert_with(new);
        if !round.is_open(now) {
            *round = new();
        }
        round.bytes.fetch_add(bytes, Ordering::Relaxed);
        Arc::clone(round)
    }

    /// Returns the round of a service unless it has ended, for clients that come with a new request.
    pub fn current(&self, namespace: &Name, service: &str) -> Option<Arc<ListRound>> {
        let key = (Name::clone(namespace), fold_str(service));
        let round = rt::lock(&self.rounds).by_service.get(&key).cloned();
        round.filter(|round| self.clock.now() < round.end())
    }

    /// Waits for the end of a round.
    pub async fn until_end(&self, round: &ListRound) {
        while self.clock.now() < round.end() {
            self.clock.sleep_until(round.end()).await;
        }
    }
}

impl ListRound {
    /// Returns when the round ends, unless further lists are added to it.
    pub fn end(&self) -> Instant {
        match self.bytes.load(Ordering::Relaxed) {
            ..=FREE_BYTES => self.start,
            bytes => {
                self.start
                    + Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND as f64).min(ROUND_MAX)
            }
        }
    }

    fn is_open(&self, now: Instant) -> bool {
        now < self.end().max(self.start + ROUND_MIN)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_round_lasts_longer_the_more_bytes_all_its_clients_get() {
        let (pacer, namespace) = (ListPacer::new(Clock::system()), Name::from("default"));
        // Columns: clients, bytes of the list, the pause in milliseconds.
        for (clients, bytes, pause_ms) in
            [(10, 4_000, 0), (100, 30_000, 500), (1, 3_000_000, 500), (100, 400_000, 1_000)]
        {
            let (start, first) = (Instant::now(), pacer.on_sent(&namespace, "web", bytes));
            for _ in 1..clients {
                pacer.on_sent(&namespace, "WEB", bytes);
            }
            assert_eq!(pacer.current(&namespace, "web").is_some(), pause_ms > 0);
            assert!(pacer.current(&namespace, "db").is_none());
            pacer.until_end(&first).await;
            assert_eq!(start.elapsed().as_millis(), pause_ms);
            assert!(pacer.current(&namespace, "web").is_none());
            sleep(ROUND_MIN).await;
        }
    }
}
