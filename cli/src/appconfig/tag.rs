//! `appconfig tag set|list|apply|delete`.

use cmdline::flags::ParsedArgs;
use cmdline::{Command, CommandResult, FORMAT, Failure, out};
use reqwest::{Method, StatusCode};
use serde_json::Value;

use super::api::{self, AppConfigApi};
use super::arguments::{arguments, arguments_and_optional};
use super::{COMMENT, DRY_RUN, YES, confirm, display, history, will_ask};

pub(super) const COMMANDS: [Command; 4] = [
    Command {
        name: "appconfig tag set",
        summary: "Gives a name to the current releases of all files of an app.",
        arguments: "<app> <tag>",
        flags: || vec![YES],
        client: true,
        run: set,
    },
    Command {
        name: "appconfig tag list",
        summary: "Lists the tags of an app, or the releases of one tag.",
        arguments: "<app> [<tag>]",
        flags: || vec![FORMAT],
        client: true,
        run: list,
    },
    Command {
        name: "appconfig tag apply",
        summary: "Makes the contents that a tag names current, all in one step.",
        arguments: "<app> <tag>",
        flags: || vec![COMMENT, DRY_RUN, YES],
        client: true,
        run: |given| {
            let (api, tag) = connect(given)?;
            history::restore_all(&api, ("tag", &tag), &[("apply", "")], &format!("the tag {tag}"))
        },
    },
    Command {
        name: "appconfig tag delete",
        summary: "Deletes a tag. Its releases can then be removed like other old ones.",
        arguments: "<app> <tag>",
        flags: || vec![YES],
        client: true,
        run: delete,
    },
];

/// Returns the connection, and the tag as `app/tag`.
fn connect(given: &ParsedArgs) -> Result<(AppConfigApi<'_>, String), Failure> {
    let [app, tag] = arguments(given, ["<app>", "<tag>"])?;
    Ok((AppConfigApi::new(given)?, format!("{app}/{tag}")))
}

fn set(given: &ParsedArgs) -> CommandResult {
    let (api, tag) = connect(given)?;
    if will_ask(given) && api.call(Method::GET, ("tag", &tag), &[], None)?.status == StatusCode::OK
    {
        confirm(given, &format!("The tag {tag} exists. Move it to the current releases?"))?;
    }
    api::body(api.call(Method::PUT, ("tag", &tag), &[], None)?)?;
    out::line(format!("The tag {tag} names the current releases"));
    Ok(())
}

fn list(given: &ParsedArgs) -> CommandResult {
    let (([app], tag), api) =
        (arguments_and_optional(given, ["<app>"])?, AppConfigApi::new(given)?);
    let Some(tag) = tag else {
        return display::list(given, api.list("tags", app)?, &["Name", "Time", "Author"], |_| {});
    };
    let tag: Value =
        api::json(api.call(Method::GET, ("tag", &format!("{app}/{tag}")), &[], None)?)?;
    let files = tag["Files"].as_array().cloned().unwrap_or_default();
    display::list(given, files, &["Name", "Variant", "Release"], |_| {})
}

fn delete(given: &ParsedArgs) -> CommandResult {
    let (api, tag) = connect(given)?;
    confirm(given, &format!("Delete the tag {tag}?"))?;
    out::line(match api::json::<bool>(api.call(Method::DELETE, ("tag", &tag), &[], None)?)? {
        true => format!("Deleted the tag {tag}"),
        false => format!("There is no tag {tag}"),
    });
    Ok(())
}
