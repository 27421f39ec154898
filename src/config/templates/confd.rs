//! Reads a folder of confd: its resources in `conf.d/`, their templates in `templates/`, and the
//! prefix in `confd.toml`.

use std::io;
use std::path::{Path, PathBuf};

use agent::config::{Destination, TemplateDefinition};
use template::{Dialect, Options};

use super::fields::{Fields, read_template, read_text, reload_command};
use crate::config::sources::FILES_MAX;

/// Returns the paths of all resources of a folder, sorted. As in confd, they can be in subfolders.
pub(super) fn resources(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let (mut folders, mut found, mut seen) = (vec![folder.join("conf.d")], Vec::new(), 0);
    while let Some(folder) = folders.pop() {
        let failed = |error: io::Error| format!("cannot read {}: {error}", folder.display());
        for entry in std::fs::read_dir(&folder).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            seen += 1;
            if seen > FILES_MAX {
                return Err(failed(io::Error::other(format!(
                    "there are more than {FILES_MAX} files"
                ))));
            }
            // Editors and Kubernetes keep copies under hidden names.
            if entry.file_name().as_encoded_bytes().starts_with(b".") {
                continue;
            }
            if entry.file_type().map_err(failed)?.is_dir() {
                folders.push(entry.path());
            } else if entry.path().extension().is_some_and(|extension| extension == "toml") {
                found.push(entry.path());
            }
        }
    }
    found.sort();
    Ok(found)
}

/// Reads a file if it is a resource of confd: its name ends with `.toml`, and it is below `conf.d`.
pub(crate) fn read_resource(
    file: &Path,
    warnings: &mut Vec<String>,
) -> Option<Result<TemplateDefinition, String>> {
    let file = std::path::absolute(file)
        .ok()
        .filter(|file| file.extension().is_some_and(|it| it == "toml"))?;
    let folder = file.ancestors().find(|folder| folder.ends_with("conf.d"))?.parent()?;
    Some(read_in(folder, &file, warnings))
}

/// Reads the resource `file` of a folder. Errors name the file.
pub(super) fn read_in(
    folder: &Path,
    file: &Path,
    warnings: &mut Vec<String>,
) -> Result<TemplateDefinition, String> {
    let settings = folder.join("confd.toml");
    let prefix = match settings.exists() {
        true => table(&settings)?
            .text("prefix")
            .map_err(|error| format!("{}: {error}", settings.display()))?,
        false => None,
    };
    let named = |error: String| format!("{}: {error}", file.display());
    let mut fields = table(file)?.block("template").map_err(named)?;
    let definition = definition(&mut fields, folder, prefix).map_err(named)?;
    // confd ignores unknown fields, so working resources may have some.
    warnings.extend(fields.refuse_unknown().err().map(named));
    Ok(definition)
}

fn table(file: &Path) -> Result<Fields, String> {
    let text = read_text(file)?;
    let value: serde_json::Value = toml::from_str(&text).map_err(|error| {
        let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
        format!(
            "{}: line {}: {}",
            file.display(),
            1 + before.matches('\n').count(),
            error.message()
        )
    })?;
    Fields::new(&value)
}

/// As in confd, the prefix of the whole folder replaces that of a resource.
fn definition(
    fields: &mut Fields,
    folder: &Path,
    prefix: Option<String>,
) -> Result<TemplateDefinition, String> {
    let source = fields
        .text("src")?
        .ok_or("template.src is missing: name the file in the folder templates")?;
    let source = folder.join("templates").join(source.trim_start_matches('/'));
    let options = Options {
        prefix: prefix.or(fields.text("prefix")?).unwrap_or_default(),
        keys: fields.texts("keys")?,
        namespace: fields.text("namespace")?.unwrap_or_default(),
        ..Options::new(Dialect::Confd)
    };
    Ok(TemplateDefinition {
        destination: Destination {
            path: fields.destination("dest")?,
            mode: fields.mode("mode")?,
            user: fields.user(["owner", "uid"])?,
            group: fields.group()?,
            ..Destination::default()
        },
        check: fields.check_command()?,
        reload: reload_command(fields.text("reload_cmd")?.into_iter().collect(), None),
        wait: fields.wait()?,
        token: fields.token()?,
        template: read_template(&source, options)?,
        source: Some(source),
    })
}
