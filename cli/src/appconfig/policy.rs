//! `appconfig policy|bind|unbind`.

use cmdline::escape::quoted;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, no_arguments, out, wants_json};
use model::appconfig::ALL_APPS;
use reqwest::Method;
use serde_json::{Map, Value, json};

use super::api::{self, AppConfigApi};
use super::arguments::arguments;
use super::{YES, confirm, display};
use crate::acl;

static POLICY: &[Flag] = &[
    flag("keep-releases", Kind::Value, "Releases of each file to keep, whatever their age."),
    flag("keep-for", Kind::Value, "Age up to which further releases are kept, such as 720h."),
    flag("max-releases", Kind::Value, "Largest number of releases of each file."),
    flag("secret", Kind::Bool, "Encrypt all new releases of the app. -secret=false ends this."),
    flag("approvals", Kind::Value, "Number of other people who must approve each change; 0: none."),
    flag(
        "all-apps",
        Kind::Bool,
        "In place of an app: all apps of the namespace, also future ones. Only for -approvals.",
    ),
];

pub(super) const COMMANDS: [Command; 3] = [
    Command {
        name: "appconfig policy",
        summary: "Shows or changes how the files of an app are stored and approved.

    muster appconfig policy -keep-releases=20 -keep-for=720h shop
    muster appconfig policy -approvals=1 -all-apps -namespace=prod
    muster appconfig policy -approvals=2 pay",
        arguments: "[<app>]",
        flags: || [POLICY, &[FORMAT]].concat(),
        client: true,
        run: policy,
    },
    Command {
        name: "appconfig bind",
        summary: "Gives all keys with a prefix a history, as the files of an app.
From then on, each write of such a key is a release, and each release writes its key.

    muster appconfig bind shop config/shop/",
        arguments: "<app> <prefix>",
        flags: Vec::new,
        client: true,
        run: bind,
    },
    Command {
        name: "appconfig unbind",
        summary: "Ends the binding of an app to keys. The files and the keys both stay.",
        arguments: "<app>",
        flags: || vec![YES],
        client: true,
        run: unbind,
    },
];

/// Changes these fields of a policy, and returns the whole policy.
fn change(api: &AppConfigApi, app: &str, fields: &Value) -> Result<Value, Failure> {
    let body = Some(fields.to_string().into_bytes());
    api::json(api.call(Method::PUT, ("policy", app), &[], body)?).inspect(display::warnings)
}

pub(super) fn read(api: &AppConfigApi, app: &str) -> Result<Value, Failure> {
    api::json(api.call(Method::GET, ("policy", app), &[], None)?)
}

fn policy(given: &ParsedArgs) -> CommandResult {
    let [app] = match given.is("all-apps") {
        true => no_arguments(given).map(|()| [ALL_APPS])?,
        false => arguments(given, ["<app>"])?,
    };
    let json = wants_json(given)?;
    let fields = [
        ("KeepReleases", given.number("keep-releases")?.map(Value::from)),
        ("KeepFor", given.duration("keep-for")?.and(given.get("keep-for")).map(Value::from)),
        ("MaxReleases", given.number("max-releases")?.map(Value::from)),
        ("Approvals", given.number("approvals")?.map(Value::from)),
        ("Secret", given.get("secret").map(|_| given.is("secret").into())),
    ];
    let fields: Map<String, Value> =
        fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
    let api = AppConfigApi::new(given)?;
    let policy = match fields.is_empty() {
        true => read(&api, app)?,
        false => change(&api, app, &Value::Object(fields))?,
    };
    match json {
        true => out::value(&policy),
        false if app == ALL_APPS => display::fields(&policy, &["Approvals"]),
        false => display::fields(
            &policy,
            &["KeepReleases", "KeepFor", "MaxReleases", "Secret", "Prefix", "Approvals"],
        ),
    }
    if let Some(wanted) = given.number("approvals")? {
        warn_about_approvals(&api, app, wanted, &policy);
    }
    if given.is("secret") {
        out::error(format!(
            "To encrypt an existing file: muster appconfig secret {}/NAME",
            quoted(app)
        ));
    }
    Ok(())
}

/// Says so if a requirement of approvals does not have the effect that the user expects.
fn warn_about_approvals(api: &AppConfigApi, app: &str, wanted: u64, policy: &Value) {
    let namespace = api.agent.run(api.agent.shown_namespace());
    if wanted > 0 {
        acl::warn_of_programs_that_edit(&api.agent, &namespace);
    }
    if policy["Approvals"] != wanted {
        let needed = &policy["Approvals"];
        out::error(format!(
            "warning: all apps of the namespace {namespace} need {needed}; see -all-apps"
        ));
        return;
    }
    let (kind, object) = if app == ALL_APPS { ("apps", "") } else { ("files", app) };
    let first = api.call(Method::GET, (kind, object), &[("limit", "1")], None);
    let is_empty = first.is_ok_and(|it| {
        !it.is_filtered() && it.json::<Vec<Value>>().is_ok_and(|all| all.is_empty())
    });
    if wanted == 0 || !is_empty {
        return;
    }
    out::error(match app {
        ALL_APPS => format!("warning: the namespace {namespace} has no files yet; see -namespace"),
        _ => format!(
            "warning: the namespace {namespace} has no app {app} yet. To protect all apps of a team or an \
             environment: muster appconfig policy -approvals={wanted} -all-apps -namespace=NAME"
        ),
    });
}

fn bind(given: &ParsedArgs) -> CommandResult {
    let [app, prefix] = arguments(given, ["<app>", "<prefix>"])?;
    let prefix = prefix.strip_prefix('/').unwrap_or(prefix);
    if prefix.is_empty() {
        return Err("the prefix cannot be empty".into());
    }
    change(&AppConfigApi::new(given)?, app, &json!({"Prefix": prefix}))?;
    out::line(format!("The keys below {prefix} now have a history, as files of {app}"));
    Ok(())
}

fn unbind(given: &ParsedArgs) -> CommandResult {
    let ([app], api) = (arguments(given, ["<app>"])?, AppConfigApi::new(given)?);
    let prefix = display::text(&read(&api, app)?["Prefix"]);
    if prefix.is_empty() {
        out::line(format!("{app} is not bound to keys"));
        return Ok(());
    }
    confirm(given, &format!("Stop recording the history of the keys below {prefix}?"))?;
    change(&api, app, &json!({"Prefix": ""}))?;
    out::line(format!("{app} is no longer bound to the keys below {prefix}"));
    Ok(())
}
