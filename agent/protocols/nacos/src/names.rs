//! Names of services. They decide which rows a client finds, so the rules must
//! never change.

use std::fmt;

use model::Name;
pub(crate) use model::hash::md5_text;
use model::instance::names::{DEFAULT_GROUP, grouped_name};

use crate::error::{NacosError, NacosResult};
use crate::fields::RequestFields;

/// Maximum size of the id of a namespace, or of the name of a group or cluster, in bytes.
pub(crate) const SHORT_NAME_BYTES_MAX: usize = 128;

/// Maximum size of the name of a service in bytes, as in Nacos.
const SERVICE_BYTES_MAX: usize = 512;

/// Whether a name has 1 to `bytes_max` bytes, and neither spaces nor control characters.
pub(crate) fn is_word(name: &str, bytes_max: usize) -> bool {
    (1..=bytes_max).contains(&name.len())
        && !name.chars().any(|c| c.is_whitespace() || c.is_control())
}

/// A service as its client names it. It is displayed as `group@@name`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ServiceName {
    pub(crate) group: Name,
    pub(crate) name: Name,
    /// Its name in the catalog.
    pub(crate) catalog: Name,
}

impl ServiceName {
    /// Reads `serviceName` and `groupName`. A group within the name wins.
    pub(crate) fn parse(fields: RequestFields<'_>) -> NacosResult<Self> {
        let (text, group) = (fields.required("serviceName")?, fields.text("groupName"));
        let group = group.as_deref().unwrap_or(DEFAULT_GROUP);
        let (group, name) = text.split_once("@@").unwrap_or((group, &*text));
        let is_valid = |part: &str, bytes_max| {
            is_word(part, bytes_max) && !part.starts_with('@') && !part.contains("@@")
        };
        if !is_valid(group, SHORT_NAME_BYTES_MAX) || group.ends_with('@') {
            return Err(NacosError::illegal("groupName", "1 to 128 bytes without spaces and @@"));
        }
        if !is_valid(name, SERVICE_BYTES_MAX) {
            let wanted = "1 to 512 bytes without spaces and @@";
            return Err(NacosError::illegal("serviceName", wanted).with_code(21_000));
        }
        Ok(Self { group: group.into(), name: name.into(), catalog: grouped_name(group, name) })
    }
}

impl fmt::Display for ServiceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@@{}", self.group, self.name)
    }
}

#[cfg(test)]
mod tests {
    use adapter::http::HttpParams;

    use super::*;

    #[test]
    fn the_group_is_part_of_the_name_in_the_catalog() {
        for (query, wanted) in [
            ("serviceName=web", Some("web")),
            ("serviceName=DEFAULT_GROUP@@web&groupName=G", Some("web")),
            ("serviceName=providers:a.B:1.0:&groupName=G", Some("G@@providers:a.B:1.0:")),
            ("serviceName=G@@", None),
            ("serviceName=@@web", None),
            ("serviceName=a@@b@@c", None),
            ("serviceName=a&groupName=G@", None),
            ("serviceName=a%0Ab", None),
            ("groupName=G", None),
        ] {
            let found =
                ServiceName::parse(RequestFields::Form(&HttpParams::parse(query.as_bytes())));
            assert_eq!(found.ok().map(|service| service.catalog).as_deref(), wanted, "{query}");
        }
    }
}
