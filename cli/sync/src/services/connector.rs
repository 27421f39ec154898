//! The interface between the sync of services and a system. Muster is one system among the others.
//!
//! All futures run on one thread, so a connector keeps its state in `RefCell`s.

use std::collections::BTreeMap;
use std::time::Duration;

use client::ApiClient;
use cmdline::flags::{Flag, ParsedArgs};
use futures_util::future::LocalBoxFuture;
use model::Name;
use rt::Clock;
use tokio::time::sleep;

use super::record::{Instance, ObservedInstances, ServiceChange};
use crate::address::SourceAddress;

/// Shortest pause between two reads of a system that reports no changes.
const POLL: Duration = Duration::from_secs(1);
/// Time limit of a request that returns many instances.
pub(crate) const READ_MAX: Duration = Duration::from_secs(60);
/// Time limit of other requests.
pub(crate) const WRITE_MAX: Duration = Duration::from_secs(15);

/// A kind of system. [`super::SCHEMES`] lists them.
pub(crate) struct ConnectorScheme {
    /// The part of an address before `://` or `+https://`.
    pub(crate) name: &'static str,
    /// The flags that only this kind has.
    pub(crate) flags: &'static [Flag],
    /// Checks the address and the flags. It must succeed while the system is down.
    pub(crate) connect: for<'a> fn(ConnectOptions<'a>) -> NewConnector<'a>,
}

/// The creation of a connector.
pub(crate) type NewConnector<'a> = LocalBoxFuture<'a, Result<Box<dyn Connector>, String>>;

/// What a connector is created from.
pub(crate) struct ConnectOptions<'a> {
    pub(crate) given: &'a ParsedArgs,
    /// The address as the user has written it, possibly with a password.
    pub(crate) address: &'a str,
    /// The client of the cluster in which the sync runs.
    pub(crate) muster: &'a ApiClient,
}

impl ConnectOptions<'_> {
    /// Takes apart an address of an HTTP server. `port` is for an address without one.
    pub(crate) fn server(&self, scheme: &str, port: u16) -> Result<SourceAddress, String> {
        let address = SourceAddress::parse(self.given, self.address, scheme, port)?;
        address.ok_or_else(|| format!("the address must begin with {scheme}://"))
    }
}

/// Reads the services of a system.
pub(crate) trait InstanceSource {
    /// Names the system in the marks of copies. It contains no password.
    fn origin(&self) -> String;

    /// Reports all services with [`Observer::list`], and then each change, until the system fails.
    /// After an error, and after the future was dropped, it is called again and starts afresh.
    /// The sync counts as current while this runs, so a silent connection must become an error.
    fn watch<'a>(&'a self, observer: &'a dyn Observer) -> LocalBoxFuture<'a, Result<!, String>>;

    /// Says whether [`InstanceSource::watch`] would report the original of a copy that names this system
    /// as its origin.
    fn coverage(&self, _copy: &Instance) -> Coverage {
        Coverage::Inside
    }
}

/// Whether a sync sees the place from which a copy has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coverage {
    Inside,
    /// The options do not select the place.
    Outside,
    /// The place cannot be read at the moment, although the rest of the system can.
    Unreadable,
}

/// Reads the services of a system, and writes copies to it.
pub(crate) trait Connector: InstanceSource {
    /// Returns the name under which this system has the service with this name in the catalog. It
    /// must return its own results unchanged. Services with the same result are merged.
    fn service_name(&self, name: &str) -> Name {
        name.into()
    }

    /// Returns a copy, which has its mark, exactly as [`InstanceSource::watch`] would report it after a
    /// write. A copy is written whenever the two differ. `None` leaves it out without a word; an
    /// error is reported. Of several copies with the same id, a healthy one is written.
    fn stored_form(&self, service: &str, copy: Instance) -> Result<Option<Instance>, String>;

    /// Carries out a change. It may be repeated, and runs next to the changes of other services.
    fn write<'a>(&'a self, change: &'a ServiceChange) -> LocalBoxFuture<'a, Result<(), String>>;

    /// Returns what tells this system from others, if its address does not.
    fn source_id(&self) -> Option<String> {
        None
    }

    /// The longest time until [`InstanceSource::watch`] shows a write.
    fn lag(&self) -> Duration {
        Duration::from_secs(10)
    }

    /// The number of services that may be written before [`InstanceSource::watch`] has shown them. A watch
    /// that can fall behind the writes needs a limit, or else no [`Connector::lag`] holds.
    fn unseen_writes_max(&self) -> usize {
        usize::MAX
    }

    /// The pause between two heartbeats for a copy, if the system demands them.
    fn heartbeat_interval(&self) -> Option<Duration> {
        None
    }

    /// Sends the heartbeat of a copy. Returns false if the system no longer has it.
    fn heartbeat<'a>(
        &'a self,
        _service: &'a str,
        _copy: &'a Instance,
    ) -> LocalBoxFuture<'a, Result<bool, String>> {
        Box::pin(async { Ok(true) })
    }
}

/// Receives what a connector sees. The calls only take note, and cost as much as their arguments.
pub(crate) trait Observer {
    /// Whether the sync needs the service with this name. A connector may leave out all others,
    /// unless they have copies.
    fn wants(&self, service: &str) -> bool;

    /// Whether the sync writes to this system. If not, a connector may leave out all copies.
    fn is_target(&self) -> bool;

    /// Whether changes after the first list matter. They do not in a dry run.
    fn follows(&self) -> bool {
        true
    }

    /// Reports all services. Those that are missing are gone.
    fn list(&self, services: BTreeMap<Name, ObservedInstances>);

    /// Reports one service, after the first [`Observer::list`].
    fn update(&self, service: Name, observation: ObservedInstances);
}

/// Reports the results of `read` until it fails. The pause between two reads is as long as the last
/// one took, within the limits.
pub(crate) async fn poll(
    observer: &dyn Observer,
    read: impl AsyncFn() -> Result<BTreeMap<Name, ObservedInstances>, String>,
) -> Result<!, String> {
    let clock = Clock::system();
    loop {
        let start = clock.now();
        observer.list(read().await?);
        sleep((clock.now() - start).clamp(POLL, 10 * POLL)).await;
    }
}
