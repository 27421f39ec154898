//! Sends the log to clients that follow it (`/v1/agent/monitor`).
//!
//! For these clients, the log has two more outputs: one for text and one for JSON. Each is off
//! while no client follows it. A client may see more levels than the agent's own log has.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};

use agent::http::{LogPermission, LogSource};
use bytes::{Bytes, BytesMut};
use futures_util::stream;
use model::backend::ByteStream;
use tokio::sync::mpsc;
use tracing::{Event, Level};
use tracing_subscriber::layer::Context;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

use super::subjects::LineSubjects;
use super::{CRATES, LineFormat, object, timestamp};

/// Maximum number of lines that wait for a client, as in Consul. Further lines are dropped until
/// the client has read some.
const LINES_MAX: usize = 512;
/// Longest line that is sent to clients, in bytes. So the lines that wait for a slow client take at
/// most 8 MiB.
const LINE_BYTES_MAX: usize = 16 << 10;
/// Maximum number of lines that are sent as one part of the response.
const PART_LINES_MAX: usize = 64;
/// Maximum number of clients that follow the log in one format.
const CLIENTS_MAX: usize = 32;

static TEXT: Feed = Feed::new(false);
static JSON: Feed = Feed::new(true);

/// The log in one format, and the clients that follow it.
struct Feed {
    json: bool,
    clients: Mutex<Vec<Client>>,
    /// Selects the events to format: those of the most detailed level that a client asked for.
    /// Empty until logging has started.
    filter: OnceLock<Mutex<reload::Handle<EnvFilter, Registry>>>,
    last_id: AtomicU64,
}

/// A client that follows the log.
struct Client {
    id: u64,
    level: Level,
    may_read: LogPermission,
    lines: mpsc::Sender<Bytes>,
    /// Number of lines that were dropped since the last one that was sent.
    dropped: u64,
}

/// Returns the outputs of the log for clients.
pub(super) fn layers() -> Vec<Box<dyn Layer<Registry> + Send + Sync>> {
    [&TEXT, &JSON].map(|feed| feed.with_filter(feed.filter()).boxed()).into()
}

/// The log of this process.
pub(crate) struct LogMonitor;

impl LogSource for LogMonitor {
    fn follow(&self, level: Level, json: bool, may_read: LogPermission) -> Option<ByteStream> {
        let feed = if json { &JSON } else { &TEXT };
        let follower = feed.follow(level, may_read)?;
        Some(Box::pin(stream::unfold(follower, |mut follower| async move {
            let lines = follower.next().await?;
            Some((Ok(lines), follower))
        })))
    }
}

impl Feed {
    const fn new(json: bool) -> Self {
        Self {
            json,
            clients: Mutex::new(Vec::new()),
            filter: OnceLock::new(),
            last_id: AtomicU64::new(0),
        }
    }

    /// Returns a filter that rejects everything until a client follows the log.
    fn filter(&self) -> reload::Layer<EnvFilter, Registry> {
        let (filter, handle) = reload::Layer::new(EnvFilter::new("off"));
        // Only tests start logging more than once.
        let _ = self.filter.set(Mutex::new(handle));
        filter
    }

    /// Adds a client, unless there are too many.
    fn follow(&'static self, level: Level, may_read: LogPermission) -> Option<Follower> {
        let (sender, lines) = mpsc::channel(LINES_MAX);
        let id = self.last_id.fetch_add(1, Ordering::Relaxed);
        {
            let mut clients = rt::lock(&self.clients);
            if clients.len() >= CLIENTS_MAX {
                return None;
            }
            clients.push(Client { id, level, may_read, lines: sender, dropped: 0 });
        }
        self.adjust();
        Some(Follower { feed: self, id, lines })
    }

    /// Sets the filter to what the clients need.
    fn adjust(&self) {
        let Some(filter) = self.filter.get() else { return };
        // Concurrent calls wait for this lock, so the last call sees all clients.
        let filter = rt::lock(filter);
        let level = rt::lock(&self.clients).iter().map(|client| client.level).max();
        // Ignore the error: it means that the log has ended.
        let _ = filter.reload(directives(level));
    }

    /// Passes a line to the clients that want its level and may read it. Never waits.
    fn send(&self, level: Level, subjects: &LineSubjects, line: &[u8]) {
        let line = (line.len() <= LINE_BYTES_MAX).then(|| Bytes::copy_from_slice(line));
        let mut clients = rt::lock(&self.clients);
        let gets_it =
            |client: &&mut Client| level <= client.level && subjects.are_readable(&client.may_read);
        for client in clients.iter_mut().filter(gets_it) {
            match (&line, client.lines.try_reserve()) {
                (Some(line), Ok(place)) => {
                    place.send(match std::mem::take(&mut client.dropped) {
                        0 => line.clone(),
                        dropped => [self.notice(dropped).as_bytes(), &line[..]].concat().into(),
                    });
                }
                _ => client.dropped += 1,
            }
        }
    }

    /// Returns a line that tells a client how many lines it has missed.
    fn notice(&self, dropped: u64) -> String {
        const MODULE: &str = "muster.log";
        const MESSAGE: &str = "lines are missing here, because they came faster than you read";
        if self.json {
            let fields = [("lines".to_owned(), dropped.into())].into_iter().collect();
            return format!("{}\n", object("warn", MESSAGE, MODULE, fields));
        }
        format!("{} [WARN]  {MODULE}: {MESSAGE}: lines={dropped}\n", timestamp())
    }
}

/// Selects the events of our own crates at this level, but only warnings and errors of libraries.
/// At a more detailed level, libraries would log each response that sends log lines to a client.
/// Each such line would cause another response.
fn directives(level: Option<Level>) -> EnvFilter {
    let Some(level) = level else { return EnvFilter::new("off") };
    let own = CRATES.map(|name| format!(",{name}={level}")).concat();
    EnvFilter::new(format!("warn,openraft=off,hickory_=error{own}"))
}

/// The receiving side of a client. Dropping it removes the client.
struct Follower {
    feed: &'static Feed,
    id: u64,
    lines: mpsc::Receiver<Bytes>,
}

impl Follower {
    /// Waits for a line. Returns this line, and further ones that have arrived already.
    async fn next(&mut self) -> Option<Bytes> {
        let mut lines = Vec::new();
        self.lines.recv_many(&mut lines, PART_LINES_MAX).await;
        let mut part = BytesMut::new();
        lines.iter().for_each(|line| part.extend_from_slice(line));
        (!part.is_empty()).then(|| part.freeze())
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        rt::lock(&self.feed.clients).retain(|client| client.id != self.id);
        self.feed.adjust();
    }
}

impl Layer<Registry> for &'static Feed {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, Registry>) {
        let mut subjects = LineSubjects::default();
        event.record(&mut subjects);

        let mut line = String::new();
        if (LineFormat { json: self.json }).write(&mut line, event).is_ok() {
            self.send(*event.metadata().level(), &subjects, line.as_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn everything() -> LogPermission {
        Box::new(|_, _, _| true)
    }

    fn text(bytes: Option<Bytes>) -> String {
        String::from_utf8(bytes.expect("a part").to_vec()).expect("text")
    }

    #[tokio::test]
    async fn clients_get_the_lines_of_their_level() {
        static FEED: Feed = Feed::new(false);
        let mut all = FEED.follow(Level::TRACE, everything()).expect("a place");
        let mut few = FEED.follow(Level::WARN, everything()).expect("a place");
        for level in [Level::DEBUG, Level::ERROR, Level::INFO, Level::WARN] {
            FEED.send(level, &LineSubjects::default(), format!("{level}\n").as_bytes());
        }
        assert_eq!(text(all.next().await), "DEBUG\nERROR\nINFO\nWARN\n");
        assert_eq!(text(few.next().await), "ERROR\nWARN\n");
        drop(all);
        assert_eq!(rt::lock(&FEED.clients).len(), 1);
    }

    #[tokio::test]
    async fn slow_client_loses_lines_and_learns_how_many() {
        static FEED: Feed = Feed::new(true);
        let mut client = FEED.follow(Level::INFO, everything()).expect("a place");
        for n in 0..LINES_MAX + 3 {
            FEED.send(Level::INFO, &LineSubjects::default(), format!("{{\"n\":{n}}}\n").as_bytes());
        }
        FEED.send(Level::INFO, &LineSubjects::default(), &[b'x'; LINE_BYTES_MAX + 1]);
        let mut received = String::new();
        while received.lines().count() < LINES_MAX {
            received.push_str(&text(client.next().await));
        }
        assert!(received.ends_with("{\"n\":511}\n"), "{received}");
        FEED.send(Level::INFO, &LineSubjects::default(), b"{\"n\":\"last\"}\n");
        let rest = text(client.next().await);
        let lines: Vec<serde_json::Value> =
            rest.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
        assert_eq!((&lines[0]["lines"], &lines[1]["n"]), (&4.into(), &"last".into()));
    }

    #[test]
    fn number_of_clients_is_limited() {
        static FEED: Feed = Feed::new(false);
        let clients: Vec<_> =
            (0..CLIENTS_MAX).map(|_| FEED.follow(Level::INFO, everything())).collect();
        assert!(
            clients.iter().all(Option::is_some) && FEED.follow(Level::INFO, everything()).is_none()
        );
        drop(clients);
        assert!(FEED.follow(Level::INFO, everything()).is_some());
    }
}
