//! The figures of one event, as a row of a table in Markdown.

use std::fmt;
use std::time::Duration;

use support::child::ProcessUsage;

use super::SERVICE_SIZE;
use super::observers::Observations;
use crate::clients::nacos::FleetEvents;

/// The last three columns have a figure for each server.
pub(super) const HEAD: &str = "\
| event | smallest list: subscribers, DNS | calm after | new connections | failed requests \
| slowest renewal | processor time, s | peak memory, MiB | written, MB |
|---|---|---|---|---|---|---|---|---|";

pub(super) struct EventReport {
    pub(super) name: &'static str,
    pub(super) calm: Duration,
    pub(super) fleet: FleetEvents,
    pub(super) seen: Observations,
    /// `None` for a server that is down.
    pub(super) servers: Vec<Option<ProcessUsage>>,
}

impl EventReport {
    /// Describes the goals that were missed.
    pub(super) fn faults(&self) -> Vec<String> {
        let lists = [("a subscriber", self.fleet.smallest_list), ("DNS", self.seen.smallest_list)];
        let short_lists = lists.into_iter().filter_map(|(reader, smallest)| {
            let smallest = smallest.filter(|smallest| *smallest < SERVICE_SIZE)?;
            Some(format!("{reader} had only {smallest} of {SERVICE_SIZE} instances"))
        });
        let renewal = self.seen.failed_renewal.iter().map(|it| format!("a renewal failed: {it}"));
        short_lists.chain(renewal).map(|fault| format!("{}: {fault}", self.name)).collect()
    }

    /// Describes the first lists that lacked instances.
    pub(super) fn evidence(&self) -> impl Iterator<Item = &String> {
        self.fleet.first_short_list.iter().chain(&self.seen.first_short_list)
    }

    fn of_servers(&self, figure: impl Fn(&ProcessUsage) -> String) -> String {
        let figures = self.servers.iter().map(|usage| usage.as_ref().map_or("-".into(), &figure));
        figures.collect::<Vec<_>>().join(", ")
    }
}

impl fmt::Display for EventReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = |smallest: Option<u64>| smallest.map_or("-".into(), |it| it.to_string());
        let cells = [
            self.name.to_owned(),
            format!("{}, {}", size(self.fleet.smallest_list), size(self.seen.smallest_list)),
            format!("{:.1} s", self.calm.as_secs_f64()),
            self.fleet.connections.to_string(),
            self.fleet.failures.to_string(),
            format!("{:.2} s", self.seen.slowest_renewal.as_secs_f64()),
            self.of_servers(|usage| format!("{:.1}", usage.cpu.as_secs_f64())),
            self.of_servers(|usage| (usage.peak_kib >> 10).to_string()),
            self.of_servers(|usage| (usage.written_bytes / 1_000_000).to_string()),
        ];
        write!(f, "| {} |", cells.join(" | "))
    }
}
