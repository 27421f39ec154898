//! Settings for the registration of containers.

use std::net::IpAddr;

use model::row::SecretV1;

/// How the containers of this node become services.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContainerSettings {
    /// Whether services get the addresses and ports of the containers, instead of those that are
    /// published on the host.
    pub internal: bool,
    /// Whether only ports with a `SERVICE_NAME` are registered.
    pub explicit: bool,
    /// Address of the host. `None` if it is the address that a port is published on, or else that
    /// of the node.
    pub ip: Option<IpAddr>,
    /// Name of a label that contains the address of a container's services.
    pub ip_label: Option<String>,
    /// Tags that all services get.
    pub tags: Vec<String>,
    /// Whether the services of a container that has failed stay registered until it is removed.
    pub keep_failed: bool,
    /// Token for the registrations. If it is empty, the agent's token is used.
    pub token: SecretV1,
}
