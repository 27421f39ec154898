//! Fields of `service-intentions`, `mesh`, `exported-services` and `jwt-provider`.

use super::super::schema::EntryFieldType::{Bool, Int, List, Map, Nanoseconds, Object, Text};
use super::super::schema::{EntryField, always, field, ignored, optional};
use super::{HEADER_MATCH, JWT_REQUIREMENT, KIND, META, NAME, TEXTS};

const PERMISSION: &[EntryField] = &[
    always("Action", Text),
    optional(
        "HTTP",
        Object(&[
            field("PathExact", Text),
            field("PathPrefix", Text),
            field("PathRegex", Text),
            field("Header", List(&Object(HEADER_MATCH))),
            field("Methods", TEXTS),
        ]),
    ),
    optional("JWT", Object(JWT_REQUIREMENT)),
];

pub(in super::super) const SERVICE_INTENTIONS: &[EntryField] = &[
    KIND,
    NAME,
    always(
        "Sources",
        List(&Object(&[
            always("Name", Text),
            field("Peer", Text),
            field("Action", Text),
            field("Permissions", List(&Object(PERMISSION))),
            always("Precedence", Int),
            always("Type", Text),
            field("Description", Text),
            // The `Meta` of an intention.
            field("LegacyMeta", Map(&Text)),
            // Only `/v1/connect/intentions` sets these.
            ignored("LegacyID"),
            ignored("LegacyCreateTime"),
            ignored("LegacyUpdateTime"),
        ])),
    ),
    optional("JWT", Object(JWT_REQUIREMENT)),
    META,
];

const DIRECTIONAL_TLS: &[EntryField] =
    &[field("TLSMinVersion", Text), field("TLSMaxVersion", Text), field("CipherSuites", TEXTS)];

const REQUEST_NORMALIZATION: &[EntryField] = &[
    field("InsecureDisablePathNormalization", Bool),
    field("MergeSlashes", Bool),
    field("PathWithEscapedSlashesAction", Text),
    field("HeadersWithUnderscoresAction", Text),
];

pub(in super::super) const MESH: &[EntryField] = &[
    KIND,
    // There is only one entry of this kind, so it needs no name.
    ignored("Name"),
    always("TransparentProxy", Object(&[always("MeshDestinationsOnly", Bool)])),
    field("AllowEnablingPermissiveMutualTLS", Bool),
    field("ValidateClusters", Bool),
    optional(
        "TLS",
        Object(&[
            optional("Incoming", Object(DIRECTIONAL_TLS)),
            optional("Outgoing", Object(DIRECTIONAL_TLS)),
        ]),
    ),
    optional(
        "HTTP",
        Object(&[
            always("SanitizeXForwardedClientCert", Bool),
            optional(
                "Incoming",
                Object(&[optional("RequestNormalization", Object(REQUEST_NORMALIZATION))]),
            ),
        ]),
    ),
    optional("Peering", Object(&[field("PeerThroughMeshGateways", Bool)])),
    META,
];

pub(in super::super) const EXPORTED_SERVICES: &[EntryField] = &[
    KIND,
    NAME,
    always(
        "Services",
        List(&Object(&[
            always("Name", Text),
            always("Consumers", List(&Object(&[field("Peer", Text)]))),
        ])),
    ),
    META,
];

const JWKS_CLUSTER: &[EntryField] = &[
    field("DiscoveryType", Text),
    optional(
        "TLSCertificates",
        Object(&[
            optional(
                "CaCertificateProviderInstance",
                Object(&[field("InstanceName", Text), field("CertificateName", Text)]),
            ),
            optional(
                "TrustedCA",
                Object(&[
                    field("Filename", Text),
                    field("EnvironmentVariable", Text),
                    field("InlineString", Text),
                    field("InlineBytes", Text),
                ]),
            ),
        ]),
    ),
    field("ConnectTimeout", Nanoseconds),
];

const REMOTE_KEYS: &[EntryField] = &[
    field("URI", Text),
    field("RequestTimeoutMs", Int),
    field("CacheDuration", Nanoseconds),
    field("FetchAsynchronously", Bool),
    field("UseSNI", Bool),
    optional(
        "RetryPolicy",
        Object(&[
            field("NumRetries", Int),
            optional(
                "RetryPolicyBackOff",
                Object(&[field("BaseInterval", Nanoseconds), field("MaxInterval", Nanoseconds)]),
            ),
        ]),
    ),
    optional("JWKSCluster", Object(JWKS_CLUSTER)),
];

pub(in super::super) const JWT_PROVIDER: &[EntryField] = &[
    KIND,
    NAME,
    optional(
        "JSONWebKeySet",
        Object(&[
            optional("Local", Object(&[field("JWKS", Text), field("Filename", Text)])),
            optional("Remote", Object(REMOTE_KEYS)),
        ]),
    ),
    field("Issuer", Text),
    field("Audiences", TEXTS),
    field(
        "Locations",
        List(&Object(&[
            optional(
                "Header",
                Object(&[field("Name", Text), field("ValuePrefix", Text), field("Forward", Bool)]),
            ),
            optional("QueryParam", Object(&[field("Name", Text)])),
            optional("Cookie", Object(&[field("Name", Text)])),
        ])),
    ),
    optional(
        "Forwarding",
        Object(&[field("HeaderName", Text), field("PadForwardPayloadHeader", Bool)]),
    ),
    field("ClockSkewSeconds", Int),
    optional("CacheConfig", Object(&[field("Size", Int)])),
    META,
];
