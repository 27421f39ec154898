//! Fields of gateways, of the routes of API gateways, and of certificates.

use super::super::schema::Type::{Any, Bool, Int, List, Map, Nanoseconds, Natural, Object, Text};
use super::super::schema::{Field, always, field, ignored, optional};
use super::{HEADERS, KIND, META, NAME, PASSIVE_HEALTH_CHECK, TEXTS};

/// A server from which a gateway gets its certificates.
const SDS: Field =
    optional("SDS", Object(&[field("ClusterName", Text), field("CertResource", Text)]));

const GATEWAY_TLS: &[Field] = &[
    always("Enabled", Bool),
    SDS,
    field("TLSMinVersion", Text),
    field("TLSMaxVersion", Text),
    field("CipherSuites", TEXTS),
];

const INGRESS_SERVICE: &[Field] = &[
    always("Name", Text),
    always("Hosts", TEXTS),
    optional("TLS", Object(&[SDS])),
    optional("RequestHeaders", Object(HEADERS)),
    optional("ResponseHeaders", Object(HEADERS)),
    field("MaxConnections", Natural),
    field("MaxPendingRequests", Natural),
    field("MaxConcurrentRequests", Natural),
    optional("PassiveHealthCheck", Object(PASSIVE_HEALTH_CHECK)),
    META,
];

pub(in super::super) const INGRESS_GATEWAY: &[Field] = &[
    KIND,
    NAME,
    always("TLS", Object(GATEWAY_TLS)),
    always(
        "Listeners",
        List(&Object(&[
            always("Port", Int),
            always("Protocol", Text),
            always("Services", List(&Object(INGRESS_SERVICE))),
            optional("TLS", Object(GATEWAY_TLS)),
        ])),
    ),
    optional(
        "Defaults",
        Object(&[
            field("MaxConnections", Natural),
            field("MaxPendingRequests", Natural),
            field("MaxConcurrentRequests", Natural),
            optional("PassiveHealthCheck", Object(PASSIVE_HEALTH_CHECK)),
        ]),
    ),
    META,
];

pub(in super::super) const TERMINATING_GATEWAY: &[Field] = &[
    KIND,
    NAME,
    always(
        "Services",
        List(&Object(&[
            field("Name", Text),
            field("CAFile", Text),
            field("CertFile", Text),
            field("KeyFile", Text),
            field("SNI", Text),
            field("DisableAutoHostRewrite", Bool),
        ])),
    ),
    META,
];

/// A reference to another config entry.
const REFERENCE: &[Field] =
    &[always("Kind", Text), always("Name", Text), always("SectionName", Text)];

/// State of a gateway or route, which Consul's controller writes.
const STATUS: Field = ignored("Status");

pub(in super::super) const API_GATEWAY: &[Field] = &[
    KIND,
    NAME,
    always(
        "Listeners",
        List(&Object(&[
            always("Name", Text),
            always("Hostname", Text),
            always("Port", Int),
            always("Protocol", Text),
            always(
                "TLS",
                Object(&[
                    always("Certificates", List(&Object(REFERENCE))),
                    field("MaxVersion", Text).or("TLSMaxVersion"),
                    field("MinVersion", Text).or("TLSMinVersion"),
                    field("CipherSuites", TEXTS),
                ]),
            ),
            optional("Override", Object(&[])),
            optional("Default", Object(&[])),
        ])),
    ),
    STATUS,
    META,
];

/// Only Consul's controller writes these entries, so their fields do not matter.
pub(in super::super) const BOUND_API_GATEWAY: &[Field] =
    &[KIND, NAME, always("Listeners", Any), always("Services", Any), META];

const HEADER_FILTERS: Field = always(
    "Headers",
    List(&Object(&[always("Add", Map(&Text)), always("Remove", TEXTS), always("Set", Map(&Text))])),
);

const FILTERS: &[Field] = &[
    HEADER_FILTERS,
    optional("URLRewrite", Object(&[always("Path", Text)])),
    optional(
        "RetryFilter",
        Object(&[
            always("NumRetries", Natural),
            always("RetryOn", TEXTS),
            always("RetryOnStatusCodes", List(&Natural)),
            always("RetryOnConnectFailure", Bool),
        ]),
    ),
    optional(
        "TimeoutFilter",
        Object(&[always("RequestTimeout", Nanoseconds), always("IdleTimeout", Nanoseconds)]),
    ),
];

/// A condition for a header or a query parameter.
const NAMED_MATCH: &[Field] = &[always("Match", Text), always("Name", Text), always("Value", Text)];

const ROUTE_RULE: &[Field] = &[
    always("Filters", Object(FILTERS)),
    always("ResponseFilters", Object(&[HEADER_FILTERS])),
    always(
        "Matches",
        List(&Object(&[
            always("Headers", List(&Object(NAMED_MATCH))),
            always("Method", Text),
            always("Path", Object(&[always("Match", Text), always("Value", Text)])),
            always("Query", List(&Object(NAMED_MATCH))),
        ])),
    ),
    always(
        "Services",
        List(&Object(&[
            always("Name", Text),
            always("Weight", Int),
            always("Filters", Object(FILTERS)),
            always("ResponseFilters", Object(&[HEADER_FILTERS])),
        ])),
    ),
];

pub(in super::super) const HTTP_ROUTE: &[Field] = &[
    KIND,
    NAME,
    always("Parents", List(&Object(REFERENCE))),
    always("Rules", List(&Object(ROUTE_RULE))),
    always("Hostnames", TEXTS),
    STATUS,
    META,
];

pub(in super::super) const TCP_ROUTE: &[Field] = &[
    KIND,
    NAME,
    always("Parents", List(&Object(REFERENCE))),
    always("Services", List(&Object(&[always("Name", Text)]))),
    STATUS,
    META,
];

/// The fields contain the certificate and its key, or the paths of their files.
pub(in super::super) const CERTIFICATE: &[Field] =
    &[KIND, NAME, always("Certificate", Text), always("PrivateKey", Text), META];
