//! Estimates which commands take long to apply. They are applied on another thread (see
//! `apply_thread`), so that heartbeats are sent and answered in time. Waking that thread costs more
//! than a short command, so Raft's own thread applies all others.

use model::LogIndex;
use model::appconfig::{AppChangeV1, FileEditV1};
use model::client_lease::ClientLeaseCommandV1;
use model::command::{
    CatalogWriteV1, Command, DeregisterV1, EnvelopeV1, KvCommandV1, NodeWriteV1, RegisterV1,
};
use model::instance::InstanceChangeV1;
use model::range::{RangeStepV1, RangeTxnV1};
use model::row::{ClientKindV1, LeaseKeyV1, Status};
use model::txn::{KvVerbV1, TxnOpV1};
use model::znode::ZnodeCommandV1;
use state::State;

/// Maximum number of commands that can be applied in about a millisecond. Also limits the services
/// and checks of one registration, and the operations of one transaction.
const COMMANDS_MAX: usize = 64;
/// Like [`COMMANDS_MAX`], if each command writes a single key, which takes much less time.
const KEYS_MAX: usize = 512;
/// Maximum number of comparisons and steps of a transaction on ranges or znodes that is applied
/// quickly.
const RANGE_STEPS_MAX: usize = 8;
/// Maximum number of locks and prepared queries of a session that can be ended quickly.
const OWNED_MAX: usize = 8;
/// Maximum size in bytes of all these commands together.
const BYTES_MAX: usize = 1 << 20;

/// Returns whether applying these commands to the state may take longer than about a millisecond.
/// `bytes` is the size of their encodings.
pub(super) fn takes_long<'a>(
    commands: impl IntoIterator<Item = &'a (LogIndex, EnvelopeV1)>,
    bytes: usize,
    state: &State,
) -> bool {
    let (mut count, mut commands_max) = (0, KEYS_MAX);
    bytes > BYTES_MAX
        || commands.into_iter().any(|(_, envelope)| {
            count += 1;
            let writes_one_key = match &envelope.command {
                Command::RangeTxnV1(txn) => txn.success.len().max(txn.failure.len()) <= 1,
                Command::ZnodeV1(write) => {
                    matches!(&**write, ZnodeCommandV1::Write { steps, .. } if steps.len() <= 1)
                }
                command => matches!(command, Command::KvV1(_)),
            };
            if !writes_one_key {
                commands_max = COMMANDS_MAX;
            }
            count > commands_max || !changes_few_rows(envelope, state)
        })
}

/// Returns whether a command can only change a few rows. Returns false for rarely used commands,
/// although most of them change few rows, too.
fn changes_few_rows(envelope: &EnvelopeV1, state: &State) -> bool {
    match &envelope.command {
        Command::KvV1(write) => !matches!(write, KvCommandV1::DeleteTree(_)),
        Command::RegisterV1(register)
        | Command::NodeWriteV1(NodeWriteV1 { write: CatalogWriteV1::Register(register), .. }) => {
            registers_few(register, &envelope.namespace, state)
        }
        Command::DeregisterV1(gone)
        | Command::NodeWriteV1(NodeWriteV1 { write: CatalogWriteV1::Deregister(gone), .. }) => {
            removes_few(gone, &envelope.namespace, state)
        }
        Command::TxnV1(ops) => ops.len() <= COMMANDS_MAX && ops.iter().all(uses_one_key),
        Command::RangeTxnV1(txn) => uses_few_keys(txn),
        Command::SessionDestroyV1(id) => {
            !state.session_owns_more_than(&envelope.namespace, *id, OWNED_MAX)
        }
        Command::AppConfigV1(write) => matches!(
            &write.changes[..],
            [AppChangeV1::File(_, edit)] if !matches!(edit, FileEditV1::RemoveReleases(_))
        ),
        Command::ClientLeaseV1(write) => matches!(**write, ClientLeaseCommandV1::Grant { .. }),
        Command::InstancesV1(write) => match &write.changes[..] {
            [change] => registers_one(write.kind, change, &envelope.namespace, state),
            _ => false,
        },
        Command::InstancesV2(write) => match &write.statements[..] {
            [only] => only.change().is_some_and(|change| {
                registers_one(write.kind, change, &envelope.namespace, state)
            }),
            _ => false,
        },
        Command::ZnodeV1(write) => match &**write {
            ZnodeCommandV1::Open { .. }
            | ZnodeCommandV1::Attach { .. }
            | ZnodeCommandV1::Bind(..) => true,
            ZnodeCommandV1::Write { steps, .. } => steps.len() <= RANGE_STEPS_MAX,
            ZnodeCommandV1::Close(session) => {
                state.znodes(&envelope.namespace).ephemerals_of(session.id).nth(OWNED_MAX).is_none()
            }
            ZnodeCommandV1::Reap(_) | ZnodeCommandV1::Import(_) => false,
        },
        Command::SessionCreateV1(_) | Command::MarkedSessionCreateV1(_) | Command::TickV1 => true,
        _ => false,
    }
}

/// Returns whether a deregistration can only change a few rows. A node may have thousands of
/// services. The removal of a check ends the sessions that depend on it, and a session may hold
/// thousands of locks.
fn removes_few(gone: &DeregisterV1, namespace: &str, state: &State) -> bool {
    let is_node = gone.service_id.is_none() && gone.check_id.is_none();
    !is_node && !state.has_sessions(namespace, &gone.node)
}

/// Returns whether a change registers a single instance, in a lease that has few others.
fn registers_one(
    kind: Option<ClientKindV1>,
    change: &InstanceChangeV1,
    namespace: &str,
    state: &State,
) -> bool {
    let (InstanceChangeV1::Register(new), Some(kind)) = (change, kind) else {
        return false;
    };
    let lease = new.lease.map(|lease| LeaseKeyV1 { kind, id: lease.id });
    new.instances.len() == 1
        && lease
            .is_none_or(|key| state.clients(namespace).instances_of(key).nth(OWNED_MAX).is_none())
}

/// Returns whether an operation of a transaction reads or writes at most one key.
fn uses_one_key(op: &TxnOpV1) -> bool {
    matches!(op, TxnOpV1::Kv(op) if !matches!(op.verb, KvVerbV1::GetTree | KvVerbV1::DeleteTree))
}

/// Returns whether a transaction on ranges is short, and uses only the current rows of single keys.
fn uses_few_keys(txn: &RangeTxnV1) -> bool {
    let RangeTxnV1 { comparisons, success, failure } = txn;
    comparisons.len() + success.len() + failure.len() <= RANGE_STEPS_MAX
        && comparisons.iter().all(|comparison| comparison.range.is_single())
        && success.iter().chain(failure).all(|step| match step {
            RangeStepV1::Put(_) => true,
            RangeStepV1::Delete(delete) => delete.range.is_single(),
            RangeStepV1::Read(read) => read.range.is_single() && read.revision == LogIndex::ZERO,
            RangeStepV1::Txn(_) => false,
        })
}

/// Returns whether a registration can only change a few rows. A critical check ends the sessions
/// that depend on it. If a node has a new name, everything under the old name is removed.
fn registers_few(register: &RegisterV1, namespace: &str, state: &State) -> bool {
    let RegisterV1 { node, services, checks, .. } = register;
    let is_renamed = || {
        let known = node.id.and_then(|id| state.node_by_id(namespace, id));
        known.is_some_and(|known| !known.name.eq_ignore_ascii_case(&node.name))
    };
    services.len() + checks.len() <= COMMANDS_MAX
        && (checks.iter().all(|check| check.status != Status::Critical)
            || !state.has_sessions(namespace, &node.name))
        && !is_renamed()
}

#[cfg(test)]
mod tests {
    use model::command::{DeregisterV1, KvPutV1};
    use model::row::{CheckV1, NodeV1, SessionV1};
    use model::txn::KvTxnV1;
    use model::{NodeId, SessionId};

    use super::*;
    use crate::endpoint::fake::envelope;

    fn entry(index: u64, command: Command) -> [(LogIndex, EnvelopeV1); 1] {
        [(LogIndex(index), envelope(command))]
    }

    #[test]
    fn ending_a_session_takes_long_only_if_it_has_many_locks() {
        let (mut state, id) = (State::default(), SessionId([2; 16]));
        let node = NodeV1 { name: "a".into(), ..NodeV1::default() };
        let (services, checks) = (Vec::new(), Vec::new());
        let register = RegisterV1 { node, skip_node_update: false, services, checks };
        state::apply(&mut state, &entry(1, Command::RegisterV1(register)));
        state::apply(
            &mut state,
            &entry(2, Command::SessionCreateV1(SessionV1::new(id, "a".into()))),
        );
        let end = entry(100, Command::SessionDestroyV1(id));
        for locks in 0..=OWNED_MAX as u64 {
            assert!(!takes_long(&end, 100, &state), "{locks}");
            let put = KvPutV1 { key: locks.to_string().into(), value: "v".into(), flags: 0 };
            state::apply(
                &mut state,
                &entry(3 + locks, Command::KvV1(KvCommandV1::Acquire(put, id))),
            );
        }
        assert!(takes_long(&end, 100, &state));
    }

    #[test]
    fn more_writes_of_keys_than_other_commands_can_be_applied_quickly() {
        let delete = Command::KvV1(KvCommandV1::Delete("k".into()));
        for (command, most) in [(delete, KEYS_MAX), (Command::TickV1, COMMANDS_MAX)] {
            let [one] = entry(1, command);
            let is_long = |count| takes_long(&vec![one.clone(); count], 100, &State::default());
            assert_eq!([most, most + 1].map(is_long), [false, true], "{one:?}");
        }
    }

    #[test]
    fn commands_that_may_end_sessions_or_remove_a_node_take_long() {
        let register = |name: &str, status: Status| {
            let id = Some(NodeId([1; 16]));
            Command::RegisterV1(RegisterV1 {
                node: NodeV1 { name: name.into(), id, ..NodeV1::default() },
                skip_node_update: false,
                services: Vec::new(),
                checks: vec![CheckV1 { id: "c".into(), status, ..CheckV1::default() }],
            })
        };
        let deregister = |service: Option<&str>| {
            let service_id = service.map(Into::into);
            Command::DeregisterV1(DeregisterV1 { node: "a".into(), service_id, check_id: None })
        };
        let transaction = |count: usize, verb: KvVerbV1| {
            let op = KvTxnV1 {
                verb,
                key: "k".into(),
                value: "v".into(),
                flags: 0,
                index: LogIndex::ZERO,
                session: "".into(),
            };
            Command::TxnV1(vec![TxnOpV1::Kv(op); count])
        };
        let mut state = State::default();
        state::apply(&mut state, &entry(1, register("a", Status::Passing)));
        let session = SessionV1::new(SessionId([2; 16]), "a".into());
        let mut with_session = state.clone();
        state::apply(&mut with_session, &entry(2, Command::SessionCreateV1(session)));
        // Columns: command, whether it takes long, and whether it does if the node has a session.
        for (command, alone, with_sessions) in [
            (register("A", Status::Warning), false, false),
            (register("a", Status::Critical), false, true),
            (register("b", Status::Passing), true, true),
            (deregister(Some("s")), false, true),
            (deregister(None), true, true),
            (Command::KvV1(KvCommandV1::Delete("k".into())), false, false),
            (Command::KvV1(KvCommandV1::DeleteTree("k".into())), true, true),
            (transaction(64, KvVerbV1::Set), false, false),
            (transaction(65, KvVerbV1::Set), true, true),
            (transaction(1, KvVerbV1::DeleteTree), true, true),
        ] {
            let commands = entry(3, command);
            let found = [&state, &with_session].map(|state| takes_long(&commands, 100, state));
            assert_eq!(found, [alone, with_sessions], "{commands:?}");
        }
    }
}
