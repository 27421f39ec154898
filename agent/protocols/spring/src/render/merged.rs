//! Merges the sources, and writes them as properties, JSON or YAML.

use std::collections::BTreeMap;

use formats::flat::FlatProperty;
use formats::properties::write_escaped;
use serde_json::Value;

use super::nested::nest;
use super::placeholders::{Placeholders, text_of};
use super::sources::PropertySource;
use super::yaml;
use crate::error::SpringResult;
use crate::route::{ConfigQuery, OutputFormat};

/// Returns the properties that count, in the order in which they first appear from the least
/// specific source on. A list is replaced as a whole.
pub(super) fn merge(sources: &[PropertySource]) -> Vec<&FlatProperty> {
    // Each group is a list or a single property, with the source that it is from.
    let mut groups: Vec<(usize, Vec<&FlatProperty>)> = Vec::new();
    let mut positions = BTreeMap::new();
    for (source, properties) in sources.iter().map(|it| &it.properties).enumerate().rev() {
        for property in properties {
            let name = list_name(&property.key);
            if name == "spring.profiles" {
                continue;
            }
            let position = *positions.entry(name).or_insert(groups.len());
            match groups.get_mut(position) {
                Some((own, members)) if *own == source => members.push(property),
                Some(group) => *group = (source, vec![property]),
                None => groups.push((source, vec![property])),
            }
        }
    }
    groups.into_iter().flat_map(|(_, members)| members).collect()
}

/// Returns the part of a key before its first index, or the whole key.
fn list_name(key: &str) -> &str {
    let is_index = |at: &usize| key[at + 1..].starts_with(|c: char| c.is_ascii_digit());
    key.match_indices('[').map(|(at, _)| at).find(is_index).map_or(key, |at| &key[..at])
}

/// Writes the merged properties in the format of the query. Placeholders are replaced before that,
/// so no value can change the structure of the result.
pub(super) fn write(sources: &[PropertySource], query: &ConfigQuery) -> SpringResult<String> {
    let merged = merge(sources);
    let mut placeholders = Placeholders::new(&merged);
    let mut properties = Vec::with_capacity(merged.len());
    for property in merged {
        let value = match property.value.as_str() {
            Some(text) if query.resolves_placeholders => placeholders.resolve(text)?.into(),
            _ => property.value.clone(),
        };
        properties.push((property.key.as_str(), value));
    }
    Ok(match query.output {
        OutputFormat::Json => Value::Object(nest(properties)?).to_string(),
        OutputFormat::Yaml => yaml::write(&nest(properties)?),
        _ => {
            let line = |(key, value): &(&str, Value)| {
                let mut line = String::new();
                write_escaped(&mut line, key, true, false);
                line.push_str(": ");
                write_escaped(&mut line, &text_of(value), false, false);
                line
            };
            properties.iter().map(line).collect::<Vec<_>>().join("\n")
        }
    })
}
