//! Reads the templates of the agent: `template` blocks as consul-template has them (`block`), and the
//! folders of confd (`confd`). `fields` has what both need. Every template is parsed here, so that
//! `muster validate` and a reload find its mistakes. `vault` reads the settings for their secrets.

mod block;
mod confd;
mod fields;
#[cfg(test)]
mod tests;
mod vault;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use agent::config::{TemplateDefinition, TemplateDestination, TemplateSettings, TemplateWait};
use model::catalog::protection::HealthyThreshold;
use template::{Dialect, HostFacts, Options, Template};

pub(crate) use self::block::read as read_block;
pub(crate) use self::confd::read_resource;
use self::fields::{BlockFields, INTERVAL_MAX};
pub(crate) use self::vault::read as read_vault;
use super::interface;
use super::tree::SettingsTree;

/// Most templates of one agent.
const TEMPLATES_MAX: usize = 2_000;

/// Reads all templates, for the agent of this node.
pub(super) fn settings(
    tree: &SettingsTree,
    node: &str,
    datacenter: &str,
    threshold: HealthyThreshold,
    warnings: &mut Vec<String>,
) -> Result<TemplateSettings, String> {
    let definitions = definitions(tree, warnings)?;
    if definitions.is_empty() {
        return Ok(TemplateSettings::default());
    }
    let host = Arc::new(host(node, datacenter, threshold)?);
    let vault = read_vault(tree, &host.environment, warnings)?;
    Ok(TemplateSettings { definitions, host, vault })
}

/// Reads the `template` blocks, and the resources in the folders of `template_dirs`.
pub(crate) fn definitions(
    tree: &SettingsTree,
    warnings: &mut Vec<String>,
) -> Result<Vec<Arc<TemplateDefinition>>, String> {
    let mut found = Vec::new();
    // `path` stands for a template that cannot be loaded.
    let mut add = |origin: String, path: &Path, dialect, loaded: Result<_, String>| {
        let loaded = match loaded {
            Err(error) if tree.is_for_start => unloaded(path, dialect, error),
            loaded => loaded,
        };
        loaded.map(|definition| found.push((origin, definition)))
    };
    for block in tree.blocks("template") {
        let loaded = read_block(block.value()).map_err(|error| block.explain(&error, &error));
        let path = BlockFields::new(block.value()).and_then(|mut it| it.destination("destination"));
        let path = path.unwrap_or_else(|_| block.origin().into());
        add(block.origin(), &path, Dialect::ConsulTemplate, loaded)?;
    }
    for name in tree.texts("template_dirs") {
        let folder = Path::new(&name);
        match confd::resources(folder) {
            Ok(files) => {
                for file in files {
                    let loaded = confd::read_in(folder, &file, warnings);
                    add(file.display().to_string(), &file, Dialect::Confd, loaded)?;
                }
            }
            Err(error) => {
                add(name.clone(), folder, Dialect::Confd, Err(format!("template_dirs: {error}")))?
            }
        }
    }
    if found.len() > TEMPLATES_MAX {
        return Err(format!("an agent may have at most {TEMPLATES_MAX} templates"));
    }
    let mut destinations = BTreeSet::new();
    if let Some((origin, second)) =
        found.iter().find(|(_, it)| !destinations.insert(&it.destination.path))
    {
        return Err(format!(
            "{origin}: another template also writes {}",
            second.destination.path.display()
        ));
    }
    Ok(found.into_iter().map(|(_, definition)| Arc::new(definition)).collect())
}

/// Returns a template that only shows its error, under this path.
fn unloaded(path: &Path, dialect: Dialect, error: String) -> Result<TemplateDefinition, String> {
    Ok(TemplateDefinition {
        template: Template::parse("", "", Options::new(dialect)).map_err(|it| it.to_string())?,
        source: None,
        destination: TemplateDestination {
            path: path.to_owned(),
            ..TemplateDestination::default()
        },
        check: None,
        reload: None,
        wait: TemplateWait::default(),
        token: None,
        interval: INTERVAL_MAX,
        load_error: Some(error),
    })
}

/// Returns what templates know about this machine.
pub(crate) fn host(
    node: &str,
    datacenter: &str,
    protection_threshold: HealthyThreshold,
) -> Result<HostFacts, String> {
    let environment = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    Ok(HostFacts {
        node: node.to_owned(),
        datacenter: datacenter.to_owned(),
        protection_threshold,
        environment: environment.collect(),
        interfaces: interface::interfaces()?,
        shows_secrets: false,
    })
}
