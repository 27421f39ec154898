//! The imports and the profiles that a file adds to a request.

use std::collections::BTreeMap;

use formats::flat::{self, FlatProperty};
use model::row::AppFormatV1;

use super::placeholders::{Placeholders, text_of};
use super::profiles;
use crate::route::PROFILES_MAX;

/// Maximum number of imports, profiles and conditions in the directives of a file.
const NAMES_MAX: usize = 256;
/// Maximum size of each of them, and of its key, in bytes.
const NAME_BYTES_MAX: usize = 1_024;

/// The directives of all documents in a file that have some, in the order of the file.
#[derive(Default)]
pub(crate) struct FileDirectives {
    pub(crate) documents: Vec<DocumentDirectives>,
    names: usize,
}

#[derive(Default)]
pub(crate) struct DocumentDirectives {
    pub(crate) number: usize,
    /// The locations in `spring.config.import`. Later ones win.
    pub(crate) imports: Vec<String>,
    includes: Vec<String>,
    groups: BTreeMap<String, Vec<String>>,
    conditions: Vec<FlatProperty>,
}

impl FileDirectives {
    /// Reads a file. A malformed one has no directives, and fails when it is rendered.
    pub(crate) fn read(format: AppFormatV1, content: &[u8]) -> Result<Self, String> {
        let (documents, mut all) =
            (flat::documents(format, content).unwrap_or_default(), Self::default());
        let general = documents
            .iter()
            .filter(|it| !it.iter().any(profiles::is_condition) && !profiles::needs_platform(it));
        let mut placeholders = Placeholders::new(&general.flatten().collect::<Vec<_>>());
        for (number, properties) in documents.iter().enumerate() {
            if !profiles::needs_platform(properties) {
                all.add(number, properties, &mut placeholders)?;
            }
        }
        Ok(all)
    }

    /// Returns an upper bound of their memory.
    pub(crate) fn bytes(&self) -> usize {
        self.names * 3 * NAME_BYTES_MAX
    }

    fn add(
        &mut self,
        number: usize,
        properties: &[FlatProperty],
        placeholders: &mut Placeholders<'_>,
    ) -> Result<(), String> {
        let (mut found, before) = (DocumentDirectives { number, ..Default::default() }, self.names);
        for FlatProperty { key, value, .. } in properties {
            let key = key.split_once('[').map_or(&**key, |(name, _)| name);
            let list = match (key, key.strip_prefix("spring.profiles.group.")) {
                ("spring.config.import", _) => &mut found.imports,
                ("spring.profiles.include", _) => &mut found.includes,
                (_, Some(group)) => found.groups.entry(group.to_owned()).or_default(),
                _ => continue,
            };
            let names = placeholders.resolve(&text_of(value)).map_err(|error| error.message)?;
            for name in names.split([',', ';']).map(str::trim) {
                self.count(key, name)?;
                list.extend((!name.is_empty()).then(|| name.to_owned()));
            }
        }
        if self.names > before {
            for condition in properties.iter().filter(|it| profiles::is_condition(it)) {
                self.count(&condition.key, &text_of(&condition.value))?;
                found.conditions.push(condition.clone());
            }
            self.documents.push(found);
        }
        Ok(())
    }

    fn count(&mut self, key: &str, name: &str) -> Result<(), String> {
        self.names += 1;
        if self.names > NAMES_MAX || key.len().max(name.len()) > NAME_BYTES_MAX {
            return Err(format!(
                "a file can name {NAMES_MAX} imports and profiles, each of {NAME_BYTES_MAX} bytes"
            ));
        }
        Ok(())
    }
}

impl DocumentDirectives {
    /// Whether the document counts whatever the profiles are.
    pub(crate) fn is_general(&self) -> bool {
        self.conditions.is_empty()
    }

    pub(crate) fn is_active(&self, active: &[String]) -> bool {
        matches!(profiles::is_active(&self.conditions, active), Ok(None | Some(true)))
    }
}

/// Returns the requested profiles and then the included ones, each followed by the members of its
/// group. `general` has the most specific document first.
pub(crate) fn active_profiles(
    requested: &[String],
    general: &[&DocumentDirectives],
) -> Result<Vec<String>, String> {
    // Java's client asks for `default` before it knows its profiles, and Config Server then adds none.
    if general.is_empty() || requested == ["default"] {
        return Ok(requested.to_vec());
    }
    let included = general.iter().flat_map(|document| &document.includes);
    let mut pending: Vec<&String> = requested.iter().chain(included).rev().collect();
    let mut active = Vec::new();
    while let Some(profile) = pending.pop() {
        if active.contains(profile) {
            continue;
        }
        if active.len() == PROFILES_MAX {
            return Err(format!("the configuration has more than {PROFILES_MAX} active profiles"));
        }
        active.push(profile.clone());
        let members = general.iter().find_map(|document| document.groups.get(profile));
        pending.extend(members.into_iter().flatten().rev());
    }
    Ok(active)
}
