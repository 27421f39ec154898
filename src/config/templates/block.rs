//! Reads a `template` block, which has the fields of consul-template.

use std::path::PathBuf;

use agent::config::{Destination, ReloadCommand, TemplateDefinition};
use serde_json::Value;
use template::{Dialect, Options, Template};

use super::fields::{Fields, read_template, reload_command};

/// Reads a block, and parses its template. An error begins with the name of its field.
pub(crate) fn read(block: &Value) -> Result<TemplateDefinition, String> {
    let mut fields = Fields::new(block)?;
    let (source, contents) = (fields.text("source")?.map(PathBuf::from), fields.text("contents")?);
    // An unknown field is reported first, because it may be the mistyped name of this one.
    let path = fields.destination("destination");
    let destination = Destination {
        path: PathBuf::new(),
        mode: fields.mode("perms")?,
        user: fields.user(["user", "uid"])?,
        group: fields.group()?,
        creates_folders: fields.switch("create_dest_dirs")?.unwrap_or(true),
        keeps_backup: fields.switch("backup")?.unwrap_or(false),
    };
    let options = Options {
        left_delimiter: fields.text("left_delimiter")?.unwrap_or_default(),
        right_delimiter: fields.text("right_delimiter")?.unwrap_or_default(),
        error_on_missing_key: fields.switch("error_on_missing_key")?.unwrap_or(false),
        denied_functions: [fields.texts("function_denylist")?, fields.texts("function_blacklist")?]
            .concat(),
        sandbox: fields.text("sandbox_path")?,
        namespace: fields.text("namespace")?.unwrap_or_default(),
        ..Options::new(Dialect::ConsulTemplate)
    };
    let (check, reload) = (fields.check_command()?, reload(&mut fields)?);
    let (wait, token) = (fields.wait()?, fields.token()?);
    // consul-template can exit after an error. An agent has other work, and never does.
    fields.switch("error_fatal")?;
    fields.refuse_unknown()?;
    let destination = Destination { path: path?, ..destination };
    let template = match (&source, contents) {
        (Some(source), None) => {
            read_template(source, options).map_err(|error| format!("source: {error}"))?
        }
        (None, Some(text)) => {
            Template::parse("contents", &text, options).map_err(|error| error.to_string())?
        }
        _ => return Err("exactly one of source and contents must be set".into()),
    };
    Ok(TemplateDefinition { template, source, destination, check, reload, wait, token })
}

fn reload(fields: &mut Fields) -> Result<Option<ReloadCommand>, String> {
    let mut exec = fields.block("exec")?;
    let (words, older_words) = (exec.texts("command")?, fields.texts("command")?);
    let timeout = exec.duration("timeout")?.or(fields.duration("command_timeout")?);
    let is_enabled = exec.switch("enabled")?.unwrap_or(true);
    exec.refuse_unknown()?;
    Ok(reload_command(if words.is_empty() { older_words } else { words }, timeout)
        .filter(|_| is_enabled))
}
