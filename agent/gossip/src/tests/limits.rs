//! Input beyond a limit is dropped and counted.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use metrics_exporter_prometheus::PrometheusBuilder;
use model::NodeId;
use model::gossip::members::{MemberState, Members};
use rt::{Clock, Rng};
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

use super::sim::config;
use crate::context::DriverAction;
use crate::core::Core;
use crate::handle::SharedState;
use crate::io::driver::{Driver, DriverParts};
use crate::members::swim::{State, Update};
use crate::members::swim_output::SwimNotification;
use crate::sync::dial::SyncReason;
use crate::wire::MEMBERS_MAX;
use crate::wire::exchange::SyncEntry;
use crate::wire::identity::Id;

const SECOND: Duration = Duration::from_secs(1);

fn member(number: u32) -> Id {
    let address = SocketAddr::from((Ipv4Addr::from(0x0a01_0000 + number), 8301));
    Id::new(NodeId((u128::from(number) + 0x0001_0000).to_be_bytes()), address, 1)
}

fn entry(number: u32, state: MemberState) -> SyncEntry {
    SyncEntry { id: member(number), incarnation: 0, state, age: 0, intent: None, record: None }
}

/// Creates a core that knows this many other members.
fn knowing(members: u32) -> Core {
    let mut core = Core::new(config(0), 1_000, Rng::from_seed(1), SECOND);
    core.merge(SECOND, 0, (0..members).map(|number| entry(number, MemberState::Alive)).collect());
    while core.effect().is_some() {}
    core
}

/// Runs a function and returns the metrics that it recorded.
pub(super) fn counted(act: impl FnOnce()) -> String {
    let recorder = PrometheusBuilder::new().build_recorder();
    let handle = recorder.handle();
    metrics::with_local_recorder(&recorder, act);
    handle.render()
}

#[track_caller]
fn assert_dropped(reason: &str, times: usize, act: impl FnOnce()) {
    let counted = counted(act);
    let line = format!("memberlist_msg_dropped{{reason=\"{reason}\"}} {times}\n");
    assert!(counted.contains(&line), "no {line}{counted}");
}

#[test]
fn members_beyond_a_limit_are_counted() {
    let mut core = knowing(0);
    core.context.table.begin_packet(SECOND, member(0));
    let mut hear = |number: u32, by: Option<&NodeId>| {
        core.context.table.admit(&Update::new(member(number), 0, State::Alive), by);
    };
    assert_dropped("too many new members", 50, || {
        (1..=250).for_each(|number| hear(number, Some(&member(0).node)));
    });
    // The limit is 2,000 new members per second. The first sender has used 200 of them, and
    // eighteen of the next senders use 100 each. The 300 members from the last three senders are
    // dropped.
    assert_dropped("too many new members", 300, || {
        (1_000..3_100).for_each(|number| hear(number, Some(&member(number / 100).node)));
    });
    let mut full = knowing(0);
    for number in 0..MEMBERS_MAX as u32 {
        assert!(full.context.table.register(member(number), 0));
    }
    let beyond = MEMBERS_MAX as u32;
    assert_dropped("too many members", 2, || {
        let states = [MemberState::Alive, MemberState::Failed];
        full.merge(SECOND, 0, states.map(|state| entry(beyond + state as u32, state)).into());
    });
}

#[test]
fn members_outside_the_allowed_networks_are_counted() {
    let mut config = config(0);
    config.security.allowed = vec!["10.0.0.0/24".parse().expect("a network")];
    let mut core = Core::new(config, 1_000, Rng::from_seed(1), SECOND);
    assert_dropped("network", 2, || {
        core.merge(SECOND, 0, vec![entry(1, MemberState::Alive)]);
        let heard = Update::new(member(1), 0, State::Alive);
        core.context.table.admit(&heard, Some(&member(2).node));
    });
}

#[test]
fn exchanges_and_probes_for_others_beyond_a_limit_are_counted() {
    let mut core = knowing(70);
    assert_dropped("too many exchanges", 6, || {
        (0..70).for_each(|number| {
            core.sync.contact(&mut core.context, &member(number).node, SyncReason::Sync);
        });
    });
    let slot = |number: u32| core.context.table.slot(&member(number)).expect("a member");
    let slots: Vec<_> = (0..6).map(slot).collect();
    assert_dropped("too many helped probes", 256, || {
        for (origin, number) in (0..5).flat_map(|origin| (0..=255).map(move |n| (origin, n))) {
            let (origin, target) = (slots[origin], slots[5]);
            let note = SwimNotification::HelpWanted { origin, target, number };
            core.failure.on_probe_note(&mut core.context, note);
        }
    });
}

#[test]
fn contacts_over_tcp_beyond_a_limit_are_counted() {
    let mut core = knowing(1);
    let nobody = SocketAddr::from((Ipv4Addr::LOCALHOST, 9));
    for number in 0..70 {
        core.context
            .effects
            .push_back(DriverAction::Knock { node: member(number).node, to: nobody });
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    assert_dropped("too many knocks", 6, || {
        runtime.expect("a runtime").block_on(async {
            let driver = Driver::new(core, parts(), Clock::system().now()).expect("sockets");
            driver.run(oneshot::channel().0).await;
        });
    });
}

/// Returns the parts of a driver. The driver stops as soon as it has handled all pending work.
fn parts() -> DriverParts {
    let udp = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let tcp = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    udp.set_nonblocking(true).and_then(|()| tcp.set_nonblocking(true)).expect("a socket");
    let stop = CancellationToken::new();
    stop.cancel();
    DriverParts {
        udp,
        tcp,
        commands: mpsc::channel(1).1,
        timing: watch::channel(config(0).timing).1,
        remembered: watch::channel(None).1,
        ring: watch::channel(Arc::default()).1,
        members: watch::channel(Arc::new(Members::default())).0,
        events: broadcast::channel(1).0,
        link: Arc::new(SharedState::default()),
        peers_path: None,
        unwritten: None,
        last_address: None,
        may_have_moved: false,
        coordinate: None,
        clock: Clock::system(),
        stop,
    }
}
