//! The fields of each kind of config entries, as in version 1.34 of Consul's Go client. Responses
//! have them in this order.
//!
//! | module | kinds |
//! |---|---|
//! | `service` | `service-defaults`, `proxy-defaults` |
//! | `chain` | `service-router`, `service-splitter`, `service-resolver` |
//! | `gateway` | gateways, their routes and certificates |
//! | `mesh` | `service-intentions`, `mesh`, `exported-services`, `jwt-provider` |

mod chain;
mod gateway;
mod mesh;
mod service;

pub(super) use self::chain::{SERVICE_RESOLVER, SERVICE_ROUTER, SERVICE_SPLITTER};
pub(super) use self::gateway::{
    API_GATEWAY, BOUND_API_GATEWAY, CERTIFICATE, HTTP_ROUTE, INGRESS_GATEWAY, TCP_ROUTE,
    TERMINATING_GATEWAY,
};
pub(super) use self::mesh::{EXPORTED_SERVICES, JWT_PROVIDER, MESH, SERVICE_INTENTIONS};
pub(super) use self::service::{PROXY_DEFAULTS, SERVICE_DEFAULTS};
use super::schema::Type::{Bool, Int, List, Map, Natural, Object, Text};
use super::schema::{Field, always, field, optional};

const KIND: Field = always("Kind", Text);
const NAME: Field = always("Name", Text);
const META: Field = field("Meta", Map(&Text));

const TEXTS: super::schema::Type = List(&Text);

/// How requests for another datacenter pass mesh gateways.
const MESH_GATEWAY: &[Field] = &[field("Mode", Text)];

/// Headers that are changed in requests or responses.
const HEADERS: &[Field] =
    &[field("Add", Map(&Text)), field("Set", Map(&Text)), field("Remove", TEXTS)];

/// Settings for taking failing instances out of use for a while.
const PASSIVE_HEALTH_CHECK: &[Field] = &[
    field("Interval", super::schema::Type::Nanoseconds),
    field("MaxFailures", Natural),
    optional("EnforcingConsecutive5xx", Natural),
    optional("EnforcingConsecutiveGatewayFailure", Natural),
    optional("Consecutive5xx", Natural),
    optional("ConsecutiveGatewayFailure", Natural),
    optional("MaxEjectionPercent", Natural),
    optional("BaseEjectionTime", super::schema::Type::Nanoseconds),
];

/// Limits for the connections and requests to a service.
const UPSTREAM_LIMITS: &[Field] = &[
    optional("MaxConnections", Int),
    optional("MaxPendingRequests", Int),
    optional("MaxConcurrentRequests", Int),
    optional("PassiveHealthCheck", Object(PASSIVE_HEALTH_CHECK)),
];

/// Conditions for a header of a request.
const HEADER_MATCH: &[Field] = &[
    always("Name", Text),
    field("Present", Bool),
    field("Exact", Text),
    field("Prefix", Text),
    field("Suffix", Text),
    field("Contains", Text),
    field("Regex", Text),
    field("Invert", Bool),
    field("IgnoreCase", Bool),
];

/// Order in which a failover uses the instances in other regions.
const FAILOVER_POLICY: &[Field] = &[field("Mode", Text), field("Regions", TEXTS)];
const PRIORITIZE_BY_LOCALITY: &[Field] = &[field("Mode", Text)];

/// Providers of JSON Web Tokens, and the claims that the tokens must contain.
const JWT_REQUIREMENT: &[Field] = &[field(
    "Providers",
    List(&Object(&[
        field("Name", Text),
        field("VerifyClaims", List(&Object(&[field("Path", TEXTS), field("Value", Text)]))),
    ])),
)];
