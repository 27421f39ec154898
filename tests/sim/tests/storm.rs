//! Thousands of agents that reconnect during an election neither delay it nor overload the servers.

use std::time::Duration;

use sim::{StormReport, storm};

/// Number of agents.
const AGENTS: u16 = 2_000;
/// Number of those that follow services, unless `FOLLOWING` is set. All of them would take minutes.
const FOLLOWING: u16 = 200;
/// Longest time that a message may wait until the server's processor has time for it. If the agents
/// did not spread their work, some messages would wait for more than a second.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// Longest time until the changes that clients made during the outage are in the catalog.
const REGISTERED_MAX: Duration = Duration::from_secs(30);
/// Most bytes that a server may send in one second. The whole lists of 200 agents have about 9 MB.
const SENT_BYTES_MAX: u64 = 500_000;

#[test]
#[expect(clippy::print_stdout, reason = "prints measurements for people")]
fn thousands_of_agents_reconnect_calmly() {
    #[expect(clippy::disallowed_methods, reason = "the variable selects the size")]
    let following =
        std::env::var("FOLLOWING").map_or(FOLLOWING, |it| it.parse().expect("a number"));
    let report = storm(1, AGENTS, following).expect("the simulation succeeds");
    let StormReport { quiet, stormy, longest_wait, registered, traffic, .. } = &report;
    println!("{AGENTS} agents: elections take {quiet:?} and {stormy:?}");
    println!("longest wait {longest_wait:?}, all changes known after {registered:?}");
    println!("requests/KB sent in each second, the leader first:");
    for second in 0..=registered.as_secs() as usize {
        let cells = traffic.iter().map(|server| server.get(second).copied().unwrap_or_default());
        let cells = cells.map(|it| format!("{:>7}/{:<6}", it.requests, it.sent_bytes / 1_000));
        println!("{second:>3} {}", cells.collect::<String>());
    }
    let busiest = traffic.iter().flatten().map(|second| second.sent_bytes).max();
    assert!(busiest <= Some(SENT_BYTES_MAX), "a server sends {busiest:?} bytes in a second");
    println!(
        "without an outage, the leader sends {:.0} % of the bytes",
        report.leader_share * 100.0
    );
    assert!(report.leader_share < 1.0 / 3.0, "the leader sends too much");
    assert!(report.stormy <= 2 * report.quiet, "the election is delayed");
    assert_eq!(report.further_elections, 0, "the new leader is replaced");
    assert!(report.longest_wait <= WAIT_MAX, "the servers are overloaded");
    assert!(report.registered <= REGISTERED_MAX, "registrations take too long");
}
