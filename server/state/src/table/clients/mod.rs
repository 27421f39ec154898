//! The tables for the clients of etcd, Nacos and Eureka.
//!
//! | module | contents |
//! |---|---|
//! | `leases` | client leases |
//! | `details` | details of instances |
//! | `kept_overrides` | overrides of instances that have just gone |
//! | `settings` | settings of services |
//! | `versions` | versions and owners of registrations |

mod details;
mod kept_overrides;
mod leases;
mod settings;
mod versions;

use std::sync::Arc;

use imbl::OrdMap;
use model::Name;
use model::row::ServiceSettingsV1;

use self::details::InstanceDetailsTable;
use self::kept_overrides::KeptOverrides;
pub use self::leases::ClientLeases;
use self::versions::RegistrationVersions;
pub(crate) use self::versions::{RegistrationKey, registration_of};
use crate::state::Space;

/// The tables of a namespace for the clients of etcd, Nacos and Eureka.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClientTables {
    pub(crate) leases: ClientLeases,
    pub(crate) details: InstanceDetailsTable,
    pub(crate) kept_overrides: KeptOverrides,
    pub(crate) versions: RegistrationVersions,
    /// By the lower-case name of the service.
    pub(crate) settings: OrdMap<Name, Arc<ServiceSettingsV1>>,
}

impl Space {
    pub(crate) fn clients_mut(&mut self) -> &mut ClientTables {
        Arc::make_mut(&mut self.clients)
    }
}
