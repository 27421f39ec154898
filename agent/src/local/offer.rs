//! The rows of this node that the agent tells its peers while no server can be reached.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Name;
use peers::{LocalOffer, LocalService};

use super::LocalRegistry;
use super::entry::{CheckEntry, DefinitionSource};

impl LocalRegistry {
    /// Returns the rows that anti-entropy would write to the catalog. `None` while it is paused: the
    /// first results of the checks are not known yet, or a reload is in progress.
    ///
    /// Also returns whether a new check is still withheld. That ends within a second, without a
    /// notification.
    pub(crate) fn offer(&self) -> Option<(LocalOffer, bool)> {
        if *self.shared.paused.borrow() > 0 {
            return None;
        }
        let state = self.state();
        let now = self.clock().now();
        let is_withheld = |entry: &CheckEntry| entry.withheld && entry.deferred > Some(now);
        let row = |entry: &CheckEntry| (!is_withheld(entry)).then(|| Arc::clone(&entry.row));
        let services =
            state.services.iter().filter(|(_, entry)| !entry.is_denied && !entry.is_dormant);
        let services = services.map(|(id, entry)| LocalService {
            service: Arc::clone(&entry.row),
            checks: state.checks_of(id).filter_map(|(_, check)| row(check)).collect(),
        });
        let of_node = state.checks.values().filter(|entry| entry.row.service_id.is_empty());
        let offer = LocalOffer {
            namespace: Name::clone(self.namespace()),
            node: Arc::clone(&state.node),
            checks: of_node.filter_map(row).collect(),
            services: services.collect(),
        };
        Some((offer, state.checks.values().any(is_withheld)))
    }

    /// Returns the tokens of the agent and of its services, and those that new services without a
    /// token would get. Each comes with the names of the services that it has registered.
    pub(crate) fn registration_tokens(&self) -> BTreeMap<Name, BTreeSet<Name>> {
        let state = self.state();
        let defaults = [DefinitionSource::Api, DefinitionSource::File]
            .map(|it| state.registration_token("", it));
        let own = defaults.into_iter().chain([&*state.tokens.for_agent().0]);
        let mut tokens: BTreeMap<&str, BTreeSet<Name>> =
            own.map(|token| (token, BTreeSet::new())).collect();
        for entry in state.services.values() {
            let names = tokens.entry(state.registration_token(&entry.token, entry.source));
            names.or_default().extend((!entry.is_denied).then(|| Name::clone(&entry.row.name)));
        }
        tokens.into_iter().map(|(token, names)| (token.into(), names)).collect()
    }
}
