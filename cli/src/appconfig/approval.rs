//! `appconfig approvals|approve|reject`.

use archives::FileName;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, out};
use reqwest::{Method, StatusCode};
use serde_json::Value;

use super::api::{self, AppConfigApi};
use super::arguments::{FILE, arguments_and_optional, only_file};
use super::draft::Draft;
use super::{VARIANT, YES, confirm, display, will_ask};

static VOTE: &[Flag] = &[
    flag("revision", Kind::Value, "The revision that you have read. Default: the newest one."),
    flag("comment", Kind::Value, "Your reason, for the author of the draft."),
    VARIANT,
    YES,
];

pub(super) const COMMANDS: [Command; 3] = [
    Command {
        name: "appconfig approvals",
        summary: "Lists the drafts of apps that need approvals, with their votes.",
        arguments: "[<app>]",
        flags: || vec![FORMAT],
        client: true,
        run: list,
    },
    Command {
        name: "appconfig approve",
        summary: "Approves the draft of another person, until it is edited again.
On a terminal, it shows the difference and asks.",
        arguments: FILE,
        flags: || VOTE.to_vec(),
        client: true,
        run: |given| vote(given, "Approve", "Approved"),
    },
    Command {
        name: "appconfig reject",
        summary: "Rejects the draft of another person, until it is edited again or you approve it.",
        arguments: FILE,
        flags: || VOTE.to_vec(),
        client: true,
        run: |given| vote(given, "Reject", "Rejected"),
    },
];

/// Returns the entry of a draft in the list of approvals, or null. It only adds to what a command
/// prints, so an agent without that list is no error.
pub(super) fn proposal(api: &AppConfigApi, file: &FileName) -> Value {
    let query = [("app", &*file.app), ("name", &*file.name)];
    let response = api.call(Method::GET, ("approvals", ""), &query, None);
    let all: Vec<Value> = response.and_then(api::json).unwrap_or_default();
    all.into_iter().find(|it| display::text(&it["Variant"]) == file.variant).unwrap_or_default()
}

/// Says what the draft of a file needs next.
pub(super) fn next_step(api: &AppConfigApi, file: &FileName) -> String {
    let proposal = proposal(api, file);
    match proposal["Status"].as_str() {
        Some("waiting") => {
            let approve = format!("approve -revision={}", proposal["Revision"]);
            format!("Another person must approve it: {}", api.advice(&approve, file))
        }
        Some("outdated") => "The file has had a release since, so save the draft again".to_owned(),
        Some("rejected") => "It cannot be published while it is rejected".to_owned(),
        _ => format!("To publish it: {}", api.advice("publish", file)),
    }
}

/// Describes the review of a release, for the history.
pub(super) fn describe_review(review: &Value) -> String {
    let [author, reason] = ["Author", "Comment"].map(|field| display::text(&review[field]));
    let approvers = review["Approvers"].as_array().into_iter().flatten();
    let names: Vec<String> = approvers.map(|it| display::text(&it["Author"])).collect();
    match review["Override"].as_bool() {
        None => String::new(),
        Some(true) => format!("override by {author}: {reason}"),
        Some(false) => format!("proposed by {author}, approved by {}", names.join(", ")),
    }
}

fn list(given: &ParsedArgs) -> CommandResult {
    let (([], app), api) = (arguments_and_optional(given, [])?, AppConfigApi::new(given)?);
    let query = app.map(|app| ("app", app));
    let response = api.call(Method::GET, ("approvals", ""), query.as_slice(), None)?;
    let prefix = app.map(|app| format!("{app}/")).unwrap_or_default();
    api.agent.warn_if_hidden(&[("appconfig", &prefix)], &response);

    let found = api::json(response)?;
    let columns = ["File", "Revision", "Change", "Status", "Author", "Comment", "Votes"];
    display::list(given, found, &columns, |proposal| {
        let file: FileName = serde_json::from_value(proposal.clone()).unwrap_or_default();
        let describe = |vote: &Value| {
            let [author, comment] = ["Author", "Comment"].map(|field| display::text(&vote[field]));
            let verb = if vote["Approves"] == true { "approves" } else { "rejects" };
            format!("{author} {verb}{}{comment}", if comment.is_empty() { "" } else { ": " })
        };
        let votes = proposal["Votes"].as_array().into_iter().flatten().map(describe);
        proposal["Votes"] = votes.collect::<Vec<_>>().join("; ").into();
        proposal["File"] = file.to_string().into();
        proposal["Change"] = if proposal["Delete"] == true { "delete" } else { "publish" }.into();
    })
}

fn vote(given: &ParsedArgs, verb: &str, done: &str) -> CommandResult {
    let file = only_file(given)?;
    let api = AppConfigApi::new(given)?;
    // The revision is read before the difference, so a save between the two causes a conflict.
    let draft = Draft::describe(&api, &file)?.ok_or_else(|| format!("{file} has no draft"))?;
    let revision = given.number("revision")?.unwrap_or(draft.revision).to_string();
    let proposal = proposal(&api, &file);
    let kind = if proposal["Delete"] == true { "deletion" } else { "draft" };
    let subject = format!("revision {revision} of the {kind} of {file}");
    if will_ask(given) {
        display::fields(&proposal, &["Author", "Comment"]);
        display::lines(&api::body(api.call_file(Method::GET, ("diff", &file), &[], None)?)?);
        let current = api.describe(&file)?.filter(|it| it.live_release() > 0);
        if let Some(old) = current.filter(|it| it.format != draft.format) {
            out::line(format!("The format changes from {} to {}", old.format, draft.format));
        }
        confirm(given, &format!("{verb} {subject}?"))?;
    }
    let (path, query) = (verb.to_lowercase(), [("draft", revision.as_str())]);
    let response = api.call_file(Method::PUT, (&path, &file), &query, None)?;
    if response.status == StatusCode::CONFLICT && response.body.starts_with(b"{") {
        let diff = api.advice("diff", &file);
        return Err(format!("the draft has another revision than {revision}; see {diff}").into());
    }
    api::body(response)?;
    out::lines([format!("{done} {subject}"), next_step(&api, &file)]);
    Ok(())
}
