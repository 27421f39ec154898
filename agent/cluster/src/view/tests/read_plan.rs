//! The plans of reads, as tables.

use super::super::read_plan::*;
use super::*;
use crate::merge::DiscoveryMode;

/// A default read of a service through Consul's API.
const HTTP: ReadFacts = ReadFacts {
    policy: ReadPolicy::PreferLeader,
    consistency: Consistency::Default,
    data: ReadData::Mergeable,
    is_local: true,
    is_blocking: false,
    is_cacheable: false,
    has_overlay: false,
    is_stored: true,
};
const BLOCKING: ReadFacts = ReadFacts { is_blocking: true, ..HTTP };
const QUERY: ReadFacts = ReadFacts { data: ReadData::QueryResult, ..HTTP };
const FILE: ReadFacts = ReadFacts { data: ReadData::Configuration, ..HTTP };
const REMOTE: ReadFacts = ReadFacts { is_local: false, ..HTTP };
const NAMED: ReadFacts = ReadFacts { policy: ReadPolicy::AsNamed, ..HTTP };
const CONSISTENT: ReadFacts = ReadFacts { consistency: Consistency::Consistent, ..NAMED };

/// A read of DNS or an adapter that needs the leader.
const FRESH: ReadFacts = ReadFacts { policy: ReadPolicy::Available, ..HTTP };
/// The first read of a cache entry.
const ENTRY: ReadFacts = ReadFacts { consistency: Consistency::Stale, is_cacheable: true, ..FRESH };
const FILE_ENTRY: ReadFacts = ReadFacts { data: ReadData::Configuration, ..ENTRY };
const DNS_QUERY: ReadFacts =
    ReadFacts { data: ReadData::QueryResult, is_cacheable: false, ..ENTRY };

const LED: ContactFacts = ContactFacts {
    leaderless: Duration::ZERO,
    is_connected: true,
    is_unreachable: false,
    is_behind: false,
    has_had_leader: true,
    mode: Some(DiscoveryMode::Normal),
    is_server: false,
};
const SERVER: ContactFacts = ContactFacts { is_server: true, ..LED };
const NO_PEERS: ContactFacts = ContactFacts { mode: None, ..LED };
const ELECTING: ContactFacts = ContactFacts { leaderless: Duration::from_millis(500), ..LED };
const DISK_FULL: ContactFacts = ContactFacts { mode: Some(DiscoveryMode::Outage), ..LED };
const NO_LEADER: ContactFacts = ContactFacts { leaderless: ELECTION_WAIT, ..DISK_FULL };
const NO_SERVER: ContactFacts =
    ContactFacts { is_connected: false, is_unreachable: true, ..NO_LEADER };
const RETURNING: ContactFacts = ContactFacts { mode: Some(DiscoveryMode::Returning), ..LED };

fn plan(read: &ReadFacts, contact: &ContactFacts) -> ReadPlan {
    let now = Instant::now();
    ReadPlan::new(read, contact, Deadline::new(now, Duration::from_secs(7)), now)
}

/// Names the events at which an attempt is given up.
fn describe(attempt: FirstAttempt) -> String {
    let FirstAttempt::Limited(limits) = attempt else { return "skipped".into() };

    let events = [
        limits.on_error.then(|| "error".to_owned()),
        limits.on_outage.then(|| "outage".to_owned()),
        limits.on_long_election.then(|| "election".to_owned()),
        limits.on_remote_election.then(|| "remote election".to_owned()),
        limits.on_silence.map(|timeout| format!("silent for {:?}", timeout.silent)),
        limits.repeat_after.map(|after| format!("repeated after {after:?}")),
    ];
    Vec::from_iter(events.into_iter().flatten()).join(", ")
}

#[test]
fn peers_correct_local_reads_in_an_outage_and_after_it() {
    let until_outage = |alarm_after| ReadSource::ServersUntilOutage { alarm_after };
    let cases = [
        (HTTP, LED, until_outage(Some(Duration::from_secs(2)))),
        (BLOCKING, ELECTING, until_outage(None)),
        (FRESH, LED, until_outage(None)),
        (DNS_QUERY, LED, ReadSource::Servers),
        (HTTP, NO_PEERS, ReadSource::Servers),
        (HTTP, NO_LEADER, ReadSource::Merged),
        (NAMED, DISK_FULL, ReadSource::Merged),
        (DNS_QUERY, RETURNING, ReadSource::Merged),
        (HTTP, ContactFacts { is_behind: true, ..SERVER }, ReadSource::Merged),
        (ReadFacts { has_overlay: true, ..HTTP }, LED, ReadSource::Merged),
        (CONSISTENT, NO_LEADER, ReadSource::Servers),
        (REMOTE, NO_LEADER, ReadSource::Servers),
        (FILE, NO_LEADER, ReadSource::Servers),
        (FILE_ENTRY, NO_SERVER, ReadSource::Servers),
        (ReadFacts { is_stored: false, ..ENTRY }, NO_SERVER, ReadSource::Merged),
        (ReadFacts { is_stored: false, ..FILE_ENTRY }, NO_SERVER, ReadSource::Nothing),
        (ReadFacts { is_stored: false, ..FILE }, NO_SERVER, ReadSource::Servers),
    ];

    for (read, contact, expected) in cases {
        assert_eq!(plan(&read, &contact).source, expected, "{read:?}\n{contact:?}");
    }
}

#[test]
fn any_server_answers_once_the_first_attempt_is_given_up() {
    let cases = [
        (HTTP, LED, "error"),
        (HTTP, ELECTING, "error, election"),
        (HTTP, SERVER, "error, silent for 2s"),
        (BLOCKING, SERVER, "error"),
        (QUERY, LED, "error, repeated after 1s"),
        (QUERY, SERVER, "error, silent for 2s"),
        (FILE, LED, "error, outage"),
        (FILE, DISK_FULL, "error"),
        (FILE, NO_LEADER, "skipped"),
        (REMOTE, NO_LEADER, "error, remote election"),
        (NAMED, NO_LEADER, ""),
        (FRESH, ELECTING, ""),
        (ENTRY, LED, "outage"),
        (ENTRY, NO_LEADER, "skipped"),
        (ENTRY, NO_PEERS, ""),
        (FILE_ENTRY, NO_LEADER, ""),
    ];

    for (read, contact, expected) in cases {
        assert_eq!(
            describe(plan(&read, &contact).first_attempt),
            expected,
            "{read:?}\n{contact:?}"
        );
    }
}

#[test]
fn silent_servers_delay_the_last_known_answer_by_these_times() {
    // In milliseconds: if the servers answer no request at all, and if only the read is slow.
    let cases = [
        (HTTP, LED, Some((2_000, 2_000))),
        (QUERY, LED, Some((2_000, 2_700))),
        (ENTRY, LED, Some((150, 150))),
        (DNS_QUERY, LED, Some((150, 2_700))),
        (DNS_QUERY, SERVER, None),
        (ReadFacts { is_local: false, ..ENTRY }, LED, None),
        (NAMED, LED, None),
        (FRESH, LED, None),
        (FILE, LED, None),
        (FILE_ENTRY, LED, None),
    ];

    for (read, contact, expected) in cases {
        let timeout = plan(&read, &contact).last_known.on_silence;
        let times = timeout.map(|timeout| (rt::millis(timeout.silent), rt::millis(timeout.slow)));
        assert_eq!(times, expected, "{read:?}\n{contact:?}");
    }
}

#[test]
fn only_reads_that_must_stay_available_hide_a_rate_limit() {
    let hides = |read| plan(&read, &LED).last_known.on_rate_limit;
    assert_eq!([HTTP, NAMED, FRESH, ENTRY].map(hides), [false, false, true, true]);
}

#[test]
fn a_merged_read_asks_only_a_working_leader() {
    let now = Instant::now();
    let deadline = Deadline::new(now, Duration::from_secs(7));
    let cases = [
        (HTTP, RETURNING, true, "outage, silent for 2s"),
        (HTTP, RETURNING, false, "outage"),
        (QUERY, RETURNING, true, "outage, silent for 2s, repeated after 1s"),
        (HTTP, ELECTING, true, "skipped"),
        (HTTP, DISK_FULL, true, "skipped"),
    ];

    for (read, contact, has_other_rows, expected) in cases {
        let attempt = attempt_for_merge(&read, &contact, has_other_rows, deadline, now);
        assert_eq!(describe(attempt), expected, "{read:?}\n{contact:?}");
    }
}

#[test]
fn an_outage_shortens_the_search_for_any_server() {
    let now = Instant::now();
    let deadline = Deadline::new(now, Duration::from_secs(7));
    let starting = ContactFacts { is_server: true, has_had_leader: false, ..NO_LEADER };
    let cases = [
        (FILE, NO_SERVER, 7_000),
        (ENTRY, ELECTING, 7_000),
        (ENTRY, NO_SERVER, 10),
        (ENTRY, NO_LEADER, 300),
        (DNS_QUERY, NO_LEADER, 300),
        (ReadFacts { is_stored: false, ..DNS_QUERY }, NO_LEADER, 2_000),
        (ENTRY, starting, 2_000),
    ];

    for (read, contact, expected_ms) in cases {
        let hold = any_server_hold(&read, &contact, deadline, now);
        assert_eq!(rt::millis(hold), expected_ms, "{read:?}\n{contact:?}");
    }
}
