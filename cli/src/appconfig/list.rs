//! `appconfig list`.

use cmdline::flags::{Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT};
use serde_json::Value;

use super::api::AppConfigApi;
use super::arguments::arguments_and_optional;
use super::display;
use crate::all_datacenters::{self, DatacenterResults};

pub(super) const COMMAND: Command = Command {
    name: "appconfig list",
    summary: "Lists the apps, or the files of one app.
With -datacenter=all, files with the same content have the same hash.

    muster appconfig list -datacenter=all shop",
    arguments: "[<app>]",
    flags: || vec![flag("deleted", Kind::Bool, "Also list deleted files."), FORMAT],
    client: true,
    run,
};

fn run(given: &ParsedArgs) -> CommandResult {
    let ([], app) = arguments_and_optional(given, [])?;
    let is_everywhere = all_datacenters::are_wanted(given);
    let read = |api: AppConfigApi| match app {
        Some(app) => api.list("files", app.trim_end_matches('/')),
        None => api.list("apps", ""),
    };
    let columns: &[&str] = match (app, is_everywhere) {
        (None, _) => &["Name", "Files"],
        (_, false) => &["Name", "Variant", "Format", "Release", "Size", "Time", "State"],
        (_, true) => &["Name", "Variant", "Format", "Release", "Hash", "Size", "Time", "State"],
    };

    if !is_everywhere {
        return display::list(given, read(AppConfigApi::new(given)?)?, columns, add_columns);
    }
    let all = DatacenterResults::read(given, |agent| read(AppConfigApi::with_agent(given, agent)))?;
    all.print(columns, |items| display::rows(items, columns, add_columns))?;
    all.require_all()
}

/// Adds the fields that only the table of files has.
fn add_columns(file: &mut Value) {
    let states = [
        ("deleted", file["Deleted"] == true),
        ("secret", file["Secret"] == true),
        ("public", file["Public"] == true),
        ("draft", file["Draft"] != 0),
        ("grey", !file["Rules"][0].is_null()),
    ];
    file["State"] = states.iter().filter(|(_, is)| *is).map(|(state, _)| *state).collect();
    display::shorten_hash(file);
}
