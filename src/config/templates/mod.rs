//! Reads the templates of the agent: `template` blocks as consul-template has them (`block`), and the
//! folders of confd (`confd`). `fields` has what both need. Every template is parsed here, so that
//! `muster validate` and a reload find its mistakes.

mod block;
mod confd;
mod fields;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use agent::config::{TemplateDefinition, TemplateSettings};
use model::catalog::protection::Threshold;
use template::Host;

pub(crate) use self::block::read as read_block;
pub(crate) use self::confd::read_resource;
use super::interface;
use super::tree::Tree;

/// Most templates of one agent.
const TEMPLATES_MAX: usize = 2_000;

/// Reads all templates, for the agent of this node.
pub(super) fn settings(
    tree: &Tree,
    node: &str,
    datacenter: &str,
    threshold: Threshold,
    warnings: &mut Vec<String>,
) -> Result<TemplateSettings, String> {
    let definitions = definitions(tree, warnings)?;
    if definitions.is_empty() {
        return Ok(TemplateSettings::default());
    }
    Ok(TemplateSettings { definitions, host: Arc::new(host(node, datacenter, threshold)?) })
}

/// Reads the `template` blocks, and the resources in the folders of `template_dirs`.
pub(crate) fn definitions(
    tree: &Tree,
    warnings: &mut Vec<String>,
) -> Result<Vec<Arc<TemplateDefinition>>, String> {
    let mut found = Vec::new();
    for block in tree.blocks("template") {
        let definition =
            read_block(block.value()).map_err(|error| block.explain(&error, &error))?;
        found.push((block.origin(), definition));
    }
    for folder in tree.texts("template_dirs") {
        let files = confd::resources(Path::new(&folder))
            .map_err(|error| format!("template_dirs: {error}"))?;
        for file in files {
            found.push((
                file.display().to_string(),
                confd::read_in(Path::new(&folder), &file, warnings)?,
            ));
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

/// Returns what templates know about this machine.
pub(crate) fn host(
    node: &str,
    datacenter: &str,
    protection_threshold: Threshold,
) -> Result<Host, String> {
    let environment = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    Ok(Host {
        node: node.to_owned(),
        datacenter: datacenter.to_owned(),
        protection_threshold,
        environment: environment.collect(),
        interfaces: interface::interfaces()?,
    })
}
