//! The settings of an adapter and of its listeners.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use model::Name;
use model::text::duration::GoDuration;
use serde_json::Value;

/// Declares a setting in the block of an adapter.
#[derive(Debug, Clone, Copy)]
pub struct Setting {
    /// Name within the block, in lower case.
    pub name: &'static str,
    /// Type and range of the value.
    pub kind: SettingKind,
}

impl Setting {
    /// Declares a setting.
    pub const fn new(name: &'static str, kind: SettingKind) -> Self {
        Self { name, kind }
    }
}

/// The type of a setting. Values are checked against it before the agent starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingKind {
    /// A text.
    Text,
    /// A text that is never shown.
    Secret,
    /// `true` or `false`.
    Bool,
    /// A whole number from the first value to the second one.
    Number(u64, u64),
    /// A duration from the first value to the second one.
    Duration(Duration, Duration),
    /// A list of texts.
    Texts,
    /// An object of texts.
    TextMap,
}

/// The values of an adapter's own settings, by name, as they apply to one listener. The methods
/// return `None` or nothing for a setting that is not set.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct AdapterSettings(pub BTreeMap<&'static str, Value>);

impl AdapterSettings {
    /// Returns a text, unless it is empty.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_str().filter(|text| !text.is_empty())
    }

    /// Returns `true` or `false`.
    pub fn bool(&self, name: &str) -> Option<bool> {
        self.0.get(name)?.as_bool()
    }

    /// Returns a whole number.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.0.get(name)?.as_u64()
    }

    /// Returns a duration.
    pub fn duration(&self, name: &str) -> Option<Duration> {
        Some(GoDuration::parse(self.text(name)?).ok()?.to_std())
    }

    /// Returns a list of texts.
    pub fn texts(&self, name: &str) -> Vec<&str> {
        let list = self.0.get(name).and_then(Value::as_array);
        list.into_iter().flatten().filter_map(Value::as_str).collect()
    }

    /// Returns an object of texts.
    pub fn text_map(&self, name: &str) -> BTreeMap<&str, &str> {
        let members = self.0.get(name).and_then(Value::as_object).into_iter().flatten();
        members.filter_map(|(key, value)| Some((key.as_str(), value.as_str()?))).collect()
    }
}

/// One port of an adapter, with the namespace that it serves.
#[derive(Clone, PartialEq, Eq)]
pub struct ListenerSettings {
    /// Addresses to listen on; at least one.
    pub addresses: Vec<IpAddr>,
    /// The configured port.
    pub port: u16,
    /// Namespace of the requests.
    pub namespace: Name,
    /// Secret of the token for clients without credentials; empty for the anonymous token.
    pub token: Name,
    /// Whether clients must use TLS.
    pub tls: bool,
}

impl ListenerSettings {
    /// Returns the address at which clients reach the listener: its own, or `advertise` if it accepts
    /// connections on all addresses. A loopback address is the last choice.
    pub fn address(&self, advertise: IpAddr) -> SocketAddr {
        let own = self.addresses.iter().min_by_key(|ip| ip.is_loopback());
        SocketAddr::new(*own.filter(|ip| !ip.is_unspecified()).unwrap_or(&advertise), self.port)
    }

    /// Returns `https` or `http`.
    pub fn scheme(&self) -> &'static str {
        if self.tls { "https" } else { "http" }
    }
}
