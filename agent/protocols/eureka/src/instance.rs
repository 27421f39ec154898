//! An instance as Eureka describes it.

use model::Name;
use model::instance::aliases::derived_metadata;
use model::row::{InstanceStatusV1, NameMap};
use model::text::network::ip_address;
use serde::Serialize;

/// The optional texts of an instance, each with whether the compact form of responses has it.
pub(crate) const TEXT_FIELDS: [(&str, bool); 9] = [
    ("vipAddress", true),
    ("secureVipAddress", true),
    ("appGroupName", false),
    ("homePageUrl", false),
    ("statusPageUrl", false),
    ("healthCheckUrl", false),
    ("secureHealthCheckUrl", false),
    ("asgName", true),
    ("sid", false),
];

/// All statuses, ordered by their names.
pub(crate) const STATUSES: [InstanceStatusV1; 5] = [
    InstanceStatusV1::Down,
    InstanceStatusV1::OutOfService,
    InstanceStatusV1::Starting,
    InstanceStatusV1::Unknown,
    InstanceStatusV1::Up,
];

/// An instance of an application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance {
    /// Its id, which is unique within the application.
    pub id: Name,
    /// Name of the application, in upper case.
    pub app: Name,
    /// Its IP address.
    pub address: Name,
    /// Its status.
    pub status: InstanceStatusV1,
    /// Its metadata.
    pub metadata: NameMap,
    /// The pairs that the catalog has only for other protocols.
    pub(crate) derived_metadata: NameMap,
    pub(crate) host: Name,
    pub(crate) port: Port,
    pub(crate) secure_port: Port,
    pub(crate) overridden_status: Option<InstanceStatusV1>,
    pub(crate) country: i32,
    /// `MyOwn`, `Netflix` or `Amazon`.
    pub(crate) data_center: &'static str,
    /// Empty unless the data center is Amazon's.
    pub(crate) amazon_metadata: NameMap,
    /// Time between two renewals, in seconds.
    pub(crate) renewal_secs: u32,
    /// Time for which a renewal lasts, in seconds.
    pub(crate) duration_secs: u32,
    /// The values of [`TEXT_FIELDS`].
    pub(crate) texts: [Option<Name>; TEXT_FIELDS.len()],
    /// The time at which the client has last changed the record, in Unix milliseconds; 0 if unknown.
    pub(crate) dirty_ms: u64,
    pub(crate) registered_ms: u64,
    pub(crate) updated_ms: u64,
}

/// A port, which has a number even if it is not used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) struct Port {
    /// Spring announces -1 for an application without a web server.
    #[serde(rename = "$")]
    pub(crate) number: i32,
    #[serde(rename = "@enabled")]
    pub(crate) is_enabled: bool,
}

impl Instance {
    /// Creates an instance with Eureka's defaults.
    pub(crate) fn new(id: Name, app: Name, address: Name) -> Self {
        Self {
            id,
            app,
            host: Name::clone(&address),
            address,
            status: InstanceStatusV1::Up,
            metadata: NameMap::new(),
            derived_metadata: NameMap::new(),
            port: Port { number: 7001, is_enabled: true },
            secure_port: Port { number: 7002, is_enabled: false },
            overridden_status: None,
            country: 1,
            data_center: "MyOwn",
            amazon_metadata: NameMap::new(),
            renewal_secs: 30,
            duration_secs: 90,
            texts: Default::default(),
            dirty_ms: 0,
            registered_ms: 0,
            updated_ms: 0,
        }
    }

    /// Returns the port for other protocols: the secure one only if the other is not used.
    pub fn main_port(&self) -> u16 {
        let port = if self.is_only_secure() { self.secure_port } else { self.port };
        u16::try_from(port.number).unwrap_or(0)
    }

    /// Returns the address for other protocols. Eureka's callers use the host name, but a name
    /// instead of an IP address changes the answers of DNS.
    pub fn main_address(&self, prefers_host_names: bool) -> Name {
        let uses_host =
            ip_address(&self.host).map_or(prefers_host_names, |ip| !ip.is_unspecified());
        Name::clone(if uses_host { &self.host } else { &self.address })
    }

    /// Adds the metadata that the callers of other protocols need.
    pub fn derive_metadata(&mut self) {
        self.derived_metadata = derived_metadata(&self.metadata, self.is_only_secure());
        self.metadata.extend(self.derived_metadata.clone());
    }

    /// Sets one of the [`TEXT_FIELDS`].
    pub(crate) fn set_text(&mut self, field: &str, text: &str) {
        if let Some(place) = TEXT_FIELDS.iter().position(|(name, _)| *name == field) {
            self.texts[place] = Some(text.into());
        }
    }

    pub(crate) fn is_only_secure(&self) -> bool {
        self.secure_port.is_enabled && !self.port.is_enabled
    }

    /// Returns the virtual addresses for the secure port, or those for the other one.
    pub(crate) fn vips(&self, is_secure: bool) -> impl Iterator<Item = &str> {
        self.texts[usize::from(is_secure)].iter().flat_map(|list| list.split(','))
    }
}

/// Returns the name under which an application or a service is listed.
pub(crate) fn app_name(name: &str) -> Name {
    name.to_lowercase().to_uppercase().into()
}

/// Parses the name of a status, in upper or lower case.
pub(crate) fn parse_status(name: &str) -> Option<InstanceStatusV1> {
    STATUSES.into_iter().find(|status| status.name().eq_ignore_ascii_case(name))
}
