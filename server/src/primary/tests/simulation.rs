//! Four datacenters take random steps. Any two may fail to talk for any time, which stands for partitions.

use std::collections::BTreeSet;

use model::row::ObjectKeyV1;

use super::*;

const NAMES: [&str; 4] = ["dc1", "dc2", "dc3", "dc4"];
/// Number of runs, unless the variable `SEEDS` has another.
const SEEDS: u64 = 40;
const STEPS: usize = 150;

struct World {
    rng: Rng,
    datacenters: [Datacenter; 4],
    /// The snapshots of each datacenter.
    snapshots: [Vec<State>; 4],
    /// The tokens and policies that each datacenter has lost since it was last restored, or has last followed.
    lost: [BTreeSet<ObjectKeyV1>; 4],
    /// The tokens and policies that an operator has deleted anywhere.
    revoked: BTreeSet<ObjectKeyV1>,
    created: u16,
}

/// Returns the tokens and policies, whose keys are never used twice.
fn keys(datacenter: &Datacenter) -> BTreeSet<ObjectKeyV1> {
    let groups = [ObjectGroupV1::Policies, ObjectGroupV1::Tokens];
    groups
        .into_iter()
        .flat_map(|it| datacenter.state.global().objects(it))
        .map(|it| it.key())
        .collect()
}

fn delete(datacenter: &mut Datacenter, key: &ObjectKeyV1) {
    match key {
        ObjectKeyV1::Token(id) => datacenter.delete(AclKeyV1::Token(*id)),
        ObjectKeyV1::Policy(id) => datacenter.delete(AclKeyV1::Policy(*id)),
        other => panic!("{other:?}"),
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let rng = Rng::from_seed(seed);
        Self {
            datacenters: NAMES.map(|name| Datacenter::new(name, rng.u64())),
            rng,
            snapshots: Default::default(),
            lost: Default::default(),
            revoked: BTreeSet::new(),
            created: 0,
        }
    }

    fn below(&self, limit: usize) -> usize {
        self.rng.below(limit as u64) as usize
    }

    fn pair(&mut self, one: usize, other: usize) -> [&mut Datacenter; 2] {
        self.datacenters.get_disjoint_mut([one, other]).expect("two datacenters")
    }

    fn source_of(&self, at: usize) -> Option<usize> {
        let source = self.datacenters[at].role().source()?;
        NAMES.iter().position(|name| **name == *source)
    }

    fn step(&mut self) {
        let at = self.below(4);
        match self.below(24) {
            0..8 => self.write(at),
            8..14 => self.copy(at),
            14..17 => {
                let other = (at + 1 + self.below(3)) % 4;
                let [own, other] = self.pair(at, other);
                own.learn(other);
            }
            17 => self.snapshots[at].push(self.datacenters[at].state.clone()),
            18 => self.go_back(at),
            19 => self.datacenters[at].elect(),
            20 => self.follow(at),
            21 if self.source_of(at).is_some() => self.datacenters[at].force(),
            _ => self.hand_over(at),
        }
    }

    /// Changes an object, in a datacenter that takes itself for the primary one.
    fn write(&mut self, at: usize) {
        let existing = Vec::from_iter(keys(&self.datacenters[at]));
        let chosen = existing.get(self.below(existing.len() + 1)).cloned();
        let name = format!("name{}", self.below(4));
        let kind = self.below(7);
        let datacenter = &mut self.datacenters[at];
        self.created += 1;
        let text = self.created.to_string();

        if !datacenter.role().is_primary() {
            let Some(key) = chosen.filter(|key| datacenter.state.global().is_only_here(key)) else {
                return;
            };
            delete(datacenter, &key);
            self.lost[at].insert(key.clone());
            self.revoked.insert(key);
            return;
        }
        let is_free = datacenter.state.acl().policy_named(&name).is_none();
        match (kind, chosen) {
            (0 | 1, Some(key)) => {
                delete(datacenter, &key);
                self.lost[at].insert(key.clone());
                self.revoked.insert(key);
            }
            (2, Some(ObjectKeyV1::Token(accessor))) => {
                let old = datacenter.state.acl().token(accessor).expect("there");
                datacenter.put_token(AclTokenV1 { description: text.into(), ..(*old).clone() });
            }
            (2, Some(ObjectKeyV1::Policy(id))) if is_free => {
                datacenter.put(AclRowV1::Policy(Box::new(AclPolicyV1 { id, ..policy(0, &name) })));
            }
            (3, _) if is_free => datacenter.put_policy(self.created, &name),
            (4, Some(_)) => datacenter.put_entry(&name, &text),
            (4, None) => datacenter.delete_entry(&name),
            (_, Some(ObjectKeyV1::Policy(id))) => {
                datacenter
                    .put_token(AclTokenV1 { policies: vec![id], ..token(self.created, &text) });
            }
            _ => datacenter.put_token(token(self.created, &text)),
        }
    }

    /// Runs a round, in which the leader may fail, and checks that it neither revives nor loses an object.
    fn copy(&mut self, at: usize) {
        let Some(source) = self.source_of(at) else { return };
        let applied = self.below(8);
        let [own, primary] = self.pair(at, source);
        let before = keys(own);

        for command in own.commands_to_copy(primary, BreakPolicy::Hold).into_iter().take(applied) {
            own.apply(command);
        }
        own.copy(primary);

        let after = keys(own);
        for key in before.difference(&after) {
            assert!(self.revoked.contains(key), "{} has lost {key:?}", NAMES[at]);
            self.lost[at].insert(key.clone());
        }
        assert!(after.is_disjoint(&self.lost[at]), "an object has returned in {}", NAMES[at]);
    }

    fn follow(&mut self, at: usize) {
        let Some(source) = self.source_of(at) else { return };
        let [own, primary] = self.pair(at, source);
        own.follow(primary);

        assert_eq!(
            (keys(own), own.tokens(), own.entries()),
            (keys(primary), primary.tokens(), primary.entries())
        );
        own.assert_held(&[]);
        self.lost[at].clear();
    }

    /// Restores a snapshot, or replaces the cluster.
    fn go_back(&mut self, at: usize) {
        let snapshot = self.snapshots[at].get(self.below(self.snapshots[at].len() + 1)).cloned();
        let way = self.below(3);
        let datacenter = &mut self.datacenters[at];
        let rank = |it: &Datacenter| it.role().choice().map(|choice| choice.number);

        match snapshot {
            Some(snapshot) if way == 0 => {
                datacenter.state = snapshot;
                datacenter.elect();
            }
            Some(snapshot) => {
                let before = rank(datacenter);
                datacenter.restore(&snapshot);
                assert!(rank(datacenter) >= before);
            }
            None => *datacenter = Datacenter::new(NAMES[at], self.rng.u64()),
        }
        self.lost[at].clear();
    }

    fn hand_over(&mut self, at: usize) {
        let Some(source) = self.source_of(at) else { return };
        let [own, primary] = self.pair(at, source);
        if own.plan(&[primary], &[]).is_ok_and(|plan| plan.report.kind == PromotionKind::Handover) {
            self.copy(at);
            let [own, primary] = self.pair(at, source);
            let held: BTreeSet<_> = own.state.global().held().map(|(key, _)| key.clone()).collect();
            own.take_over(primary);

            assert!(keys(primary).difference(&keys(own)).all(|key| held.contains(key)));
            assert!(!primary.role().is_primary());
        }
    }

    /// Ends all partitions, and checks that there is one primary datacenter whose revocations reach all others.
    fn heal(&mut self) {
        for (one, other) in (0..32).map(|n| (n / 4 % 4, n % 4)).filter(|(one, other)| one != other)
        {
            let [own, other] = self.pair(one, other);
            own.learn(other);
        }
        let primaries: BTreeSet<_> =
            self.datacenters.iter().map(|it| it.role().primary()).collect();
        assert_eq!(primaries.len(), 1);
        for datacenter in &self.datacenters {
            let is_open =
                datacenter.state.global().row().and_then(|row| row.open_period()).is_some();
            assert_eq!(is_open, datacenter.role().is_primary());
        }

        let primary = (0..4).find(|at| self.source_of(*at).is_none()).expect("a primary one");
        (0..4).for_each(|at| self.copy(at));
        let revoked = keys(&self.datacenters[primary]);
        revoked.iter().for_each(|key| delete(&mut self.datacenters[primary], key));
        self.revoked.extend(revoked.iter().cloned());
        self.datacenters[primary].put_token(token(u16::MAX, "last"));

        for at in 0..4 {
            self.copy(at);
            assert!(
                keys(&self.datacenters[at]).is_disjoint(&revoked),
                "{} keeps a token",
                NAMES[at]
            );
            assert!(self.datacenters[at].tokens().contains(&"last".to_owned()));
            self.follow(at);
        }
    }
}

#[test]
fn nothing_is_lost_or_revived_and_all_agree_in_the_end() {
    #[expect(clippy::disallowed_methods, reason = "chooses how much a test does")]
    let seeds = std::env::var("SEEDS").map_or(SEEDS, |text| text.parse().expect("a number"));
    for seed in 0..seeds {
        let mut world = World::new(seed);
        let run = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            (0..STEPS).for_each(|_| world.step());
            world.heal();
        }));
        assert!(run.is_ok(), "with the seed {seed}");
    }
}
