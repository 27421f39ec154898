//! Changes one intention in the entry `service-intentions` of its destination.

use serde_json::{Value, json};

use super::schema::{list, set, text};
use super::{ConfigEntry, ConfigKind, InvalidEntry};
use crate::connect::Intention;

impl ConfigEntry {
    /// Returns the entry with the intention, in place of the one from the source `replaced`.
    /// `stored` is the destination's entry, if it has one.
    pub fn with_intention(
        stored: Option<Self>,
        replaced: Option<&str>,
        intention: &Intention,
    ) -> Result<Self, InvalidEntry> {
        let alone = json!({
            "Kind": ConfigKind::ServiceIntentions.word(),
            "Name": &*intention.destination,
            "Sources": [{
                "Name": &*intention.source,
                "Action": intention.action.word(),
                "Permissions": intention.permissions,
                "Description": &*intention.description,
            }],
        });
        let alone = Self::decode(&alone).map_err(|error| InvalidEntry(error.to_string()))?;
        let mut source = alone.fields["Sources"][0].clone();
        // Clients cannot set these fields in an entry, so that ids stay unique.
        if !intention.id.is_empty() {
            set(&mut source, "LegacyID", (&*intention.id).into());
            if !intention.meta.is_null() {
                set(&mut source, "LegacyMeta", intention.meta.clone());
            }
            set(&mut source, "LegacyCreateTime", (&*intention.created_at).into());
            set(&mut source, "LegacyUpdateTime", (&*intention.updated_at).into());
        }
        let mut sources = stored.as_ref().map_or(&[][..], Self::sources).to_vec();
        match sources.iter_mut().find(|old| replaced.is_some_and(|name| is_from(old, name))) {
            Some(old) => *old = source,
            None => sources.push(source),
        }
        stored.unwrap_or(alone).with_sources(sources)
    }

    /// Returns the entry without the intention from a source; `None` if it has no other.
    pub fn without_intention(self, source: &str) -> Result<Option<Self>, InvalidEntry> {
        let mut sources = self.sources().to_vec();
        sources.retain(|old| !is_from(old, source));
        (!sources.is_empty()).then(|| self.with_sources(sources)).transpose()
    }

    fn sources(&self) -> &[Value] {
        list(&self.fields, "Sources")
    }

    fn with_sources(mut self, sources: Vec<Value>) -> Result<Self, InvalidEntry> {
        set(&mut self.fields, "Sources", sources.into());
        self.checked()
    }
}

fn is_from(source: &Value, name: &str) -> bool {
    text(source, "Name") == name && text(source, "Peer").is_empty()
}
