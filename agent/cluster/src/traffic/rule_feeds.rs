//! Follows the rules of all services with one read for each datacenter, namespace and token. So a
//! service without rules needs no read of its own.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use metrics::Counter;
use model::Name;
use model::row::{FailoverV1, TrafficRulesV1, TrafficRulesV2};
use model::rpc::{FailureKind, Op, RpcError};
use model::traffic::{RuleList, TrafficOp};
use rt::{Rng, Tasks};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::labels::stable_hash;
use super::sequence::EvenSequence;
use crate::problems::SERVER_REQUESTS;
use crate::view::{ASK_HOLD, IDLE_MAX, View, ViewQuery, ViewSubscription};

/// Number of feeds above which one that no watch depends on is dropped for each new one.
const FEEDS_MAX: usize = 1_024;

/// Time after which answers no longer wait for the first rules of a feed.
const FIRST_WAIT: Duration = Duration::from_secs(1);

/// Pause after a failed read.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Time after which a feed that has only the local parts of the rules asks for the whole rules again.
const UPGRADE_PAUSE: Duration = Duration::from_secs(10);

/// How many times [`IDLE_MAX`] a feed with rules stays without use: a day, which is the longest
/// period of a limit. Otherwise rare calls would find no rules, and would never be counted.
const IDLE_ROUNDS_WITH_RULES: u32 = 288;

/// Says whose rules are meant, and who asks.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TrafficScope {
    /// Datacenter of the service; empty for ours.
    pub dc: Name,
    /// Namespace of the service.
    pub namespace: Name,
    /// Secret of the caller's token.
    pub token: Name,
}

impl TrafficScope {
    /// Returns the scope of a read.
    pub fn of(question: &ViewQuery) -> Self {
        let [dc, namespace, token] =
            [&question.dc, &question.namespace, &question.token].map(Name::clone);
        Self { dc, namespace, token }
    }

    pub(super) fn question(&self, op: Op) -> ViewQuery {
        let Self { dc, namespace, token } = self.clone();
        ViewQuery { dc, namespace, token, ..ViewQuery::new(op) }
    }
}

/// Identifies a service, for all tokens.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ServiceKey {
    pub(super) dc: Name,
    pub(super) namespace: Name,
    /// In lower case.
    pub(super) name: Name,
    /// A hash of the other fields.
    pub(super) hash: u64,
}

impl ServiceKey {
    fn new(scope: &TrafficScope, service: &str) -> Self {
        let (dc, namespace) = (Name::clone(&scope.dc), Name::clone(&scope.namespace));
        let name = Name::from(service.to_lowercase());
        Self { hash: stable_hash(&[&dc, &namespace, &name]), dc, namespace, name }
    }
}

/// The rules of a service, with what lasts as long as they do.
#[derive(Default)]
pub(super) struct ServiceRules {
    pub(super) key: ServiceKey,
    /// The local part of `whole`.
    pub(super) row: Arc<TrafficRulesV1>,
    pub(super) whole: Arc<TrafficRulesV2>,
    pub(super) rotation: EvenSequence,
    /// Counts the requests for quota that were allowed, and those that were refused.
    pub(super) quota_counters: OnceLock<[Counter; 2]>,
}

/// The rules of a scope.
#[derive(Default)]
pub(super) struct RuleSet {
    /// By the lower-case names of their services.
    services: HashMap<Name, Arc<ServiceRules>>,
    /// The beginning of the datacenter's drain in Unix milliseconds, if there is one.
    pub(super) drained_ms: Option<u64>,
}

/// `None` until the first answer.
pub(super) type LatestRuleSet = Option<RuleSet>;

impl RuleSet {
    pub(super) fn get(&self, service: &str) -> Option<Arc<ServiceRules>> {
        match service.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
            true => self.services.get(service).cloned(),
            false => self.services.get(service.to_lowercase().as_str()).cloned(),
        }
    }

    /// Returns the rules that are the default of the namespace, if they have a failover for this service.
    pub(super) fn default_for(&self, service: &str) -> Option<&Arc<ServiceRules>> {
        let rules = self.services.get(TrafficRulesV2::NAMESPACE_DEFAULT)?;
        let has_targets = rules.whole.failover.as_ref().is_some_and(FailoverV1::has_targets);
        (has_targets && !service.eq_ignore_ascii_case("consul")).then_some(rules)
    }

    /// Returns the names of the services whose own rules have a failover, in order.
    pub(super) fn with_failover(&self) -> Vec<Name> {
        let rules = self.services.values().map(|rules| &rules.whole);
        let own = rules.filter(|rules| &*rules.service != TrafficRulesV2::NAMESPACE_DEFAULT);
        let mut names: Vec<Name> = own
            .filter(|rules| rules.failover.as_ref().is_some_and(FailoverV1::has_targets))
            .map(|rules| Name::clone(&rules.service))
            .collect();
        names.sort();
        names
    }
}

struct RuleFeed {
    rules: watch::Sender<LatestRuleSet>,
    /// How often [`IDLE_MAX`] has passed since the last use.
    idle_rounds: u32,
    end: CancellationToken,
}

/// The feeds that are in use. Each has a task. A feed that has receivers never ends.
pub(super) struct RuleFeeds {
    view: Arc<View>,
    /// `None` with access control. Without it, all callers share the feeds of this token.
    shared_token: Option<Name>,
    feeds: Mutex<HashMap<TrafficScope, RuleFeed>>,
    rng: Rng,
    tasks: Tasks,
}

impl RuleFeeds {
    pub(super) fn new(view: &Arc<View>, has_acls: bool, rng: &Rng, tasks: &Tasks) -> Arc<Self> {
        Arc::new(Self {
            view: Arc::clone(view),
            shared_token: (!has_acls).then(Name::default),
            feeds: Mutex::default(),
            rng: rng.clone(),
            tasks: tasks.clone(),
        })
    }

    /// Returns the rules of a service, if the scope has a feed that knows some.
    pub(super) fn find(&self, scope: &TrafficScope, service: &str) -> Option<Arc<ServiceRules>> {
        let shared = self.shared(scope);
        let mut feeds = rt::lock(&self.feeds);
        let feed = feeds.get_mut(shared.as_ref().unwrap_or(scope))?;
        feed.idle_rounds = 0;
        feed.rules.borrow().as_ref()?.get(service)
    }

    /// Returns a receiver of the scope's feed, which it starts if necessary.
    pub(super) fn subscribe(
        self: &Arc<Self>,
        scope: &TrafficScope,
    ) -> watch::Receiver<LatestRuleSet> {
        let shared = self.shared(scope);
        let scope = shared.as_ref().unwrap_or(scope);
        let mut feeds = rt::lock(&self.feeds);
        if let Some(feed) = feeds.get_mut(scope) {
            feed.idle_rounds = 0;
            return feed.rules.subscribe();
        }
        if feeds.len() >= FEEDS_MAX {
            let unwatched = feeds.iter().filter(|(_, feed)| feed.rules.is_closed());
            let idlest = unwatched.max_by_key(|(_, it)| (!has_rules(&it.rules), it.idle_rounds));
            if let Some(feed) = idlest.map(|(key, _)| key.clone()).and_then(|it| feeds.remove(&it))
            {
                feed.end.cancel();
            }
        }
        let ((rules, receiver), end) = (watch::channel(None), CancellationToken::new());
        let running = Arc::clone(self).run(scope.clone(), rules.clone(), end.clone());
        feeds.insert(scope.clone(), RuleFeed { rules, idle_rounds: 0, end });
        self.tasks.spawn_until_stop("traffic-rules", running);
        receiver
    }

    /// Returns the scope whose feed serves this one, if that is another scope.
    fn shared(&self, scope: &TrafficScope) -> Option<TrafficScope> {
        let token = self.shared_token.as_ref().filter(|_| !scope.token.is_empty())?;
        Some(TrafficScope { token: Name::clone(token), ..scope.clone() })
    }

    async fn run(
        self: Arc<Self>,
        scope: TrafficScope,
        rules: watch::Sender<LatestRuleSet>,
        end: CancellationToken,
    ) {
        let until_idle = async {
            sleep(FIRST_WAIT).await;
            end_first_wait(&rules);
            loop {
                sleep(IDLE_MAX).await;
                if self.remove_if_idle(&scope, &rules) {
                    break;
                }
            }
        };
        tokio::select! {
            biased;
            () = end.cancelled() => {}
            () = self.follow(&scope, &rules) => {}
            () = until_idle => {}
        }
    }

    /// Counts a round without use. Returns whether the feed has ended.
    fn remove_if_idle(&self, scope: &TrafficScope, rules: &watch::Sender<LatestRuleSet>) -> bool {
        // Rules that are dropped in an outage could not be read again.
        let is_needed = self.view.contact().is_unreachable();
        let mut feeds = rt::lock(&self.feeds);
        let Some(feed) = feeds.get_mut(scope).filter(|it| it.rules.same_channel(rules)) else {
            return true;
        };
        feed.idle_rounds = if is_needed || !rules.is_closed() { 0 } else { feed.idle_rounds + 1 };
        let rounds_max = if has_rules(rules) { IDLE_ROUNDS_WITH_RULES } else { 1 };
        feed.idle_rounds > rounds_max && feeds.remove(scope).is_some()
    }

    /// Keeps the rules current. Never returns.
    async fn follow(&self, scope: &TrafficScope, rules: &watch::Sender<LatestRuleSet>) {
        loop {
            let Err(mut error) = self.publish_answers(scope, TrafficOp::Rules(None), rules).await;

            // Servers of the previous release have only local parts, and so have the answers that an
            // agent of that release has stored.
            let is_stored = || self.view.may_be_stored(&scope.question(TrafficOp::List.into()));
            if error.kind() == FailureKind::Protocol || error.kind().is_outage() && is_stored() {
                let following = self.publish_answers(scope, TrafficOp::List, rules);
                let Ok(Err(other)) = timeout(UPGRADE_PAUSE, following).await else { continue };
                error = other;
            }

            if error.is_denied() || error.is_missing_namespace() {
                self.publish(scope, &RuleList::default(), rules);
            } else {
                SERVER_REQUESTS.fail("traffic rules", &error);
            }
            end_first_wait(rules);
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn publish_answers(
        &self,
        scope: &TrafficScope,
        op: TrafficOp,
        rules: &watch::Sender<LatestRuleSet>,
    ) -> Result<!, RpcError> {
        let mut subscription =
            ViewSubscription::new(&self.view, scope.question(op.into()), ASK_HOLD)?;
        loop {
            let answer = subscription.answer().await?;
            self.publish(scope, &RuleList::of(&answer.reply.body)?, rules);
        }
    }

    /// Replaces the rules, unless they are the same. Unchanged services keep their rotation.
    fn publish(&self, scope: &TrafficScope, list: &RuleList, rules: &watch::Sender<LatestRuleSet>) {
        let drained_ms = list.drain.as_ref().map(|drain| drain.since_ms);
        let mut services = HashMap::with_capacity(list.local.len());
        let known = rules.borrow();
        let mut is_same = known.as_ref().is_some_and(|known| {
            known.services.len() == list.local.len() && known.drained_ms == drained_ms
        });

        for (row, whole) in list.rules() {
            let old = known.as_ref().and_then(|known| known.get(&row.service));
            let service = old.filter(|old| old.whole == whole).unwrap_or_else(|| {
                is_same = false;
                Arc::new(ServiceRules {
                    key: ServiceKey::new(scope, &row.service),
                    row: Arc::clone(row),
                    whole,
                    rotation: EvenSequence::new(self.rng.u64()),
                    quota_counters: OnceLock::new(),
                })
            });
            services.insert(Name::clone(&service.key.name), service);
        }

        drop(known);
        if !is_same {
            rules.send_replace(Some(RuleSet { services, drained_ms }));
        }
    }
}

fn has_rules(rules: &watch::Sender<LatestRuleSet>) -> bool {
    rules.borrow().as_ref().is_some_and(|set| !set.services.is_empty())
}

/// Lets answers go on without rules, unless these have arrived.
fn end_first_wait(rules: &watch::Sender<LatestRuleSet>) {
    rules.send_if_modified(|known| known.is_none() && known.replace(RuleSet::default()).is_none());
}
