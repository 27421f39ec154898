//! Answers other datacenters that copy from this one, and shows operators the state of replication. `promotion`
//! has the commands that change the primary datacenter, and [`crate::primary`] the decisions.

use std::time::Duration;

use futures_util::future::join_all;
use model::acl::{Access, Resource};
use model::command::Command;
use model::primary::{
    DatacenterStatus, DifferenceList, GlobalObject, PrimaryCommandV1, PrimaryOp, PrimaryOverview,
    PrimaryReply,
};
use model::row::{ObjectGroupV1, ObjectKeyV1};
use model::rpc::{Body, Request, RpcError, RpcResult};
use model::{DEFAULT_NAMESPACE, LogIndex, Name};
use state::{GlobalTables, State};
use tokio::time::{Instant, sleep_until, timeout};

use super::acl::actor;
use crate::acl::{self, AclSubject, config_entry};
use crate::consensus::Proposal;
use crate::datacenters::FIRST_ANSWER_USUAL;
use crate::endpoint::route::TimeLimits;
use crate::endpoint::write::body_of;
use crate::endpoint::{AdmittedRequest, Endpoint, rejected};
use crate::leader::new_period;
use crate::primary::promotion::StatusAnswers;
use crate::primary::{DatacenterRole, status};

impl Endpoint {
    /// Returns the role of this datacenter in a state.
    pub(in crate::endpoint) fn role<'a>(&'a self, state: &'a State) -> DatacenterRole<'a> {
        DatacenterRole::new(&self.parts.config, state.global())
    }

    /// Returns the primary datacenter. `None` if this is the primary one.
    pub(in crate::endpoint) fn primary_datacenter(&self) -> Option<Name> {
        self.role(&self.parts.consensus.state()).source()
    }

    /// Handles an operation on the leader.
    pub(in crate::endpoint) async fn handle_primary(
        &self,
        request: &Request,
        op: &PrimaryOp,
        time: &TimeLimits,
        entered: &mut AdmittedRequest,
    ) -> RpcResult {
        self.parts.consensus.confirm_lease().await?;
        let subject = self.authorize(request).await?;
        // These requests wait for changes or for other datacenters, which is no sign of a slow server.
        if request.min_index > LogIndex::ZERO || !op.is_for_servers() {
            entered.park()?;
        }

        let reply = match op {
            PrimaryOp::Objects(groups) => {
                return self.offer_objects(request, groups, time.wait_end).await;
            }
            PrimaryOp::Choice(known) => {
                let is_new = |state: &State| self.role(state).choice() != known.as_ref();
                self.until_global(&[], time.wait_end, is_new).await?;
                PrimaryReply::Choice(self.role(&self.parts.consensus.state()).choice().cloned())
            }
            PrimaryOp::OwnToken => {
                let state = self.parts.consensus.state();
                let token = state.acl().token_by_secret(&request.token);
                let token = token.ok_or(RpcError::AclNotFound)?;
                let accessor = token.accessor;
                PrimaryReply::Token(accessor, state.global().version(&GlobalObject::Token(token)))
            }
            PrimaryOp::Status => PrimaryReply::Status(self.replication_status()),
            PrimaryOp::Overview => PrimaryReply::Overview(self.primary_overview(&subject).await),
            PrimaryOp::Follow { is_dry_run } => self.follow(&subject, *is_dry_run).await?,
            PrimaryOp::Promote { is_forced, is_dry_run } => PrimaryReply::Promotion(
                self.promote(request, &subject, *is_forced, *is_dry_run).await?,
            ),
            PrimaryOp::HandOver(next) => {
                self.hand_over(&subject, next).await?;
                PrimaryReply::Status(self.replication_status())
            }
        };
        self.reply(LogIndex(1), reply.into())
    }

    /// Waits for a condition on the objects of these groups, or on this datacenter's part in replication. Returns
    /// whether it holds. Fails if this server stops leading first.
    pub(in crate::endpoint) async fn until_global(
        &self,
        groups: &[ObjectGroupV1],
        end: Instant,
        is_reached: impl Fn(&State) -> bool,
    ) -> Result<bool, RpcError> {
        let consensus = &self.parts.consensus;
        let keys = GlobalTables::watch_keys(groups);
        let mut leadership = self.leadership.clone();
        loop {
            let changed = consensus.registry().register(&keys);
            if is_reached(&consensus.state()) {
                return Ok(true);
            }
            tokio::select! {
                biased;
                () = self.parts.stop.cancelled() => return Err(RpcError::Leaving),
                _ = leadership.until(|now| !now.is_leader) => return Err(RpcError::NoLeader),
                () = sleep_until(end) => return Ok(false),
                _ = changed => {}
            }
        }
    }

    /// Proposes a command on behalf of a request, and returns whether it had its effect.
    pub(super) async fn propose_primary(
        &self,
        subject: &AclSubject,
        command: Command,
    ) -> Result<bool, RpcError> {
        let proposal = Proposal {
            namespace: DEFAULT_NAMESPACE.into(),
            retry: None,
            actor: actor(subject),
            reason: Name::default(),
            command,
        };
        let (_, outcome) = self.parts.consensus.propose(proposal).await?;
        Ok(body_of(outcome)? != Body::Bool(false))
    }

    /// Answers [`PrimaryOp::Objects`].
    async fn offer_objects(
        &self,
        request: &Request,
        groups: &[ObjectGroupV1],
        wait_end: Instant,
    ) -> RpcResult {
        if groups.is_empty() || !groups.is_sorted_by(|one, next| one < next) {
            return Err(rejected("the groups of objects must be different and in order"));
        }
        if groups != [ObjectGroupV1::Entries] && !self.parts.config.acl.enabled {
            return Err(rejected(acl::DISABLED));
        }

        let index = |state: &State| state.global().index(groups).max(LogIndex(1));
        self.until_global(groups, wait_end, |state| index(state) != request.min_index).await?;
        self.parts.consensus.confirm_lease().await?;
        // The token may have been deleted during the wait.
        let subject = self.authorize(request).await?;
        if groups.contains(&ObjectGroupV1::Tokens) && !subject.manages() {
            return Err(rejected(
                "Failed to retrieve unredacted tokens - replication requires acl:write",
            ));
        }
        self.require_periods(&subject).await?;

        let state = self.parts.consensus.state();
        let index = index(&state);
        if index == request.min_index {
            return self.reply(index, PrimaryReply::Objects(None).into());
        }
        let groups = groups.to_vec();
        let list = rt::large_work(move || state.global().offer(&groups)).await;

        // An incomplete list would delete the missing entries in the other datacenter.
        let is_hidden = |object: &GlobalObject| matches!(object, GlobalObject::Entry(row) if !config_entry::reads(&subject, row));
        if list.objects.iter().any(|(object, _)| is_hidden(object)) {
            return Err(rejected("the replication token may not read all config entries"));
        }
        self.reply(index, PrimaryReply::Objects(Some(list)).into())
    }

    /// Makes sure that each global object has a version. The first period begins here, so a datacenter from which
    /// none copies writes nothing for replication.
    pub(super) async fn require_periods(&self, subject: &AclSubject) -> Result<(), RpcError> {
        let state = self.parts.consensus.state();
        let row = state.global().row();
        let is_primary = self.role(&state).is_primary();
        if !status::is_upgraded(&state) || !(is_primary || row.is_some_and(|row| row.has_copied()))
        {
            // The other datacenter then asks as the previous release does.
            return Err(RpcError::Protocol("the global objects have no versions yet".to_owned()));
        }
        if !self.parts.duties.replication.is_settled() {
            return Err(RpcError::NotReady);
        }

        if row.is_none() {
            let id = new_period(&self.parts.rng);
            let first = PrimaryCommandV1::Turn { id, is_primary, after: LogIndex(u64::MAX) };
            self.propose_primary(subject, first.into()).await?;
        }
        Ok(())
    }

    pub(super) fn replication_status(&self) -> DatacenterStatus {
        let config = &self.parts.config;
        let facts = self.parts.duties.replication.facts(config);
        status::of(config, &self.parts.consensus.state(), facts, self.parts.clock.wall_ms())
    }

    /// Returns the differences that this datacenter holds back, as far as a token may read them.
    pub(super) fn differences(&self, subject: &AclSubject) -> DifferenceList {
        let config = &self.parts.config;
        let is_readable = |key: &ObjectKeyV1| match key {
            ObjectKeyV1::Entry(kind, name) => config_entry::check_read(subject, kind, name).is_ok(),
            _ => subject.allows(Resource::Acl, Access::Read, b""),
        };
        let facts = self.parts.duties.replication.facts(config);
        status::differences(config, &self.parts.consensus.state(), facts, is_readable)
    }

    /// Asks all other datacenters for their status, and waits for each no longer than `limit`.
    pub(super) async fn ask_statuses(&self, limit: Duration) -> StatusAnswers {
        let ask = async |name: Name| {
            let request =
                Request { hold_ms: rt::millis(limit), ..Request::new(PrimaryOp::Status.into()) };
            let answer = timeout(limit, self.parts.datacenters.ask(&name, request)).await;
            let answer = answer.unwrap_or_else(|_| Err(RpcError::remote_outage()));
            (name, answer.and_then(|reply| reply.body.try_into()))
        };

        let mut names = self.parts.datacenters.nearest_first();
        names.sort_unstable();
        join_all(names.into_iter().map(ask).collect::<Vec<_>>()).await
    }

    async fn primary_overview(&self, subject: &AclSubject) -> PrimaryOverview {
        let reads_methods = subject.allows(Resource::Acl, Access::Read, b"");
        let readable = |mut status: DatacenterStatus| {
            status.auth_methods.take_if(|_| !reads_methods);
            status.namespaces.retain(|name| subject.sees_namespace(name));
            status
        };
        let cause = |error: RpcError| match error {
            RpcError::Protocol(_) => Name::from("it runs an earlier release"),
            error => error.to_string().into(),
        };

        let answers = self.ask_statuses(FIRST_ANSWER_USUAL).await.into_iter();
        PrimaryOverview {
            others: answers.map(|(name, it)| (name, it.map(readable).map_err(cause))).collect(),
            own: readable(self.replication_status()),
            differences: self.differences(subject),
        }
    }
}
