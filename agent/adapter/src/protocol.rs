//! The trait that each protocol adapter implements.

use std::net::SocketAddr;
use std::sync::Arc;

use model::rpc::ClientProtocol;

use crate::{AdapterContext, AdapterSettings, ConnectionHandler, ListenerSettings, Setting};

/// A protocol adapter. It is a unit struct, which only describes and starts the adapter.
pub trait Adapter: Sync {
    /// Returns the protocol. Its name is also that of the adapter's settings: `ports.NAME`,
    /// `addresses.NAME`, the flag `-NAME-port` and the block `NAME`.
    fn protocol(&self) -> ClientProtocol;

    /// Returns the name of the other system as people write it.
    fn title(&self) -> &'static str;

    /// Returns the port that the other system usually has, for help texts.
    fn usual_port(&self) -> u16;

    /// Whether clients address the adapter by a URL. Otherwise they only name a host and a port.
    fn has_url(&self) -> bool {
        true
    }

    /// Returns the distances of further ports from the configured one. All ports of a listener have
    /// the same handler.
    fn extra_ports(&self) -> &'static [u16] {
        &[]
    }

    /// Returns the adapter's own settings. Every block also has `namespace`, `token`, `tls` and
    /// `listeners`.
    fn settings(&self) -> &'static [Setting] {
        &[]
    }

    /// Returns the names of those boolean [`Adapter::settings`] that an entry of `listeners` can replace.
    fn listener_switches(&self) -> &'static [&'static str] {
        &[]
    }

    /// Checks what [`SettingKind`](crate::SettingKind) cannot express. An error begins with the full
    /// path of a setting, so that it gets the file and line of that setting.
    fn check(&self, _settings: &AdapterSettings) -> Result<(), String> {
        Ok(())
    }

    /// Returns the name and the value of a tag that a server publishes in gossip for one listener,
    /// which clients reach at `address`.
    fn server_tag(
        &self,
        _settings: &AdapterSettings,
        _listener: &ListenerSettings,
        _address: SocketAddr,
    ) -> Option<(String, String)> {
        None
    }

    /// Starts to serve one listener, which has one namespace. Must not wait for the servers. An
    /// error prevents the start of the agent.
    fn start(&self, context: Arc<AdapterContext>) -> Result<Arc<dyn ConnectionHandler>, String>;
}
