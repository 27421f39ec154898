//! Names of namespaces and services. They decide which rows a client finds, so the rules must
//! never change.

use std::fmt;

use model::Name;
use model::command::NamespaceSettingsV1;
pub(crate) use model::hash::md5_text;
use model::instance::names::{DEFAULT_GROUP, grouped_name};
use model::row::NamespaceV1;

use crate::error::{NacosError, NacosResult};
use crate::fields::RequestFields;

/// Key in the metadata of a namespace, for an id that is not a valid name.
const ID_KEY: &str = "nacos-id";

/// Key in the metadata of a namespace, for the name that Nacos shows to people.
pub(crate) const TITLE_KEY: &str = "nacos-name";

/// Maximum size of the id of a namespace, or of the name of a group or cluster, in bytes.
pub(crate) const SHORT_NAME_BYTES_MAX: usize = 128;

/// Maximum size of the name of a service in bytes, as in Nacos.
const SERVICE_BYTES_MAX: usize = 512;

/// Returns the name of the namespace that has this id in Nacos; `None` for `public`.
pub fn namespace_name(id: &str) -> Option<Name> {
    (!matches!(id.trim(), "" | "public")).then(|| adapter::namespace_for_id(id))
}

/// Returns the settings with which the namespace for this id is created; `None` for `public`.
/// `title` is the name that Nacos shows to people, or empty.
pub fn namespace_settings(id: &str, title: &str, description: &str) -> Option<NamespaceSettingsV1> {
    let name = namespace_name(id)?;
    let pairs = [(ID_KEY, id), (TITLE_KEY, title)].into_iter();
    let pairs = pairs.filter(|(_, value)| !value.is_empty() && *value != &*name);
    let meta = pairs.map(|(key, value)| (Name::from(key), Name::from(value))).collect();
    Some(NamespaceSettingsV1 { name, description: description.into(), meta, ..Default::default() })
}

/// Returns the id that a namespace has in Nacos.
pub(crate) fn namespace_id(row: &NamespaceV1) -> &Name {
    let stored = row.meta.get(ID_KEY);
    stored.filter(|id| namespace_name(id).as_ref() == Some(&row.name)).unwrap_or(&row.name)
}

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
    use model::namespace::check_name;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn ids_of_namespaces_keep_their_names_in_all_releases() {
        for (id, wanted) in [
            ("", None),
            (" ", None),
            ("public", None),
            ("dev", Some("dev")),
            ("DEV", Some("dev-bfeddf56")),
            ("dev_1", Some("dev-1-3c98c5cd")),
        ] {
            assert_eq!(namespace_name(id).as_deref(), wanted);
        }
    }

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

    proptest! {
        #[test]
        fn every_id_has_a_valid_name_and_is_found_again(id in "[-_aZ0é]{1,70}") {
            let settings = namespace_settings(&id, "", "").expect("not public");
            prop_assert_eq!(check_name(&settings.name), Ok(()));
            let row = NamespaceV1 { meta: settings.meta, ..NamespaceV1::new(settings.name) };
            prop_assert_eq!(&**namespace_id(&row), id.as_str());
        }
    }
}
