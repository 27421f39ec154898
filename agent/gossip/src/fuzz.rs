//! Functions that pass arbitrary bytes to a member of a pool. They are compiled only for the fuzz
//! targets in `tests/fuzz/` and for tests.

pub use crate::discovery::fuzz as join_entry;
use crate::sim::FuzzTarget;

thread_local! {
    static MEMBER: FuzzTarget = FuzzTarget::default();
}

/// Passes a datagram to a member. `bytes` says how to modify a valid datagram; see
/// [`FuzzTarget::patched`].
pub fn datagram(bytes: &[u8]) {
    MEMBER.with(|member| member.clone().take_datagram(&member.patched(bytes)));
}

/// Passes a frame of a stream to a member.
pub fn frame(bytes: &[u8]) {
    MEMBER.with(|member| member.clone().take_frame(bytes));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_bytes_of_a_member_panic(bytes in prop::collection::vec(any::<u8>(), 0..1_500)) {
            super::datagram(&bytes);
            super::frame(&bytes);
        }
    }
}
