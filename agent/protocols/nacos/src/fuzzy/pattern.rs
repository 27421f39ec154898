//! The pattern of a fuzzy watch, and the keys of its matches (no I/O).

use std::fmt;

use model::Name;

use crate::error::{NacosError, NacosResult};

/// Maximum size of a pattern in bytes. It is compared with all names.
const PATTERN_BYTES_MAX: usize = 1_024;

/// The objects whose names a pattern selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WatchedKind {
    Files,
    Services,
}

/// Selects files or services. It is written as `namespace>>group>>name`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NamePattern {
    pub(crate) kind: WatchedKind,
    /// The id of the namespace as the client wrote it.
    pub(crate) tenant: Name,
    group: Name,
    name: Name,
}

impl NamePattern {
    pub(crate) fn parse(kind: WatchedKind, text: &str) -> NacosResult<Self> {
        match text.splitn(4, ">>").collect::<Vec<_>>()[..] {
            [tenant, group, name] if text.len() <= PATTERN_BYTES_MAX => {
                Ok(Self { kind, tenant: tenant.into(), group: group.into(), name: name.into() })
            }
            _ => {
                let wanted = "namespace>>group>>name, with at most 1024 bytes";
                Err(NacosError::illegal("groupKeyPattern", wanted))
            }
        }
    }

    pub(super) fn selects_group(&self, group: &str) -> bool {
        selects(&self.group, group)
    }

    /// Returns the key by which the client knows a file or service; `None` unless it matches.
    pub(super) fn key(&self, group: &str, name: &str) -> Option<String> {
        let parts = [name, group, &*self.tenant];
        (self.selects_group(group) && selects(&self.name, name)).then(|| match self.kind {
            WatchedKind::Files => {
                parts.map(|part| part.replace('%', "%25").replace('+', "%2B")).join("+")
            }
            WatchedKind::Services => format!("{}@@{group}@@{name}", self.tenant),
        })
    }
}

impl fmt::Display for NamePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}>>{}>>{}", self.tenant, self.group, self.name)
    }
}

/// Whether a text matches. Only a `*` at either end is a wildcard: clients drop all other matches.
fn selects(pattern: &str, text: &str) -> bool {
    let fixed = pattern.replace('*', "");
    match (pattern.starts_with('*'), pattern.ends_with('*')) {
        (true, true) => text.contains(&fixed),
        (true, false) => text.ends_with(&fixed),
        (false, true) => text.starts_with(&fixed),
        (false, false) => pattern == fixed && text == fixed,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_star_is_a_wildcard_only_at_the_ends() {
        for pattern in ["shop.yml", "*", "shop*", "*.yml", "*op.*"] {
            assert!(selects(pattern, "shop.yml"), "{pattern}");
        }
        for pattern in ["", "shop", "hop*", "*shop", "s*l", "shop*.yml"] {
            assert!(!selects(pattern, "shop.yml"), "{pattern}");
        }
    }

    proptest! {
        #[test]
        fn a_pattern_is_written_as_the_client_has_sent_it(text in "([a*é>]|>>){0,8}") {
            let written = NamePattern::parse(WatchedKind::Files, &text).map(|it| it.to_string());
            let has_three_parts = text.matches(">>").count() == 2;
            prop_assert_eq!(written.ok(), has_three_parts.then_some(text));
        }
    }
}
