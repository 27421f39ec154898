//! The messages of xDS. `scripts/generate-messages` creates them from the files in `proto/`.

#[rustfmt::skip]
#[allow(missing_docs, clippy::all, reason = "generated code")]
mod generated;

pub use self::generated::*;

/// The types of resources, in the order in which a client must get their changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResourceType {
    /// A [`Cluster`].
    Cluster,
    /// An [`EndpointList`].
    Endpoints,
    /// A [`Listener`].
    Listener,
    /// A [`RouteTable`].
    Routes,
}

impl ResourceType {
    /// All types, in their order.
    pub const ALL: [Self; 4] = [Self::Cluster, Self::Endpoints, Self::Listener, Self::Routes];

    /// Returns the name of the type in messages.
    pub fn url(self) -> &'static str {
        match self {
            Self::Cluster => "type.googleapis.com/envoy.config.cluster.v3.Cluster",
            Self::Endpoints => "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment",
            Self::Listener => "type.googleapis.com/envoy.config.listener.v3.Listener",
            Self::Routes => "type.googleapis.com/envoy.config.route.v3.RouteConfiguration",
        }
    }

    /// Returns the type with this name, unless Muster has no such resources.
    pub fn of(url: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.url() == url)
    }

    /// Whether each response must have all resources of this type that the client wants. The client
    /// deletes those that it lacks.
    pub(crate) fn is_sent_whole(self) -> bool {
        matches!(self, Self::Cluster | Self::Listener)
    }
}

impl TypedMessage {
    /// Encodes a message whose type has this full name.
    pub(crate) fn pack(type_name: &str, message: &impl prost::Message) -> Self {
        let type_url = format!("type.googleapis.com/{type_name}");
        Self { type_url, value: message.encode_to_vec().into() }
    }
}

impl Period {
    pub(crate) fn from_millis(ms: u64) -> Self {
        Self { seconds: ms / 1_000, nanos: (ms % 1_000) as u32 * 1_000_000 }
    }
}

impl ResourceSource {
    /// Has the client ask on its present stream.
    pub(crate) const SAME_STREAM: Self = Self { same_stream: Some(Marker {}), api_version: 2 };
}
