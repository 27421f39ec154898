//! The parts of this crate that an agent has created, for those who use several of them.

use std::sync::Arc;

use model::backend::Backend;

use crate::acl::Authorizer;
use crate::appconfig::FileFollower;
use crate::feed::ChangeFeed;
use crate::leases::{InstanceWriter, LeaseKeeper};
use crate::view::View;

/// An agent's access to the servers, on behalf of its clients. Clones share everything.
#[derive(Clone)]
pub struct Cluster {
    /// Sends operations to the servers, within the agent's limits for clients.
    pub backend: Arc<dyn Backend>,
    /// The cache of reads. It also has the last known answers.
    pub view: Arc<View>,
    /// Resolves tokens, passwords and signatures.
    pub authorizer: Arc<Authorizer>,
    /// Follows configuration files, and lists their subscribers.
    pub files: Arc<FileFollower>,
    /// Delivers every change of keys or of the catalog.
    pub feed: Arc<ChangeFeed>,
    /// Renews client leases.
    pub leases: Arc<LeaseKeeper>,
    /// Registers, changes and removes instances.
    pub instances: Arc<InstanceWriter>,
}
