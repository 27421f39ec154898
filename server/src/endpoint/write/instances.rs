//! The instances of Nacos, Eureka and Polaris.
//!
//! Permissions and results depend on the stored rows, so a write first confirms that this server still
//! leads and has applied all earlier entries.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Name;
use model::api::characters;
use model::client_lease::RenewalResult;
use model::command::Command;
use model::gossip::members::{Member, MemberState};
use model::instance::names::{NACOS_ALIAS_PREFIX, nacos_second_key, nacos_service};
use model::instance::{
    CHANGES_MAX, InstanceChangeV1, InstanceCommandV2, InstanceOp, InstanceStatementV1,
    METADATA_BYTES_MAX, StatementContentV1, owners,
};
use model::row::{ClientKindV1, InstanceKeyV1, LeaseKeyV1, RegistrationSubjectV1};
use model::rpc::{Body, RpcError};
use state::{ChangeVerdict, State, StatementVerdict};

use super::WriteScope;
use super::clients::admit_lease;
use crate::endpoint::{Endpoint, WriteResult, rejected};

/// Maximum number of instances with details in a namespace, and of services with settings.
const INSTANCES_MAX: usize = 2_000_000;

/// Maximum size of the names that are remembered of a missing instance, in bytes.
const REMEMBERED_BYTES_MAX: usize = 4_096;

type Verdict = Result<StatementVerdict, RpcError>;

impl Endpoint {
    /// Proposes the statements that are allowed and needed, all in one log entry.
    pub(super) async fn write_instances(
        &self,
        frame: &WriteScope<'_>,
        op: &InstanceOp,
    ) -> WriteResult {
        let (kind, mut statements) = statements_of(op)?;
        // Repeating the changes is harmless, and a retry may need others of them.
        let frame = &frame.without_retry();
        self.parts.consensus.confirm_lease().await?;
        // An owner reports silence only once, often within milliseconds of an election.
        let has_silence =
            statements.iter().any(|it| matches!(it.content, StatementContentV1::Unheard(_)));
        if has_silence && !self.parts.duties.client_leases.are_running() {
            return Err(RpcError::NotReady);
        }
        let state = self.parts.consensus.state();
        let judge = StatementJudge {
            frame,
            state: &state,
            kind,
            is_strict: self.parts.config.acl.strict_service_permissions,
            wall_ms: self.parts.clock.wall_ms(),
        };
        let mut verdicts: Vec<Verdict> = statements.iter_mut().map(|it| judge.judge(it)).collect();
        let mut index = state.applied();
        let allowed = statements.iter().zip(&verdicts).filter(|(_, verdict)| verdict.is_ok());
        allowed.for_each(|(statement, _)| self.note_silence(&judge, statement));
        drop(state);
        admit_edits_of_new_instances(&statements, &mut verdicts);
        if let Some(kind) = kind {
            self.renew_unchanged(frame, kind, &statements, &mut verdicts).await?;
        }
        let owned: Vec<_> = statements.iter().map(|it| owned_registration(kind, it)).collect();
        let is_needed = |verdict: &Verdict| verdict.as_ref().is_ok_and(|it| it.is_needed());
        let needed = statements.into_iter().zip(&verdicts).filter(|(_, it)| is_needed(it));
        let statements: Vec<_> = needed.map(|(statement, _)| statement).collect();
        if !statements.is_empty() {
            let command = InstanceCommandV2 { kind, accessor: frame.accessor(), statements };
            index = self.propose(frame, Command::InstancesV2(Box::new(command))).await?.0;
        }
        let state = self.parts.consensus.state();
        let tables = state.clients(frame.namespace);
        let results = verdicts.into_iter().zip(owned).map(|(verdict, owned)| {
            let is_found = result_of(verdict?.change)?;
            Ok(match owned {
                Some((service, subject)) => {
                    Body::Registrations(vec![tables.registration(&service, subject)])
                }
                None => Body::Bool(is_found),
            })
        });
        Ok((index, Body::Batch(results.collect())))
    }

    /// Tells the timers if a statement says that an owner no longer hears a client.
    fn note_silence(&self, judge: &StatementJudge<'_>, statement: &InstanceStatementV1) {
        let (StatementContentV1::Unheard(id), Some(owner), Some(kind)) =
            (&statement.content, &statement.owner, judge.kind)
        else {
            return;
        };
        let (namespace, key) = (judge.frame.namespace, LeaseKeyV1 { kind, id: *id });
        let subject = RegistrationSubjectV1::Lease(key);
        let stored = judge.state.clients(namespace).registration(&statement.service, subject);
        let Some(first) = stored.instances.first() else { return };
        let mut all: Vec<&str> = owners::of(&first.rows).collect();
        // The token of a node counts only for the leases that this node owns.
        let may_write =
            judge.frame.permissions(judge.state).write_service(&statement.service).is_ok();
        if all.is_empty() || !(may_write || all.contains(&&**owner)) {
            return;
        }
        // The client has had the time to come here from owners that have died, or have restarted since.
        if let Some(silence_ms) =
            statement.age_ms.filter(|it| *it >= rt::millis(owners::CLIENTS_MOVE_TIME))
        {
            let (members, heard_ms) =
                (self.parts.gossip.members(), judge.wall_ms.saturating_sub(silence_ms));
            let has_stayed =
                |it: &Arc<Member>| it.state == MemberState::Alive && it.generation <= heard_ms;
            all.retain(|name| members.binary_search(name).is_some_and(has_stayed));
        }
        self.parts.duties.client_leases.on_silence(namespace, key, owner, &all, self.now());
    }

    /// Renews the leases of the registrations that change nothing.
    async fn renew_unchanged(
        &self,
        frame: &WriteScope<'_>,
        kind: ClientKindV1,
        statements: &[InstanceStatementV1],
        verdicts: &mut [Verdict],
    ) -> Result<(), RpcError> {
        let unchanged = statements.iter().zip(verdicts).filter_map(|(statement, verdict)| {
            let verdict =
                verdict.as_mut().ok().filter(|it| it.change == ChangeVerdict::Unchanged)?;
            Some((verdict, statement.change().and(statement.lease_id())?))
        });
        let (verdicts, ids): (Vec<_>, Vec<u64>) = unchanged.unzip();
        if ids.is_empty() {
            return Ok(());
        }
        let renewed = self.renew_client_leases(frame, kind, &ids).await?;
        for (verdict, result) in verdicts.into_iter().zip(renewed) {
            if result == RenewalResult::Unknown {
                verdict.change = ChangeVerdict::Needed;
            }
        }
        Ok(())
    }
}

/// Returns the protocol and the statements of a write.
fn statements_of(
    op: &InstanceOp,
) -> Result<(Option<ClientKindV1>, Vec<InstanceStatementV1>), RpcError> {
    let (kind, statements): (_, Vec<_>) = match op {
        InstanceOp::Write(kind, changes) => {
            let statement = |it: &InstanceChangeV1| InstanceStatementV1::new("".into(), it.clone());
            (*kind, changes.iter().map(statement).collect())
        }
        InstanceOp::State(kind, statements, _) => (Some(*kind), statements.clone()),
        InstanceOp::RetiredWriteFor(never) => match *never {},
        InstanceOp::Read { .. } => return Err(rejected("this operation is not a write")),
    };
    if statements.len() > CHANGES_MAX {
        return Err(rejected(format!("more than {CHANGES_MAX} changes of instances at once")));
    }
    if kind == Some(ClientKindV1::ZooKeeper) {
        return Err(rejected("only the leader registers the instances of znodes"));
    }
    Ok((kind, statements))
}

/// Decides about the statements of one request.
struct StatementJudge<'a> {
    frame: &'a WriteScope<'a>,
    state: &'a State,
    kind: Option<ClientKindV1>,
    is_strict: bool,
    /// The time in Unix milliseconds.
    wall_ms: u64,
}

impl StatementJudge<'_> {
    /// Completes a statement, and returns what it would do. Fails if it is invalid, forbidden, or beyond
    /// a limit.
    fn judge(&self, statement: &mut InstanceStatementV1) -> Verdict {
        let (namespace, kind) = (self.frame.namespace, self.kind);
        let permissions = self.frame.permissions(self.state);
        statement.check().map_err(rejected)?;
        match &mut statement.content {
            StatementContentV1::Change(change) => {
                if kind == Some(ClientKindV1::Nacos) {
                    avoid_taken_keys(self.state, namespace, change);
                }
                permissions.change(kind, change, self.is_strict)?;
                self.check_characters(change).map_err(rejected)?;
                self.admit(change)?;
            }
            // An owner that has restarted has only its own token. It can end nothing but the time that this
            // leader has added to the lease.
            StatementContentV1::Unheard(_)
                if permissions.speaks_for(statement.owner.as_deref()) =>
            {
                return Ok(ChangeVerdict::Unchanged.into());
            }
            StatementContentV1::Heard(_) | StatementContentV1::Unheard(_) => {
                permissions.write_service(&statement.service)?;
            }
            StatementContentV1::RemoveLeased(key) => permissions.write_instance(key)?,
        }
        statement.service = self.service_of(statement);
        let tables = self.state.clients(namespace);
        Ok(tables.judge_statement(kind, statement, self.wall_ms))
    }

    /// Returns the service under which the version of a statement is stored. Only the sender knows that
    /// of a missing instance, and a token must not leave versions in the services of others.
    fn service_of(&self, statement: &InstanceStatementV1) -> Name {
        let tables = self.state.clients(self.frame.namespace);
        let (stored, key_bytes) = match statement.change() {
            Some(InstanceChangeV1::Register(new)) => (Some(&new.service), 0),
            Some(InstanceChangeV1::Deregister(key)) => {
                (tables.details(key).map(|row| &row.service), key.node.len() + key.id.len())
            }
            _ => (None, 0),
        };
        let named = || {
            Some(&statement.service).filter(|service| {
                service.len() + key_bytes <= REMEMBERED_BYTES_MAX
                    && self.frame.permissions(self.state).write_service(service).is_ok()
            })
        };
        stored.or_else(named).cloned().unwrap_or_default()
    }

    fn check_characters(&self, change: &InstanceChangeV1) -> Result<(), String> {
        let namespace = self.frame.namespace;
        match change {
            InstanceChangeV1::Register(new) => characters::check_instances(new, |key| {
                self.state.service(namespace, &key.node, &key.id)
            }),
            InstanceChangeV1::PutSettings(new) => {
                let stored = self.state.clients(namespace).settings(&new.name);
                characters::check_name("service name", &new.name, stored.map(|it| &*it.name))
            }
            _ => Ok(()),
        }
    }

    /// Fails if a change is beyond a limit of its namespace.
    fn admit(&self, change: &InstanceChangeV1) -> Result<(), RpcError> {
        let tables = self.state.clients(self.frame.namespace);
        let rows = match (change, self.kind) {
            (InstanceChangeV1::Register(new), Some(kind)) => {
                let lease = new.lease.map(|lease| LeaseKeyV1 { kind, id: lease.id });
                if lease.is_some_and(|key| tables.leases().get(key).is_none()) {
                    admit_lease(self.state, self.frame.namespace, kind)?;
                }
                if tables.instance_count() + new.instances.len() <= INSTANCES_MAX {
                    return Ok(());
                }
                let added = new.instances.iter().filter(|it| tables.details(&it.key).is_none());
                Some(added.count())
                    .filter(|it| *it > 0)
                    .map_or(0, |it| it + tables.instance_count())
            }
            (InstanceChangeV1::PutSettings(new), _) if tables.settings(&new.name).is_none() => {
                tables.settings_count() + 1
            }
            _ => 0,
        };
        if rows > INSTANCES_MAX {
            let text =
                format!("a namespace can have {INSTANCES_MAX} instances or services at most");
            return Err(rejected(text));
        }
        Ok(())
    }
}

/// Gives the instances of a change their second keys where they would replace a persistent instance
/// of Nacos with an ephemeral one, or an instance of another spelling of the service.
fn avoid_taken_keys(state: &State, namespace: &str, change: &mut InstanceChangeV1) {
    let tables = state.clients(namespace);
    let place = |key: &mut InstanceKeyV1, has_lease: bool| {
        let Some(service) = nacos_service(&key.node, &key.id) else { return };
        let is_taken = tables.details(key).is_some_and(|old| {
            old.kind == ClientKindV1::Nacos
                && (*old.service != *service || has_lease && old.lease.is_none())
        });
        // An instance keeps its second key also after the first one has become free.
        let has_second = || {
            tables.has_id_with_prefix(&key.node, NACOS_ALIAS_PREFIX)
                && tables.details(&nacos_second_key(key, has_lease)).is_some()
        };
        if is_taken || has_second() {
            *key = nacos_second_key(key, has_lease);
        }
    };
    match change {
        InstanceChangeV1::Register(new) => {
            new.instances.iter_mut().for_each(|it| place(&mut it.key, new.lease.is_some()));
        }
        InstanceChangeV1::PrepareOverride(key, _) => place(key, true),
        _ => {}
    }
}

/// Lets the edits through whose instances an earlier change of the same batch creates.
fn admit_edits_of_new_instances(statements: &[InstanceStatementV1], verdicts: &mut [Verdict]) {
    if !verdicts.iter().flatten().any(|verdict| verdict.change == ChangeVerdict::Missing) {
        return;
    }
    let mut created = BTreeSet::<&InstanceKeyV1>::new();
    for (statement, verdict) in statements.iter().zip(verdicts) {
        let (Some(change), Ok(verdict)) = (statement.change(), verdict) else { continue };
        match (change, verdict.change) {
            (InstanceChangeV1::Register(new), ChangeVerdict::Needed) => {
                created.extend(new.instances.iter().map(|it| &it.key));
            }
            (InstanceChangeV1::Edit(key, _), ChangeVerdict::Missing) if created.contains(key) => {
                verdict.change = ChangeVerdict::Needed;
            }
            _ => {}
        }
    }
}

/// Returns the registration that the owner of a statement gets with the reply.
fn owned_registration(
    kind: Option<ClientKindV1>,
    statement: &InstanceStatementV1,
) -> Option<(Name, RegistrationSubjectV1)> {
    statement.owner.as_ref()?;
    let lease = LeaseKeyV1 { kind: kind?, id: statement.lease_id()? };
    Some((Name::clone(&statement.service), RegistrationSubjectV1::Lease(lease)))
}

/// Returns whether the object of a change exists, and the catalog has no later change of it.
fn result_of(verdict: ChangeVerdict) -> Result<bool, RpcError> {
    match verdict {
        ChangeVerdict::Needed | ChangeVerdict::Unchanged => Ok(true),
        ChangeVerdict::Missing | ChangeVerdict::Outdated => Ok(false),
        ChangeVerdict::Foreign => Err(RpcError::Forbidden(
            "the instance with this address and id was registered through another protocol, or \
             for another service; change it there"
                .to_owned(),
        )),
        ChangeVerdict::TooLarge => Err(rejected(format!(
            "the metadata of the instance would exceed {METADATA_BYTES_MAX} bytes"
        ))),
    }
}
