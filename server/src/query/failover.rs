//! Asks other datacenters for instances of a service if this datacenter has no healthy ones.
//!
//! The result is that of the first datacenter in the query's list that has healthy instances. Each
//! datacenter may take all the time that the request has left, so the length of the list does not matter.

use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::Name;
use model::query::{FailoverTarget, QueryOutcome, RemoteExecution, failover_targets};
use model::rpc::{Body, Consistency, Op, Request, RpcError, RpcResult};
use model::traffic::remote::refusal;
use rt::Clock;
use tokio::time::{Instant, timeout};

use crate::datacenters::{ANSWER_USUAL, Datacenters, FIRST_ANSWER_USUAL, OVERTIME};

/// An attempt may take this much longer than the hold time of its request. Responses may arrive up
/// to [`OVERTIME`] after the hold time. An attempt waits a little longer than that, so a server
/// that does not respond is recorded as failed before the attempt ends.
const ATTEMPT_GRACE: Duration = OVERTIME.saturating_add(Duration::from_millis(100));

/// For this time, datacenters are asked one after the other. Then all remaining ones are asked at once.
const ONE_BY_ONE: Duration = Duration::from_millis(250);

/// What a datacenter has answered.
struct RemoteResult {
    outcome: QueryOutcome,
    /// Whether it has healthy instances, and is not drained.
    has_healthy: bool,
    /// Whether it has healthy instances, but is drained.
    is_drained: bool,
    /// Whether it has left out instances that the token may not read.
    filtered: bool,
}

/// Finds the first datacenter that has healthy instances, and stores its result in `outcome`. Returns
/// whether any datacenter left out instances that the token may not read.
///
/// Because of the protection threshold of the service, a datacenter may return unhealthy instances
/// although it has no healthy ones. If no datacenter has healthy instances, `outcome` keeps the
/// first such result, unless a drained datacenter has healthy ones. Fails if there is no result at all
/// while a datacenter is silent or refuses the token: clients would drop instances that may well be running.
pub(super) async fn run(
    datacenters: &dyn Datacenters,
    clock: &Clock,
    request: &Request,
    remote: &RemoteExecution,
    end: Instant,
    outcome: &mut QueryOutcome,
) -> Result<bool, RpcError> {
    let places = failover_targets(&remote.service.failover, &datacenters.nearest_first());
    let names: Vec<&Name> = places.iter().filter_map(datacenter_of).collect();
    let failover = Failover { datacenters, clock, request, remote, end };
    let mut answers = failover.collect(&names).await.into_iter();

    let mut filtered = false;
    let mut silent = Vec::new();
    let mut refused = None;
    let mut has_drained = false;
    for place in &places {
        outcome.failovers = outcome.failovers.saturating_add(1);
        let Some(dc) = datacenter_of(place) else { continue };

        match answers.next().flatten().unwrap_or_else(|| Err(too_late())) {
            Ok(found) => {
                filtered |= found.filtered;
                let is_first_drained = found.is_drained && !has_drained;
                has_drained |= found.is_drained;
                if found.has_healthy || is_first_drained || outcome.instances.is_empty() {
                    *outcome = QueryOutcome { failovers: outcome.failovers, ..found.outcome };
                }
                if found.has_healthy {
                    break;
                }
            }
            // A datacenter that lacks the namespace has no instances.
            Err(error) if error.is_missing_namespace() => {}
            Err(error) => {
                silent.extend(is_silent(&error).then_some(&**dc));
                if matches!(
                    error,
                    RpcError::AclNotFound | RpcError::PermissionDenied(_) | RpcError::Forbidden(_)
                ) {
                    refused.get_or_insert_with(|| refusal(dc, &error.to_string()));
                }
                let service = &remote.service.service;
                tracing::warn!(%dc, %service, %error,
                    "prepared query: failover to a datacenter failed; trying the next one, if any");
            }
        }
    }

    if let Some(error) = refused.filter(|_| outcome.instances.is_empty()) {
        Err(error)
    } else if silent.is_empty() || !outcome.instances.is_empty() {
        Ok(filtered)
    } else if silent.len() == names.len() {
        Err(RpcError::remote_outage())
    } else {
        Err(RpcError::partial_remote_outage(&silent))
    }
}

/// Cluster peering is not supported yet, so no services are imported from any peer.
fn datacenter_of(place: &FailoverTarget) -> Option<&Name> {
    match place {
        FailoverTarget::Datacenter(dc) => Some(dc),
        FailoverTarget::Peer(_) => None,
    }
}

/// The requests of one failover.
struct Failover<'a> {
    datacenters: &'a dyn Datacenters,
    clock: &'a Clock,
    request: &'a Request,
    remote: &'a RemoteExecution,
    end: Instant,
}

impl Failover<'_> {
    /// Asks datacenters until the choice is clear. Returns their answers in the order of `names`, with
    /// `None` for those that were too slow or not needed.
    async fn collect(&self, names: &[&Name]) -> Vec<Option<Result<RemoteResult, RpcError>>> {
        let ask_all_at = self.clock.now() + ONE_BY_ONE;
        let skip_slow_at = ask_all_at + FIRST_ANSWER_USUAL;
        let mut answers: Vec<_> = names.iter().map(|_| None).collect();
        let mut running = FuturesUnordered::new();
        let mut asked = 0;

        loop {
            let now = self.clock.now();
            let best = answers
                .iter()
                .position(|it| matches!(it, Some(Ok(RemoteResult { has_healthy: true, .. }))));
            let preferred = &answers[..best.unwrap_or(answers.len())];
            if preferred.iter().all(Option::is_some) || best.is_some() && now >= skip_slow_at {
                return answers;
            }

            while asked < names.len() && (running.is_empty() || now >= ask_all_at) {
                let position = asked;
                running.push(async move { (position, self.ask(names[position]).await) });
                asked += 1;
            }

            let next_step = if now < ask_all_at { ask_all_at } else { skip_slow_at };
            tokio::select! {
                biased;
                Some((position, answer)) = running.next() => answers[position] = Some(answer),
                () = self.clock.sleep_until(next_step), if now < next_step => {}
            }
        }
    }

    async fn ask(&self, dc: &Name) -> Result<RemoteResult, RpcError> {
        let reply = match self.request.consistency {
            Consistency::Default => self.ask_leader_first(dc).await,
            consistency => self.attempt(dc, consistency).await,
        }?;
        let Body::PreparedQueryOutcome(outcome) = reply.body else {
            return Err(RpcError::unexpected_reply());
        };

        let has_healthy = outcome.instances.iter().any(|it| self.remote.service.is_healthy(it));
        let is_drained = has_healthy && outcome.failovers > 0;
        let has_healthy = has_healthy && !is_drained;
        Ok(RemoteResult {
            outcome: *outcome,
            has_healthy,
            is_drained,
            filtered: reply.meta.filtered,
        })
    }

    /// If the leader of a datacenter does not answer in the usual time, any of its servers may answer
    /// from its own data, as in this datacenter.
    async fn ask_leader_first(&self, dc: &Name) -> RpcResult {
        let mut of_leader = pin!(self.attempt(dc, Consistency::Default));
        let mut of_any = pin!(self.attempt(dc, Consistency::Stale));

        let patience = ANSWER_USUAL.min(self.time_left() / 2);
        let answer = match timeout(patience, &mut of_leader).await {
            Ok(answer) => answer,
            Err(_) => tokio::select! {
                biased;
                answer = &mut of_leader => answer,
                answer = &mut of_any => return answer,
            },
        };

        match answer {
            Err(error) if is_silent(&error) => of_any.await,
            answer => answer,
        }
    }

    async fn attempt(&self, dc: &Name, consistency: Consistency) -> RpcResult {
        let limit = self.time_left();
        let request = Request {
            op: Op::PreparedQueryRemote(Box::new(self.remote.clone())),
            dc: Name::clone(dc),
            consistency,
            hold_ms: rt::millis(limit - ATTEMPT_GRACE.min(limit / 2)),
            ..self.request.clone()
        };

        timeout(limit, self.datacenters.ask(dc, request)).await.unwrap_or_else(|_| Err(too_late()))
    }

    fn time_left(&self) -> Duration {
        self.end.saturating_duration_since(self.clock.now())
    }
}

fn too_late() -> RpcError {
    RpcError::Broken("no reply in time".to_owned())
}

/// Whether the error leaves open which instances a datacenter has.
fn is_silent(error: &RpcError) -> bool {
    error.kind().is_outage()
}

#[cfg(test)]
mod tests {
    use model::row::{QueryFailoverV1, QueryTargetV1};

    use super::*;

    #[test]
    fn the_nearest_come_first_and_none_comes_twice() {
        let names = |list: &[&str]| list.iter().map(|name| Name::from(*name)).collect::<Vec<_>>();
        let tried = |nearest_n, datacenters: &[&str], targets: &[(&str, &str)]| {
            let target = |(peer, dc): &(&str, &str)| QueryTargetV1 {
                peer: (*peer).into(),
                datacenter: (*dc).into(),
            };
            let failover = QueryFailoverV1 {
                nearest_n,
                datacenters: Some(names(datacenters)),
                targets: Some(targets.iter().map(target).collect()),
            };
            let places = failover_targets(&failover, &names(&["dc2", "dc3", "dc4"]));
            let show = |place: &FailoverTarget| match place {
                FailoverTarget::Datacenter(dc) => dc.to_string(),
                FailoverTarget::Peer(peer) => format!("peer {peer}"),
            };
            places.iter().map(show).collect::<Vec<_>>().join(" ")
        };
        for (nearest, datacenters, targets, found) in [
            (0, &[][..], &[][..], ""),
            (2, &[], &[], "dc2 dc3"),
            (u64::MAX, &[], &[], "dc2 dc3 dc4"),
            (0, &["dc4", "dc1", "dc9", "dc2", "dc4"], &[], "dc4 dc2"),
            (1, &["dc3", "DC2"], &[], "dc2 dc3"),
            (0, &[], &[("", "dc3"), ("p", ""), ("", "dc1"), ("p", "")], "dc3 peer p"),
            (
                0,
                &[],
                &[("p", ""), ("dc2", ""), ("", "dc2"), ("a", "")],
                "peer p peer dc2 dc2 peer a",
            ),
        ] {
            assert_eq!(tried(nearest, datacenters, targets), found);
        }
    }
}
