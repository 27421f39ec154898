//! Sources other than Consul. The scheme of `-from` selects one.

use cmdline::CommandResult;
use cmdline::flags::ParsedArgs;
use futures_util::future::LocalBoxFuture;

use crate::address::SourceAddress;

/// A kind of system from which data can be moved.
pub(super) struct MigrationSource {
    /// Scheme of its addresses, such as `etcd`. With `+https` after it, connections use TLS.
    pub(super) scheme: &'static str,
    /// Port for addresses without one.
    pub(super) port: u16,
    /// Carries out the command, or refuses a mode that the source does not have.
    pub(super) run: for<'a> fn(
        &'a ParsedArgs,
        &'a SourceAddress,
        MigrationMode,
    ) -> LocalBoxFuture<'a, CommandResult>,
}

/// The command's action for a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MigrationMode {
    Copy,
    DryRun,
    Compare,
    Follow,
}
