//! Keeps a default name to the system that has used it first.
//!
//! The address `kubernetes://` is the same for all clusters, and so is the name that follows from it. The
//! sync of a second cluster would take the copies of the first one for its own, and remove them.

use cmdline::escape::quoted;
use reqwest::Method;

use super::{SyncDriver, key_path, request};

impl SyncDriver {
    /// Records that the name belongs to the system with this id. Fails if it belongs to another one,
    /// unless the user has chosen it.
    pub(crate) async fn claim_name(&self, source_id: &str) -> Result<(), String> {
        let path = key_path(&self.title, "source");
        let read = request(&self.home, Method::GET, &path).query(&[("raw", "")]);
        let stored: Option<String> = read.await?.optional()?;

        match stored {
            Some(stored) if stored == source_id => Ok(()),
            Some(_) if !self.is_named => Err(format!(
                "the sync {0} belongs to another cluster; give this one its own -name, or -name={1} \
                 if it replaces the other",
                self.name,
                quoted(&self.name)
            )),
            _ if self.is_dry_run || self.is_cleanup => Ok(()),
            _ => {
                let write = request(&self.home, Method::PUT, &path).json(&source_id.into());
                Ok(write.await?.accepted().map(drop)?)
            }
        }
    }
}
