//! Turns files into property sources, and writes them as an environment.

use formats::flat::{self, FlatProperty, TypedKeySpelling};
use model::text::hex;
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use super::{BODY_BYTES_MAX, LoadedFile, RenderInput, profiles, too_large};
use crate::cipher::{CipherKey, MARK};
use crate::error::{SpringError, SpringResult};
use crate::route::OutputFormat;
use crate::settings::SpringSettings;

/// Maximum number of sources in a response.
const SOURCES_MAX: usize = 256;

/// The number of bytes that JSON adds to the key and the value of a property, at least.
const PROPERTY_BYTES: usize = 5;

/// A document of a file, or the overrides.
pub(super) struct PropertySource {
    name: String,
    /// Name of the file; `None` for the overrides.
    file: Option<String>,
    pub(super) properties: Vec<FlatProperty>,
}

/// Returns the sources of a request, the most specific first, with their values decrypted.
pub(super) fn read(
    input: &RenderInput,
    settings: &SpringSettings,
) -> SpringResult<Vec<PropertySource>> {
    let mut sources = Vec::new();
    if !settings.overrides.is_empty() {
        let property = |(key, value): &(String, String)| FlatProperty {
            key: key.clone(),
            value: value.as_str().into(),
            place: None,
        };
        let properties = settings.overrides.iter().map(property).collect();
        sources.push(PropertySource { name: "overrides".to_owned(), file: None, properties });
    }
    let size =
        |it: &FlatProperty| PROPERTY_BYTES + it.key.len() + it.value.as_str().map_or(0, str::len);
    let mut bytes = 0;
    for file in &input.sources {
        for source in of_file(file, input)? {
            bytes += source.properties.iter().map(size).sum::<usize>();
            sources.push(source);
        }
        if bytes > BODY_BYTES_MAX {
            return Err(too_large());
        }
        if sources.len() > SOURCES_MAX {
            let text = format!("the configuration has more than {SOURCES_MAX} documents");
            return Err(SpringError::broken(text));
        }
    }
    if settings.decrypt {
        sources
            .iter_mut()
            .for_each(|source| source.decrypt(settings.key(&input.namespace).as_ref()));
    }
    Ok(sources)
}

/// Returns the active documents of a file, the later ones first.
fn of_file(file: &LoadedFile, input: &RenderInput) -> SpringResult<Vec<PropertySource>> {
    let id = &file.id;
    let keys = match input.query.output {
        // Nesting would turn `a[404]` into a list with 405 elements.
        OutputFormat::Json | OutputFormat::Yaml => TypedKeySpelling::AsWritten,
        _ => TypedKeySpelling::Bracketed,
    };
    // Only Java's client asks for origins. It knows its platform, and drops the other documents.
    let checks_platform = input.query.output == OutputFormat::Environment { origins: true };
    let active = input.profiles.get(file.part.label).unwrap_or(&input.query.profiles);
    let documents = flat::documents_with(file.part.format, &file.content, keys)
        .map_err(|problem| SpringError::broken(format!("{id}: {problem}")))?;
    // Java's client takes a source for that of a profile if its name contains `-PROFILE` anywhere.
    // So only the name of the file keeps its hyphens.
    let (folder, name) = id.name.split_at(id.name.rfind('/').map_or(0, |slash| slash + 1));
    let place = format!("{}/{}/{folder}", input.namespace, id.app).replace('-', "%2D");
    let (count, mut sources) = (documents.len(), Vec::new());
    for (number, properties) in documents.into_iter().enumerate().rev() {
        if !file.part.documents.contains(&number)
            || (!checks_platform && profiles::needs_platform(&properties))
        {
            continue;
        }
        let is_active = profiles::is_active(&properties, active)
            .map_err(|why| SpringError::broken(format!("{id}: document #{number}: {why}")))?;
        let suffix = if count > 1 { format!(" (document #{number})") } else { String::new() };
        let (name, file) = (format!("muster:{place}{name}{suffix}"), Some(id.name.to_string()));
        if is_active != Some(false) {
            sources.push(PropertySource { name, file, properties });
        }
    }
    Ok(sources)
}

impl PropertySource {
    /// Decrypts the `{cipher}` values. One that cannot be decrypted is replaced as in Spring, so that
    /// no client takes it for the password.
    fn decrypt(&mut self, key: Option<&CipherKey>) {
        let mut failed = None;
        for property in &mut self.properties {
            let Some(text) = property.value.as_str().filter(|text| text.starts_with(MARK)) else {
                continue;
            };
            property.value = match key.and_then(|key| key.decrypt(text)) {
                Some(plain) => plain.into(),
                None => {
                    failed.get_or_insert_with(|| property.key.clone());
                    property.key.insert_str(0, "invalid.");
                    "<n/a>".into()
                }
            };
        }
        if let Some(key) = failed {
            tracing::warn!(
                source = self.name,
                key,
                "cannot decrypt a value for a client of Spring Cloud Config; check \
                 spring_config.encrypt_key_file, and that the value was encrypted in this namespace"
            );
        }
    }
}

/// Writes the sources as JSON. With `origins`, each value from a file is an object with its place.
pub(super) fn environment(
    input: &RenderInput,
    sources: Vec<PropertySource>,
    origins: bool,
) -> String {
    let write = |PropertySource { name, file, properties }| {
        let mut values = Map::with_capacity(properties.len());
        for FlatProperty { key, value, place } in properties {
            let origin = file.as_ref().filter(|_| origins).map(|file| match place {
                Some((line, column)) => format!("{file}:{line}:{column}"),
                None => file.clone(),
            });
            match origin {
                Some(origin) => values.insert(key, json!({"value": value, "origin": origin})),
                None => values.insert(key, value),
            };
        }
        Value::from_iter([("name", Value::from(name)), ("source", Value::Object(values))])
    };
    let query = &input.query;
    let mut all = json!({
        "name": query.apps.join(","),
        "profiles": query.profiles,
        "label": (!query.labels.is_empty()).then(|| query.labels.join(",")),
        "version": version(input),
        "state": "",
    });
    all["propertySources"] = sources.into_iter().map(write).collect();
    all.to_string()
}

/// Returns a hash of the names and contents for each label, as long as the id of a git commit.
fn version(input: &RenderInput) -> String {
    let of_label = |label: usize| {
        let mut hash = Sha256::new();
        for file in input.sources.iter().filter(|file| file.part.label == label) {
            hash.update(format!("{}\n", file.id));
            hash.update(file.hash);
        }
        hex(&hash.finalize()[..20])
    };
    (0..input.query.labels.len().max(1)).map(of_label).collect::<Vec<_>>().join(",")
}
