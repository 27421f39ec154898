//! Recognises the files that Dubbo's applications write about themselves.
//!
//! They are no configuration, so they have a permission of their own and need no approval. Applying
//! commands depends on these rules, so they must never change.

use super::command::FileEditV1;
use crate::row::AppFileIdV1;

/// Has the applications that provide each interface.
const MAPPING_APP: &str = "mapping";

/// Has the definitions of interfaces, but also the routing rules.
const DUBBO_APP: &str = "dubbo";

/// The name of a rule begins with an interface, a version and a group, which can be any words.
const RULE_ENDINGS: [&str; 8] = [
    ".configurators",
    ".condition-router",
    ".tag-router",
    ".script-router",
    ".affinity-router",
    ".routers",
    ".migration",
    ".MESHAPPRULE",
];

impl AppFileIdV1 {
    /// Whether this is a file that Dubbo's applications write about themselves.
    pub fn is_metadata(&self) -> bool {
        let has_side = || [":provider:", ":consumer:"].iter().any(|side| self.name.contains(side));
        let is_rule = || RULE_ENDINGS.iter().any(|ending| self.name.ends_with(ending));

        self.variant.is_empty()
            && (&*self.app == MAPPING_APP || (&*self.app == DUBBO_APP && has_side() && !is_rule()))
    }
}

impl<C> FileEditV1<C> {
    /// Whether the permission for metadata can cover this edit. A public file would reach other apps.
    pub fn suits_metadata(&self) -> bool {
        match self {
            Self::Publish { attributes, .. } => {
                attributes.public.is_none() && attributes.secret.is_none()
            }
            edit => matches!(edit, Self::Delete { .. }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_and_ordinary_files_are_no_metadata() {
        for (path, variant, expected) in [
            ("mapping/shop.Shelves", "", true),
            ("dubbo/shop.Shelves:::provider:warehouse", "", true),
            ("dubbo/shop.Shelves:1.0:eu:consumer:stock", "", true),
            ("mapping/shop.Shelves", "eu", false),
            ("dubbo/dubbo.properties", "", false),
            ("dubbo/shop.Shelves::.configurators", "", false),
            ("dubbo/shop.Shelves:provider:eu.condition-router", "", false),
            ("shop/shop.Shelves:::provider:warehouse", "", false),
        ] {
            let file = AppFileIdV1::parse(path, variant).expect("valid");
            assert_eq!(file.is_metadata(), expected, "{path}");
        }
    }
}
