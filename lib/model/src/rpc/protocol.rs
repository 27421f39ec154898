//! The protocols in which clients ask agents, for the audit log and the history of releases.

/// The protocol of a client. It is a number and not an enum, so that a server can forward a request
/// in a protocol that only a later release knows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientProtocol(pub u8);

impl ClientProtocol {
    /// The agent asks by itself, or it runs a release that does not name the protocol.
    pub const RPC: Self = Self(0);
    /// The HTTP API.
    pub const HTTP: Self = Self(1);
    /// The protocol of etcd.
    pub const ETCD: Self = Self(2);
    /// The protocol of Nacos.
    pub const NACOS: Self = Self(3);
    /// The protocol of Eureka.
    pub const EUREKA: Self = Self(4);
    /// The protocol of Apollo.
    pub const APOLLO: Self = Self(5);
    /// The protocol of Spring Cloud Config.
    pub const SPRING_CONFIG: Self = Self(6);
    /// The protocol of ZooKeeper.
    pub const ZOOKEEPER: Self = Self(7);
    /// The protocol of Polaris.
    pub const POLARIS: Self = Self(8);
    /// The protocol xDS of gRPC and Envoy.
    pub const XDS: Self = Self(9);

    /// Whether the clients of this protocol register instances and keep them with leases.
    pub fn has_instances(self) -> bool {
        matches!(self, Self::NACOS | Self::EUREKA | Self::POLARIS)
    }

    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Self::RPC => "rpc",
            Self::HTTP => "http",
            Self::ETCD => "etcd",
            Self::NACOS => "nacos",
            Self::EUREKA => "eureka",
            Self::APOLLO => "apollo",
            Self::SPRING_CONFIG => "spring_config",
            Self::ZOOKEEPER => "zookeeper",
            Self::POLARIS => "polaris",
            Self::XDS => "xds",
            _ => "unknown",
        }
    }
}
