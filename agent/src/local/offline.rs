//! Opens the registrations of an agent that does not run, so that it has them from its first moment.

use std::sync::Arc;

use rt::{Clock, Rng, Tasks};

use super::{LocalError, LocalRegistry, load};
use crate::config::Config;

impl LocalRegistry {
    /// Returns the registry of the namespace `default`. It runs no checks, and reaches no server. The caller
    /// must hold the lock of the data directory until `tasks` have stopped, which writes the last changes.
    pub async fn offline(config: &Config, tasks: &Tasks) -> Result<Arc<Self>, LocalError> {
        let loaded = load(config, Clock::system(), Rng::from_os(), tasks).await?;
        Ok(loaded.default.0)
    }
}
