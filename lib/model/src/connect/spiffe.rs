//! The names of services in certificates (The SPIFFE Identity and Verifiable Identity Document, §2).

use std::fmt;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::id::Name;

/// Maximum length of a URI, in bytes (The SPIFFE Identity and Verifiable Identity Document, §2.3).
const URI_BYTES_MAX: usize = 2_048;

/// All characters but the unreserved ones (RFC 3986 §2.3).
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A URI does not name a service. The texts are Consul's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The URI is no SPIFFE id of a known form.
    #[error("not a valid Connect identifier")]
    Unknown,
    /// The URI names an agent, a gateway or an authority.
    #[error("not a valid Service identifier")]
    NotService,
}

/// The identity of a service. Its text is the only URI in the service's certificate:
/// `spiffe://<trust domain>/ns/default/dc/<datacenter>/svc/<service>`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceIdentity {
    /// The id of the cluster followed by `.consul`, in lower case. All datacenters share it.
    pub trust_domain: Name,
    /// The datacenter whose servers signed the certificate.
    pub datacenter: Name,
    /// Name of the service.
    pub service: Name,
}

impl ServiceIdentity {
    /// Parses a URI. Services are always in the namespace and the partition `default`.
    pub fn parse(uri: &str) -> Result<Self, IdentityError> {
        let rest = uri.strip_prefix("spiffe://").filter(|_| uri.len() <= URI_BYTES_MAX);
        let parts: Vec<&str> = rest.ok_or(IdentityError::Unknown)?.split('/').collect();
        match parts[..] {
            [domain, "ns", "default", "dc", datacenter, "svc", service]
            | [domain, "ap", "default", "ns", "default", "dc", datacenter, "svc", service] => {
                Ok(Self {
                    trust_domain: domain.to_ascii_lowercase().into(),
                    datacenter: decoded(datacenter).ok_or(IdentityError::Unknown)?,
                    service: decoded(service).ok_or(IdentityError::Unknown)?,
                })
            }
            [_, "agent" | "gateway", _, "dc", ..] => Err(IdentityError::NotService),
            [domain] if domain.contains('.') => Err(IdentityError::NotService),
            _ => Err(IdentityError::Unknown),
        }
    }
}

impl fmt::Display for ServiceIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (datacenter, service) = (path_segment(&self.datacenter), path_segment(&self.service));
        write!(f, "spiffe://{}/ns/default/dc/{datacenter}/svc/{service}", self.trust_domain)
    }
}

/// Encodes a name as a segment of a URI's path (RFC 3986 §2.1).
pub fn path_segment(name: &str) -> String {
    utf8_percent_encode(name, ESCAPED).to_string()
}

/// Decodes a segment of a path. Returns `None` if it is empty or malformed.
fn decoded(segment: &str) -> Option<Name> {
    // The decoder would keep a `%` without two digits as it is.
    let has_digits = |after: &str| after.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if segment.is_empty() || !segment.split('%').skip(1).all(has_digits) {
        return None;
    }
    percent_decode_str(segment).decode_utf8().ok().map(Name::from)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_uris_of_services_are_accepted() {
        use IdentityError::{NotService, Unknown};
        for (uri, wanted) in [
            ("spiffe://A.consul/ns/default/dc/dc1/svc/web", Ok("web")),
            ("spiffe://a.consul/ap/default/ns/default/dc/dc1/svc/a%2Fb%20%C3%A9", Ok("a/b \u{e9}")),
            ("spiffe://a.consul/ns/other/dc/dc1/svc/web", Err(Unknown)),
            ("spiffe://a.consul/ns/default/dc/dc1/svc/", Err(Unknown)),
            ("spiffe://a.consul/ns/default/dc/dc1/svc/web/x", Err(Unknown)),
            ("spiffe://a.consul/ns/default/dc/dc1/svc/%f", Err(Unknown)),
            ("spiffe://a.consul/ns/default/dc/dc1/svc/%ff", Err(Unknown)),
            ("https://a.consul/ns/default/dc/dc1/svc/web", Err(Unknown)),
            ("spiffe://a.consul/agent/client/dc/dc1/id/n1", Err(NotService)),
            ("spiffe://a.consul", Err(NotService)),
            ("", Err(Unknown)),
        ] {
            let found = ServiceIdentity::parse(uri).map(|identity| identity.service);
            assert_eq!(found, wanted.map(Name::from), "{uri}");
        }
    }

    proptest! {
        #[test]
        fn every_name_comes_back_from_its_uri(datacenter in ".{1,8}", service in ".{1,20}") {
            let identity = ServiceIdentity {
                trust_domain: "a.consul".into(),
                datacenter: datacenter.into(),
                service: service.into(),
            };
            prop_assert_eq!(ServiceIdentity::parse(&identity.to_string()), Ok(identity));
        }
    }
}
