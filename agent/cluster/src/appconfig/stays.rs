//! The times in which the programs with one description have waited for one file at this agent (no I/O).
//!
//! Requests do not say which program has sent them, so only the number of programs at each time is right.

use std::time::Duration;

use model::appconfig::limits::STAY_PAUSE_MAX;
use model::appconfig::{ClientStay, StayState};
use tokio::time::Instant;

/// Time for which a stay is reported after its end. Clients that work poll again within a few seconds.
pub(super) const ENDED_STAY_KEPT: Duration = Duration::from_secs(30);

/// One stay for each program. There are never more than requests have been open at once.
#[derive(Debug, Default)]
pub(super) struct ProgramStays {
    /// The beginnings of the stays that last.
    waiting: Vec<Instant>,
    /// The latest end comes last.
    ended: Vec<EndedStay>,
}

#[derive(Debug)]
struct EndedStay {
    began: Instant,
    ended: Instant,
    state: StayState,
}

impl ProgramStays {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.ended.is_empty()
    }

    /// Records a request that has waited since then. It belongs to the program that has left last.
    pub(super) fn on_waiting(&mut self, since: Instant) {
        let continued = self.ended.pop().filter(|last| since <= last.ended + STAY_PAUSE_MAX);
        self.waiting.push(continued.map_or(since, |last| last.began));
    }

    pub(super) fn on_left(&mut self, now: Instant) {
        if let Some(began) = self.waiting.pop() {
            self.ended.push(EndedStay { began, ended: now, state: StayState::HungUp });
        }
    }

    /// Records the answer to a poll that has just left, or that has not waited at all.
    pub(super) fn on_answered(&mut self, now: Instant) {
        self.on_waiting(now);
        if let Some(began) = self.waiting.pop() {
            self.ended.push(EndedStay { began, ended: now, state: StayState::Answered });
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.ended.retain(|stay| now < stay.ended + ENDED_STAY_KEPT);
    }

    pub(super) fn reported(&self, now: Instant) -> Vec<ClientStay> {
        let stay = |began: Instant, ended: Instant, state| ClientStay {
            age_ms: rt::millis(now - began),
            end_age_ms: rt::millis(now - ended),
            state,
        };
        let waiting = self.waiting.iter().map(|began| stay(*began, now, StayState::Waiting));
        waiting.chain(self.ended.iter().map(|it| stay(it.began, it.ended, it.state))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_prompt_poll_continues_a_stay() {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let shown = |stays: &ProgramStays, second| {
            Vec::from_iter(
                stays.reported(at(second)).iter().map(|it| (it.age_ms / 1_000, it.state)),
            )
        };
        let mut stays = ProgramStays::default();
        (0..2).for_each(|_| stays.on_waiting(at(0)));

        stays.on_left(at(60));
        stays.on_answered(at(60));
        assert_eq!(shown(&stays, 60), [(60, StayState::Waiting), (60, StayState::Answered)]);
        stays.on_waiting(at(60));
        assert_eq!(shown(&stays, 61), [(61, StayState::Waiting); 2]);

        stays.on_left(at(70));
        assert_eq!(shown(&stays, 70)[1], (70, StayState::HungUp));
        stays.on_waiting(at(75));
        assert_eq!(shown(&stays, 76), [(76, StayState::Waiting), (1, StayState::Waiting)]);
    }
}
