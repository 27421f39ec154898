//! What this agent tells its peers about its node while no server can be reached.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Name;
use peers::{LocalOffer, LocalService};

use super::LocalRegistry;
use super::entry::CheckEntry;

impl LocalRegistry {
    /// Returns the rows that anti-entropy would write to the catalog. `None` while it is paused: the
    /// first results of the checks are not known yet, or a reload is in progress.
    ///
    /// Also returns whether a new check is still withheld. That ends within a second, without a
    /// notification.
    pub(crate) fn offer(&self) -> Option<(LocalOffer, bool)> {
        if *self.paused.borrow() > 0 {
            return None;
        }
        let state = self.state();
        let now = self.clock().now();
        let is_withheld = |entry: &CheckEntry| entry.withheld && entry.deferred > Some(now);
        let row = |entry: &CheckEntry| (!is_withheld(entry)).then(|| Arc::clone(&entry.row));
        let services = state.services.iter().filter(|(_, entry)| !entry.is_denied);
        let services = services.map(|(id, entry)| LocalService {
            service: Arc::clone(&entry.row),
            checks: state.checks_of(id).filter_map(|(_, check)| row(check)).collect(),
        });
        let of_node = state.checks.values().filter(|entry| entry.row.service_id.is_empty());
        let offer = LocalOffer {
            node: Arc::clone(&state.node),
            checks: of_node.filter_map(row).collect(),
            services: services.collect(),
        };
        Some((offer, state.checks.values().any(is_withheld)))
    }

    /// Returns the tokens of the agent and of its services, and those that new services without a
    /// token would get.
    pub(crate) fn registration_tokens(&self) -> BTreeSet<Name> {
        let state = self.state();
        let services = state.services.values().map(|entry| (&*entry.token, entry.source));
        let all = services.chain([("", super::Source::Api), ("", super::Source::File)]);
        let mut tokens: BTreeSet<&str> =
            all.map(|(own, source)| state.registration_token(own, source)).collect();
        tokens.insert(&state.tokens.for_agent().0);
        tokens.into_iter().map(Name::from).collect()
    }
}
