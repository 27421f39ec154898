//! Serves the clients of Eureka from the catalog.
//!
//! An application is a service, and each of its instances has a client lease. Clients download the
//! whole registry, so the agent keeps a copy of it, from which it also answers renewals.
//!
//! | module | contents |
//! |---|---|
//! | `handler` | the routes; finds the token of a request, and answers reads |
//! | `writes` | registrations, renewals and other changes of an instance |
//! | `copy` | the agent's copies of the registry, with their deltas and encoded responses |
//! | `catalog` | translates instances to and from those of the catalog (no I/O) |
//! | `foreign` | describes the instances of other protocols (no I/O) |
//! | `codec` | reads and writes JSON and XML (no I/O) |
//! | `instance` | an instance as Eureka describes it |
//! | `error` | refusals and failures |

mod catalog;
mod codec;
mod copy;
mod error;
mod foreign;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod handler;
mod instance;
mod writes;

use std::sync::Arc;
use std::time::Duration;

use adapter::{Adapter, AdapterContext, ConnectionHandler, Setting, SettingKind};
use model::rpc::ClientProtocol;

pub use self::codec::{read_record, read_registry};
use self::handler::EurekaHandler;
pub use self::instance::Instance;

const HOUR: Duration = Duration::from_secs(3_600);

const SETTINGS: &[Setting] = &[
    Setting::new("delta_retention", SettingKind::Duration(Duration::from_secs(1), HOUR)),
    Setting::new("list_other_services", SettingKind::Bool),
    Setting::new("prefer_host_names", SettingKind::Bool),
    Setting::new("reap_after", SettingKind::Duration(Duration::ZERO, HOUR)),
];

/// The adapter for the clients of Eureka.
pub struct EurekaAdapter;

impl Adapter for EurekaAdapter {
    fn protocol(&self) -> ClientProtocol {
        ClientProtocol::EUREKA
    }

    fn title(&self) -> &'static str {
        "Eureka"
    }

    fn usual_port(&self) -> u16 {
        8761
    }

    fn settings(&self) -> &'static [Setting] {
        SETTINGS
    }

    fn start(&self, context: Arc<AdapterContext>) -> Result<Arc<dyn ConnectionHandler>, String> {
        Ok(adapter::http::server(&context, Arc::new(EurekaHandler::new(&context)), None))
    }
}
