//! The operations of the configuration centre that run on the leader. [`crate::appconfig`] does the
//! work.

use std::sync::Arc;

use futures_util::future::join_all;
use model::appconfig::{
    AppChangeV1, AppCommandV1, AppEditV1, AppOp, AppRead, AppRejectionV1, AppReply, AppWrite,
    FileEditV1, FormatProblemV1,
};
use model::command::{Command, EnvelopeV1, Outcome, Rejection};
use model::row::AppAuthorV1;
use model::rpc::{Body, Request, RpcError};
use model::{DEFAULT_NAMESPACE, LogIndex, Name};
use state::State;

use super::WriteScope;
use crate::appconfig::{FormatChecks, UnsealedChanges, guard_promotions, keep_attributes};
use crate::diagnosis::check_newest_key;
use crate::endpoint::family::acl::actor;
use crate::endpoint::{Endpoint, ReadConfirmation, WriteResult, rejected};
use crate::planted::{Bug, planted};

/// Maximum size of contents whose formats are checked on the request's own thread, in bytes.
const CHECKED_INLINE_BYTES_MAX: usize = 8 << 10;
/// The same for hashing and encrypting, which is much faster.
const SEALED_INLINE_BYTES_MAX: usize = 128 << 10;
/// Maximum number of times that a write is prepared, if other writes keep changing what is secret.
const ATTEMPTS_MAX: usize = 8;

impl Endpoint {
    pub(super) async fn write_appconfig(
        &self,
        frame: &WriteScope<'_>,
        request: &Request,
        op: &AppOp,
    ) -> WriteResult {
        let (reports, namespace) = (&self.parts.duties.subscribers, &**frame.namespace);
        // A new leader must know which files its predecessor has made secret.
        self.confirm(ReadConfirmation::Lease).await?;
        let members = || self.parts.gossip.members();
        let clients_of = |file| {
            let state = self.parts.consensus.state();
            reports.of(state.appconfig(namespace), namespace, file, &members(), self.now())
        };
        let body = match op {
            AppOp::Write(write) => {
                let written = self.change_files(frame, request, write).await;
                count(write, &written);
                return match rejection(&written) {
                    Some(AppRejectionV1::Review(refusal)) => {
                        Err(AppRejectionV1::Invalid(refusal.to_string()).into())
                    }
                    _ => written,
                };
            }
            AppOp::RotateDataKey => return self.rotate_data_key(frame).await,
            AppOp::RewrapDataKeys => return self.rewrap_data_keys(frame, request).await,
            AppOp::Subscribers(file) => AppReply::Subscribers(clients_of(file).into()).into(),
            AppOp::Presence(file) => AppReply::Presence(clients_of(file)).into(),
            // The permission for a node of another namespace is none for an agent.
            AppOp::ReportPresence(_) | AppOp::WithdrawReport(_)
                if namespace != DEFAULT_NAMESPACE =>
            {
                return Err(rejected("agents belong to the namespace default"));
            }
            AppOp::RetiredReport(never)
            | AppOp::RetiredDeliveries(never)
            | AppOp::RetiredReportDeliveries(never) => match *never {},
            AppOp::ReportPresence(report) => {
                reports.put(report.clone(), &members(), self.now());
                Body::Done
            }
            AppOp::WithdrawReport(node) => {
                reports.withdraw(node, self.now());
                Body::Done
            }
            AppOp::Read { .. } | AppOp::Search(_) => {
                return Err(rejected("this operation is not a write"));
            }
        };
        Ok((self.parts.consensus.state().applied(), body))
    }

    async fn change_files(
        &self,
        frame: &WriteScope<'_>,
        request: &Request,
        write: &AppWrite,
    ) -> WriteResult {
        write.validate()?;
        let problems = self.check_contents(frame, write).await?;
        let (consensus, rng) = (&self.parts.consensus, &self.parts.rng);
        let mut attempts = 0;
        let (index, mut body) = loop {
            let unsealed = UnsealedChanges::new(
                &self.app_store(&consensus.state(), frame.namespace),
                frame.subject,
                write,
                rng,
            )?;
            let mut changes = match unsealed.bytes() {
                ..=SEALED_INLINE_BYTES_MAX => unsealed.seal(rng),
                _ => {
                    let rng = rng.clone();
                    on_other_thread(move || unsealed.seal(&rng)).await?
                }
            };
            keep_attributes(consensus.state().appconfig(frame.namespace), &mut changes);
            guard_promotions(consensus.state().appconfig(frame.namespace), &mut changes)?;
            if planted(Bug::BatchSplit) && changes.len() > 1 {
                let first = vec![changes.remove(0)];
                self.propose_changes(&WriteScope { retry: None, ..*frame }, first).await?;
            }
            let command = Command::AppConfigV1(Box::new(AppCommandV1 {
                changes,
                author: self.author(frame, request),
                comment: Name::clone(&write.comment),
                seed: rng.u64(),
                key_value_bytes_max: self.parts.config.kv_value_bytes_max as u64,
            }));
            let written = match write.dry_run {
                true => self.try_out(frame, command).await,
                false if planted(Bug::ReleaseNotCommitted) => {
                    let expected = self.try_out(frame, command.clone()).await;
                    self.propose(frame, command).await.or(expected)
                }
                false => self.propose(frame, command).await,
            };
            attempts += 1;
            if attempts == ATTEMPTS_MAX || !is_outdated(&written) {
                break written?;
            }
        };
        if let Body::AppConfig(reply) = &mut body
            && let AppReply::Written { problems: accepted, .. } = &mut **reply
        {
            *accepted = problems;
        }
        Ok((index, body))
    }

    /// Returns the problems of the contents that do not prevent the write.
    async fn check_contents(
        &self,
        frame: &WriteScope<'_>,
        write: &AppWrite,
    ) -> Result<Vec<FormatProblemV1>, RpcError> {
        let checks = {
            let state = self.parts.consensus.state();
            let store = self.app_store(&state, frame.namespace);
            store.permit_on_secrets(frame.subject, write)?;
            FormatChecks::new(&store, write)?
        };
        if checks.bytes() <= CHECKED_INLINE_BYTES_MAX {
            return Ok(checks.run()?);
        }
        // The thread keeps the permit, because it goes on even if the client hangs up.
        let permit = Arc::clone(&self.format_checks).acquire_owned().await;
        let checked = on_other_thread(move || {
            let _permit = permit;
            checks.run()
        });
        Ok(checked.await??)
    }

    fn author(&self, frame: &WriteScope<'_>, request: &Request) -> AppAuthorV1 {
        let accessor = actor(frame.subject);
        let holder = self.resolver.holder(&request.token).filter(|_| !accessor.is_empty());
        let node = self.node_of(request);
        AppAuthorV1 {
            accessor,
            user: holder.map(|holder| holder.user).unwrap_or_default(),
            protocol: AppAuthorV1::protocol_at(request.protocol.name(), node.as_deref()),
            address: request.client,
        }
    }

    /// Applies a command to a copy of the state, and returns what it has done there.
    async fn try_out(&self, frame: &WriteScope<'_>, command: Command) -> WriteResult {
        let mut copy = State::clone(&self.parts.consensus.state());
        let index = copy.applied();
        let next = copy.log_position(LogIndex(index.0 + 1));
        let envelope = EnvelopeV1 {
            namespace: Name::clone(frame.namespace),
            retry: None,
            actor: actor(frame.subject),
            reason: Name::default(),
            cluster_time_ms: copy.cluster_time_ms(),
            wall_ms: self.parts.clock.wall_ms(),
            command,
        };
        // A change of an app can concern thousands of files.
        let applying = move || state::apply(&mut copy, &[(next, envelope)]).pop();
        let applied = on_other_thread(applying).await?;
        Ok((index, super::body_of(applied.map_or(Outcome::Done, |(outcome, _)| outcome))?))
    }

    async fn rotate_data_key(&self, frame: &WriteScope<'_>) -> WriteResult {
        let mut attempts = 0;
        loop {
            let state = self.parts.consensus.state();
            let change = self.app_store(&state, frame.namespace).rotation(&self.parts.rng)?;
            drop(state);
            let written = self.propose_changes(frame, vec![change]).await;
            attempts += 1;
            if attempts == ATTEMPTS_MAX || !is_outdated(&written) {
                return self.data_keys(frame, written?.0);
            }
        }
    }

    /// Covers all namespaces, because the operator removes the old master key afterwards.
    async fn rewrap_data_keys(&self, frame: &WriteScope<'_>, request: &Request) -> WriteResult {
        let servers = self.ask_servers(Some(request)).await;
        check_newest_key(&servers).map_err(AppRejectionV1::Invalid)?;

        let state = self.parts.consensus.state();
        let rewrapping = join_all(state.namespaces().map(|namespace| {
            let changes = self.app_store(&state, namespace).rewrapped_keys(&self.parts.rng);
            async move {
                let changes = changes?;
                if !changes.is_empty() {
                    // A retry stamp is only valid for a single log entry.
                    let frame = WriteScope { namespace, retry: None, ..*frame };
                    self.propose_changes(&frame, changes).await?;
                }
                Ok::<(), RpcError>(())
            }
        }));
        rewrapping.await.into_iter().collect::<Result<(), RpcError>>()?;
        self.data_keys(frame, self.parts.consensus.state().applied())
    }

    async fn propose_changes(
        &self,
        frame: &WriteScope<'_>,
        changes: Vec<AppChangeV1>,
    ) -> WriteResult {
        self.propose(frame, Command::AppConfigV1(Box::new(AppCommandV1::new(changes)))).await
    }

    fn data_keys(&self, frame: &WriteScope<'_>, index: LogIndex) -> WriteResult {
        let state = self.parts.consensus.state();
        let found = state::query(&state, frame.namespace, &AppRead::DataKeys.into());
        Ok((index, found.map_or(Body::Done, |found| found.body)))
    }
}

async fn on_other_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, RpcError> {
    // The error would contain the message of a panic, which could quote a secret.
    rt::spawn_blocking(work).await.map_err(|_| rejected("the work on the files was aborted"))
}

fn rejection(written: &WriteResult) -> Option<&AppRejectionV1> {
    match written {
        Err(RpcError::Rejected(Rejection::AppConfig(rejection))) => Some(rejection),
        _ => None,
    }
}

/// Whether the state has rejected a command only because it has changed since the command was made.
fn is_outdated(written: &WriteResult) -> bool {
    rejection(written).is_some_and(AppRejectionV1::is_outdated)
}

fn count(write: &AppWrite, written: &WriteResult) {
    let outcome = match (written, rejection(written)) {
        _ if write.dry_run => return,
        (_, Some(AppRejectionV1::Conflict { .. })) => {
            return metrics::counter!("muster.appconfig.conflicts").increment(1);
        }
        (_, Some(_)) => {
            return metrics::counter!("muster.appconfig.refusals", "reason" => "invalid")
                .increment(1);
        }
        (Ok((_, Body::AppConfig(reply))), None) => match &**reply {
            AppReply::Written { outcome, .. } => outcome,
            _ => return,
        },
        _ => return,
    };
    let created_releases = outcome.created_releases;
    let is_rollback = |change: &AppChangeV1<_>| {
        matches!(
            change,
            AppChangeV1::File(_, FileEditV1::Rollback { .. })
                | AppChangeV1::App(_, AppEditV1::Rollback { .. } | AppEditV1::ApplyTag(_))
                | AppChangeV1::Review(_)
        )
    };
    match write.changes.iter().all(is_rollback) {
        true => metrics::counter!("muster.appconfig.rollbacks").increment(created_releases),
        false => metrics::counter!("muster.appconfig.publications").increment(created_releases),
    }
}
