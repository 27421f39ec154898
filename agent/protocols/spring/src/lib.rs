//! Lets the clients of Spring Cloud Config Server read the files of the configuration centre.
//!
//! An application's files are those of the app with its name, and those of the shared app
//! `application`. The adapter reads all files of both through the view, so that every profile can
//! be served while no server can be reached.
//!
//! | module | contents |
//! |---|---|
//! | `server` | the routes; answers requests |
//! | `encryption` | `/encrypt` and `/decrypt` |
//! | `selection` | chooses the files of a request, with their imports and added profiles |
//! | `repository` | reads the files and contents that a request needs |
//! | `cache` | the bodies of recent responses, and the directives of recent files |
//! | `render` | turns contents into the body of a response (no I/O, like all further modules) |
//! | `search` | the names of the files for a request, in Spring's order |
//! | [`layout`] | where the branches and folders of a git repository are stored |
//! | `route` | finds what a request asks for |
//! | `settings` | the block `spring_config` |
//! | `cipher` | encrypts and decrypts `{cipher}` values |
//! | `error` | the errors that clients get |

mod cache;
mod cipher;
mod encryption;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
pub mod layout;
mod render;
mod repository;
mod route;
mod search;
mod selection;
mod server;
mod settings;

use std::sync::Arc;

use adapter::{Adapter, AdapterContext, AdapterSettings, ConnectionHandler, Setting};
use model::rpc::ClientProtocol;

use self::server::ConfigServer;
use self::settings::SpringSettings;

/// The adapter for the clients of Spring Cloud Config.
pub struct SpringAdapter;

impl Adapter for SpringAdapter {
    fn protocol(&self) -> ClientProtocol {
        ClientProtocol::SPRING_CONFIG
    }

    fn title(&self) -> &'static str {
        "Spring Cloud Config"
    }

    fn usual_port(&self) -> u16 {
        8888
    }

    fn settings(&self) -> &'static [Setting] {
        settings::DECLARED
    }

    fn check(&self, settings: &AdapterSettings) -> Result<(), String> {
        SpringSettings::read(settings).map(drop)
    }

    fn start(&self, context: Arc<AdapterContext>) -> Result<Arc<dyn ConnectionHandler>, String> {
        let settings = SpringSettings::read(&context.settings)?;
        let server = ConfigServer::new(Arc::clone(&context), settings);
        Ok(adapter::http::server(&context, Arc::new(server), None))
    }
}
