//! `appconfig get|check|publish|delete`.

use std::path::Path;

use archives::FileName;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, Failure, input, out};
use model::row::AppFormatV1;
use reqwest::Method;

use super::api::{self, AppConfigApi};
use super::arguments::{ContentArgument, FILE, arguments_and_optional, file_argument, only_file};
use super::draft::{self, Draft};
use super::publication::{Publication, PublicationEffect};
use super::subscribers::TIMEOUT;
use super::wait::ALLOW_NO_CLIENTS;
use super::watch::{self, CLIENT};
use super::{
    CAS, COMMENT, OVERRIDE, TYPE, VARIANT, YES, approval, confirm, datacenters, display, rollout,
    will_ask,
};

static GET: &[Flag] = &[
    flag("release", Kind::Value, "Print this release, whatever the grey rules say."),
    flag("tag", Kind::Value, "Print the release that this tag names."),
    flag("draft", Kind::Bool, "Print the draft."),
    VARIANT,
];
static PUBLISH: &[Flag] = &[
    COMMENT,
    CAS,
    datacenters::FLAG,
    TYPE,
    flag("description", Kind::Value, "Says what the file is for."),
    flag("labels", Kind::Value, "Replaces the labels of the file. Separate them with commas."),
    flag("public", Kind::Bool, "Offer the file to Apollo's clients of other apps."),
    flag("secret", Kind::Bool, "Encrypt the file from now on. -secret=false ends this."),
    flag("force", Kind::Bool, "Publish content that does not have its format, or has not changed."),
    flag(
        "wait",
        Kind::Bool,
        "Wait until all clients have the release; fail and name those that lack it.",
    ),
    ALLOW_NO_CLIENTS,
    TIMEOUT,
    OVERRIDE,
    VARIANT,
    YES,
];

pub(super) const COMMANDS: [Command; 4] = [
    Command {
        name: "appconfig get",
        summary: "Prints a file, byte for byte.
It prints what a client gets that describes itself with -id, -app and -label.

    muster appconfig get shop/db.yml
    muster appconfig get -label=canary=true shop/db.yml",
        arguments: FILE,
        flags: || [GET, CLIENT].concat(),
        client: true,
        run: get,
    },
    Command {
        name: "appconfig check",
        summary: "Checks the format of local files, as a server does before it publishes them.
It needs no agent.",
        arguments: "<path>...",
        flags: || vec![TYPE],
        client: false,
        run: check,
    },
    Command {
        name: "appconfig publish",
        summary:
            "Publishes a file. The content is an argument, @file, or - for stdin.
Without a content, it publishes the draft. On a terminal, it then shows the difference and asks.
With -rollout, a few addresses get the content first, and lose it again if it harms them.
With -wait, the exit code is 2 if no client follows the file.
With -datacenters, it checks all of them first, and then publishes in one after the other, until one fails.

    muster appconfig publish -comment='larger pool' shop/db.yml @db.yml
    muster appconfig publish -wait shop/db.yml
    muster appconfig publish -wait -datacenters=dc3,dc2,dc1 shop/db.yml @db.yml
    muster appconfig publish -rollout=1,25%,100% -service=cart -probe=/ping shop/cart.yml @cart.yml",
        arguments: "<app>/<name> [<content>]",
        flags: || [PUBLISH, rollout::FLAGS].concat(),
        client: true,
        run: publish,
    },
    Command {
        name: "appconfig delete",
        summary: "Deletes a file. Its history stays, so a rollback restores it.",
        arguments: FILE,
        flags: || {
            let propose =
                flag("propose", Kind::Bool, "Only propose it, if the app needs approvals.");
            vec![COMMENT, CAS, propose, OVERRIDE, VARIANT, YES]
        },
        client: true,
        run: delete,
    },
];

fn get(given: &ParsedArgs) -> CommandResult {
    let file = only_file(given)?;
    let mut api = AppConfigApi::new(given)?;
    watch::describe_client(&mut api)?;
    let query = api.flags(&["release", "tag"]);
    if query.len() + usize::from(given.is("draft")) > 1 {
        return Err("give only one of -release, -tag and -draft".into());
    }
    let kind = if given.is("draft") { "draft" } else { "file" };
    let response = api.call_file(Method::GET, (kind, &file), &query, None)?;
    if response.header("X-Muster-Source") == Some(watch::LAST_KNOWN) {
        out::error("warning: no server can be reached; this is the last known content");
    }
    out::raw(&api.body_of_file(response, &file)?);
    Ok(())
}

/// Returns the format with this name, or else the one for the name of the file.
pub(super) fn format_of(format: Option<&str>, file_name: &str) -> Result<AppFormatV1, String> {
    let Some(format) = format else { return Ok(AppFormatV1::of_file_name(file_name)) };
    AppFormatV1::parse(format).ok_or_else(|| {
        format!("unknown format \"{format}\"; use text, properties, yaml, json, toml or xml")
    })
}

/// Prints the problems of a local file, and returns whether it has any.
pub(super) fn report_problems(path: &Path, format: AppFormatV1, content: &[u8]) -> bool {
    super::arguments::warn_of_latin1(&path.to_string_lossy(), content);
    let problems = formats::check(format, content);
    for problem in &problems {
        let (line, column) = (problem.line.into(), problem.column.into());
        display::problem(&path.to_string_lossy(), line, column, &problem.text);
    }
    !problems.is_empty()
}

fn check(given: &ParsedArgs) -> CommandResult {
    if given.rest.is_empty() {
        return Err("the argument <path> is missing".into());
    }
    let mut has_problems = false;
    for path in &given.rest {
        let format = format_of(given.get("type"), path)?;
        let content = input::file(path, input::BYTES_MAX)
            .map_err(|error| format!("cannot read {path}: {error}"))?;
        match report_problems(Path::new(path), format, &content) {
            true => has_problems = true,
            false => out::line(format!("{path}: valid {}", format.as_str())),
        }
        for doubt in formats::doubts(format, &content) {
            out::error(format!("warning: {path}, {doubt}"));
        }
    }
    if has_problems { Err(Failure::Code(1)) } else { Ok(()) }
}

fn publish(given: &ParsedArgs) -> CommandResult {
    let ([file], content) = arguments_and_optional(given, [FILE])?;
    let file = file_argument(given, file)?;
    let datacenters = datacenters::names(given)?;
    let content = content.map(ContentArgument::read).transpose()?;
    content.iter().try_for_each(|content| content.confirm_if_doubtful(given))?;
    let rollout = rollout::RolloutOptions::read(given)?;

    if let Some(names) = datacenters {
        let why = "-datacenters needs a content, because each datacenter has its own draft; give it \
                   as @file, or - for stdin";
        return datacenters::publish(given, &names, &file, &content.ok_or(why)?, rollout.as_ref());
    }
    let mut api = AppConfigApi::new(given)?;
    if let Some(options) = rollout {
        return rollout::run(&mut api, &file, content.as_ref(), &options);
    }

    let publication = match &content {
        Some(content) => Publication::Content(content),
        None => {
            let deletes = approval::proposal(&api, &file)["Delete"] == true;
            Publication::Draft { revision: confirm_draft(&api, &file, deletes)?, deletes }
        }
    };
    publication.send(&api, &file, &mut PublicationEffect::default())
}

/// Returns the revision of the draft, once it is certain that it should replace the current release.
pub(super) fn confirm_draft(
    api: &AppConfigApi,
    file: &FileName,
    deletes: bool,
) -> Result<u64, Failure> {
    let Some(draft) = Draft::describe(api, file)? else {
        return Err(
            format!("{file} has no draft; give the content as @file, or - for stdin").into()
        );
    };
    let release = api.describe(file)?.unwrap_or_default().live_release();
    if draft.base != release && api.given.get("cas").is_none() {
        let change = match release {
            0 => "deleted, or this token may not read it".to_owned(),
            _ => format!("published as release {release}"),
        };
        let publish = format!("publish -cas={release}");
        out::errors([
            format!("Since its draft was begun, {file} has been {change}."),
            format!("See what it would undo:  {}", api.advice("diff", file)),
            format!("Take over the changes:   {}", api.advice("edit", file)),
            format!("Then publish it:         {}", api.advice(&publish, file)),
        ]);
        return Err("nothing was published".into());
    }
    if will_ask(api.given) {
        display::lines(&api::body(api.call_file(Method::GET, ("diff", file), &[], None)?)?);
        let action = if deletes { "Delete" } else { "Publish this draft of" };
        confirm(api.given, &format!("{action} {file}?"))?;
    }
    Ok(draft.revision)
}

fn delete(given: &ParsedArgs) -> CommandResult {
    let file = only_file(given)?;
    let api = AppConfigApi::new(given)?;
    if given.is("propose") {
        return draft::propose_deletion(&api, &file);
    }
    confirm(given, &format!("Delete {file}? Its clients lose it at once."))?;
    let response = api.call_file(Method::DELETE, ("file", &file), &api.flags(&["cas"]), None)?;
    let outcome = api.outcome(response, &file, "")?;
    match outcome["Changed"] == true {
        true => display::outcome(&file, &outcome, &format!("Deleted {file}")),
        false => out::line(format!("Nothing changed: {file} does not exist")),
    }
    Ok(())
}
