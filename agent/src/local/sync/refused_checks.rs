//! Reports the failures of checks whose tokens the servers refuse (no I/O).
//!
//! The token of a registration can be deleted, or expire. The catalog would then keep the last
//! status of its checks, and clients would use a service that has failed. So the agent writes a
//! worse status with its own token, for which servers require only the permission for the node. A
//! better status still needs the token of the registration, so the output then gives that as the reason.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Name;
use model::row::{CheckV1, Status};
use model::rpc::Op;

use super::diff::CatalogPush;
use crate::local::state::LocalState;

/// The output in the catalog of a check that passes, but cannot become passing there.
pub(crate) const PASSES_WITHOUT_TOKEN: &str =
    "Passes, but its token was deleted or is refused. Register it again.";
/// Follows the output of a failing check that the agent cannot read, and so can never correct.
const STAYS_FAILING: &str =
    "Its token was deleted or is refused, so this stays until it is registered again.";

/// Returns the ids of the checks in a write.
pub(crate) fn written_checks(push: &CatalogPush) -> impl Iterator<Item = Name> {
    let checks = match &push.op {
        Op::Register(registration) => registration.checks.as_slice(),
        _ => &[],
    };
    checks.iter().map(|check| Name::clone(&check.id))
}

impl LocalState {
    /// Returns a write for each of the `refused` checks that looks healthier in the catalog than it is,
    /// or fails there for a wrong reason. `is_filtered` says that `catalog` lacks checks which the
    /// agent's token may not read.
    ///
    /// A check that never reached the catalog is left out. It could never become passing there, and
    /// would take its service or node out of use for good.
    pub(crate) fn failure_reports(
        &self,
        refused: &BTreeSet<Name>,
        catalog: &[Arc<CheckV1>],
        is_filtered: bool,
    ) -> Vec<CatalogPush> {
        let known: BTreeMap<&Name, &CheckV1> =
            catalog.iter().map(|check| (&check.id, &**check)).collect();
        let correction = |row: &CheckV1| match known.get(&row.id) {
            Some(known) => corrected(row, known),
            // The servers decide about a check that the agent cannot see.
            None if is_filtered && !row.service_id.is_empty() && row.status != Status::Passing => {
                let output = format!("{}\n{STAYS_FAILING}", row.output);
                Some(CheckV1 { output: output.trim_start().into(), ..row.clone() })
            }
            None => None,
        };

        let rows = refused.iter().filter_map(|id| Some(&*self.checks.get(id)?.row));
        let report = |row: CheckV1| CatalogPush {
            op: self.registration(true, Vec::new(), vec![row]),
            token: self.tokens.for_agent().0.to_string(),
            covers: Vec::new(),
        };
        rows.filter_map(correction).map(report).collect()
    }
}

/// Returns the row that should replace the catalog's, if any. Its status is never better.
fn corrected(local: &CheckV1, known: &CheckV1) -> Option<CheckV1> {
    let status = local.status.max(known.status);
    let passes = local.status == Status::Passing;
    let is_said_to_pass = &*known.output == PASSES_WITHOUT_TOKEN;
    if status == Status::Passing || status == known.status && passes == is_said_to_pass {
        return None;
    }

    let output = if passes { PASSES_WITHOUT_TOKEN.into() } else { Name::clone(&local.output) };
    Some(CheckV1 { status, output, ..local.clone() })
}
