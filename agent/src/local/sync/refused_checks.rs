//! Reports the health of checks whose tokens the servers refuse (no I/O).
//!
//! The token of a registration can be deleted, or expire. The catalog would then keep the last status
//! of its checks, whatever becomes of the service. So the agent writes a new status with its own token,
//! for which servers require only the permission for the node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Name;
use model::row::CheckV1;
use model::rpc::Op;

use super::diff::CatalogPush;
use crate::local::state::LocalState;

/// Returns the ids of the checks in a write.
pub(crate) fn written_checks(push: &CatalogPush) -> impl Iterator<Item = Name> {
    let checks = match &push.op {
        Op::Register(registration) => registration.checks.as_slice(),
        _ => &[],
    };
    checks.iter().map(|check| Name::clone(&check.id))
}

impl LocalState {
    /// Returns a write for each of the `refused` checks that has another status in the catalog.
    /// `is_filtered` says that `catalog` lacks checks which the agent's token may not read.
    ///
    /// A check that never reached the catalog is left out, because adding one needs its own token.
    pub(crate) fn health_reports(
        &self,
        refused: &BTreeSet<Name>,
        catalog: &[Arc<CheckV1>],
        is_filtered: bool,
    ) -> Vec<CatalogPush> {
        let known: BTreeMap<&Name, &CheckV1> =
            catalog.iter().map(|check| (&check.id, &**check)).collect();
        let is_outdated = |row: &&CheckV1| match known.get(&row.id) {
            Some(known) => known.status != row.status,
            // The servers decide about a check that the agent cannot see.
            None => is_filtered && !row.service_id.is_empty(),
        };

        let rows = refused.iter().filter_map(|id| Some(&*self.checks.get(id)?.row));
        let report = |row: CheckV1| CatalogPush {
            op: self.registration(true, Vec::new(), vec![row]),
            token: self.tokens.for_agent().0.to_string(),
            covers: Vec::new(),
        };
        rows.filter(is_outdated).cloned().map(report).collect()
    }
}
