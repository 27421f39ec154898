//! Describes the inputs and the result of a merge in one line, for the log level `trace`.

use std::fmt;

use model::instance::{CatalogInstance, owners};
use model::row::Status;

use super::PeerReport;
use crate::offer::RemovedInstance;
use crate::topic::DiscoverySubject;

/// Shows each instance as `node/id@index`, with its owners and whether it is critical.
#[derive(Debug)]
pub struct InstanceSummary<'a>(pub &'a [CatalogInstance]);

impl fmt::Display for InstanceSummary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |CatalogInstance { rows, .. }: &CatalogInstance| {
            let is_critical = rows.checks.iter().any(|check| check.status == Status::Critical);
            let name = format!("{}/{}@{}", rows.node.name, rows.service.id, rows.latest_index());
            let notes = owners::of(rows).chain(is_critical.then_some("critical"));
            notes.fold(name, |text, note| text + " " + note)
        };
        write!(f, "[{}]", Vec::from_iter(self.0.iter().map(describe)).join(", "))
    }
}

impl fmt::Display for DiscoverySubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// Shows the conditions that hold, and the state and the statement of each member.
impl fmt::Display for PeerReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let conditions = [
            (self.is_complete, "complete"),
            (self.is_settled, "settled"),
            (self.is_outage, "outage"),
            (self.may_miss_servers, "cut-off"),
            (!self.stopped_servers.is_empty(), "last-server"),
            (self.may_miss_clients, "may-miss-clients"),
            (self.is_just_back, "just-back"),
        ];
        for (_, name) in conditions.iter().filter(|(holds, _)| *holds) {
            write!(f, "{name} ")?;
        }
        write!(f, "{:?}", self.owners)?;
        for (name, node) in &self.nodes {
            write!(f, "; {name} {:?}", node.presence)?;
            let Some(claims) = &node.claims else { continue };
            write!(f, " offers {}", InstanceSummary(&claims.content.clients.instances))?;
            for local in &claims.content.services {
                write!(f, " {}", local.service.id)?;
            }
            for RemovedInstance { key, removed_ms, .. } in &claims.content.clients.removed {
                write!(f, " {}/{}", key.node, key.id)?;
                match *removed_ms {
                    RemovedInstance::SILENT_MS => write!(f, ":silent")?,
                    RemovedInstance::UNCONFIRMED_MS => write!(f, ":unconfirmed")?,
                    time => write!(f, ":removed:{time}")?,
                }
            }
        }
        Ok(())
    }
}
