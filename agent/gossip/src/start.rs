//! Starts a pool: binds its sockets, chooses a generation for this run of the node, and starts the
//! thread.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use model::gossip::keyring::GossipKey;
use model::gossip::members::Members;
use model::row::CoordinateV1;
use rt::net::{DetachedListener, DetachedUdpSocket};
use rt::{Clock, Rng, Tasks, disk};
use tokio::sync::{broadcast, mpsc, oneshot, watch};

use crate::config::{GossipConfig, GossipError};
use crate::core::Core;
use crate::handle::{COMMANDS_MAX, EVENTS_MAX, Gossip, SharedState};
use crate::io::driver::{CLOCK_START, Driver, DriverParts, load_peers};
use crate::io::keyfile;
use crate::io::peers::{self, PeersFile};
use crate::io::recorder::with_pool_label;
use crate::join::former::FormerMembers;
use crate::join::known::KnownPeers;
use crate::keyring::ring::KeyList;
use crate::pool::PoolKind;
use crate::wire::identity::reachable;
use crate::wire::record::RECORD_MAX;

/// Size of the socket's receive buffer in bytes. Datagrams wait there while the gossip thread is
/// busy.
const RECEIVE_BUFFER: usize = 2 * 1_024 * 1_024;
/// Number of attempts to find a port that is free for both UDP and TCP, if port 0 is configured.
const FREE_PORT_TRIES: usize = 16;

/// Checks the configuration without opening a port or writing a file. Returns an error if [`start`]
/// would fail because the node's name and tags are too large, or because the keyring file is
/// damaged. Ignores a keyring file that this user cannot read.
pub fn check(config: &GossipConfig) -> Result<(), GossipError> {
    check_record(config)?;
    config.keyring_path().map_or(Ok(()), |path| keyfile::check(&path))
}

/// Binds the pool's sockets and starts its thread. The pool answers no packets until
/// [`Gossip::open`] is called.
pub async fn start(
    mut config: GossipConfig,
    clock: Clock,
    rng: Rng,
    tasks: &Tasks,
) -> Result<Arc<Gossip>, GossipError> {
    // A build with the feature `sim` may contain planted bugs, so it must not gossip with real nodes.
    #[cfg(feature = "sim")]
    if rt::host::SimHost::current().is_none() {
        return Err(GossipError::Simulator);
    }
    check_record(&config)?;
    let (udp, tcp, address) = bind(config.bind, config.pool)?;
    config.bind = address;
    if config.advertise.port() == 0 {
        config.advertise.set_port(address.port());
    }
    if !reachable(&config.advertise) {
        let (address, flag) = (config.advertise, config.pool.advertise_flag());
        return Err(GossipError::Advertise { address, flag });
    }
    let peers_path = config.data_dir.as_deref().map(|dir| config.pool.peers_path(dir));
    let run = begin_run(&config, peers_path.as_ref(), &clock).await?;
    let path = peers_path.as_ref().filter(|_| config.pool == PoolKind::Lan);
    let former =
        FormerMembers { members: run.former, path: path.map(|path| path.with_extension("join")) };
    let configured_key = watch::Sender::new(config.security.keys.first().cloned());
    let keyring_path = config.keyring_path();
    config.security.keys = begin_keys(&config).await?;

    // The members of the last run may send packets before this node has contacted them.
    let sources = config.security.sources.clone();
    run.known.members.iter().for_each(|member| sources.add_join_address(member.ip()));

    let link = Arc::new(SharedState::default());
    link.add_manual_entries(run.manual_entries);
    let (commands, receive_commands) = mpsc::channel(COMMANDS_MAX);
    let (timing, receive_timing) = watch::channel(config.timing);
    let (remembered, receive_remembered) = watch::channel(None);
    let ring = Arc::new(KeyList::new(&config.security.keys).expect("they were a ring before"));
    link.set_ring(Arc::clone(&ring));
    let (ring, receive_ring) = watch::channel(ring);
    let (publish, members) = watch::channel(Arc::new(Members::default()));
    let (events, _) = broadcast::channel(EVENTS_MAX);
    let parts = DriverParts {
        udp,
        tcp,
        commands: receive_commands,
        timing: receive_timing,
        remembered: receive_remembered,
        ring: receive_ring,
        members: publish,
        events: events.clone(),
        link: Arc::clone(&link),
        peers_path,
        coordinate: run.coordinate,
        unwritten: run.unwritten,
        last_address: run.last_address,
        may_have_moved: run.may_have_moved,
        clock,
        stop: tasks.token(),
    };
    let (ready, is_ready) = oneshot::channel();
    let (pool, advertised) = (config.pool, config.advertise.ip());
    let is_server = config.is_server();
    let driver_rng = rng.clone();
    spawn(pool, move || drive(config, run.generation, driver_rng, parts, ready), tasks)?;
    is_ready.await.map_err(|_| GossipError::Thread(io::Error::other("it ended at once")))?;
    Ok(Arc::new(Gossip {
        link,
        commands,
        timing,
        remembered,
        ring,
        members,
        events,
        pool,
        address,
        advertised,
        is_server,
        peers: run.known,
        former,
        sources,
        keyring_path,
        configured_key,
        rng,
    }))
}

/// Runs the driver on a thread of its own. Work on other threads must not delay it, or the cluster
/// would consider this node failed. In a simulated process, the driver is one of its tasks.
fn spawn<F: Future<Output = ()> + 'static>(
    pool: PoolKind,
    driver: impl FnOnce() -> F + Send + 'static,
    tasks: &Tasks,
) -> Result<(), GossipError> {
    #[cfg(feature = "sim")]
    if rt::host::SimHost::current().is_some() {
        tasks.spawn(pool.thread_name(), rt::ThreadBoundFuture::new(driver()));
        return Ok(());
    }
    let (ending, ended) = oneshot::channel::<()>();
    std::thread::Builder::new()
        .name(pool.thread_name().to_owned())
        .spawn(move || {
            let _ending = ending;
            // Raise the thread's priority if the system allows it. A machine whose processors are
            // all busy has not failed, and this thread needs very little time.
            rt::os::raise_thread_priority();
            rt::fatal_on_panic(pool.thread_name(), || with_pool_label(pool, || run(driver())));
        })
        .map_err(GossipError::Thread)?;
    tasks.spawn(pool.thread_name(), async move {
        let _ = ended.await;
    });
    Ok(())
}

fn run(driver: impl Future<Output = ()>) {
    match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(driver),
        Err(error) => tracing::error!(%error, "gossip cannot start: its async runtime failed"),
    }
}

async fn drive(
    config: GossipConfig,
    generation: u64,
    rng: Rng,
    parts: DriverParts,
    ready: oneshot::Sender<()>,
) {
    let epoch = parts.clock.now();
    let mut core = Core::new(config, generation, rng, CLOCK_START);
    core.context.rtts.begin_at(parts.coordinate);
    core.lifecycle.saved.unwritten.clone_from(&parts.unwritten);
    core.lifecycle.saved.manual_entries = parts.link.manual_entries();
    core.lifecycle.saved.address = parts.last_address;
    if parts.may_have_moved {
        core.sync.own_id.ask_first(parts.last_address);
    }
    match Driver::new(core, parts, epoch) {
        Ok(driver) => driver.run(ready).await,
        Err(error) => tracing::error!(%error, "gossip cannot start: its sockets cannot be used"),
    }
}

/// Maximum number of generations that the previous run may have used without writing them to disk.
/// A run uses a new generation whenever its identity changes. The next run skips this many
/// generations, because no generation may be used twice: encryption would repeat its nonces.
const UNWRITTEN_MAX: u64 = 1_024;

/// The state with which a run of the node starts.
#[derive(Default)]
struct StartState {
    generation: u64,
    /// The members that the previous run knew.
    known: KnownPeers,
    /// See [`PeersFile::manual_entries`].
    manual_entries: Vec<String>,
    /// See [`FormerMembers::members`].
    former: Option<KnownPeers>,
    /// This node's network coordinate in the previous run.
    coordinate: Option<CoordinateV1>,
    /// Peers that could not be written because the disk was full. They are written later.
    unwritten: Option<KnownPeers>,
    /// See [`PeersFile::address`].
    last_address: Option<SocketAddr>,
    /// See [`PeersFile::may_have_moved`].
    may_have_moved: bool,
}

/// Chooses the generation of this run, and writes it to disk before it is used. If the disk is
/// full, the generation is used without being written. In this case, a later run may choose the
/// same generation if the clock is set back.
async fn begin_run(
    config: &GossipConfig,
    path: Option<&PathBuf>,
    clock: &Clock,
) -> Result<StartState, GossipError> {
    let Some(path) = path else {
        return Ok(StartState { generation: clock.wall_ms().max(1), ..StartState::default() });
    };
    let last = load_peers(path.clone()).await?;
    // Do not rely on the clock alone, because it may have been set back since the last run.
    let generation = clock.wall_ms().max(last.generation.saturating_add(UNWRITTEN_MAX));
    let former = last.left.then(|| last.known.clone());
    let coordinate = last.coordinate;
    let last_address = last.address;
    let may_have_moved = last.may_have_moved(config.advertise);
    let kept = if last.left && !config.rejoin_after_leave { PeersFile::default() } else { last };
    let this = PeersFile { generation, left: false, address: last_address, coordinate, ..kept };
    let PeersFile { known, manual_entries, .. } = this.clone();

    let (place, name) = (path.clone(), path.clone());
    let written = rt::spawn_blocking(move || peers::store(&place, &this)).await;
    let written = written.map_err(|error| GossipError::Peers {
        verb: "write",
        path: name,
        cause: io::Error::other(error),
    })?;
    let unwritten = match written {
        Ok(()) => None,
        Err(GossipError::Peers { path, cause, .. }) if disk::is_full(&cause) => {
            tracing::warn!(path = %path.display(), error = %cause,
                "the disk is full: the list of members cannot be saved; starting anyway");
            Some(known.clone())
        }
        Err(error) => return Err(error),
    };
    Ok(StartState {
        generation,
        known,
        manual_entries,
        former,
        coordinate,
        unwritten,
        last_address,
        may_have_moved,
    })
}

/// Returns the gossip keys with which this node starts. Reads the keyring file on a blocking
/// thread.
async fn begin_keys(config: &GossipConfig) -> Result<Vec<GossipKey>, GossipError> {
    let (path, security) = (config.keyring_path(), config.security.clone());
    let begun = rt::spawn_blocking(move || keyfile::begin(path.as_deref(), &security));
    begun.await.map_err(|error| GossipError::Thread(io::Error::other(error)))?
}

fn check_record(config: &GossipConfig) -> Result<(), GossipError> {
    match config.record(0).too_large() {
        Some(found) => Err(GossipError::RecordTooLarge { found, limit: RECORD_MAX }),
        None => Ok(()),
    }
}

fn bind(
    address: SocketAddr,
    pool: PoolKind,
) -> Result<(DetachedUdpSocket, DetachedListener, SocketAddr), GossipError> {
    let mut tries = if address.port() == 0 { FREE_PORT_TRIES } else { 1 };
    loop {
        tries -= 1;
        match bind_once(address, pool.bind_flags()) {
            Err(_) if tries > 0 => {}
            result => return result,
        }
    }
}

fn bind_once(
    address: SocketAddr,
    flags: &'static str,
) -> Result<(DetachedUdpSocket, DetachedListener, SocketAddr), GossipError> {
    let fail =
        |address, protocol| move |cause| GossipError::Bind { address, protocol, cause, flags };
    let tcp = rt::net::listen_detached(address).map_err(fail(address, "tcp"))?;
    let bound = tcp.local_addr().map_err(fail(address, "tcp"))?;
    let udp = rt::net::bind_detached(bound, RECEIVE_BUFFER).map_err(fail(bound, "udp"))?;
    Ok((udp, tcp, bound))
}
