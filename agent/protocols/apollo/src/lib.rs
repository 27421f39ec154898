//! Serves the clients of Apollo from the configuration centre: the meta service, the config service
//! and the open API, all on one port.
//!
//! An appId is an app, a cluster is a variant, and a namespace is a file. In this crate, the word
//! "namespace" has Apollo's meaning.
//!
//! | module | contents |
//! |---|---|
//! | `handler` | the routes |
//! | `meta` | the meta service |
//! | `configs` | `/configs` and `/configfiles` |
//! | `notifications` | the long polls |
//! | `openapi` | the open API |
//! | `reader` | reads the files of a namespace, never older than the client knows them |
//! | `credentials` | the extractor that finds the token of a request, also by its signature |
//! | `layers` | chooses the releases that a client gets (no I/O) |
//! | `document` | the items in the content of a file, and their changes (no I/O) |
//! | `names` | translates the names of namespaces and clusters (no I/O) |
//! | `error` | errors in Apollo's form |

mod configs;
mod credentials;
mod document;
mod error;
mod handler;
mod layers;
mod meta;
mod names;
mod notifications;
mod openapi;
mod reader;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use adapter::{
    Adapter, AdapterContext, AdapterSettings, ConnectionHandler, ListenerSettings, Setting,
    SettingKind,
};
use model::rpc::ClientProtocol;
use model::text::url::without_password;

use self::handler::ApolloHandler;

/// Java's client gives up a poll after 90 s.
const POLL_TIMEOUTS: SettingKind =
    SettingKind::Duration(Duration::from_secs(1), Duration::from_secs(85));

const SETTINGS: &[Setting] = &[
    Setting::new("advertise", SettingKind::Texts),
    Setting::new("envs", SettingKind::TextMap),
    Setting::new("poll_timeout", POLL_TIMEOUTS),
    adapter::TEAM_NAMESPACES,
];

/// The adapter for the clients of Apollo.
pub struct ApolloAdapter;

impl Adapter for ApolloAdapter {
    fn protocol(&self) -> ClientProtocol {
        ClientProtocol::APOLLO
    }

    fn title(&self) -> &'static str {
        "Apollo"
    }

    fn usual_port(&self) -> u16 {
        8080
    }

    fn settings(&self) -> &'static [Setting] {
        SETTINGS
    }

    fn check(&self, settings: &AdapterSettings) -> Result<(), String> {
        let is_url = |url: &str| url.starts_with("http://") || url.starts_with("https://");
        match settings.texts("advertise").into_iter().find(|url| !is_url(url)) {
            Some(url) => {
                let url = without_password(url);
                Err(format!("apollo.advertise: {url:?} must begin with http:// or https://"))
            }
            None => Ok(()),
        }
    }

    fn server_tag(
        &self,
        settings: &AdapterSettings,
        listener: &ListenerSettings,
        address: SocketAddr,
    ) -> Option<(String, String)> {
        Some((meta::tag_name(settings, listener), address.to_string()))
    }

    fn start(&self, context: Arc<AdapterContext>) -> Result<Arc<dyn ConnectionHandler>, String> {
        Ok(adapter::http::server(&context, Arc::new(ApolloHandler::new(&context)), None))
    }
}
