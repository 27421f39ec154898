//! Keeps the answer to one read of a template current.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster::acl::{AclError, Authorizer, HomeLookup};
use cluster::view::{ASK_HOLD, View, ViewError, ViewQuery, ViewSubscription};
use model::acl::{Access, Resource};
use model::appconfig::{AppClient, AppRead, AppReply, ContentBody, FileView};
use model::connect::{CaRoots, ConnectOp, ConnectReply};
use model::row::AppFormatV1;
use model::rpc::{Body, Consistency, Op, Reply, RpcError};
use model::{DEFAULT_NAMESPACE, LogIndex, Name};
use rt::Backoff;
use template::{AppFile, CaRoot, DataAnswer, DataRequest};
use tokio::time::sleep;

use super::local_reads::read_locally;
use super::vault::VaultSession;
use crate::leaves::Leaves;

/// Pause between two looks at a local file, as in consul-template.
const FILE_PAUSE: Duration = Duration::from_secs(2);

/// Pause between two reads of data whose changes no server reports: DNS records and the list of
/// datacenters.
const POLL_PAUSE: Duration = Duration::from_secs(15);

/// Pause between two runs of a prepared query. It is the time by which a failover is delayed.
const QUERY_PAUSE: Duration = Duration::from_secs(1);

/// Pauses after failed reads.
const RETRY: Backoff = Backoff::from_millis(100, 5_000);

/// Longest pause in an outage. Such a retry reaches no server, and peers may have the answer soon.
const OUTAGE_RETRY_MAX: Duration = Duration::from_secs(1);

/// Receives each answer, whether it has changed or not.
type Report<'a> = &'a (dyn Fn(DataAnswer) + Sync);

/// The state of one read that outlasts its failures.
struct ReadProgress {
    /// Pause before the next retry.
    pause: Duration,
    /// The last rows, unless the servers have refused the read since.
    known: Option<DataAnswer>,
}

impl ReadProgress {
    /// Returns the answer for an error.
    fn on_error(&mut self, error: &ViewError) -> DataAnswer {
        match (error, &self.known) {
            // The datacenter has left. The other reads of the template must still reach its file.
            (ViewError::Rpc(RpcError::NoPathToDatacenter), Some(known)) => {
                let cause = format!("{error}, so its last known data is used");
                DataAnswer::Outdated(Box::new(known.clone()), cause)
            }
            (ViewError::Rpc(refusal), _) if !refusal.kind().is_outage() => {
                self.known = None;
                DataAnswer::Failed(error.to_string())
            }
            _ => DataAnswer::Unavailable(error.to_string()),
        }
    }
}

/// Gets the answers for one template.
pub(super) struct ReadFollower {
    pub(super) view: Arc<View>,
    pub(super) leaves: Arc<Leaves>,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) vault: Arc<VaultSession>,
    /// The file that the template writes.
    pub(super) file: PathBuf,
    /// Secret of the template's token.
    pub(super) token: Name,
    /// True if access control is on and the template has its own token. The agent's default token never does.
    pub(super) token_chooses_namespace: bool,
    /// This node as grey rules see it.
    pub(super) client: AppClient,
    /// The setting `translate_wan_addrs`.
    pub(super) translates_addresses: bool,
}

impl ReadFollower {
    /// Reports the answers to a read, for as long as they can change.
    pub(super) async fn follow(&self, read: &DataRequest, report: Report<'_>) {
        let question = |op, namespace: &Name| ViewQuery {
            token: Name::clone(&self.token),
            namespace: Name::clone(namespace),
            ..ViewQuery::new(op)
        };
        let question = match read {
            DataRequest::Cluster { op, dc, namespace } => {
                ViewQuery { dc: Name::clone(dc), ..question(op.clone(), namespace) }
            }
            DataRequest::AppFile { file, namespace } => {
                question(AppRead::File(file.clone()).into(), namespace)
            }
            DataRequest::CaRoots => ViewQuery::new(ConnectOp::Roots.into()),
            DataRequest::Vault(request) => {
                return self.vault.follow(request, &self.file, report).await;
            }
            DataRequest::Leaf(service) => return self.follow_leaf(service, report).await,
            DataRequest::File { .. } | DataRequest::FileExists(_) => {
                return poll(read, FILE_PAUSE, report).await;
            }
            DataRequest::Addresses(_) | DataRequest::SrvRecords(_) => {
                return poll(read, POLL_PAUSE, report).await;
            }
        };
        let mut progress = ReadProgress { pause: RETRY.first, known: None };
        loop {
            let error = self.follow_in_namespace(&question, report, &mut progress).await;
            report(progress.on_error(&error));
            sleep(progress.pause).await;
            let longest = if error == ViewError::Outage { OUTAGE_RETRY_MAX } else { RETRY.longest };
            progress.pause = RETRY.after(progress.pause).min(longest);
        }
    }

    /// Reports each new certificate of a service. Never returns.
    async fn follow_leaf(&self, service: &Name, report: Report<'_>) {
        let mut after = LogIndex::ZERO;
        loop {
            // Another client may have got the leaf before the token lost its permission.
            let leaf = async {
                let caller = self.authorizer.resolve(&self.token).await?;
                caller.require(Resource::Service, Access::Write, Some(service))?;
                self.leaves
                    .get(service, &self.token, after, POLL_PAUSE)
                    .await
                    .map_err(AclError::Rpc)
            };
            let error = match leaf.await {
                Ok(leaf) => {
                    after = leaf.index;
                    report(DataAnswer::Leaf(leaf));
                    continue;
                }
                Err(error) => error,
            };
            report(match &error {
                AclError::Rpc(cause) if cause.kind().is_outage() => {
                    DataAnswer::Unavailable(error.to_string())
                }
                _ => DataAnswer::Failed(error.to_string()),
            });
            after = LogIndex::ZERO;
            sleep(RETRY.longest).await;
        }
    }

    /// Like [`ReadFollower::until_error`]. A question without a namespace follows that of the token.
    async fn follow_in_namespace(
        &self,
        question: &ViewQuery,
        report: Report<'_>,
        progress: &mut ReadProgress,
    ) -> ViewError {
        if !question.namespace.is_empty() {
            return self.until_error(question, report, progress).await;
        }
        let moved_to =
            |namespace: &str| ViewQuery { namespace: namespace.into(), ..question.clone() };
        if !self.token_chooses_namespace {
            return self.until_error(&moved_to(DEFAULT_NAMESPACE), report, progress).await;
        }

        loop {
            let question = match self.authorizer.home(&self.token, &question.dc).await {
                HomeLookup::Known(home) => match home.choices() {
                    Some(choices) => return ViewError::Rpc(needs_namespace(choices)),
                    None => moved_to(home.namespace()),
                },
                HomeLookup::InvalidToken => return ViewError::Rpc(RpcError::AclNotFound),
                // A file lasts: an empty list from `default` would replace that of the token's namespace.
                HomeLookup::Unavailable(cause) if cause.kind().is_unreachable() => {
                    return ViewError::Outage;
                }
                HomeLookup::Unavailable(cause) => return ViewError::Rpc(cause),
            };

            let mut watch = self.authorizer.watch_home(&self.token, &question.namespace);
            tokio::select! {
                biased;
                _ = watch.moved_from(&question.namespace) => sleep(RETRY.first).await,
                error = self.until_error(&question, report, progress) => return error,
            }
        }
    }

    /// Reports answers until the view has none. Each of them resets the pause for retries.
    async fn until_error(
        &self,
        question: &ViewQuery,
        report: Report<'_>,
        progress: &mut ReadProgress,
    ) -> ViewError {
        // These reads have no index, so a blocking read would not wait.
        let poll_pause = match question.op {
            Op::Datacenters => Some(POLL_PAUSE),
            Op::PreparedQueryExecute(_) => Some(QUERY_PAUSE),
            _ => None,
        };
        let mut subscription = match poll_pause {
            Some(_) => None,
            None => match ViewSubscription::new(&self.view, question.clone(), ASK_HOLD) {
                Ok(subscription) => Some(subscription),
                Err(error) => return error,
            },
        };
        loop {
            let answer = match &mut subscription {
                Some(subscription) => subscription.answer().await,
                None => {
                    self.view
                        .ask(ViewQuery { consistency: Consistency::Default, ..question.clone() })
                        .await
                }
            };
            let mut answer = match answer {
                Ok(answer) => self.answer(question, &answer.reply),
                Err(error) => {
                    // After a start or a reload, only the disk has the rows of a datacenter that has left.
                    if error == RpcError::NoPathToDatacenter.into()
                        && progress.known.is_none()
                        && let Some(stored) = Box::pin(self.view.stored_reply(question)).await
                    {
                        progress.known = Some(self.answer(question, &stored));
                    }
                    return error;
                }
            };
            // Servers do not tell a request without a token that they have left out rows.
            if self.token.is_empty()
                && answer.is_empty_list()
                && let Err(refusal) = self.require_some_rows(question, &answer).await
            {
                answer = DataAnswer::Failed(refusal.to_string());
            }
            progress.known = matches!(answer, DataAnswer::Rows(_)).then(|| answer.clone());
            progress.pause = RETRY.first;
            report(answer);
            if let Some(pause) = poll_pause {
                sleep(pause).await;
            }
        }
    }

    /// Fails if the token could see no row of a list, even if there were any.
    async fn require_some_rows(
        &self,
        question: &ViewQuery,
        answer: &DataAnswer,
    ) -> Result<(), AclError> {
        let caller = self.authorizer.resolve(&self.token).await?.in_namespace(&question.namespace);
        let require = |resource, name: &str| caller.require(resource, Access::Read, Some(name));
        let require_some = |resource, prefix: &[u8]| {
            if caller.authority().allows_some_below(resource, Access::Read, prefix) {
                return Ok(());
            }
            require(resource, &String::from_utf8_lossy(prefix))
        };
        let require_instances = |service: &Name| {
            require(Resource::Service, service).and_then(|()| require_some(Resource::Node, b""))
        };
        match question.op.unordered() {
            Op::KvList { prefix } => require_some(Resource::Key, prefix),
            Op::HealthService { service, .. } => require_instances(service),
            Op::PreparedQueryExecute(_) => {
                answer.queried_service().map_or(Ok(()), require_instances)
            }
            Op::Services { .. } => require_some(Resource::Service, b""),
            Op::Nodes { .. } => require_some(Resource::Node, b""),
            Op::NodeServices { node } => require(Resource::Node, node),
            _ => Ok(()),
        }
    }

    fn answer(&self, question: &ViewQuery, reply: &Reply) -> DataAnswer {
        if let Body::AppConfig(found) = &reply.body {
            return match &**found {
                AppReply::File(Some(view)) if !view.file.deleted => {
                    self.app_file(view, &question.namespace)
                }
                _ => DataAnswer::AppFile(None),
            };
        }
        if let Some(ConnectReply::Roots(CaRoots { trusted: all, .. })) = reply.body.connect() {
            let roots = all.roots.iter().map(|root| CaRoot {
                id: Name::clone(&root.id),
                name: Name::clone(&root.name),
                cert_pem: Name::clone(&root.cert_pem),
                is_active: root.active,
                create_index: all.create_index,
                modify_index: all.modify_index,
            });
            return DataAnswer::CaRoots(roots.collect());
        }
        let mut rows = reply.body.clone();
        let has_failed_over =
            matches!(&rows, Body::PreparedQueryOutcome(outcome) if outcome.failovers > 0);
        if self.translates_addresses && (has_failed_over || !question.dc.is_empty()) {
            cluster::wan_address::translate(&mut rows);
        }
        DataAnswer::of_rows(rows, reply.meta.filtered)
    }

    fn app_file(&self, view: &FileView, namespace: &Name) -> DataAnswer {
        let (release, rule) = view.choose(&self.client);
        match &release.content.body {
            ContentBody::Plain(text) => DataAnswer::AppFile(Some(AppFile {
                content: text.0.clone(),
                is_properties: release.info.format == AppFormatV1::Properties,
                is_secret: release.content.secret,
                origin: Some(template::AppFileOrigin {
                    namespace: Name::clone(namespace),
                    release: release.info.number,
                    hash: release.content.hash,
                    rule: rule.map(|rule| Name::clone(&rule.id)).unwrap_or_default(),
                }),
            })),
            ContentBody::Hidden(cause) | ContentBody::Unavailable(cause) => {
                DataAnswer::Failed(cause.clone())
            }
            ContentBody::Omitted | ContentBody::Encrypted(..) => {
                DataAnswer::Failed("the server sent no content".into())
            }
        }
    }
}

/// Returns the error for a token that would read only empty lists in `default`.
fn needs_namespace(choices: &[Name]) -> RpcError {
    let choices = choices.join(", ");
    RpcError::Forbidden(format!("the template must name one of its token's namespaces: {choices}"))
}

async fn poll(read: &DataRequest, pause: Duration, report: Report<'_>) {
    loop {
        report(read_locally(read).await);
        sleep(pause).await;
    }
}
