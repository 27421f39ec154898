//! Tests of a member that gossip marks failed while its agent talks to the servers.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use model::gossip::members::{FailureKind, LOST_ADDRESS_TAG};
use model::instance::checker::{InstanceCheckKind, PortState};
use model::row::ServiceV1;

use super::*;

const N2: NodeId = NodeId([2; 16]);

/// Connects to the open ports. The others do not answer.
#[derive(Debug, Default)]
struct FakePorts {
    open: Mutex<BTreeSet<u16>>,
    probes: AtomicUsize,
}

impl InstanceProber for FakePorts {
    fn probe<'a>(
        &'a self,
        _: &'a InstanceCheckKind,
        _: &'a str,
        _: u16,
    ) -> BoxFuture<'a, Result<(), String>> {
        panic!("there are no persistent instances")
    }

    fn connect<'a>(&'a self, _: &'a str, port: u16) -> BoxFuture<'a, PortState> {
        self.probes.fetch_add(1, Ordering::Relaxed);
        let is_open = rt::lock(&self.open).contains(&port);
        Box::pin(async move {
            sleep(Duration::from_millis(if is_open { 1 } else { 3_000 })).await;
            if is_open { PortState::Accepting } else { PortState::Silent }
        })
    }
}

/// A leader and the member `n2`. Its services are named like their ports, of which 1 is open.
struct Firewall {
    stage: Stage,
    ports: Arc<FakePorts>,
}

impl Firewall {
    async fn new(services: u16) -> Self {
        let ports = Arc::new(FakePorts { open: Mutex::new([1].into()), ..FakePorts::default() });
        let stage = stage_with(LeaderState { prober: Some(ports.clone()), ..Default::default() });
        let this = Self { stage, ports };
        this.stage.consensus.lead(Some(1));
        this.gossip_says(MemberState::Alive);
        sleep(Duration::from_secs(10)).await;
        let service = |port: u16| ServiceV1 {
            port,
            ..rows::service("n2", &port.to_string(), &port.to_string())
        };
        let (node, services) = (rows::node("n2", 2), (1..=services).map(service).collect());
        let register = RegisterV1 { node, skip_node_update: true, services, checks: Vec::new() };
        assert_eq!(this.stage.apply(Command::RegisterV1(register)), Outcome::Done);
        this
    }

    /// Returns a node that has been blocked for a while.
    async fn blocked() -> Self {
        let this = Self::new(2).await;
        assert_eq!(this.watch(2, true).await, ["1 2"]);
        this.gossip_says(MemberState::Failed);
        assert_eq!(this.watch(5, true).await, ["1 2", "1"]);
        this
    }

    fn gossip_says(&self, state: MemberState) {
        let silence = FailureKind::Silence(Duration::from_secs(3));
        *rt::lock(&self.stage.gossip.failures) = [(N2, silence)].into();
        let us = member(1, MemberState::Alive, true, &[]);
        self.stage.gossip.set(vec![us, member(2, state, false, &[])]);
    }

    fn in_use(&self) -> String {
        let state = self.stage.consensus.state();
        let checks = state.checks_of_node(NAMESPACE, "n2");
        let failing = || checks.iter().filter(|check| check.status != Status::Passing);
        let mut services = state.services_of_node(NAMESPACE, "n2");
        services.retain(|it| !failing().any(|c| c.service_id.is_empty() || c.service_id == it.id));
        services.iter().map(|service| &*service.id).collect::<Vec<_>>().join(" ")
    }

    /// Lets time pass, in which the agent may report. Returns the changing services in use.
    async fn watch(&self, seconds: u32, is_reporting: bool) -> Vec<String> {
        let mut seen = Vec::new();
        for tenth in 0..seconds * 10 {
            if is_reporting && tenth % 10 == 0 {
                self.stage.duties.deaf_reports.add(N2);
            }
            sleep(Duration::from_millis(100)).await;
            seen.push(self.in_use());
        }
        seen.dedup();
        seen
    }

    fn outputs(&self) -> Vec<Name> {
        let checks = self.stage.consensus.state().checks_of_node(NAMESPACE, "n2");
        checks.iter().map(|check| Name::clone(&check.output)).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn only_reachable_instances_stay_in_use_whatever_gossip_says() {
    let firewall = Firewall::blocked().await;
    for (state, seconds) in [(MemberState::Alive, 3), (MemberState::Failed, 30)].repeat(3) {
        firewall.gossip_says(state);
        assert_eq!(firewall.watch(seconds, true).await, ["1"], "{state:?}");
        let outputs = firewall.outputs();
        assert!(outputs.len() == 2 && outputs.iter().all(|it| it.contains(":8301")), "{outputs:?}");
    }
    *rt::lock(&firewall.ports.open) = [2].into();
    assert_eq!(firewall.watch(20, true).await, ["1", "1 2", "2"]);
}

#[tokio::test(start_paused = true)]
async fn node_without_reports_is_taken_out_at_once_although_its_ports_are_open() {
    let firewall = Firewall::new(2).await;
    firewall.gossip_says(MemberState::Failed);
    assert_eq!(firewall.watch(60, false).await, [""]);
    assert_eq!(firewall.ports.probes.load(Ordering::Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn member_that_has_lost_its_address_is_out_of_use_whatever_gossip_says() {
    let firewall = Firewall::blocked().await;
    for state in [MemberState::Alive, MemberState::Failed, MemberState::Alive] {
        let lost = member(2, state, false, &[(LOST_ADDRESS_TAG, "10.0.0.2")]);
        firewall.stage.gossip.set(vec![member(1, MemberState::Alive, true, &[]), lost]);
        assert_eq!(firewall.watch(20, true).await, [""], "{state:?}");
    }

    firewall.gossip_says(MemberState::Alive);
    assert_eq!(firewall.watch(10, false).await.last().map(String::as_str), Some("1 2"));
}

#[tokio::test(start_paused = true)]
async fn no_restart_is_awaited_at_a_lost_address() {
    let firewall = Firewall::new(2).await;
    *rt::lock(&firewall.stage.gossip.failures) = [(N2, FailureKind::Process)].into();
    let lost = member(2, MemberState::Failed, false, &[(LOST_ADDRESS_TAG, "10.0.0.2")]);
    firewall.stage.gossip.set(vec![member(1, MemberState::Alive, true, &[]), lost]);

    assert_eq!(firewall.watch(20, false).await, [""]);
}

#[tokio::test(start_paused = true)]
async fn no_firewall_is_assumed_at_the_address_of_another_member() {
    for (port_offset, wanted) in [(0, ""), (1, "1")] {
        let firewall = Firewall::blocked().await;
        for state in [MemberState::Failed, MemberState::Alive] {
            let deaf = member(2, state, false, &[]);
            let mut other = member(3, MemberState::Alive, false, &[]);
            let address = (deaf.address.ip(), deaf.address.port() + port_offset);
            Arc::make_mut(&mut other).address = address.into();
            firewall.stage.gossip.set(vec![member(1, MemberState::Alive, true, &[]), deaf, other]);
            assert_eq!(firewall.watch(20, true).await, [wanted], "{state:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn reports_change_nothing_while_gossip_reaches_the_agent_over_tcp() {
    let firewall = Firewall::new(2).await;
    assert_eq!(firewall.watch(60, true).await, ["1 2"]);
    assert_eq!(firewall.ports.probes.load(Ordering::Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn blocked_node_fails_when_its_reports_stop_and_returns_once_they_are_steady() {
    let firewall = Firewall::blocked().await;
    assert_eq!(firewall.watch(5, false).await, ["1", ""]);
    assert_eq!(firewall.stage.health("n2"), Some(Status::Critical));
    assert_eq!(firewall.watch(9, true).await, [""]);
    assert_eq!(firewall.watch(9, true).await, ["", "1"]);
}

#[tokio::test(start_paused = true)]
async fn node_is_as_before_once_the_firewall_is_open() {
    let firewall = Firewall::blocked().await;
    firewall.gossip_says(MemberState::Alive);
    assert_eq!(firewall.watch(6, false).await, ["1", "1 2"]);
    assert_eq!(firewall.outputs(), [Name::from("Agent alive and reachable")]);
}

#[tokio::test(start_paused = true)]
async fn new_leader_changes_nothing_while_it_waits_for_the_first_report() {
    let firewall = Firewall::blocked().await;
    firewall.stage.consensus.lead(Some(2));
    sleep(Duration::from_millis(100)).await;
    firewall.stage.consensus.lead(Some(1));
    assert_eq!(firewall.watch(3, false).await, ["1"]);
    assert_eq!(firewall.watch(20, true).await, ["1"]);
}

#[tokio::test(start_paused = true)]
async fn probes_are_limited_and_instances_do_not_stay_in_use_for_lack_of_one() {
    let firewall = Firewall::new(500).await;
    firewall.stage.duties.deaf_reports.add(N2);
    firewall.gossip_says(MemberState::Failed);
    sleep(Duration::from_secs(2)).await;
    let probes = firewall.ports.probes.load(Ordering::Relaxed);
    assert!((100..=130).contains(&probes), "{probes}");
    firewall.watch(5, true).await;
    assert_eq!(firewall.in_use(), "1");
}
