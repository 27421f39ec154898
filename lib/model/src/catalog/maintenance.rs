//! The checks that hold the maintenance mode of a node or an instance, which is also called a drain.
//!
//! Each node and each instance has one such check. On a node with an agent, a client's write of that
//! check is a *request*: it counts in the catalog at once, and asks the agent to begin the maintenance, or
//! to end it if the check is passing. The agent *confirms* by replacing the check with its own, or by
//! removing it.
//!
//! The types and texts here become part of rows, so they must never change.

use crate::row::{CheckV1, NODE_MAINTENANCE, SERVICE_MAINTENANCE, Status};
use crate::text::date::{parse_rfc3339, rfc3339_millis};

/// Type of a check that an agent has written, or that follows from the status of an instance.
pub const MAINTENANCE_TYPE: &str = "maintenance";
/// Type of the check that extends a node's drain to the instances of other protocols at its address.
pub const ADDRESS_TYPE: &str = "address";

/// Notes of the check of an instance whose own client has taken it out.
pub const CLIENT_NOTES: &str = "Taken out by its client";

/// The output of a request before and after its time.
const REQUEST_OUTPUT: (&str, &str) = ("Requested at ", ", and not yet confirmed by the agent");
/// The output of a check with [`ADDRESS_TYPE`] before the name of the drained node.
const ADDRESS_OUTPUT: &str = "Drained with the node ";

/// Returns the id of the check of an instance, or of the node if `service_id` is empty.
pub fn check_id(service_id: &str) -> String {
    match service_id {
        "" => NODE_MAINTENANCE.to_owned(),
        id => format!("{SERVICE_MAINTENANCE}{id}"),
    }
}

/// Whether this check holds the maintenance mode of its node or instance. That of a paused container
/// does not.
pub fn holds_mode(check: &CheckV1) -> bool {
    match &*check.service_id {
        "" => &*check.id == NODE_MAINTENANCE,
        id => check.id.strip_prefix(SERVICE_MAINTENANCE) == Some(id),
    }
}

/// Whether a client has written this check to the catalog, to begin or end a maintenance.
pub fn is_request(check: &CheckV1) -> bool {
    holds_mode(check) && &*check.kind != MAINTENANCE_TYPE
}

/// Whether this check shows that an operator has taken a node or an instance out.
pub fn is_drain(check: &CheckV1) -> bool {
    let is_of_client = &*check.kind == MAINTENANCE_TYPE && &*check.notes == CLIENT_NOTES;
    holds_mode(check) && check.status != Status::Passing && !is_of_client
}

/// Returns the output that the leader gives a request at this time, in Unix milliseconds.
pub fn request_output(wall_ms: u64) -> String {
    [REQUEST_OUTPUT.0, &rfc3339_millis(wall_ms), REQUEST_OUTPUT.1].concat()
}

/// Returns the time of a request in Unix milliseconds. `None` if its output is not the leader's.
pub fn request_ms(check: &CheckV1) -> Option<u64> {
    let time = check.output.strip_prefix(REQUEST_OUTPUT.0)?.strip_suffix(REQUEST_OUTPUT.1)?;
    parse_rfc3339(time)?.try_into().ok()
}

/// Returns the output of a check with [`ADDRESS_TYPE`].
pub fn address_output(node: &str) -> String {
    [ADDRESS_OUTPUT, node].concat()
}

/// Returns the node to whose drain a check with [`ADDRESS_TYPE`] belongs.
pub fn drained_with(check: &CheckV1) -> Option<&str> {
    check.output.strip_prefix(ADDRESS_OUTPUT).filter(|_| &*check.kind == ADDRESS_TYPE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_drains_are_told_from_other_checks() {
        use Status::{Critical, Passing};
        // Columns: id, service, type, notes, status, and whether it is a request and a drain.
        for (id, service, kind, notes, status, wanted) in [
            ("_node_maintenance", "", "", "", Critical, (true, true)),
            ("_node_maintenance", "", "", "", Passing, (true, false)),
            ("_node_maintenance", "web", "", "", Critical, (false, false)),
            ("_service_maintenance:web", "web", "maintenance", "disk", Critical, (false, true)),
            (
                "_service_maintenance:web",
                "web",
                "maintenance",
                CLIENT_NOTES,
                Critical,
                (false, false),
            ),
            ("_service_maintenance:web:paused", "web", "maintenance", "", Critical, (false, false)),
            ("_service_maintenance:", "", "", "", Critical, (false, false)),
        ] {
            let check = CheckV1 {
                id: id.into(),
                service_id: service.into(),
                kind: kind.into(),
                notes: notes.into(),
                status,
                ..CheckV1::default()
            };
            assert_eq!((is_request(&check), is_drain(&check)), wanted, "{check:?}");
        }
    }

    #[test]
    fn time_of_a_request_is_read_from_its_output() {
        let time =
            |output: &str| request_ms(&CheckV1 { output: output.into(), ..CheckV1::default() });

        assert_eq!(time(&request_output(1_700_000_000_123)), Some(1_700_000_000_123));
        assert_eq!(time("Requested at noon, and not yet confirmed by the agent"), None);
        assert_eq!(time(""), None);
    }
}
