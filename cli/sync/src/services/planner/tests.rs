//! Plays syncs between simple registries, and checks the rules after each change.

use model::row::InstanceStatusV1;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

const LAG: Duration = Duration::from_secs(10);
const SERVICES: [&str; 3] = ["web", "Web", "db"];

/// A target that has only lower-case names, and refuses the port 0.
struct LowerCase;

impl TargetRules for LowerCase {
    fn name_for(&self, service: &str) -> Name {
        service.to_lowercase().into()
    }

    fn copy_for(&self, _: &str, copy: Instance) -> Result<Option<Instance>, String> {
        let owner = copy.mark.as_ref().map(|mark| mark.owner.clone()).unwrap_or_default();
        match copy.port {
            0 => Err("no port".to_owned()),
            _ => Ok(Some(Instance { id: format!("{}:{owner}", copy.id).into(), ..copy })),
        }
    }

    fn backlog_max(&self) -> usize {
        3
    }
}

#[derive(Debug, Clone, Default, PartialEq)]
struct Registry(BTreeMap<Name, Vec<Instance>>);

impl Registry {
    fn with(count: u16) -> Self {
        Self([("web".into(), (1..=count).map(|port| original("a", port)).collect())].into())
    }

    fn listing(&self) -> BTreeMap<Name, ObservedInstances> {
        self.0
            .iter()
            .map(|(name, all)| (name.clone(), ObservedInstances::known(all.clone())))
            .collect()
    }

    fn instances(&self) -> impl Iterator<Item = &Instance> {
        self.0.values().flatten()
    }

    /// Panics if the change touches what the sync does not own.
    fn apply(&mut self, change: &ServiceChange) {
        let all = self.0.entry(change.service.clone()).or_default();
        for touched in change.put.iter().chain(&change.remove) {
            let is_foreign =
                |it: &Instance| it.id == touched.id && !it.is_copy_of(&change.mark.owner);
            assert!(
                touched.is_copy_of(&change.mark.owner) && !all.iter().any(is_foreign),
                "{change:?}"
            );
            all.retain(|it| it.id != touched.id);
        }
        all.extend(change.put.iter().cloned());
    }
}

fn original(address: &str, port: u16) -> Instance {
    Instance::new(format!("{address}:{port}").into(), address.into(), port)
}

struct TestSync {
    planner: CopyPlanner<'static, LowerCase>,
    now: Instant,
}

impl TestSync {
    fn start(owner: &str, source: &Registry, target: &Registry) -> Self {
        let mark = CopyMark { owner: owner.into(), origin: "test".into() };
        let mut planner =
            CopyPlanner::new(&LowerCase, NamePatterns::new(&["*"]), mark, LAG, RESTART_TIME);
        planner.on_source_list(&source.listing());
        planner.on_target_list(target.listing());
        Self { planner, now: rt::Clock::system().now() }
    }

    /// Starts a sync that has copied `count` instances, and has seen its copies.
    fn settled(count: u16) -> (Self, Registry) {
        let mut target = Registry::default();
        let mut sync = Self::start("s", &Registry::with(count), &target);
        sync.write(&mut target);
        sync.planner.on_target_list(target.listing());
        assert_eq!((sync.write(&mut target), target.instances().count()), (0, count.into()));
        (sync, target)
    }

    fn next(&mut self) -> Option<ServiceChange> {
        self.planner.on_tick(self.now);
        self.planner.next_change(self.now, |_| {})
    }

    /// Carries out all changes, and returns their number. The planner does not see the target.
    fn write(&mut self, target: &mut Registry) -> usize {
        let mut count = 0;
        while let Some(change) = self.next() {
            target.apply(&change);
            self.planner.on_written(change, true, self.now);
            count += 1;
            assert!(count < 100, "the planner does not come to rest");
        }
        count
    }
}

#[derive(Debug, Clone)]
enum Step {
    /// Registers or replaces an original, or removes it: registry, service, port, health.
    Register(usize, usize, u16, Option<bool>),
    SeeSource(usize),
    SeeTarget(usize),
    /// One change, which may take effect and may be acknowledged.
    Write(usize, bool, bool),
    Fail(usize),
    Restart(usize),
    Wait(u64),
}

/// A ring of three, the way back for one of its sides, and a second sync into the registry 1.
const LINKS: [(usize, usize); 5] = [(0, 1), (1, 2), (2, 0), (1, 0), (2, 1)];

fn step() -> impl Strategy<Value = Step> {
    let link = || 0..LINKS.len();
    prop_oneof![
        5 => (0..3_usize, 0..3_usize, 0..4_u16, any::<Option<bool>>())
            .prop_map(|(at, service, port, health)| Step::Register(at, service, port, health)),
        4 => link().prop_map(Step::SeeSource),
        2 => link().prop_map(Step::SeeTarget),
        6 => (link(), any::<bool>(), any::<bool>()).prop_map(|(link, a, b)| Step::Write(link, a, a && b)),
        1 => link().prop_map(Step::Fail),
        1 => link().prop_map(Step::Restart),
        1 => (0..100_u64).prop_map(Step::Wait),
    ]
}

proptest! {
    #[test]
    fn syncs_converge_without_loops_and_then_write_nothing(steps in vec(step(), 0..150)) {
        let mut registries: [Registry; 3] = Default::default();
        let start = |link: usize, all: &[Registry; 3]| {
            TestSync::start(&format!("s{link}"), &all[LINKS[link].0], &all[LINKS[link].1])
        };
        let mut syncs: Vec<TestSync> = (0..LINKS.len()).map(|link| start(link, &registries)).collect();
        for step in steps {
            match step {
                Step::Register(at, service, port, health) => {
                    let status = if health == Some(true) { InstanceStatusV1::Up } else { InstanceStatusV1::Down };
                    let id: Name = format!("{at}-{service}-{port}").into();
                    let all = registries[at].0.entry(SERVICES[service].into()).or_default();
                    all.retain(|it| it.id != id);
                    all.extend(health.map(|_| Instance { id, status, ..original(&at.to_string(), port) }));
                }
                Step::SeeSource(link) => drop(syncs[link].planner.on_source_list(&registries[LINKS[link].0].listing())),
                Step::SeeTarget(link) => syncs[link].planner.on_target_list(registries[LINKS[link].1].listing()),
                Step::Write(link, takes_effect, is_done) => {
                    let sync = &mut syncs[link];
                    let Some(change) = sync.next() else { continue };
                    let source = LINKS[link].0.to_string();
                    prop_assert!(change.put.iter().all(|it| *it.address == source), "a copy is copied: {change:?}");
                    if takes_effect {
                        registries[LINKS[link].1].apply(&change);
                    }
                    sync.planner.on_written(change, is_done, sync.now);
                }
                Step::Fail(link) => {
                    syncs[link].planner.on_source_failure();
                    prop_assert_eq!(syncs[link].next(), None);
                }
                Step::Restart(link) => syncs[link] = start(link, &registries),
                Step::Wait(seconds) => syncs.iter_mut().for_each(|it| it.now += Duration::from_secs(seconds)),
            }
        }
        for round in 0..3 {
            for (sync, (from, to)) in syncs.iter_mut().zip(LINKS) {
                sync.now += RESTART_TIME;
                sync.planner.on_source_list(&registries[from].listing());
                sync.planner.on_target_list(registries[to].listing());
                let writes = sync.write(&mut registries[to]);
                prop_assert!(round < 2 || writes == 0);
            }
        }
        for (link, (from, to)) in LINKS.into_iter().enumerate() {
            let owner = format!("s{link}");
            let originals = registries[from].instances().filter(|it| it.mark.is_none() && it.port != 0);
            let wanted: BTreeMap<String, _> = originals.map(|it| (format!("{}:{owner}", it.id), it.status)).collect();
            let copies = registries[to].instances().filter(|it| it.is_copy_of(&owner));
            prop_assert_eq!(copies.map(|it| (it.id.to_string(), it.status)).collect::<BTreeMap<_, _>>(), wanted);
            prop_assert_eq!(start(link, &registries).next(), None, "a restart writes");
        }
    }

    #[test]
    fn source_that_returns_with_few_instances_removes_nothing_at_once(
        (had, has) in (1..30_u16).prop_flat_map(|had| (Just(had), 0..had.div_ceil(2))),
        is_own_restart: bool,
    ) {
        let (mut sync, mut target) = TestSync::settled(had);
        sync.planner.on_source_failure();
        sync.planner.on_source_list(&Registry::with(has).listing());
        if is_own_restart {
            sync = TestSync::start("s", &Registry::with(has), &target);
        }
        prop_assert_eq!(sync.write(&mut target), 0);
        sync.now += RESTART_TIME - LAG;
        prop_assert_eq!(sync.write(&mut target), 0);
        sync.now += LAG;
        sync.write(&mut target);
        prop_assert_eq!(target.instances().count(), usize::from(has));
    }

    #[test]
    fn real_removal_needs_no_time((had, has) in (1..10_u16).prop_flat_map(|had| (Just(had), 0..had))) {
        let (mut sync, mut target) = TestSync::settled(had);
        sync.planner.on_source_list(&Registry::with(has).listing());
        sync.write(&mut target);
        prop_assert_eq!(target.instances().count(), usize::from(has));
    }
}

#[test]
fn source_that_loses_everything_between_two_reads_removes_nothing_at_once() {
    let (mut sync, mut target) = TestSync::settled(10);
    sync.planner.on_source_list(&BTreeMap::new());
    assert_eq!((sync.write(&mut target), sync.planner.holds_copies()), (0, true));
    // An instance that has come back is no longer in doubt.
    sync.planner.on_source_list(&Registry::with(1).listing());
    sync.planner.on_source_list(&BTreeMap::new());
    assert_eq!((sync.write(&mut target), target.instances().count()), (1, 9));
}

#[test]
fn unknown_service_keeps_its_copies_and_others_go_on() {
    let (mut sync, mut target) = TestSync::settled(2);
    sync.planner.on_source(&"web".into(), None);
    let problems =
        sync.planner.on_source(&"db".into(), Some(&[original("b", 0), original("b", 1)]));
    assert_eq!(problems, ["cannot copy instance b:0 of db: no port"]);
    sync.now += RESTART_TIME;
    assert_eq!((sync.write(&mut target), target.instances().count()), (1, 3));
}

#[test]
fn write_is_repeated_only_if_the_target_never_shows_it() {
    let mut target = Registry::default();
    let mut sync = TestSync::start("s", &Registry::with(1), &target);
    assert_eq!(sync.write(&mut target), 1);
    sync.planner.on_target_list(BTreeMap::new());
    assert_eq!(sync.write(&mut target), 0);
    sync.now += LAG;
    assert_eq!(sync.write(&mut target), 1);
}

#[test]
fn replacement_and_removal_are_one_change() {
    let (mut sync, _) = TestSync::settled(1);
    sync.planner.on_source(&"web".into(), Some(&[original("b", 1)]));
    let change = sync.next().expect("a change");
    assert_eq!((&*change.put[0].address, &*change.remove[0].address), ("b", "a"));
}

#[test]
fn original_in_the_target_replaces_the_copy_unless_only_it_has_failed() {
    for (status, copies) in [
        (InstanceStatusV1::Up, 0),
        (InstanceStatusV1::OutOfService, 0),
        (InstanceStatusV1::Down, 1),
    ] {
        let (mut sync, mut target) = TestSync::settled(1);
        target.0.entry("web".into()).or_default().push(Instance { status, ..original("a", 1) });
        sync.planner.on_target_list(target.listing());
        sync.write(&mut target);
        assert_eq!(target.instances().filter(|it| it.mark.is_some()).count(), copies, "{status:?}");
    }
}

#[test]
fn internal_services_are_never_copied() {
    let (sync, _) = TestSync::settled(1);
    assert!(!sync.planner.selects("consul") && !sync.planner.selects("MUSTER-SYNC"));
}

#[test]
fn writes_wait_for_a_target_that_falls_behind() {
    let services = (0..5).map(|number| (format!("s{number}").into(), vec![original("a", 1)]));
    let mut target = Registry::default();
    let mut sync = TestSync::start("s", &Registry(services.collect()), &target);
    assert_eq!((sync.write(&mut target), sync.planner.is_at_rest()), (3, false));
    sync.planner.on_target_list(target.listing());
    assert_eq!((sync.write(&mut target), sync.planner.is_at_rest()), (2, true));
}
