//! Follows what the routed answers about a service depend on: its rules, its breakers, and the
//! labels of the node.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Name;
use model::row::{NameMap, TrafficRulesV1};
use tokio::sync::watch;

use super::breaker::TrippedBreakers;
use super::labels::CallerLabels;
use super::routing::{EvenSequence, RouteChoice, RoutedList, RoutingCandidate};
use super::rule_feeds::{LatestRuleSet, ServiceKey, ServiceRules};

/// The inputs of routing that only this agent has.
#[derive(Default)]
pub(super) struct LocalRoutingInputs {
    labels: Arc<NameMap>,
    /// How often `labels` was replaced by other labels.
    label_changes: u64,
    /// Each with the value of `breaker_changes` after its last change.
    tripped: BTreeMap<ServiceKey, (u64, Arc<TrippedBreakers>)>,
    breaker_changes: u64,
}

impl LocalRoutingInputs {
    pub(super) fn labels(&self) -> Arc<NameMap> {
        Arc::clone(&self.labels)
    }

    /// Returns whether the labels have changed.
    pub(super) fn set_labels(&mut self, labels: NameMap) -> bool {
        let is_new = *self.labels != labels;
        self.label_changes += u64::from(is_new);
        self.labels = Arc::new(labels);
        is_new
    }

    pub(super) fn set_tripped(&mut self, service: &ServiceKey, tripped: TrippedBreakers) {
        self.breaker_changes += 1;
        match tripped.is_empty() {
            true => self.tripped.remove(service),
            false => self.tripped.insert(service.clone(), (self.breaker_changes, tripped.into())),
        };
    }
}

/// Differs for each state of a service's [`ServiceRouter`]. The default stands for no rules.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RoutingVersion([u64; 3]);

impl RoutingVersion {
    /// Returns a number to add to the index of a routed answer. It can go back.
    pub fn index(self) -> u64 {
        self.0.iter().sum()
    }
}

/// Routes the calls to a service, by its state at one time. The default has no rules.
#[derive(Clone, Default)]
pub struct ServiceRouter {
    rules: Arc<ServiceRules>,
    node_labels: Arc<NameMap>,
    tripped: Option<Arc<TrippedBreakers>>,
    version: RoutingVersion,
}

impl ServiceRouter {
    /// Creates the router of a node without labels and breakers, for the tests of other crates.
    #[cfg(any(test, feature = "fake"))]
    pub fn fake(rules: TrafficRulesV1) -> Self {
        let version = RoutingVersion([rules.modify_index.0, 0, 0]);
        let rules = Arc::new(ServiceRules { row: Arc::new(rules), ..ServiceRules::default() });
        Self { rules, version, ..Self::default() }
    }

    /// Returns the rules.
    pub fn rules(&self) -> &TrafficRulesV1 {
        &self.rules.row
    }

    /// Returns the number of this state.
    pub fn version(&self) -> RoutingVersion {
        self.version
    }

    /// Returns the rotation of the service, for answers that cannot carry weights.
    pub fn rotation(&self) -> &EvenSequence {
        &self.rules.rotation
    }

    /// Returns all labels of a caller on this node whose request has these labels.
    pub fn caller<'a>(&'a self, given: &'a [(Name, Name)]) -> CallerLabels<'a> {
        CallerLabels { given, node: &self.node_labels }
    }

    /// Finds the route and the place of a caller on this node whose request has these labels.
    pub fn choose(&self, given: &[(Name, Name)]) -> RouteChoice {
        RouteChoice::new(self.rules(), self.caller(given))
    }

    /// Returns the name of the chosen route.
    pub fn route_name(&self, choice: &RouteChoice) -> Option<&Name> {
        Some(&self.rules().routes.get(choice.route?)?.name)
    }

    /// Decides which candidates get which share of a caller's calls.
    pub fn route<'a>(
        &self,
        choice: &RouteChoice,
        mut candidates: impl Iterator<Item = RoutingCandidate<'a>>,
    ) -> RoutedList<'a> {
        RoutedList::new(self.rules(), choice, self.tripped.as_deref(), &mut candidates)
    }
}

/// Has the routing of a service, and notices when that is outdated. While it exists, the agent
/// follows the rules.
pub struct RoutingWatch {
    service: Name,
    rules: watch::Receiver<LatestRuleSet>,
    local: watch::Receiver<LocalRoutingInputs>,
    routing: Option<ServiceRouter>,
}

impl RoutingWatch {
    pub(super) fn new(
        service: &Name,
        rules: watch::Receiver<LatestRuleSet>,
        local: watch::Receiver<LocalRoutingInputs>,
    ) -> Self {
        let mut watch = Self { service: Name::clone(service), rules, local, routing: None };
        watch.routing = watch.load();
        watch
    }

    /// Returns the routing; `None` if the service has no rules that select instances.
    pub fn routing(&self) -> Option<&ServiceRouter> {
        self.routing.as_ref()
    }

    /// Returns the version of [`RoutingWatch::routing`].
    pub fn version(&self) -> RoutingVersion {
        self.routing().map(ServiceRouter::version).unwrap_or_default()
    }

    /// Returns false if the routing may have changed. Without rules, it reads one number.
    #[inline]
    pub fn is_current(&self) -> bool {
        matches!(self.rules.has_changed(), Ok(false))
            && (self.routing.is_none() || matches!(self.local.has_changed(), Ok(false)))
    }

    /// Waits until the routing has changed, and loads the new one. Cancelling it loses nothing.
    pub async fn changed(&mut self) {
        let before = self.version();
        while self.version() == before {
            tokio::select! {
                biased;
                Ok(()) = self.rules.changed() => {}
                Ok(()) = self.local.changed(), if self.routing.is_some() => {}
                else => std::future::pending::<()>().await,
            }
            self.routing = self.load();
        }
    }

    fn load(&mut self) -> Option<ServiceRouter> {
        let rules = self.rules.borrow_and_update().as_ref()?.get(&self.service)?;
        if !rules.row.selects_instances() {
            return None;
        }
        let local = self.local.borrow_and_update();
        let (changes, tripped) = local.tripped.get(&rules.key).cloned().unzip();
        let version = [rules.row.modify_index.0, local.label_changes, changes.unwrap_or(0)];
        let (node_labels, version) = (local.labels(), RoutingVersion(version));
        Some(ServiceRouter { rules, node_labels, tripped, version })
    }
}
