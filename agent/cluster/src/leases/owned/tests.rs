//! Tests of the table of owned registrations.

mod large_tables;
mod lost_instances;

use model::LogIndex;
use model::instance::{
    CatalogRegistration, InstanceChangeV1, InstanceLeaseV1, InstanceRegistrationV1, NewInstanceV1,
    StatementContentV1,
};
use model::row::ClientKindV1;

use super::entry::{CatalogNeed, LINGER};
use super::*;
use crate::contact::{ContactPhase, OutageCause};
use crate::leases::{ChangeTarget, ClientScope};

const TTL: Duration = Duration::from_secs(15);
const LOST: ContactPhase = ContactPhase::Outage(OutageCause::NoServer);

/// A table with a clock. All changes concern the service `Web`.
struct OwnerFixture {
    table: OwnedTable,
    now: Moment,
    /// The numbers of running and of removed or silent instances that peers know of.
    offered: (usize, usize),
    is_unconfirmed: bool,
}

fn scope(token: &str) -> ClientScope {
    ClientScope { kind: ClientKindV1::Nacos, namespace: "default".into(), token: token.into() }
}

fn new_instance(id: &str) -> NewInstanceV1 {
    NewInstanceV1::new(id.into(), "10.0.0.1".into(), 80)
}

/// Returns a registration. The lease 0 stands for none.
fn registration(id: &str, lease: u64) -> InstanceRegistrationV1 {
    let terms = InstanceLeaseV1 { id: lease, ttl_ms: rt::millis(TTL), grace_ms: 0 };
    let (lease, instances) = ((lease > 0).then_some(terms), vec![new_instance(id)]);
    InstanceRegistrationV1 { service: "Web".into(), lease, instances }
}

fn add(id: &str, lease: u64) -> InstanceChangeV1 {
    InstanceChangeV1::Register(registration(id, lease))
}

fn key(change: &InstanceChangeV1) -> EntryKey {
    entry_key(&scope(""), "Web", change).expect("a change that agents accept")
}

/// Returns what the catalog has after this agent's registration of `a` with the lease 1.
fn stored(index: u64) -> CatalogRegistration {
    let new = registration("a", 1);
    let mut instances = rows::expected_rows(ClientKindV1::Nacos, &new, &"".into(), &[], 0);
    Arc::make_mut(&mut instances[0].rows.checks[0]).notes = owners::notes(&["own".into()]);
    Arc::make_mut(instances[0].details.as_mut().expect("details")).modify_index = LogIndex(index);
    let (subject, index) = (key(&add("a", 1)).1, LogIndex(index));
    CatalogRegistration { service: new.service, subject, index, lease: new.lease, instances }
}

impl OwnerFixture {
    fn new() -> Self {
        let now = Moment { instant: Instant::now(), wall_ms: 1_000_000 };
        let table = OwnedTable::new("own".into());
        let mut owner = Self { table, now, offered: (0, 0), is_unconfirmed: false };
        owner.enter(ContactPhase::Led);
        owner
    }

    /// Returns the fixture after the leader has committed [`stored`].
    fn with_lease() -> Self {
        let mut owner = Self::new();
        owner.change(&add("a", 1), |table, made, now| {
            table.on_committed(made, Some(stored(5)), now)
        });
        owner
    }

    /// Returns the next run, which has restored the leases of this one without their tokens.
    fn restarted(&self) -> Self {
        let mut next = Self { now: self.now, ..Self::new() };
        assert!(next.table.restore(self.table.to_save(self.now.wall_ms), None, next.now));
        next
    }

    fn change(
        &mut self,
        change: &InstanceChangeV1,
        act: impl FnOnce(&mut OwnedTable, &ClientChange<'_>, Moment),
    ) {
        let target = ChangeTarget { service: "Web".into(), ..ChangeTarget::default() };
        let made =
            ClientChange { key: &key(change), scope: &scope("secret"), change, target: &target };
        act(&mut self.table, &made, self.now);
    }

    fn accept(&mut self, change: &InstanceChangeV1) {
        self.change(change, |table, made, now| table.accept(made, now).expect("room"));
    }

    /// Compares the registration of `a` with the catalog's answer to a request.
    fn compare(&mut self, stored: CatalogRegistration, now: Moment) {
        let key = key(&add("a", 1));
        self.table.update(&key, |entry| entry.on_catalog(&key, stored, "own", now));
    }

    fn enter(&mut self, phase: ContactPhase) {
        self.table.on_contact(phase, !phase.is_normal(), self.now.instant);
    }

    fn beat(&mut self, token: &str) -> HeartbeatEffect {
        self.table.on_heartbeat(&scope(token), ("web", 1), false, self.now.instant)
    }

    /// Lets time pass, and returns what peers then know.
    fn run(&mut self, time: Duration) -> (usize, usize) {
        for _ in 0..time.as_secs() {
            self.now.instant += TICK;
            self.now.wall_ms += rt::millis(TICK);
            self.table.on_tick(self.now.instant);
            self.table.on_time(self.now.instant);
        }
        if let Some((_, offer)) = self.table.take_offers().pop() {
            let doubts = offer.removed.iter().filter(|it| it.removed_ms == 1).count();
            self.offered = (offer.instances.len(), offer.removed.len() - doubts);
            self.is_unconfirmed = doubts > 0;
        }
        self.offered
    }

    /// Returns the statements that are due, each with its age in seconds.
    fn statements(&self) -> Vec<(StatementContentV1, u64)> {
        let due = self.table.due.iter().filter_map(|(need, key)| {
            Some((key, self.table.get(key).filter(|entry| entry.need == Some(*need))?))
        });
        let all = due.flat_map(|(key, entry)| entry.statements(&key.1, None, self.now.wall_ms));
        all.map(|it| (it.content, it.age_ms.expect("an age") / 1_000)).collect()
    }

    fn need(&self) -> Option<CatalogNeed> {
        self.table.get(&key(&add("a", 1))).expect("an entry").need
    }
}

#[test]
fn peers_learn_of_silence_until_a_leader_has_had_time_to_notice_it() {
    let mut owner = OwnerFixture::with_lease();
    assert_eq!((owner.run(TTL / 2), owner.need()), ((0, 0), None));
    owner.enter(LOST);
    assert_eq!(owner.run(Duration::ZERO), (1, 0));
    assert_eq!(owner.run(TTL), (0, 1));
    assert_eq!(owner.beat("other"), HeartbeatEffect::Unknown, "its permissions are not known");
    assert_eq!(owner.beat("secret"), HeartbeatEffect::Owned(TTL));
    assert_eq!(owner.run(Duration::ZERO), (1, 0));
    assert_eq!(owner.run(TTL * 100), (0, 1));
    owner.enter(ContactPhase::Returning);
    assert_eq!(owner.run(TTL), (0, 1), "the new leader has given the lease its full TTL");
    assert_eq!(owner.run(TTL), (0, 0));
}

#[test]
fn catalog_gets_the_latest_state_once_and_removals_last() {
    let (mut owner, second) = (OwnerFixture::new(), Duration::from_secs(1));
    let remove = |id| InstanceChangeV1::Deregister(new_instance(id).key);
    owner.enter(LOST);
    for change in [remove("old"), add("new", 0), remove("new"), add("new", 0)] {
        owner.accept(&change);
        owner.run(second);
    }
    assert_eq!((owner.offered, owner.statements()), ((1, 1), Vec::new()));
    owner.enter(ContactPhase::Returning);
    let wanted = [(add("new", 0), 1), (remove("old"), 4)];
    assert_eq!(owner.statements(), wanted.map(|(it, age)| (StatementContentV1::Change(it), age)));
}

#[test]
fn end_of_an_unwritten_lease_also_removes_its_instances_from_earlier_leases() {
    let mut owner = OwnerFixture::new();
    owner.enter(LOST);
    owner.accept(&add("a", 2));
    owner.run(TTL / 3);
    owner.accept(&InstanceChangeV1::EndLease(2));
    let saved = owner.table.to_save(owner.now.wall_ms);
    let end = StatementContentV1::Change(InstanceChangeV1::EndLease(2));
    let removal = StatementContentV1::RemoveLeased(new_instance("a").key);
    owner.enter(ContactPhase::Returning);
    assert_eq!(owner.statements(), [(end.clone(), 0), (removal.clone(), 5)]);

    let mut restarted = OwnerFixture { now: owner.now, ..OwnerFixture::new() };
    restarted.table.restore(saved, None, owner.now);
    assert_eq!(restarted.statements(), [(end, 0), (removal, 0)]);
}

#[test]
fn lease_that_has_expired_without_a_leader_is_stated_again_if_its_client_runs() {
    for (silence, need) in [(1, CatalogNeed::Write), (10, CatalogNeed::Confirmation)] {
        let mut owner = OwnerFixture::with_lease();
        owner.enter(LOST);
        owner.run(Duration::from_secs(silence));
        owner.enter(ContactPhase::Returning);
        let (missing, now) =
            (CatalogRegistration { instances: Vec::new(), ..stored(9) }, owner.now);
        owner.compare(missing, now);
        assert_eq!(owner.need(), Some(need), "after {silence} s");
    }
}

#[test]
fn removal_by_others_ends_a_registration_unless_it_is_older_than_the_copy() {
    for (index, effect) in [(4, HeartbeatEffect::Owned(TTL)), (6, HeartbeatEffect::Unknown)] {
        let mut owner = OwnerFixture::with_lease();
        let removed = CatalogRegistration { instances: Vec::new(), ..stored(index) };
        owner.table.on_foreign_change(&scope("secret"), removed, owner.now);
        assert_eq!(owner.beat("secret"), effect);
    }
}

#[test]
fn suspended_agent_does_not_take_its_own_pause_for_silence() {
    for phase in [LOST, ContactPhase::Led] {
        let mut owner = OwnerFixture::with_lease();
        owner.enter(phase);
        owner.run(TICK);
        assert!(!owner.table.has_just_stalled(owner.now.instant));
        owner.now.instant += TTL * 4;
        assert!(owner.table.has_just_stalled(owner.now.instant));
        owner.enter(LOST);
        assert_eq!((owner.run(TICK), owner.is_unconfirmed), ((1, 0), true));
        assert!(owner.table.has_just_stalled(owner.now.instant));
        assert_eq!(owner.run(TTL), (0, 1));
        assert!(!owner.table.has_just_stalled(owner.now.instant));
    }
}

#[test]
fn client_that_was_sent_away_has_time_to_return_and_is_not_written() {
    for away in [TTL * 2, TTL * 40] {
        let mut owner = OwnerFixture::new();
        owner.table.on_status(LOST, true, true, owner.now.instant);
        owner.accept(&add("a", 1));
        owner.table.on_sent_away(&scope("secret"), "web", 1);
        assert_eq!(owner.run(away), (1, 0));
        owner.table.on_status(ContactPhase::Returning, false, true, owner.now.instant);
        let entry = owner.table.get(&key(&add("a", 1))).expect("an entry");
        assert!(!entry.is_running(), "only a running client is written");
        owner.run(LINGER);
        assert_eq!((owner.statements(), owner.table.unwritten()), (Vec::new(), 0));
    }
}

#[test]
fn client_that_was_just_sent_away_keeps_its_ttl_when_the_leader_returns() {
    let mut owner = OwnerFixture::with_lease();
    owner.enter(LOST);
    owner.table.on_sent_away(&scope("secret"), "web", 1);
    owner.run(TTL / 3);
    owner.enter(ContactPhase::Returning);
    assert_eq!((owner.run(TTL / 3), owner.run(TTL / 3)), ((1, 0), (0, 0)));
}

#[test]
fn new_leader_learns_of_a_client_that_stays_silent() {
    for (beats, need) in [(false, CatalogNeed::Silence), (true, CatalogNeed::Confirmation)] {
        let mut owner = OwnerFixture::with_lease();
        owner.enter(LOST);
        owner.run(TTL / 3);
        owner.enter(ContactPhase::Returning);
        if beats {
            owner.beat("secret");
        }
        owner.run(TTL);
        assert_eq!(owner.need(), Some(need));
        assert!(owner.table.due.contains(&(need, key(&add("a", 1)))));
        owner.beat("secret");
        assert_eq!(owner.need(), Some(CatalogNeed::Confirmation));
    }
}

#[test]
fn closed_connection_removes_only_what_it_has_registered() {
    let (mut owner, open) = (OwnerFixture::new(), Arc::new(OpenConnection::default()));
    let (change, registered_ms) = (add("a", 1), owner.now.wall_ms);
    let connection = Some(Arc::downgrade(&open));
    let target = ChangeTarget { service: "Web".into(), connection, ..ChangeTarget::default() };
    let made =
        ClientChange { key: &key(&change), scope: &scope(""), change: &change, target: &target };
    owner.enter(LOST);
    owner.table.accept(&made, owner.now).expect("room");
    owner.run(TTL);
    owner.accept(&InstanceChangeV1::EndLease(1));
    let (_, offer) = owner.table.take_offers().pop().expect("an offer");
    assert_eq!(Vec::from_iter(offer.removed.iter().map(|it| it.removed_ms)), [registered_ms]);
}

#[test]
fn closed_connection_does_not_remove_the_instance_of_an_open_one_that_has_registered_earlier() {
    let mut owner = OwnerFixture::new();
    owner.enter(LOST);
    let [open, given_up] = [1, 2].map(|lease| {
        let change = add("a", lease);
        let open = Arc::new(OpenConnection::default());
        let connection = Some(Arc::downgrade(&open));
        let target = ChangeTarget { service: "Web".into(), connection, ..ChangeTarget::default() };
        let made = ClientChange {
            key: &key(&change),
            scope: &scope(""),
            change: &change,
            target: &target,
        };
        owner.table.accept(&made, owner.now).expect("room");
        owner.run(TICK);
        open
    });

    drop(given_up);
    owner.accept(&InstanceChangeV1::EndLease(2));
    assert_eq!(owner.run(TICK), (1, 0));

    drop(open);
    owner.accept(&InstanceChangeV1::EndLease(1));
    assert_eq!(owner.run(TICK), (0, 1));
}

#[test]
fn restarted_agent_only_remembers_its_clients_until_their_next_heartbeat() {
    let mut owner = OwnerFixture::with_lease();
    owner.enter(LOST);
    let mut restarted = OwnerFixture { now: owner.now, ..OwnerFixture::new() };
    let saved = owner.table.to_save(owner.now.wall_ms);
    restarted.table.restore(saved, Some(&"".into()), owner.now);
    restarted.enter(LOST);
    assert_eq!((restarted.run(TICK), restarted.is_unconfirmed), ((1, 0), true));
    assert_eq!(restarted.beat(""), HeartbeatEffect::Owned(TTL));
    assert_eq!((restarted.run(TICK), restarted.is_unconfirmed), ((1, 0), false));
}

#[test]
fn leader_of_a_quick_election_learns_of_a_client_that_stays_silent() {
    for (beats, need) in
        [(0, Some(CatalogNeed::Silence)), (1, Some(CatalogNeed::Silence)), (2, None)]
    {
        let mut owner = OwnerFixture::with_lease();
        owner.run(TTL / 3);
        owner.table.on_new_leader(owner.now.instant);
        assert!(owner.table.is_busy(), "the silence must be noticed to the second");
        for _ in 0..beats {
            owner.run(TTL / 3);
            owner.beat("secret");
        }
        owner.run(TTL);
        assert_eq!((owner.need(), owner.table.is_busy()), (need, false));
    }
}

#[test]
fn client_that_ended_before_the_catalog_had_it_is_not_kept_once_there_is_a_leader() {
    let mut owner = OwnerFixture::new();
    owner.enter(LOST);
    owner.accept(&add("a", 1));
    owner.run(TTL * 2);
    assert!(!owner.table.to_save(owner.now.wall_ms).is_empty());
    owner.enter(ContactPhase::Returning);
    assert!(owner.table.to_save(owner.now.wall_ms).is_empty());
    owner.run(TTL / 3);
    owner.enter(LOST);
    assert_eq!(owner.run(TICK), (0, 0));
}

#[test]
fn deregistration_also_ends_an_earlier_connection_to_an_agent_whose_clock_is_ahead() {
    let (mut owner, open) = (OwnerFixture::new(), Arc::new(OpenConnection::default()));
    let (connection, registered_ms) = (Some(Arc::downgrade(&open)), owner.now.wall_ms);
    let target = ChangeTarget { service: "Web".into(), connection, ..ChangeTarget::default() };
    let removal = InstanceRegistrationV1 { instances: Vec::new(), ..registration("a", 1) };
    owner.enter(LOST);
    for change in &[add("a", 1), InstanceChangeV1::Register(removal)] {
        let made = ClientChange { key: &key(change), scope: &scope(""), change, target: &target };
        owner.table.accept(&made, owner.now).expect("room");
        owner.now.wall_ms += 60_000;
    }
    let (_, offer) = owner.table.take_offers().pop().expect("an offer");
    let times = Vec::from_iter(offer.removed.iter().map(|it| it.removed_ms - registered_ms));
    assert_eq!(times, [5_000]);
}

#[test]
fn end_of_a_partition_does_not_report_a_client_that_was_sent_away_as_silent() {
    let mut owner = OwnerFixture::with_lease();
    owner.table.on_status(LOST, true, true, owner.now.instant);
    owner.table.on_sent_away(&scope("secret"), "web", 1);
    assert_eq!(owner.run(TTL * 2), (1, 0));
    owner.table.on_status(ContactPhase::Returning, false, true, owner.now.instant);
    assert_eq!(owner.run(TICK), (1, 0), "readers may not have the client's move yet");
    assert_eq!(owner.run(LINGER), (0, 0));
}

#[test]
fn client_that_ended_unwritten_while_there_was_a_leader_stays_out_in_the_next_outage() {
    let mut owner = OwnerFixture::new();
    owner.enter(LOST);
    owner.accept(&add("a", 1));
    owner.enter(ContactPhase::Returning);
    assert_eq!(owner.run(TTL * 2), (0, 0));
    owner.enter(LOST);
    assert_eq!(owner.run(TICK), (0, 0));
}

#[test]
fn silence_is_reported_again_to_a_new_leader() {
    let mut owner = OwnerFixture::with_lease();
    owner.table.on_new_leader(owner.now.instant);
    owner.run(TTL * 2);
    let number = |owner: &OwnerFixture| owner.table.get(&key(&add("a", 1))).map(|it| it.number);
    let (sent, sent_number) = (std::mem::take(&mut owner.table.due), number(&owner));
    assert_eq!(owner.need(), Some(CatalogNeed::Silence));
    owner.table.on_new_leader(owner.now.instant);
    assert_eq!(owner.table.due, sent);
    assert_ne!(number(&owner), sent_number, "the reply of the old leader must not count");
}

#[test]
fn instance_that_a_restore_has_removed_is_offered_and_written_again() {
    let mut owner = OwnerFixture::new();
    owner.enter(ContactPhase::Replaced);
    owner.change(&add("a", 1), |table, made, now| table.on_committed(made, Some(stored(5)), now));
    let removed = CatalogRegistration { instances: Vec::new(), ..stored(9) };
    owner.table.on_foreign_change(&scope("secret"), removed, owner.now);
    assert_eq!((owner.run(TICK), owner.need()), ((1, 0), Some(CatalogNeed::Write)));
}

#[test]
fn provisional_client_that_was_sent_away_is_forgotten_soon_after_a_leader_is_back() {
    let mut owner = OwnerFixture::new();
    owner.enter(LOST);
    owner.accept(&add("a", 1));
    owner.table.on_sent_away(&scope("secret"), "web", 1);
    owner.enter(ContactPhase::Returning);
    assert_eq!((owner.run(TICK * 6), owner.run(TICK)), ((1, 0), (0, 0)));
}

#[test]
fn lease_that_is_overdue_after_an_outage_is_written_again() {
    let mut owner = OwnerFixture::with_lease();
    owner.enter(LOST);
    owner.enter(ContactPhase::Returning);
    let (now, mut overdue) = (owner.now, stored(9));
    Arc::make_mut(&mut overdue.instances[0].rows.checks[0]).output = owners::OVERDUE_OUTPUT.into();
    owner.compare(overdue, now);
    assert_eq!((owner.run(TICK), owner.need()), ((1, 0), Some(CatalogNeed::Write)));
}

#[test]
fn client_that_was_sent_away_outlasts_a_stall_and_the_time_for_an_election() {
    let mut owner = OwnerFixture::with_lease();
    owner.table.on_status(LOST, true, true, owner.now.instant);
    owner.table.on_sent_away(&scope("secret"), "web", 1);
    assert_eq!(owner.run(TTL * 2), (1, 0));
    owner.now.instant += TTL * 4;
    assert_eq!(owner.run(TICK), (1, 0));
    owner.table.on_status(LOST, false, true, owner.now.instant);
    assert_eq!((owner.run(TICK), owner.run(LINGER)), ((1, 0), (0, 1)));
}

#[test]
fn restarted_agent_reports_a_silent_client_to_a_leader_that_it_finds_at_once() {
    let mut owner = OwnerFixture::with_lease();
    owner.enter(LOST);
    owner.run(TTL * 2);
    let mut next = owner.restarted();
    next.enter(ContactPhase::Returning);
    next.run(TICK);
    assert_eq!(next.need(), Some(CatalogNeed::Silence));
}

#[test]
fn lease_is_stated_again_with_the_age_of_its_heartbeat_from_before_a_stall() {
    let mut owner = OwnerFixture::with_lease();
    owner.enter(LOST);
    owner.run(TICK * 4);
    owner.now.instant += TICK * 5;
    owner.enter(ContactPhase::Returning);
    let (missing, now) = (CatalogRegistration { instances: Vec::new(), ..stored(9) }, owner.now);
    owner.compare(missing, now);
    assert_eq!(Vec::from_iter(owner.statements().iter().map(|(_, age)| *age)), [9]);
}

#[test]
fn client_that_a_starting_server_has_sent_away_is_not_silent_when_the_outage_is_noticed() {
    let mut earlier = OwnerFixture::new();
    earlier.enter(LOST);
    earlier.accept(&add("a", 1));
    let mut owner = earlier.restarted();
    owner.run(TICK);
    owner.table.on_heartbeat(&scope("secret"), ("web", 1), true, owner.now.instant);
    owner.table.on_sent_away(&scope("secret"), "web", 1);
    owner.table.on_status(LOST, true, true, owner.now.instant);
    assert_eq!(owner.run(TICK), (1, 0));
}

#[test]
fn single_heartbeat_is_remembered_until_the_end_of_a_long_outage() {
    let mut owner = OwnerFixture::new();
    owner.table.on_heartbeat(&scope("secret"), ("web", 1), true, owner.now.instant);
    owner.enter(LOST);
    owner.run(Duration::from_secs(3_600));
    owner.enter(ContactPhase::Returning);
    assert_eq!(owner.need(), Some(CatalogNeed::Owner));
}

#[test]
fn cut_off_server_never_reports_silence() {
    let mut owner = OwnerFixture::with_lease();
    owner.table.on_status(LOST, true, true, owner.now.instant);
    for _ in 0..20 {
        owner.beat("secret");
        assert_eq!((owner.run(TTL / 3), owner.is_unconfirmed), ((1, 0), false));
    }
    assert_eq!((owner.run(TTL * 40), owner.is_unconfirmed), ((1, 0), true));
}

#[test]
fn an_old_lease_does_not_hide_the_instance_of_the_next_one() {
    let mut owner = OwnerFixture::with_lease();
    owner.run(2 * TTL);
    owner.change(&add("a", 2), |table, made, now| table.on_committed(made, None, now));

    owner.enter(LOST);
    assert_eq!(owner.run(TICK), (1, 0));
    assert_eq!(owner.run(TTL).1, 2, "both leases are silent");
}
