//! Collects the nodes' network coordinates in memory and writes them to the log in batches. This
//! way, updates of thousands of nodes need only one log entry. If a leader fails, its unwritten
//! coordinates are lost, but agents send them again.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use model::Name;
use model::command::Command;
use model::row::NodeCoordinateV1;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::LeaderContext;

/// Time between two log entries with coordinates; 5 s as in Consul.
const EVERY: Duration = Duration::from_secs(5);
/// Time between two log entries with coordinates while a client waits for its coordinate to be
/// written.
const SOON: Duration = Duration::from_millis(250);
/// Target size of a log entry in bytes, enough for about 4,000 nodes. Coordinates that do not fit
/// follow in the next entry.
const ENTRY_BYTES_MAX: usize = 512 << 10;
/// Maximum size in bytes of the coordinates that wait to be written, enough for more than 65,536
/// nodes. Further coordinates are dropped; their nodes send them again later.
const WAITING_BYTES_MAX: usize = 16 << 20;

/// Coordinates that wait to be written. Only the newest coordinate of each node and network segment
/// is kept. Does no I/O.
#[derive(Debug, Default)]
struct PendingCoordinates {
    rows: BTreeMap<(Name, Name), NodeCoordinateV1>,
    bytes: usize,
    /// Whether a client waits until its coordinate is written.
    soon: bool,
    /// Time of the last log entry with coordinates.
    last: Option<Instant>,
}

fn key(row: &NodeCoordinateV1) -> (Name, Name) {
    (row.node.to_lowercase().into(), row.segment.to_lowercase().into())
}

fn weight(row: &NodeCoordinateV1) -> usize {
    128 + row.node.len() + row.segment.len()
}

impl PendingCoordinates {
    fn add(&mut self, row: NodeCoordinateV1, soon: bool) {
        let (key, bytes) = (key(&row), weight(&row));
        if let Some(before) = self.rows.remove(&key) {
            self.bytes -= weight(&before);
        }
        if self.bytes + bytes > WAITING_BYTES_MAX {
            metrics::counter!("muster.coordinates.dropped").increment(1);
            return;
        }
        self.bytes += bytes;
        self.rows.insert(key, row);
        self.soon |= soon;
    }

    /// Returns when the next log entry is due, or `None` if no coordinates are waiting.
    fn due(&self, now: Instant) -> Option<Instant> {
        let pause = if self.soon { SOON } else { EVERY };
        (!self.rows.is_empty()).then(|| self.last.map_or(now, |last| last + pause))
    }

    /// Removes and returns the waiting coordinates that fit into the next log entry.
    fn take(&mut self, now: Instant) -> Vec<NodeCoordinateV1> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while bytes < ENTRY_BYTES_MAX
            && let Some((_, row)) = self.rows.pop_first()
        {
            bytes += weight(&row);
            taken.push(row);
        }
        self.bytes -= bytes;
        self.soon &= !self.rows.is_empty();
        self.last = Some(now);
        taken
    }

    /// Puts back coordinates that could not be written. If a node has sent a newer coordinate in
    /// the meantime, keeps the newer one.
    fn put_back(&mut self, rows: Vec<NodeCoordinateV1>) {
        for row in rows {
            if !self.rows.contains_key(&key(&row)) {
                self.add(row, false);
            }
        }
    }
}

/// Passes coordinates from the endpoint to the task that writes them.
#[derive(Debug, Default)]
pub(crate) struct CoordinateQueue {
    waiting: Mutex<PendingCoordinates>,
    added: Notify,
}

impl CoordinateQueue {
    /// Queues a coordinate for the next log entry. `soon` means that a client waits until the
    /// coordinate is written.
    pub(crate) fn add(&self, row: NodeCoordinateV1, soon: bool) {
        self.lock().add(row, soon);
        self.added.notify_one();
    }

    /// Drops all waiting coordinates. Called when leadership is lost or the tables are replaced.
    /// The nodes will send their coordinates again.
    pub(super) fn forget(&self) {
        *self.lock() = PendingCoordinates::default();
    }

    fn lock(&self) -> MutexGuard<'_, PendingCoordinates> {
        rt::lock(&self.waiting)
    }
}

pub(super) async fn run(context: LeaderContext) {
    let coordinates = &context.duties.coordinates;
    loop {
        let now = context.clock.now();
        let due = coordinates.lock().due(now);
        match due {
            None => coordinates.added.notified().await,
            Some(due) if due > now => tokio::select! {
                biased;
                // If a client waits for the new coordinate, the next log entry is due earlier.
                () = coordinates.added.notified() => {}
                () = context.clock.sleep_until(due) => {}
            },
            Some(_) => {
                let rows = coordinates.lock().take(now);
                let command = Command::CoordinatesV1(rows.clone());
                if let Err(error) = context.propose("coordinates", command).await {
                    tracing::debug!(%error, "network coordinates not written; retrying later");
                    coordinates.lock().put_back(rows);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use model::row::CoordinateV1;

    use super::*;

    fn row(node: &str, height: f64) -> NodeCoordinateV1 {
        let coordinate = CoordinateV1 { height, ..CoordinateV1::default() };
        NodeCoordinateV1 { node: node.into(), segment: "".into(), coordinate }
    }

    #[tokio::test(start_paused = true)]
    async fn the_newest_of_each_node_waits_for_the_next_entry() {
        let start = Instant::now();
        let mut waiting = PendingCoordinates::default();
        assert_eq!(waiting.due(start), None);
        waiting.add(row("b", 1.0), false);
        assert_eq!(waiting.due(start), Some(start), "the first at once");
        waiting.add(row("a", 1.0), false);
        waiting.add(row("B", 2.0), false);
        let taken = waiting.take(start);
        assert_eq!(taken, [row("a", 1.0), row("B", 2.0)]);
        assert_eq!((waiting.due(start), waiting.bytes), (None, 0));
        waiting.add(row("b", 3.0), false);
        assert_eq!(waiting.due(start), Some(start + EVERY));
        // The first batch could not be written, and node b has meanwhile sent a newer coordinate.
        waiting.put_back(taken);
        waiting.add(row("c", 1.0), true);
        assert_eq!(waiting.due(start), Some(start + SOON));
        assert_eq!(waiting.take(start), [row("a", 1.0), row("b", 3.0), row("c", 1.0)]);
        waiting.add(row("a", 2.0), false);
        assert_eq!(waiting.due(start), Some(start + EVERY), "nobody waits any more");
    }

    #[tokio::test(start_paused = true)]
    async fn entries_and_memory_are_bounded() {
        let mut waiting = PendingCoordinates::default();
        let name = |n: usize| format!("{n:0>10000}");
        for n in 0..2_000 {
            waiting.add(row(&name(n), 1.0), false);
            assert!(waiting.bytes <= WAITING_BYTES_MAX);
        }
        let known = waiting.rows.len();
        assert!((1_600..1_700).contains(&known), "{known}");
        let taken = waiting.take(Instant::now());
        let bytes: usize = taken.iter().map(weight).sum();
        assert!((ENTRY_BYTES_MAX..ENTRY_BYTES_MAX + 11_000).contains(&bytes), "{bytes}");
        assert_eq!(waiting.rows.len() + taken.len(), known);
        // Even a coordinate whose node has a very long name is written eventually.
        let mut long = PendingCoordinates::default();
        long.add(row(&"x".repeat(1 << 20), 1.0), false);
        assert_eq!(long.take(Instant::now()).len(), 1);
    }
}
