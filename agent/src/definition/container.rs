//! The id of a container, and the checks that show the state of a container.

use std::fmt;

use model::row::{SERVICE_MAINTENANCE, Status};
use serde::{Deserialize, Serialize};

use super::{CheckDefinition, Probe, maintenance_check};

/// The id of a container, which Docker and Podman write as 64 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ContainerId([u64; 4]);

impl ContainerId {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if text.len() != 64 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }
        let part = |at: usize| u64::from_str_radix(&text[at..at + 16], 16).ok();
        Some(Self([part(0)?, part(16)?, part(32)?, part(48)?]))
    }
}

impl fmt::Display for ContainerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|part| write!(f, "{part:016x}"))
    }
}

/// Returns the check that shows the health of the container of a service.
pub(crate) fn container_check(service: &str, status: Status, output: &str) -> CheckDefinition {
    let mut definition = maintenance_check(&format!("container:{service}"), Some(service), "");
    definition.probe = Probe::Container;
    let row = &mut definition.check;
    (row.name, row.kind, row.notes) = ("Container health".into(), "container".into(), "".into());
    (row.status, row.output) = (status, output.into());
    definition
}

/// Returns the check that puts the service of a paused container in maintenance mode. Its id
/// differs from that of an operator's maintenance, so that neither ends the other.
pub(crate) fn pause_check(service: &str) -> CheckDefinition {
    let id = format!("{SERVICE_MAINTENANCE}{service}:paused");
    maintenance_check(&id, Some(service), "The container is paused.")
}
