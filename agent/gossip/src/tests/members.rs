//! Tests which news about a member wins. The news arrives by packet or stream, in any order, before
//! and after a restart or a removal.

use std::time::Duration;

use bytes::BufMut as _;
use model::NodeId;
use model::gossip::members::MemberState;
use proptest::prelude::*;
use rt::Rng;

use super::sim::{Sim, config};
use crate::core::Core;
use crate::members::codec::{self, kind};
use crate::members::recency::GOODBYE;
use crate::members::swim::{State, Update};
use crate::wire::exchange::SyncEntry;
use crate::wire::identity::{Id, Incarnation};
use crate::wire::put_id;
use crate::wire::record::LeaveIntent;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);
/// Time of all events. It is long after the start, so that members can be gone for days.
const NOW: Duration = Duration::from_secs(1_000_000);
/// The member that sends all packets.
const SENDER: u8 = 200;

fn id(node: u8, generation: u64) -> Id {
    Id::new(NodeId([node; 16]), format!("10.1.0.{node}:8301").parse().expect("address"), generation)
}

fn entry(id: Id, incarnation: Incarnation, state: MemberState) -> SyncEntry {
    SyncEntry { id, incarnation, state, age: 0, intent: None, record: None }
}

/// Creates a core that knows one other member, [`SENDER`].
fn core() -> Core {
    let mut core = Core::new(config(0), 1_000, Rng::from_seed(1), NOW);
    core.merge(NOW, 0, vec![entry(id(SENDER, 1), 0, MemberState::Alive)]);
    core
}

/// Handles a packet of [`SENDER`] with this update.
fn hear(core: &mut Core, node: Id, incarnation: Incarnation, state: State) {
    let sender = id(SENDER, 1);
    let mut packet = codec::start(kind::GOSSIP, &sender, 0);
    packet.put_u16(1);
    put_id(&mut packet, &node);
    packet.put_u16(incarnation);
    packet.put_u8(codec::state_byte(state));
    assert!(core.at(NOW, |core| core.context.receive(sender, &packet)));
}

/// Returns the state and the generation in the member table.
fn known(core: &Core, node: u8) -> Option<(MemberState, u64)> {
    let entry = core.context.table.get(&NodeId([node; 16]))?;
    Some((entry.state(), entry.id().generation))
}

/// Removes a member as an operator does with `force-leave -prune`.
fn remove(core: &mut Core, node: Id) {
    let Id { node, generation, .. } = node;
    let ltime = core.context.lamport.tick();
    let intent = LeaveIntent { node, generation, ltime, by_itself: false, prune: true };
    core.at(NOW, |core| core.lifecycle.take_intent(&mut core.context, intent));
}

#[test]
fn a_restarted_member_is_accepted_and_news_of_its_earlier_run_is_ignored() {
    for gone in [MemberState::Alive, MemberState::Failed, MemberState::Left] {
        for by_stream in [false, true] {
            let mut core = core();
            hear(&mut core, id(1, 5), 3, State::Alive);
            match gone {
                MemberState::Failed => hear(&mut core, id(1, 5), 3, State::Down),
                MemberState::Left => hear(&mut core, id(1, 5), GOODBYE, State::Down),
                _ => {}
            }
            assert_eq!(known(&core, 1), Some((gone, 5)));
            if by_stream {
                core.merge(NOW, 0, vec![entry(id(1, 6), 0, MemberState::Alive)]);
            } else {
                hear(&mut core, id(1, 6), 0, State::Alive);
            }
            assert_eq!(known(&core, 1), Some((MemberState::Alive, 6)), "{gone:?}");
            hear(&mut core, id(1, 5), 9, State::Down);
            hear(&mut core, id(1, 5), GOODBYE, State::Down);
            for state in [MemberState::Failed, MemberState::Left, MemberState::Alive] {
                core.merge(NOW, 0, vec![entry(id(1, 5), 9, state)]);
            }
            assert_eq!(known(&core, 1), Some((MemberState::Alive, 6)), "{gone:?}");
            assert_eq!(core.context.others(), 2);
        }
    }
}

#[test]
fn a_removed_member_returns_only_with_a_later_run() {
    let mut core = core();
    hear(&mut core, id(1, 5), 3, State::Alive);
    hear(&mut core, id(1, 5), 3, State::Down);
    remove(&mut core, id(1, 5));
    for generation in [4, 5] {
        for state in [State::Alive, State::Suspect, State::Down] {
            hear(&mut core, id(1, generation), 4, state);
        }
        for state in [MemberState::Alive, MemberState::Failed, MemberState::Left] {
            core.merge(NOW, 0, vec![entry(id(1, generation), 4, state)]);
        }
    }
    assert_eq!(known(&core, 1), None);
    assert_eq!(core.context.others(), 1);
    hear(&mut core, id(1, 6), 0, State::Alive);
    assert_eq!(known(&core, 1), Some((MemberState::Alive, 6)));
}

#[test]
fn the_state_of_a_member_that_is_gone_is_that_of_its_latest_run() {
    for by_stream in [false, true] {
        let mut core = core();
        hear(&mut core, id(1, 5), 0, State::Alive);
        hear(&mut core, id(1, 5), GOODBYE, State::Down);
        // The member has restarted and then failed. This node learns of both at the same time.
        if by_stream {
            core.merge(NOW, 0, vec![entry(id(1, 6), 2, MemberState::Failed)]);
        } else {
            hear(&mut core, id(1, 6), 2, State::Down);
        }
        assert_eq!(known(&core, 1), Some((MemberState::Failed, 6)));
        // News about an earlier run changes nothing, in particular not the generation.
        core.merge(NOW, 0, vec![entry(id(1, 5), 0, MemberState::Left)]);
        hear(&mut core, id(1, 6), 2, State::Alive);
        assert_eq!(known(&core, 1), Some((MemberState::Failed, 6)));
        hear(&mut core, id(1, 6), 3, State::Alive);
        assert_eq!(known(&core, 1), Some((MemberState::Alive, 6)), "it has refuted");
        assert_eq!(core.context.others(), 2);
    }
}

#[test]
fn a_member_that_an_operator_declared_left_can_refute() {
    let mut core = core();
    core.merge(NOW, 0, vec![entry(id(1, 5), 2, MemberState::Left)]);
    hear(&mut core, id(1, 5), 2, State::Alive);
    assert_eq!(known(&core, 1), Some((MemberState::Left, 5)));
    hear(&mut core, id(1, 5), 3, State::Alive);
    assert_eq!(known(&core, 1), Some((MemberState::Alive, 5)));
}

#[test]
fn a_failed_member_stays_failed_until_it_refutes_the_latest_verdict() {
    let mut core = core();
    hear(&mut core, id(1, 5), 3, State::Alive);
    hear(&mut core, id(1, 5), 3, State::Down);
    hear(&mut core, id(1, 5), 6, State::Down);
    hear(&mut core, id(1, 5), 6, State::Alive);
    assert_eq!(known(&core, 1), Some((MemberState::Failed, 5)), "it was alive before it failed");
    hear(&mut core, id(1, 5), 7, State::Alive);
    assert_eq!(known(&core, 1), Some((MemberState::Alive, 5)));
}

#[test]
fn updates_of_a_sender_that_is_down_change_nothing() {
    let mut core = core();
    hear(&mut core, id(1, 5), 0, State::Alive);
    hear(&mut core, id(1, 5), 0, State::Down);
    hear(&mut core, id(SENDER, 1), 0, State::Down);
    hear(&mut core, id(1, 6), 0, State::Alive);
    hear(&mut core, id(2, 1), 0, State::Alive);
    assert_eq!((known(&core, 1), known(&core, 2)), (Some((MemberState::Failed, 5)), None));
    assert_eq!(core.context.others(), 0);
}

#[test]
fn a_malformed_packet_changes_nothing() {
    let mut core = core();
    let (sender, before) = (id(SENDER, 1), core.context.table.len());
    let mut packet = codec::start(kind::GOSSIP, &sender, 0);
    packet.put_u16(2);
    put_id(&mut packet, &id(1, 5));
    packet.put_u16(0);
    packet.put_u8(0);
    assert!(!core.at(NOW, |core| core.context.receive(sender, &packet)), "one of two is missing");
    assert_eq!(core.context.table.len(), before);
}

#[test]
fn a_member_that_is_gone_for_too_long_is_not_taken_over_from_others() {
    let mut core = core();
    let gone = |node: u8, state: MemberState, time: Duration| SyncEntry {
        age: u32::try_from(time.as_secs()).expect("days"),
        ..entry(id(node, 1), 0, state)
    };
    let entries = vec![
        gone(1, MemberState::Left, HOUR * 24 - SECOND),
        gone(2, MemberState::Left, HOUR * 24),
        gone(3, MemberState::Failed, HOUR * 72 - SECOND),
        gone(4, MemberState::Failed, HOUR * 72),
    ];
    core.merge(NOW, 0, entries);
    let states = [1, 2, 3, 4].map(|node| known(&core, node).map(|(state, _)| state));
    assert_eq!(states, [Some(MemberState::Left), None, Some(MemberState::Failed), None]);
}

#[test]
fn a_live_member_that_was_removed_while_it_was_cut_off_comes_back() {
    let mut sim = Sim::joined(1, 5);
    sim.cut = [4].into();
    sim.run_until(SECOND * 20, "failed", |sim| {
        (0..4).all(|by| sim.state(by, 4) == Some(MemberState::Failed))
    });
    assert_eq!(sim.with(0, |core, now| core.force_leave(now, "n4", true)), Ok(()));
    sim.run_until(SECOND * 5, "removed", |sim| (0..4).all(|by| sim.state(by, 4).is_none()));
    sim.cut.clear();
    sim.run_until(SECOND * 90, "back", Sim::all_know_all);
    let before = sim.history.len();
    sim.run(SECOND * 60);
    assert_eq!(sim.history.len(), before, "and it stays");
}

#[test]
fn a_live_member_that_has_missed_its_forced_leave_comes_back() {
    for seed in 0..10 {
        let mut sim = Sim::joined(seed, 3);
        sim.cut = [2].into();
        sim.run_until(SECOND * 20, "failed", |sim| sim.state(0, 2) == Some(MemberState::Failed));
        assert_eq!(sim.with(0, |core, now| core.force_leave(now, "n2", false)), Ok(()));
        sim.run(SECOND * 5);
        sim.cut.clear();
        // Once it has refuted its failure, all digests are equal, and no tables are compared.
        sim.with(2, |core, _| core.context.refute(Some(0)));
        sim.run_until(SECOND * 20, "back", |sim| sim.all_hold(2, MemberState::Alive));
    }
}

/// Something that this node learns about one of two members.
#[derive(Debug, Clone)]
enum Step {
    News { node: u8, generation: u64, incarnation: Incarnation, down: bool, by_stream: bool },
    Remove { node: u8 },
}

fn step() -> impl Strategy<Value = Step> {
    let news = (1_u8..3, 1_u64..4, 0_u16..4, any::<bool>(), any::<bool>());
    let news = news.prop_map(|(node, generation, incarnation, down, by_stream)| Step::News {
        node,
        generation,
        incarnation,
        down,
        by_stream,
    });
    prop_oneof![12 => news, 1 => (1_u8..3).prop_map(|node| Step::Remove { node })]
}

/// The expected knowledge about one member. `latest` is the latest news: the generation, the
/// incarnation, and whether the member is down.
#[derive(Debug, Default)]
struct Model {
    latest: Option<(u64, Incarnation, bool)>,
    /// Latest generation that an operator has removed.
    removed: u64,
}

proptest! {
    #[test]
    fn the_latest_news_wins_in_whatever_order_it_arrives(
        steps in proptest::collection::vec(step(), 1..60),
    ) {
        let mut core = core();
        let mut models = [Model::default(), Model::default()];
        for step in steps {
            match step {
                Step::News { node, generation, incarnation, down, by_stream } => {
                    let about = id(node, generation);
                    if down {
                        // Do not use a packet here. After an outdated Down update in a packet, this
                        // node would verify all Down updates in packets for a while.
                        let update = Update::new(about, incarnation, State::Down);
                        core.at(NOW, |core| core.context.apply_admitted(vec![update], false));
                    } else if by_stream {
                        core.merge(NOW, 0, vec![entry(about, incarnation, MemberState::Alive)]);
                    } else {
                        hear(&mut core, about, incarnation, State::Alive);
                    }
                    let model = &mut models[usize::from(node) - 1];
                    let first_of_dead = model.latest.is_none() && down;
                    if generation > model.removed && !first_of_dead {
                        model.latest = model.latest.max(Some((generation, incarnation, down)));
                    }
                }
                Step::Remove { node } => {
                    let model = &mut models[usize::from(node) - 1];
                    if let Some((generation, _, true)) = model.latest {
                        remove(&mut core, id(node, generation));
                        *model = Model { latest: None, removed: generation };
                    }
                }
            }
            for (node, model) in (1..).zip(&models) {
                let state = |down| if down { MemberState::Failed } else { MemberState::Alive };
                let wanted = model.latest.map(|(generation, _, down)| (state(down), generation));
                prop_assert_eq!(known(&core, node), wanted, "node {}", node);
            }
            let live = models.iter().filter(|model| matches!(model.latest, Some((.., false))));
            prop_assert_eq!(core.context.others(), live.count() + 1, "in the SWIM library");
            prop_assert_eq!(core.context.table.digest().live as usize, core.context.others() + 1);
        }
    }
}
