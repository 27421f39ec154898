//! The owners of an instance with a lease: the agents that hear its client.
//!
//! They stand in the notes of the instance's check. So every read with checks has them, also through
//! Consul's API and in last known answers, and a reader knows whom to ask during an outage. The text is
//! part of rows, so it must never change.

use std::time::Duration;

use crate::id::Name;
use crate::row::CheckV1;
use crate::rpc::Instance;

/// Maximum number of owners of a registration. A further one replaces the earliest.
pub const OWNERS_MAX: usize = 8;

/// Time in which the clients of an owner that has gone turn to another agent, and in which those of an
/// owner that has restarted return. Eureka's clients send a heartbeat every 30 s, and gossip needs
/// at least five more to notice a failure.
pub const CLIENTS_MOVE_TIME: Duration = Duration::from_secs(40);

/// Difference between the clocks of owners that is allowed for.
pub const CLOCK_SKEW: Duration = Duration::from_secs(5);

/// For how long a change that an owner has accepted without a leader may still reach the catalog, in
/// milliseconds. The catalog remembers later removals for longer.
pub const CHANGE_AGE_MAX_MS: u64 = 72 * 3_600_000;

/// Maximum size of the name of an owner, in bytes.
const NAME_BYTES_MAX: usize = 256;

/// Output of the check of an instance whose lease is overdue.
pub const OVERDUE_OUTPUT: &str = "No heartbeat arrived in time";

/// Output of the passing check of an instance that the leader keeps although its lease has run out.
pub const KEPT_OUTPUT: &str =
    "The client is silent. The instance stays for now, because many clients are silent together";

const PREFIX: &str = "Heard by: ";
const SEPARATOR: &str = ", ";

/// Whether a check says that the leader keeps its instance although the client is silent.
pub fn is_kept(check: &CheckV1) -> bool {
    &*check.output == KEPT_OUTPUT
}

/// Whether the node with this name can be an owner.
pub fn is_valid(node: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&node.len()) && !node.contains(SEPARATOR)
}

/// Returns the notes of the check of an instance with these owners.
pub fn notes(owners: &[Name]) -> Name {
    match owners {
        [] => Name::default(),
        _ => [PREFIX, &owners.join(SEPARATOR)].concat().into(),
    }
}

/// Returns the owners of an instance. It has none if its client needs no heartbeats, or if it was stored
/// before instances had owners.
pub fn of(instance: &Instance) -> impl Iterator<Item = &str> {
    let names = own_check(instance).and_then(|check| check.notes.strip_prefix(PREFIX));
    names.into_iter().flat_map(|names| names.split(SEPARATOR)).take(OWNERS_MAX)
}

/// Whether an instance is critical because no owner has told the leader of a heartbeat in time.
pub fn is_overdue(instance: &Instance) -> bool {
    own_check(instance).is_some_and(|check| &*check.output == OVERDUE_OUTPUT)
}

fn own_check(instance: &Instance) -> Option<&CheckV1> {
    let mut checks = instance.checks.iter().map(|check| &**check);
    checks.find(|check| check.id.strip_prefix("service:") == Some(&*instance.service.id))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::row::ServiceV1;

    proptest! {
        #[test]
        fn valid_names_are_read_back(names in prop::collection::vec("[a, :é]{1,4}", 0..OWNERS_MAX)) {
            let owners: Vec<Name> =
                names.iter().filter(|name| is_valid(name)).map(|name| name.as_str().into()).collect();
            let check = CheckV1 { id: "service:a".into(), notes: notes(&owners), ..CheckV1::default() };
            let service = Arc::new(ServiceV1 { id: "a".into(), ..ServiceV1::default() });
            let instance = Instance { node: Arc::default(), service, checks: vec![Arc::new(check)] };
            prop_assert_eq!(of(&instance).map(Name::from).collect::<Vec<_>>(), owners);
        }
    }
}
