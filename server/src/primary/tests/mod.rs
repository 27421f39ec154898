//! Datacenters with the real state machine, which copy from each other without a network.
//!
//! | module | purpose |
//! |---|---|
//! | `breaks` | each kind of break, and what it holds back |
//! | `promotions` | each case of a promotion |
//! | `simulation` | random changes, restores, partitions and promotions |

mod breaks;
mod promotions;
mod simulation;

use bytes::Bytes;
use model::command::{
    AclCommandV1, AclKeyV1, AclPutModeV1, AclRowV1, Command, ConfigEntryCommandV1,
    ConfigEntryKeyV1, Outcome, RESTORE_CHUNK_BYTES_MAX, RestoreChunkV1, RestoreCommitV1,
    STATE_VERSION,
};
use model::primary::{DatacenterStatus, PrimaryCommandV1, PromotionKind};
use model::row::{
    AclPolicyV1, AclTokenV1, ConfigEntryV1, HoldReasonV1, ObjectGroupV1, PeriodId, PrimaryChoiceV1,
    SecretV1,
};
use model::rpc::RpcError;
use model::{AclId, LogIndex, NodeId};
use rt::Rng;
use sha2::{Digest as _, Sha256};
use state::State;

use super::promotion::{self, PromotionPlan, PromotionRefusal};
use super::status::{self, LeaderFacts};
use super::{BreakPolicy, DatacenterRole, ReplicationRound};
use crate::acl::empty_token;
use crate::config::Config;
use crate::endpoint::fake;

const NOW_MS: u64 = 1_000;
const KIND: &str = "service-defaults";

struct Datacenter {
    config: Config,
    state: State,
    rng: Rng,
}

fn id(number: u16) -> AclId {
    let mut bytes = [7; 16];
    bytes[..2].copy_from_slice(&number.to_be_bytes());
    AclId(bytes)
}

fn token(number: u16, description: &str) -> AclTokenV1 {
    let secret = SecretV1(format!("secret-{number}").into());
    AclTokenV1 { secret, description: description.into(), ..empty_token(id(number)) }
}

fn policy(number: u16, name: &str) -> AclPolicyV1 {
    let [builtin, _] = model::acl::builtin_policies();
    AclPolicyV1 { id: id(number), name: name.into(), ..builtin }
}

impl Datacenter {
    /// Starts a new cluster whose settings make `dc1` the primary datacenter.
    fn new(name: &str, seed: u64) -> Self {
        Self::with_primary(name, "dc1", seed)
    }

    fn with_primary(name: &str, primary: &str, seed: u64) -> Self {
        let mut config = Config { datacenter: name.to_owned(), ..fake::config() };
        config.acl.enabled = true;
        config.acl.replicate_tokens = true;
        config.acl.primary_datacenter = primary.to_owned();

        let mut datacenter = Self { config, state: State::default(), rng: Rng::from_seed(seed) };
        datacenter.apply(Command::StateVersionV1(STATE_VERSION));
        datacenter.elect();
        datacenter
    }

    fn role(&self) -> DatacenterRole<'_> {
        DatacenterRole::new(&self.config, self.state.global())
    }

    fn try_apply(&mut self, command: impl Into<Command>) -> Outcome {
        let position = LogIndex(self.state.log_position(self.state.applied()).0 + 1);
        let entry = (position, fake::envelope(command.into()));
        let (outcome, _) = state::apply(&mut self.state, &[entry]).remove(0);
        self.state.verify().expect("a consistent state");
        outcome
    }

    fn apply(&mut self, command: impl Into<Command>) {
        let outcome = self.try_apply(command);
        assert!(matches!(outcome, Outcome::Done | Outcome::Bool(true)), "{outcome:?}");
    }

    /// Does what a new leader does.
    fn elect(&mut self) {
        let id = PeriodId(self.rng.u64());
        let is_primary = self.role().is_primary();
        self.apply(PrimaryCommandV1::Turn { id, is_primary, after: self.state.applied() });
    }

    fn restore(&mut self, snapshot: &State) {
        let blocks = state::snapshot::dump(snapshot);
        let bytes: Vec<u8> =
            blocks.flat_map(|it| state::stage::frame(&it).expect("small")).collect();
        assert!(bytes.len() <= RESTORE_CHUNK_BYTES_MAX);

        let id = NodeId(self.rng.bytes16());
        let commit = RestoreCommitV1 {
            id,
            length: bytes.len() as u64,
            sha256: Sha256::digest(&bytes).into(),
        };
        self.apply(Command::RestoreChunkV1(RestoreChunkV1 {
            id,
            offset: 0,
            bytes: Bytes::from(bytes),
        }));
        self.apply(Command::RestoreCommitV1(commit));
        self.elect();
    }

    fn put(&mut self, row: AclRowV1) {
        self.apply(Command::AclV1(AclCommandV1::Put(vec![row], AclPutModeV1::Any)));
    }

    fn put_token(&mut self, token: AclTokenV1) {
        self.put(AclRowV1::Token(Box::new(token)));
    }

    fn put_policy(&mut self, number: u16, name: &str) {
        self.put(AclRowV1::Policy(Box::new(policy(number, name))));
    }

    fn delete(&mut self, key: AclKeyV1) {
        self.apply(Command::AclV1(AclCommandV1::Delete(vec![key])));
    }

    fn put_entry(&mut self, name: &str, json: &str) {
        let row = ConfigEntryV1 {
            kind: KIND.into(),
            name: name.into(),
            json: SecretV1(json.into()),
            create_index: LogIndex::ZERO,
            modify_index: LogIndex::ZERO,
        };
        self.apply(Command::ConfigEntryV1(ConfigEntryCommandV1::Put(Box::new(row), None)));
    }

    fn delete_entry(&mut self, name: &str) {
        let key = ConfigEntryKeyV1 { kind: KIND.into(), name: name.into() };
        self.apply(Command::ConfigEntryV1(ConfigEntryCommandV1::Delete(key, None)));
    }

    fn commands_to_copy(&self, primary: &Self, policy: BreakPolicy) -> Vec<Command> {
        let theirs = primary.state.global().offer(&ObjectGroupV1::ALL);
        ReplicationRound::new(&self.state, &theirs, policy, NOW_MS).commands()
    }

    fn round(&mut self, primary: &Self, policy: BreakPolicy) {
        for command in self.commands_to_copy(primary, policy) {
            self.apply(command);
        }
        assert_eq!(self.commands_to_copy(primary, BreakPolicy::Hold), [], "one round is enough");
    }

    fn copy(&mut self, primary: &Self) {
        self.round(primary, BreakPolicy::Hold);
    }

    fn follow(&mut self, primary: &Self) {
        self.round(primary, BreakPolicy::Accept);
    }

    fn status(&self) -> DatacenterStatus {
        status::of(&self.config, &self.state, LeaderFacts::default(), NOW_MS)
    }

    /// Plans a promotion while these datacenters answer, and `silent` ones do not.
    fn plan(&self, others: &[&Self], silent: &[&str]) -> Result<PromotionPlan, PromotionRefusal> {
        let answers = others.iter().map(|other| (other.status().name, Ok(other.status())));
        let silent = silent.iter().map(|name| ((*name).into(), Err(RpcError::remote_outage())));
        promotion::plan(&self.status(), &answers.chain(silent).collect(), &self.state)
    }

    fn choose(&mut self, choice: &PrimaryChoiceV1) {
        let id = PeriodId(self.rng.u64());
        let is_primary = *choice.datacenter == *self.config.datacenter;
        self.apply(PrimaryCommandV1::Choose { choice: choice.clone(), id, is_primary });
    }

    /// Takes over the choice of another datacenter, if that concerns this one.
    fn learn(&mut self, from: &Self) {
        if let Some(choice) = from.role().choice().filter(|choice| self.role().accepts(choice)) {
            self.choose(choice);
        }
    }

    fn force(&mut self) {
        let plan = self.plan(&[], &[]).expect("possible");
        assert_eq!(plan.report.kind, PromotionKind::Forced);
        self.choose(&plan.choice);
    }

    fn take_over(&mut self, primary: &mut Self) {
        let plan = self.plan(&[primary], &[]).expect("possible");
        assert_eq!(plan.report.kind, PromotionKind::Handover);

        primary.apply(PrimaryCommandV1::HandOver { next: plan.choice.clone(), token: None });
        self.copy(primary);
        assert!(promotion::covers(&self.status(), &primary.status()));
        self.choose(&plan.choice);
        primary.learn(self);
    }

    /// Returns the descriptions of the tokens.
    fn tokens(&self) -> Vec<String> {
        self.state.acl().tokens().iter().map(|token| token.description.to_string()).collect()
    }

    fn policies(&self) -> Vec<String> {
        self.state.acl().policies().iter().map(|policy| policy.name.to_string()).collect()
    }

    fn entries(&self) -> Vec<String> {
        let rows = self.state.config_entries("default");
        rows.iter().map(|row| format!("{}={}", row.name, row.json.0)).collect()
    }

    #[track_caller]
    fn assert_held(&self, expected: &[(&str, HoldReasonV1)]) {
        let held = self.state.global().held().map(|(_, held)| (&*held.label, held.reason));
        assert_eq!(held.collect::<Vec<_>>(), expected);
    }

    fn refuses(&self, secret: &str) -> bool {
        self.state.global().refuses(&model::acl::secret_hash(secret))
    }
}

/// Returns `dc1` with the tokens `a` and `b`, and `dc2` with their copies.
fn pair() -> [Datacenter; 2] {
    let mut primary = Datacenter::new("dc1", 1);
    primary.put_token(token(1, "a"));
    primary.put_token(token(2, "b"));

    let mut secondary = Datacenter::new("dc2", 2);
    secondary.copy(&primary);
    [primary, secondary]
}
