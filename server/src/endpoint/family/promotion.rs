//! Promotes this datacenter, hands its role over to another one, or accepts the side of the primary one.
//!
//! A handover has three steps. The old primary datacenter stops changing global objects. The new one copies all
//! that it has. Then the new one stores the choice, from which all others learn it. Only the last step changes a
//! role, so the command can be repeated after any failure.

use std::time::Duration;

use futures_util::future::try_join_all;
use model::acl::{Access, GLOBAL_MANAGEMENT, Resource};
use model::command::{
    AclCommandV1, AclPutModeV1, AclRowV1, Command, ConfigEntryCommandV1, Rejection,
};
use model::primary::{
    DatacenterStatus, HANDING_OVER, PrimaryCommandV1, PrimaryOp, PrimaryReply, PromotionKind,
    PromotionReport,
};
use model::row::{AclTokenV1, ObjectKeyV1, PrimaryChoiceV1, SecretV1};
use model::rpc::{Request, RpcError};
use model::{AclId, Name};
use state::State;

use crate::acl::{AclSubject, empty_token};
use crate::endpoint::{Endpoint, rejected};
use crate::leader::{ReplicationRounds, new_period};
use crate::primary::promotion::{self, PromotionPlan};
use crate::primary::status::replication_token;

/// Time after which a datacenter counts as silent for a promotion. It exceeds an election there.
const STATUS_MAX: Duration = Duration::from_secs(5);
/// Maximum time for a round of replication that a command waits for.
const ROUND_MAX: Duration = Duration::from_secs(15);
/// Maximum time for which a write waits for the end of a handover.
const HANDOVER_MAX: Duration = Duration::from_secs(3);

impl Endpoint {
    /// Fails unless the request has a management token for which no other datacenter had to be asked.
    fn require_own_manager(&self, request: &Request, subject: &AclSubject) -> Result<(), RpcError> {
        subject.require(Resource::Operator, Access::Write, b"")?;
        let is_known = || self.parts.consensus.state().acl().acting_token(&request.token).is_some();
        if subject.is_unlimited() || subject.is_anonymous() || is_known() {
            return Ok(());
        }
        Err(RpcError::PermissionDenied(format!(
            "{} has no copy of this token, and a promotion must not depend on another datacenter; \
             use an older management token, or a local one",
            self.parts.config.datacenter
        )))
    }

    /// Returns the replications of global objects that run in a secondary datacenter.
    fn object_rounds(&self) -> Vec<&ReplicationRounds> {
        let replication = &self.parts.duties.replication;
        let acl = self.parts.config.acl.enabled.then_some(&replication.acl);
        acl.into_iter().chain([&replication.entries]).collect()
    }

    /// Answers [`PrimaryOp::Follow`].
    pub(super) async fn follow(
        &self,
        subject: &AclSubject,
        is_dry_run: bool,
    ) -> Result<PrimaryReply, RpcError> {
        subject.require(Resource::Operator, Access::Write, b"")?;
        let Some(primary) = self.primary_datacenter() else {
            let own = &self.parts.config.datacenter;
            return Err(rejected(format!(
                "{own} is the primary datacenter; run this command at a secondary one"
            )));
        };

        let replication = &self.parts.duties.replication;
        let mut all = self.object_rounds();
        if is_dry_run {
            // The preview is as current as the primary datacenter allows.
            let _ = try_join_all(all.iter().map(|rounds| rounds.catch_up(STATUS_MAX))).await;
            let held = self.differences(subject);
            return Ok(PrimaryReply::Followed(held.clone(), held));
        }

        let before = self.differences(subject);
        // Without the service mesh in both datacenters, its replication always fails.
        let has_authority = self.parts.consensus.state().service_ca().is_some();
        all.extend(
            (has_authority && self.parts.config.connect.is_some())
                .then_some(&replication.authority),
        );
        let accepted = try_join_all(all.iter().map(|rounds| rounds.accept(ROUND_MAX))).await;
        accepted.map_err(|error| rejected(format!("cannot copy from {primary}: {error}")))?;

        tracing::info!(%primary, differences = before.count, "accepted the side of the primary datacenter");
        Ok(PrimaryReply::Followed(before, self.differences(subject)))
    }

    /// Answers [`PrimaryOp::Promote`].
    pub(super) async fn promote(
        &self,
        request: &Request,
        subject: &AclSubject,
        is_forced: bool,
        is_dry_run: bool,
    ) -> Result<PromotionReport, RpcError> {
        let others = self.ask_statuses(STATUS_MAX).await;
        let plan =
            promotion::plan(&self.replication_status(), &others, &self.parts.consensus.state());
        let PromotionPlan { choice, mut report } = plan.map_err(|it| rejected(it.to_string()))?;
        self.require_own_manager(request, subject)?;
        if report.kind == PromotionKind::Unneeded {
            return Ok(report);
        }

        // A primary datacenter that takes its role back has all changes itself.
        if report.kind == PromotionKind::Handover && self.primary_datacenter().is_some() {
            let mut taken = self.copy_objects().await;
            if taken.is_ok() && !is_dry_run {
                taken = self.take_over(&report.previous, &choice).await;
            }
            if let Err(error) = taken {
                report.kind = PromotionKind::Forced;
                report.cause = format!("the handover has failed: {error}").into();
            }
        }
        report.differences = self.differences(subject);
        if is_dry_run {
            return Ok(report);
        }

        let PromotionReport { previous, cause, .. } = &report;
        if report.kind == PromotionKind::Forced && !is_forced {
            return Err(rejected(format!(
                "the datacenter {previous} cannot hand over ({cause}). Repeat the command when it \
                 answers. To promote without its newest changes, add -force"
            )));
        }
        let id = new_period(&self.parts.rng);
        let number = choice.number;
        let choose = PrimaryCommandV1::Choose { choice, id, is_primary: true };
        if !self.propose_primary(subject, choose.into()).await? {
            return Err(rejected(
                "another datacenter has just been promoted; check `muster operator primary`",
            ));
        }

        let is_forced = report.kind == PromotionKind::Forced;
        tracing::info!(%previous, number, is_forced, "promoted this datacenter to the primary one");
        Ok(report)
    }

    async fn copy_objects(&self) -> Result<(), RpcError> {
        let all = self.object_rounds();
        try_join_all(all.iter().map(|rounds| rounds.catch_up(ROUND_MAX))).await.map(drop)
    }

    /// Makes the primary datacenter stop its changes, and copies all that it has made.
    async fn take_over(&self, primary: &Name, choice: &PrimaryChoiceV1) -> Result<(), RpcError> {
        // The operator's token may be local to this datacenter.
        let token = replication_token(&self.parts.config, &self.parts.consensus.state()).0;
        let request = Request { token, ..Request::new(PrimaryOp::HandOver(choice.clone()).into()) };
        let theirs: DatacenterStatus =
            self.parts.datacenters.ask(primary, request).await?.body.try_into()?;

        self.copy_objects().await?;
        match promotion::covers(&self.replication_status(), &theirs) {
            true => Ok(()),
            false => Err(rejected("some of its changes have not arrived")),
        }
    }

    /// Answers [`PrimaryOp::HandOver`].
    pub(super) async fn hand_over(
        &self,
        subject: &AclSubject,
        next: &PrimaryChoiceV1,
    ) -> Result<(), RpcError> {
        if let Some(primary) = self.primary_datacenter() {
            return Err(rejected(format!("the primary datacenter is {primary} by now")));
        }
        self.require_periods(subject).await?;

        let token = self.create_replication_token(subject).await?;
        let stop = PrimaryCommandV1::HandOver { next: next.clone(), token };
        if !self.propose_primary(subject, stop.into()).await? {
            return Err(rejected("there has been another promotion meanwhile"));
        }
        tracing::info!(next = %next.datacenter, "handing the role of the primary datacenter over");
        Ok(())
    }

    /// Creates the token with which this datacenter will copy from the next primary one, unless it has one.
    async fn create_replication_token(
        &self,
        subject: &AclSubject,
    ) -> Result<Option<AclId>, RpcError> {
        let config = &self.parts.config;
        let has_one = |state: &State| {
            let is_stopped = state.global().row().is_some_and(|row| row.handover.is_some());
            let token = state.acl().token_by_secret(&replication_token(config, state).0);
            is_stopped || token.is_some_and(|token| !token.local)
        };
        if !config.acl.enabled || has_one(&self.parts.consensus.state()) {
            return Ok(None);
        }

        let [accessor, secret] = [(); 2].map(|()| AclId::from_random(self.parts.rng.bytes16()));
        // Copying tokens needs `acl:write`, with which a token can get all other permissions anyway.
        let token = AclTokenV1 {
            secret: SecretV1(secret.to_string().into()),
            description: format!("replication in {}", config.datacenter).into(),
            policies: vec![GLOBAL_MANAGEMENT],
            created_ms: self.parts.clock.wall_ms(),
            ..empty_token(accessor)
        };
        let put = AclCommandV1::Put(vec![AclRowV1::Token(Box::new(token))], AclPutModeV1::Create);
        self.propose_primary(subject, Command::AclV1(put)).await?;
        Ok(Some(accessor))
    }

    /// Checks a command just before it is proposed. A write may have begun while this datacenter was the primary
    /// one. The error makes the request start again, and go to the new one.
    pub(in crate::endpoint) fn admit_global(&self, command: &Command) -> Result<(), RpcError> {
        let own_entry = match command {
            Command::AclV1(AclCommandV1::Put(..)) => None,
            Command::ConfigEntryV1(ConfigEntryCommandV1::Put(row, _)) => {
                Some(ObjectKeyV1::entry(&row.kind, &row.name))
            }
            _ => return Ok(()),
        };

        let state = self.parts.consensus.state();
        let tables = state.global();
        let is_late = !self.role(&state).is_primary()
            && tables.is_changed_by(command)
            && own_entry.is_none_or(|key| !tables.is_only_here(&key));
        if is_late { Err(RpcError::NotReady) } else { Ok(()) }
    }

    /// Returns the error for a rejected write. If a handover was the cause, waits for its end, so that the
    /// request can start again.
    pub(in crate::endpoint) async fn outlast_handover(&self, rejection: Rejection) -> RpcError {
        let is_over = |state: &State| state.global().row().is_none_or(|row| row.handover.is_none());
        let is_late = matches!(&rejection, Rejection::Other(text) if text == HANDING_OVER);

        if is_late && self.until_global(&[], self.now() + HANDOVER_MAX, is_over).await != Ok(false)
        {
            return RpcError::NotReady;
        }
        RpcError::Rejected(rejection)
    }
}
