//! `acl templated-policy list|read|preview`.

use std::collections::BTreeMap;

use client::BlockingClient;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;

use super::{Command, CommandResult, FORMAT, OUTPUT, OutputFormat, show, templates};

static NAME: Flag = flag("name", Kind::Value, "Name of the template, such as builtin/service.");
static PREVIEW: [Flag; 2] = [
    flag("var", Kind::List, "Variable of the template, such as name:api."),
    flag("file", Kind::Value, "File in HCL or JSON with one templated policy."),
];

pub(super) const COMMANDS: [Command; 3] = [
    Command {
        name: "acl templated-policy list",
        summary: "Lists the templates for policies.",
        arguments: "",
        flags: || vec![FORMAT],
        client: true,
        run: |given| {
            let output = OutputFormat::new(given)?;
            let path = "/v1/acl/templated-policies";
            let answer = BlockingClient::new(given)?.ok(Method::GET, path, &[], None)?;
            output.print(&answer, |all: &BTreeMap<String, Value>, _| {
                all.keys().map(|name| format!("{name}\n")).collect()
            })
        },
    },
    Command {
        name: "acl templated-policy read",
        summary: "Shows a template.",
        arguments: "",
        flags: || vec![NAME, FORMAT],
        client: true,
        run: read,
    },
    Command {
        name: "acl templated-policy preview",
        summary: "Shows the policy that a template results in.

    muster acl templated-policy preview -name=builtin/service -var=name:api",
        arguments: "",
        flags: || [&[NAME], &PREVIEW[..], &OUTPUT].concat(),
        client: true,
        run: preview,
    },
];

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Template {
    template_name: String,
    description: String,
    template: String,
}

fn text(template: &Template, _: bool) -> String {
    let mut lines = show::FieldLines::new(14);
    lines.field("Name", &template.template_name);
    lines.field("Description", &template.description);
    let variables = if template.template.contains("{{.Name}}") { "name" } else { "none" };
    lines.field("Variables", variables);
    lines.rules(template.template.trim());
    lines.text
}

fn read(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    let name = super::required(given, "name")?;
    let path = client::path("/v1/acl/templated-policy/name", name);
    let answer = BlockingClient::new(given)?.ok(Method::GET, &path, &[], None)?;
    output.print(&answer, text)
}

fn preview(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    let policies = templates::from_flags(given, "name", "file")?;
    let [policy] = policies.as_slice() else {
        return Err("give one templated policy, by -name or -file".into());
    };
    let name = policy["TemplateName"].as_str().unwrap_or_default();
    let path = client::path("/v1/acl/templated-policy/preview", name);
    let variables = match &policy["TemplateVariables"] {
        Value::Null => "{}".to_owned(),
        variables => variables.to_string(),
    };
    let answer =
        BlockingClient::new(given)?.ok(Method::POST, &path, &[], Some(variables.into_bytes()))?;
    output.print(&answer, show::policy)
}
