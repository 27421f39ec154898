//! `template render` renders one template once; `template status` shows those of the agent.

mod answers;
mod render;

use client::identity::TargetAgent;
use cmdline::flags::ParsedArgs;
use cmdline::{Command, CommandResult, FORMAT, Failure, no_arguments, out, wants_json};
use serde_json::Value;

pub(super) const COMMANDS: [Command; 2] = [
    render::COMMAND,
    Command {
        name: "template status",
        summary: "Shows the state of the agent's templates.

The exit code is 2 if a template has failed or waits for data.",
        arguments: "",
        flags: || vec![FORMAT],
        client: true,
        run: status,
    },
];

fn status(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let mut agent = TargetAgent::FirstThatResponds.connect(given)?;
    agent.leave_namespace();
    let templates: Vec<Value> = agent.get("/v1/agent/templates", &[])?;
    if json {
        out::value(&Value::from(templates.as_slice()));
    } else if templates.is_empty() {
        out::error(
            "The agent has no templates. The settings template and template_dirs define them.",
        );
    } else {
        print(&templates);
    }
    if templates.iter().all(|template| template["State"] == "current") {
        Ok(())
    } else {
        Err(Failure::Code(2))
    }
}

/// Prints a table of the templates, followed by their errors.
fn print(templates: &[Value]) {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut rows = Vec::new();
    let mut errors = Vec::new();
    for template in templates {
        let origin = if template["LastKnown"] == true { " (last known data)" } else { "" };
        let changed = template["ChangedAt"].as_str().and_then(|time| time.get(..19));
        rows.push(vec![
            text(&template["Destination"]),
            text(&template["State"]) + origin,
            template["Renderings"].to_string(),
            template["Changes"].to_string(),
            changed.map_or("-".to_owned(), |seconds| format!("{seconds}Z")),
        ]);
        if template["Error"] != "" {
            errors.extend([
                String::new(),
                format!("{}: {}", text(&template["Destination"]), text(&template["Error"])),
            ]);
            let command = &template["LastCommand"];
            if command["ExitCode"] != 0 {
                errors.extend(text(&command["Output"]).lines().map(|line| format!("    {line}")));
            }
        }
    }
    out::print_table(&["Destination", "State", "Renderings", "Changes", "Last change"], rows);
    out::lines(errors);
}
