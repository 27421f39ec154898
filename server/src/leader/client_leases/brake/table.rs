//! Decides from the facts about one silent instance whether it stays (no I/O).

use model::instance::checker::PortState;

/// Time for which a heard client must have contradicted a silent one, in milliseconds. After an outage, the
/// other clients need this long to follow the first one that returns.
pub(super) const HEARD_MIN_MS: u64 = 40_000;

/// What the leader knows about an instance whose client is silent.
#[derive(Debug, Clone, Copy)]
pub(super) struct SilentInstance {
    pub(super) port: PortState,
    /// For how long a heard client has had its address and port for a service of another name, in
    /// milliseconds. 0 if none has.
    pub(super) address_reused_ms: u64,
    /// Whether the instances with silent ports are over half of its service.
    pub(super) are_most_silent: bool,
    /// For how long its service has had a heard instance that callers may use, in milliseconds. 0 if it has
    /// none.
    pub(super) service_heard_ms: u64,
}

impl SilentInstance {
    /// Whether the instance stays while the brake holds.
    pub(super) fn stays(self) -> bool {
        match self.port {
            PortState::Refusing => false,
            PortState::Accepting => self.address_reused_ms < HEARD_MIN_MS,
            PortState::Silent => self.are_most_silent && self.service_heard_ms < HEARD_MIN_MS,
        }
    }
}

#[cfg(test)]
mod tests {
    use PortState::{Accepting, Refusing, Silent};

    use super::*;

    #[test]
    fn the_first_row_that_fits_decides() {
        for (port, address_reused_ms, are_most_silent, service_heard_ms, stays) in [
            (Refusing, 0, true, 0, false),
            (Accepting, 40_000, true, 0, false),
            (Accepting, 39_999, false, 0, true),
            (Accepting, 0, false, 40_000, true),
            (Silent, 0, false, 0, false),
            (Silent, 0, true, 40_000, false),
            (Silent, 0, true, 39_999, true),
            (Silent, 40_000, true, 0, true),
        ] {
            let instance =
                SilentInstance { port, address_reused_ms, are_most_silent, service_heard_ms };
            assert_eq!(instance.stays(), stays, "{instance:?}");
        }
    }
}
