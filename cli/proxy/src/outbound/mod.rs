//! Connections of the service to its upstreams.
//!
//! | module | contents |
//! |---|---|
//! | `chain` | reads from a discovery chain where connections go |
//! | `target` | follows the healthy instances of one target of a chain, or of a prepared query |
//! | `instance` | one instance, and the TLS handshake with it |
//! | `reports` | tells the agent's circuit breakers which connections have failed |

mod chain;
mod instance;
mod reports;
mod target;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rt::Rng;
use rustls::ClientConnection;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::DropGuard;

use self::chain::{ChainBranch, TargetKey};
use self::instance::Instance;
use self::target::UpstreamTarget;
use crate::address::{PlainStream, within};
use crate::api::{AgentRequest, AnswerHandler, ProxyContext, json};
use crate::identity::{CertificateFollower, MeshTls};
use crate::settings::UpstreamSettings;
use crate::tunnel::Tunnel;

/// Maximum number of instances of one target that are tried for one connection.
const ATTEMPTS_MAX: usize = 3;
/// Time limit for connecting to an instance of a prepared query, as in Consul.
const QUERY_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time that a connection waits for the first answer about a chain or a target.
const FIRST_ANSWER_MAX: Duration = Duration::from_secs(10);

/// The part of an upstream's connections that goes to one resolver of its chain.
struct Branch {
    weight: u64,
    connect_timeout: Duration,
    /// The target, followed by those for a failover.
    targets: Vec<Arc<UpstreamTarget>>,
}

/// A completed handshake with an instance.
struct OpenConnection {
    target: Arc<UpstreamTarget>,
    instance: Arc<Instance>,
    socket: TcpStream,
    tls: ClientConnection,
}

/// Serves the connections to one upstream.
pub(crate) struct Upstream {
    context: Arc<ProxyContext>,
    identity: Arc<CertificateFollower>,
    pub(crate) settings: UpstreamSettings,
    /// `None` until the chain is known.
    branches: watch::Receiver<Option<Arc<[Branch]>>>,
    _following: Option<DropGuard>,
}

impl Upstream {
    pub(crate) fn start(
        context: &Arc<ProxyContext>,
        identity: &Arc<CertificateFollower>,
        settings: UpstreamSettings,
    ) -> Self {
        let (sender, branches) = watch::channel(None);
        let following = if settings.is_query {
            let targets =
                vec![UpstreamTarget::of_query(context, &settings.name, &settings.datacenter)];
            let only = Branch { weight: 1, connect_timeout: QUERY_CONNECT_TIMEOUT, targets };
            sender.send_replace(Some(Arc::from([only])));
            None
        } else {
            let read = AgentRequest::get("/v1/discovery-chain", &settings.name)
                .with("compile-dc", &settings.datacenter)
                .with("cached", "true");
            Some(context.follow(
                read,
                chain_handler(Arc::clone(context), sender, !settings.datacenter.is_empty()),
            ))
        };
        let (context, identity) = (Arc::clone(context), Arc::clone(identity));
        Self { context, identity, settings, branches, _following: following }
    }

    /// Connects to an instance, and copies bytes until the connection ends.
    pub(crate) async fn serve(&self, client: PlainStream) {
        // Box the handshake, so that an open connection does not keep its memory.
        let OpenConnection { target, instance, socket, tls } = match Box::pin(self.open()).await {
            Ok(open) => open,
            Err(error) => return self.warn("cannot connect to the upstream", &error),
        };
        let on_result = |is_ok: bool| {
            target.report(&instance, is_ok);
            if !is_ok {
                let error = format!("{instance} has closed it; see the log of the proxy there");
                self.warn("connection to the upstream ended without an answer", &error);
            }
        };
        Tunnel::new(socket, tls.into(), client).run(&on_result).await;
    }

    fn warn(&self, message: &str, error: &str) {
        if self.context.may_warn() {
            tracing::warn!(upstream = self.settings.name.as_str(), error, "{message}");
        }
    }

    async fn open(&self) -> Result<OpenConnection, String> {
        let branches = first_answer(&self.branches).await.ok_or("its chain is not known")?;
        let chosen = draw(&self.context.rng, branches.iter().map(|branch| branch.weight));
        let branch = chosen.and_then(|at| branches.get(at)).ok_or("its chain has no target")?;
        let tls = self.identity.tls().ok_or("the proxy has no certificate")?;
        let limit = self.settings.connect_timeout.unwrap_or(branch.connect_timeout);
        let mut error = "it has no healthy instance that the token may read".to_owned();
        for target in &branch.targets {
            let Some(known) = target.instances().await else { continue };
            let mut open = self.try_instances(target, &known, &tls, limit, &mut error).await;
            if open.is_none()
                && let Some(newer) = target.instances_after(&known).await
            {
                open = self.try_instances(target, &newer, &tls, limit, &mut error).await;
            }
            if let Some(open) = open {
                return Ok(open);
            }
        }
        Err(error)
    }

    /// Tries instances in a random order that follows their weights. Stores the last error.
    async fn try_instances(
        &self,
        target: &Arc<UpstreamTarget>,
        instances: &[Arc<Instance>],
        tls: &Arc<MeshTls>,
        limit: Duration,
        error: &mut String,
    ) -> Option<OpenConnection> {
        let mut tried = Vec::new();
        while tried.len() < ATTEMPTS_MAX {
            let weights = instances.iter().map(|instance| instance.weight).enumerate();
            let untried = weights.map(|(at, weight)| if tried.contains(&at) { 0 } else { weight });
            let at = draw(&self.context.rng, untried)?;
            tried.push(at);
            let instance = Arc::clone(instances.get(at)?);
            match within(limit, instance.connect(tls, &self.context.clock)).await {
                Ok((socket, tls)) => {
                    let target = Arc::clone(target);
                    return Some(OpenConnection { target, instance, socket, tls });
                }
                Err(cause) => {
                    target.report(&instance, false);
                    let cause = tls::explain_server(&cause).unwrap_or_else(|| cause.to_string());
                    *error = format!("{instance}: {cause}");
                    tracing::debug!(error = error.as_str(), "cannot connect to an instance");
                }
            }
        }
        None
    }
}

/// Returns a handler that turns each new chain into branches. Targets that the previous chain also
/// had keep their instances.
fn chain_handler(
    context: Arc<ProxyContext>,
    sender: watch::Sender<Option<Arc<[Branch]>>>,
    names_datacenter: bool,
) -> AnswerHandler {
    let mut targets: BTreeMap<TargetKey, Arc<UpstreamTarget>> = BTreeMap::new();
    Box::new(move |result| {
        let Ok(answer) = result else { return Ok(()) };
        let wanted = chain::branches(&json(answer)?["Chain"], names_datacenter)?;
        let mut old = std::mem::take(&mut targets);
        let mut target = |key: TargetKey| {
            let start = |key: &TargetKey| {
                old.remove(key).unwrap_or_else(|| UpstreamTarget::of_service(&context, key))
            };
            Arc::clone(targets.entry(key).or_insert_with_key(start))
        };
        let branches =
            wanted.into_iter().map(|ChainBranch { weight, connect_timeout, targets }| Branch {
                weight,
                connect_timeout,
                targets: targets.into_iter().map(&mut target).collect(),
            });
        sender.send_replace(Some(branches.collect()));
        Ok(())
    })
}

/// Returns the current value. If there is none yet, waits a limited time for it.
async fn first_answer<T: Clone>(values: &watch::Receiver<Option<T>>) -> Option<T> {
    let current = values.borrow().clone();
    if current.is_some() {
        return current;
    }
    let mut values = values.clone();
    timeout(FIRST_ANSWER_MAX, values.wait_for(Option::is_some)).await.ok()?.ok()?.clone()
}

/// Returns the position of a weight, drawn in proportion to the weights. `None` if all are 0.
fn draw(rng: &Rng, mut weights: impl Iterator<Item = u64> + Clone) -> Option<usize> {
    let mut left = rng.below(weights.clone().sum());
    weights.position(|weight| left.checked_sub(weight).map(|rest| left = rest).is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_drawn_by_weight() {
        let (rng, mut counts) = (Rng::from_seed(7), [0; 4]);
        for _ in 0..10_000 {
            counts[draw(&rng, [0, 95, 0, 5].into_iter()).expect("a position")] += 1;
        }
        assert!(counts[0] + counts[2] == 0 && (400..600).contains(&counts[3]), "{counts:?}");
        assert_eq!(draw(&rng, [0, 0].into_iter()), None);
    }
}
