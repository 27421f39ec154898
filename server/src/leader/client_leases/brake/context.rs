//! The inputs of the brake's decisions.

use model::Name;
use state::{ClientTablesReader, State};

use crate::leader::probing::ProbeRange;

/// One namespace at one time.
#[derive(Clone, Copy)]
pub(in crate::leader::client_leases) struct BrakeContext<'a> {
    pub(in crate::leader::client_leases) state: &'a State,
    pub(in crate::leader::client_leases) namespace: &'a Name,
    pub(in crate::leader::client_leases) range: ProbeRange,
    pub(in crate::leader::client_leases) now_ms: u64,
}

impl<'a> BrakeContext<'a> {
    pub(super) fn tables(self) -> ClientTablesReader<'a> {
        self.state.clients(self.namespace)
    }
}
