//! The namespaces that stand for those of Nacos. The rules decide which rows a client finds, so they
//! must never change.

use super::namespace_for_id;
use crate::command::NamespaceSettingsV1;
use crate::id::Name;
use crate::row::NamespaceV1;

/// Key in the metadata of a namespace, for an id that is not a valid name.
const ID_KEY: &str = "nacos-id";

/// Key in the metadata of a namespace, for the name that Nacos shows to people.
pub const TITLE_KEY: &str = "nacos-name";

/// Returns the name of the namespace that has this id in Nacos; `None` for `public`.
pub fn namespace_name(id: &str) -> Option<Name> {
    (!matches!(id.trim(), "" | "public")).then(|| namespace_for_id(id))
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
pub fn namespace_id(row: &NamespaceV1) -> &Name {
    let stored = row.meta.get(ID_KEY);
    stored.filter(|id| namespace_name(id).as_ref() == Some(&row.name)).unwrap_or(&row.name)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::namespace::check_name;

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
