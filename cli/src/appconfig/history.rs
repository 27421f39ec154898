//! `appconfig history|diff|rollback`, and the same commands of `kv`. Keys outside of bound prefixes are
//! left to [`KeyHistory`].

use std::time::Duration;

use archives::FileName;
use client::parse;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, out, wants_json};
use model::text::date::{parse_rfc3339, rfc3339};
use model::text::duration::GoDuration;
use reqwest::{Method, StatusCode};
use rt::Clock;
use serde_json::Value;

use super::api::{self, AppConfigApi, QueryParams, Release};
use super::arguments::{
    ContentArgument, FILE, arguments, arguments_and_optional, file_argument, only_file,
};
use super::{COMMENT, DRY_RUN, OVERRIDE, VARIANT, YES, approval, confirm, display, grey, will_ask};
use crate::kv::history::KeyHistory;

static SIDES: &[Flag] = &[
    flag("from", Kind::Value, "Old side: a release number, current, draft, tag:NAME or rule:ID."),
    flag("to", Kind::Value, "New side, in the same form."),
];
static NAMESPACES: &[Flag] = &[
    flag("from-namespace", Kind::Value, "Namespace of the old side."),
    flag("to-namespace", Kind::Value, "Namespace of the new side."),
];
static ROLLBACK: &[Flag] = &[
    flag("to", Kind::Value, "Release to restore. Default: the one before the current one."),
    flag(
        "at",
        Kind::Value,
        "Restore the state of a time, such as 2026-05-01T12:00:00Z, or 15m for 15 minutes ago.",
    ),
    COMMENT,
    DRY_RUN,
    YES,
];

pub(super) const COMMANDS: [Command; 6] = [
    Command {
        name: "appconfig history",
        summary: "Lists the releases of a file, newest first.",
        arguments: FILE,
        flags: || vec![VARIANT, FORMAT],
        client: true,
        run: |given| history(&AppConfigApi::new(given)?, &only_file(given)?),
    },
    Command {
        name: "appconfig diff",
        summary: "Shows the difference between two versions of a file.
Without options, it shows what the draft would change, or else what the last release has changed.
With a content (@file, or - for stdin), that is the new side.

    muster appconfig diff -from=3 -to=5 shop/db.yml
    muster appconfig diff -from-namespace=test -to-namespace=prod shop/db.yml
    muster appconfig diff shop/db.yml @db.yml",
        arguments: "<app>/<name> [<content>]",
        flags: || [SIDES, NAMESPACES, &[VARIANT, FORMAT]].concat(),
        client: true,
        run: |given| {
            let ([file], content) = arguments_and_optional(given, [FILE])?;
            diff(&AppConfigApi::new(given)?, &file_argument(given, file)?, content)
        },
    },
    Command {
        name: "appconfig rollback",
        summary: "Publishes the content of an earlier release again, as a new release.
With -at, and an app or a name that ends with /, it rolls back all these files in one step.
-at also ends later grey rules. Without options, just after a grey release, it only ends that rule.

    muster appconfig rollback -to=3 shop/db.yml
    muster appconfig rollback -at=15m shop",
        arguments: "<app>[/<name>]",
        flags: || [ROLLBACK, &[OVERRIDE, VARIANT]].concat(),
        client: true,
        run: |given| {
            if let [_, number] = &given.rest[..]
                && number.parse::<u64>().is_ok()
            {
                return Err(format!("name the release with -to={number}, before the file").into());
            }
            let ([argument], api) = (arguments(given, [FILE])?, AppConfigApi::new(given)?);
            let (app, name) = argument.split_once('/').unwrap_or((argument, ""));
            match is_folder(name) {
                true => roll_back_all(&api, app, name),
                false => roll_back_file(&api, &file_argument(given, argument)?),
            }
        },
    },
    Command {
        name: "kv history",
        summary: "Lists the earlier values of a key, newest first.
Servers keep them for a day, within a limit in bytes. It needs the permission to write the key.
Below a prefix of muster appconfig bind, it lists the releases of the key's file.",
        arguments: "<key>",
        flags: || vec![FORMAT],
        client: true,
        run: |given| {
            let ([key], api) = (arguments(given, ["<key>"])?, AppConfigApi::new(given)?);
            match file_of_key(&api, key, false)? {
                Some(file) => history(&api, &file),
                None => KeyHistory::new(given, key)?.list(),
            }
        },
    },
    Command {
        name: "kv diff",
        summary: "Shows the difference between two values of a key.
Without options, it shows the last change. With a value (@file, or - for stdin), that is the new side.
-from and -to take the numbers that kv history shows.",
        arguments: "<key> [<value>]",
        flags: || [SIDES, &[FORMAT]].concat(),
        client: true,
        run: |given| {
            let ([key], value) = arguments_and_optional(given, ["<key>"])?;
            let api = AppConfigApi::new(given)?;
            match file_of_key(&api, key, false)? {
                Some(file) => diff(&api, &file, value),
                None => KeyHistory::new(given, key)?.diff(value),
            }
        },
    },
    Command {
        name: "kv rollback",
        summary: "Restores an earlier value of a key. -to takes a number that kv history shows.
With -at and a prefix that ends with /, it restores all keys of the prefix in one step.

    muster kv rollback config/shop/limit
    muster kv rollback -at=15m config/shop/",
        arguments: "<key or prefix>",
        flags: || ROLLBACK.to_vec(),
        client: true,
        run: |given| {
            let ([key], api) = (arguments(given, ["<key>"])?, AppConfigApi::new(given)?);
            match file_of_key(&api, key, true)? {
                Some(file) if is_folder(&file.name) => roll_back_all(&api, &file.app, &file.name),
                Some(file) => roll_back_file(&api, &file),
                None => KeyHistory::new(given, key)?.roll_back(time(given)?),
            }
        },
    },
];

/// Returns whether a name stands for all files of an app, or of one folder in it.
fn is_folder(name: &str) -> bool {
    name.is_empty() || name.ends_with('/')
}

/// Returns the file to which a key is bound. Its name is empty for the bound prefix itself.
fn file_of_key(
    api: &AppConfigApi,
    key: &str,
    allows_prefix: bool,
) -> Result<Option<FileName>, Failure> {
    let key = key.strip_prefix('/').unwrap_or(key);
    let response = api.call(Method::GET, ("bound", key), &[], None)?;
    if response.status == StatusCode::NOT_FOUND {
        return Ok(None);
    }
    match api::json::<FileName>(response)? {
        file if is_folder(&file.name) && !allows_prefix => {
            Err(format!("{key} is a prefix; name one of its keys").into())
        }
        file => Ok(Some(file)),
    }
}

fn history(api: &AppConfigApi, file: &FileName) -> CommandResult {
    let releases = api.history(file)?;
    let mut columns = vec!["Release", "Time", "Kind", "Size", "Author", "Comment"];
    columns.extend(releases.iter().any(|it| it["Review"].is_object()).then_some("Review"));
    display::list(api.given, releases, &columns, |release| {
        if release["Comment"] == "" && release["Review"]["Override"] == false {
            release["Comment"] = release["Review"]["Comment"].clone();
        }
        release["Review"] = approval::describe_review(&release["Review"]).into();
        if release["Kind"] == "rollback" {
            release["Kind"] = format!("rollback to {}", release["Base"]).into();
        }
    })
}

/// Returns the last release with a content that all clients had before `current`.
fn release_before(releases: &[Release], current: u64) -> Option<u64> {
    let mut earlier = releases.iter().filter(|release| release.release < current);
    earlier.find(|release| !matches!(&*release.kind, "grey" | "delete")).map(|found| found.release)
}

fn diff(api: &AppConfigApi, file: &FileName, content: Option<&str>) -> CommandResult {
    let given = api.given;
    let mut query: Vec<(&str, &str)> = Vec::new();
    for (flag, name) in [("from-namespace", "from-ns"), ("to-namespace", "to-ns")] {
        query.extend(given.get(flag).map(|namespace| (name, namespace)));
    }
    let (mut from, mut to) = (given.get("from"), given.get("to"));
    let previous;
    if content.is_some() {
        if to.or(given.get("to-namespace")).is_some() {
            return Err("the content is the new side; leave out -to and -to-namespace".into());
        }
    } else if query.is_empty() && to.is_none() {
        let current = api.existing(file)?;
        to = Some(if from.is_none() && current.draft != 0 { "draft" } else { "current" });
        if from.is_none() && current.draft == 0 {
            let found = release_before(&api.releases(file)?, current.release);
            previous = found.ok_or_else(|| format!("{file} has no earlier release"))?.to_string();
            from = Some(&previous);
        }
    }
    query.extend(from.map(|from| ("from", from)));
    query.extend(to.map(|to| ("to", to)));
    let json = wants_json(given)?;
    query.extend(json.then_some(("json", "")));
    let content = content.map(ContentArgument::read).transpose()?.map(|content| content.bytes);
    let method = if content.is_some() { Method::POST } else { Method::GET };
    let difference = api::body(api.call_file(method, ("diff", file), &query, content)?)?;
    match json {
        true => out::value(&parse(&difference)?),
        false => display::lines(&difference),
    }
    Ok(())
}

/// Returns the value of `-at` in Unix milliseconds.
fn time(given: &ParsedArgs) -> Result<Option<u64>, Failure> {
    let Some(text) = given.get("at") else { return Ok(None) };
    if given.get("to").is_some() {
        return Err("give either -to or -at".into());
    }
    let ago = |age: Duration| Clock::system().wall_ms().saturating_sub(rt::millis(age));
    let relative = || GoDuration::parse(text.trim_start_matches('-')).ok().map(GoDuration::to_std);
    match parse_rfc3339(text).and_then(|ms| ms.try_into().ok()).or_else(|| relative().map(ago)) {
        Some(ms) => Ok(Some(ms)),
        None => {
            let examples = "write a time such as 2026-05-01T12:00:00Z, or an age such as 15m";
            Err(format!("invalid value \"{text}\" for flag -at: {examples}").into())
        }
    }
}

/// Returns the ids of the grey rules whose content is newer than a release, oldest first.
fn rules_after(api: &AppConfigApi, file: &FileName, release: u64) -> Result<Vec<String>, Failure> {
    let mut rules = grey::rules(api, file)?;
    rules.retain(|rule| rule["Release"].as_u64() > Some(release));
    rules.sort_by_key(|rule| rule["Release"].as_u64());
    Ok(rules.iter().map(|rule| display::text(&rule["ID"])).collect())
}

fn undo_grey_release(api: &AppConfigApi, file: &FileName, rule: &str) -> CommandResult {
    out::line(format!("The last release of {file} is grey, so a rollback only ends rule {rule}"));
    if api.given.is("dry-run") {
        return Ok(());
    }
    confirm(api.given, "Return its clients to the current release?")?;
    grey::end_rule(api, file, rule)
}

fn roll_back_file(api: &AppConfigApi, file: &FileName) -> CommandResult {
    let (given, current) = (api.given, api.existing(file)?);
    let mut later_rules = Vec::new();
    let found = match (time(given)?, given.number("to")?) {
        (_, Some(release)) => Some(release),
        (None, None) => match rules_after(api, file, current.release)?.last() {
            Some(rule) => return undo_grey_release(api, file, rule),
            None => release_before(&api.releases(file)?, current.release),
        },
        (Some(at), None) => {
            let is_earlier = |time: &str| parse_rfc3339(time) <= i64::try_from(at).ok();
            let mut releases = api.releases(file)?;
            releases.retain(|release| is_earlier(&release.time));
            let then = releases.iter().find(|release| release.kind != "grey");
            // A deletion ends all rules by itself.
            if then.is_some_and(|release| release.kind != "delete") {
                later_rules = rules_after(api, file, releases.first().map_or(0, |it| it.release))?;
            }
            then.map(|release| release.release)
        }
    };
    let to = found.ok_or_else(|| format!("{file} has no such earlier release"))?.to_string();
    if will_ask(given) || given.is("dry-run") {
        let query = [("from", "current"), ("to", &*to)];
        match api::body(api.call_file(Method::GET, ("diff", file), &query, None)?) {
            Ok(difference) => display::lines(&difference),
            // A token may roll back a secret file without the right to read it.
            Err(_) if current.secret => out::line("The content is secret."),
            Err(error) => return Err(error),
        }
        out::lines(later_rules.iter().map(|rule| format!("This also ends the grey rule {rule}")));
    }
    if given.is("dry-run") {
        return Ok(());
    }
    confirm(given, &format!("Roll back {file} to release {to}?"))?;
    let query = [("to", &*to), ("cas", &*current.live_release().to_string())];
    let response = api.call_file(Method::PUT, ("rollback", file), &query, None)?;
    let done = format!("Restored release {to} of {file}");
    let mut outcome = api.outcome(response, file, "")?;
    if let Some(Value::Array(active)) = outcome.get_mut("Rules") {
        active.retain(|rule| !later_rules.contains(&display::text(rule)));
    }
    if outcome["Changed"] == true || later_rules.is_empty() {
        display::outcome(file, &outcome, &done);
    }
    later_rules.iter().try_for_each(|rule| grey::end_rule(api, file, rule))
}

fn roll_back_all(api: &AppConfigApi, app: &str, folder: &str) -> CommandResult {
    let at =
        time(api.given)?.map(rfc3339).ok_or("to roll back many at once, give a time with -at")?;
    let mut query = api.flags(&["variant"]);
    query.extend([("at", at.as_str()), ("prefix", folder)]);
    restore_all(api, ("rollback", app), &query, &format!("the state of {at}"))
}

/// Sends a request that restores many files to `state`. Shows them first if the user is asked.
pub(super) fn restore_all(
    api: &AppConfigApi,
    object: (&str, &str),
    query: &QueryParams,
    state: &str,
) -> CommandResult {
    let send =
        |query: &QueryParams| api::json::<Value>(api.call(Method::PUT, object, query, None)?);
    if will_ask(api.given) || api.given.is("dry-run") {
        let changed = display::batch(&send(&[query, &[("dry-run", "")]].concat())?);
        let files = display::count(changed, "file");
        if changed == 0 || api.given.is("dry-run") {
            out::line(format!("Restoring {state} would change {files}"));
            return Ok(());
        }
        confirm(api.given, &format!("Restore {state}? This changes {files}."))?;
    }
    let changed = display::batch(&send(query)?);
    out::line(format!("Restored {state}, which changed {}", display::count(changed, "file")));
    Ok(())
}
