//! Measures the work of one member in a large gossip pool: `cargo bench -p gossip --features sim
//! --bench gossip [MEMBERS …]`. Reports medians, because other load on the machine affects them
//! less than averages.

#![expect(clippy::print_stdout, reason = "the table is what this program is for")]

use std::time::{Duration, Instant};

use gossip::sim::LargePoolMember;

const ROUNDS: usize = 2_001;
const SECONDS: usize = 61;
const DEATHS: usize = 51;

/// Returns the median time of `rounds` calls.
#[expect(clippy::disallowed_methods, reason = "it measures real time")]
fn median(rounds: usize, mut act: impl FnMut()) -> Duration {
    let mut took: Vec<Duration> = (0..rounds)
        .map(|_| {
            let start = Instant::now();
            act();
            start.elapsed()
        })
        .collect();
    took.sort_unstable();
    took[rounds / 2]
}

fn main() {
    let given: Vec<u32> = std::env::args().skip(1).filter_map(|arg| arg.parse().ok()).collect();
    let sizes = if given.is_empty() { vec![100, 1_000, 10_000] } else { given };
    let us = |took: Duration| took.as_secs_f64() * 1e6;
    println!("members  answer a ping  probe one  both  a quiet second  hear of a death");
    for members in sizes {
        let mut pool = LargePoolMember::new(members);
        let ping = median(ROUNDS, || pool.answer_ping());
        let probe = median(ROUNDS, || pool.probe());
        let quiet = median(SECONDS, || pool.quiet_second());
        let death = median(DEATHS.min(members as usize / 2), || pool.hear_death());
        println!(
            "{members:7} {:11.1} us {:7.1} us {:5.1} {:7.0} us {:.3} % {:12.0} us",
            us(ping),
            us(probe),
            us(ping + probe),
            us(quiet),
            quiet.as_secs_f64() * 100.0,
            us(death),
        );
    }
}
