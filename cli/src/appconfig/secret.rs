//! `appconfig secret|prune`, and `appconfig key list|rotate|rewrap`.

use std::collections::BTreeSet;

use archives::FileName;
use client::BlockingClient;
use cmdline::escape::quoted;
use cmdline::flags::{Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, input, out};
use reqwest::Method;
use serde_json::Value;

use super::api::{self, AppConfigApi, Release};
use super::arguments::{FILE, arguments, only_file};
use super::{COMMENT, OVERRIDE, VARIANT, YES, confirm, display, policy, will_ask};
use crate::doctor::warn_of_missing_master_keys;
use crate::undo::erase;

pub(super) const COMMANDS: [Command; 5] = [
    Command {
        name: "appconfig secret",
        summary: "Marks a file as secret, and publishes its content again, encrypted.
Without -variant, it does so for all variants of the file.
Earlier releases stay unencrypted. On a terminal, the command offers to remove them.",
        arguments: FILE,
        flags: || {
            let prune =
                flag("prune", Kind::Bool, "Remove the unencrypted releases without asking.");
            vec![prune, COMMENT, OVERRIDE, VARIANT]
        },
        client: true,
        run: mark_secret,
    },
    Command {
        name: "appconfig prune",
        summary: "Removes old releases of a file for good.
The current release stays, and so do those that a tag or a grey rule names.
Servers and agents clear their disks within minutes. The command names what may still have the contents.",
        arguments: FILE,
        flags: || {
            let before = flag("before", Kind::Value, "Remove only releases with a lower number.");
            let plain = flag("unencrypted", Kind::Bool, "Remove only unencrypted releases.");
            vec![before, plain, VARIANT, YES]
        },
        client: true,
        run: prune,
    },
    Command {
        name: "appconfig key list",
        summary: "Lists the data keys that encrypt secret files, without the keys themselves.
It warns of servers that lack one of their master keys. This check needs operator:read.",
        arguments: "",
        flags: || vec![FORMAT],
        client: true,
        run: |given| keys(given, Method::GET, &[]),
    },
    Command {
        name: "appconfig key rotate",
        summary: "Creates a new data key for new content. Old releases keep theirs.",
        arguments: "",
        flags: || vec![FORMAT],
        client: true,
        run: |given| keys(given, Method::PUT, &[("rotate", "")]),
    },
    Command {
        name: "appconfig key rewrap",
        summary: "Encrypts the data keys of all namespaces with the newest master key.
It refuses if a running server lacks that key.",
        arguments: "",
        flags: || vec![FORMAT],
        client: true,
        run: rewrap,
    },
];

fn mark_secret(given: &ParsedArgs) -> CommandResult {
    let file = only_file(given)?;
    let api = AppConfigApi::new(given)?;
    let mut variants = api.files(&file.app)?;
    variants.retain(|found| match given.get("variant") {
        Some(_) => found.file == file,
        None => found.file.name == file.name,
    });
    variants.retain(|found| found.live_release() != 0);
    if variants.is_empty() {
        api.existing(&file)?;
        let publish = api.advice("publish -secret", &file);
        return Err(format!("{file} has no current release; use {publish} <content>").into());
    }

    variants.iter().try_for_each(|found| encrypt(&api, &found.file, found.release))?;
    variants.iter().try_for_each(|found| offer_removal(&api, &found.file))
}

/// Publishes the current release of a file again as a secret, unless it is one.
fn encrypt(api: &AppConfigApi, file: &FileName, release: u64) -> CommandResult {
    if api.releases(file)?.iter().any(|found| found.release == release && found.secret) {
        out::line(format!("The current release of {file} is encrypted already"));
        return Ok(());
    }

    let query = [("secret", ""), ("force", ""), ("cas", &*release.to_string())];
    let content = api.content(file, release)?;
    let response = api.call_file(Method::PUT, ("file", file), &query, Some(content))?;
    display::outcome(file, &api.outcome(response, file, "")?, &format!("Encrypted {file}"));
    Ok(())
}

/// Warns of the variants of a file that are not secret.
fn name_open_variants(api: &AppConfigApi, file: &FileName) -> CommandResult {
    for other in api.list("files", &file.app)?.iter().filter(|other| other["Name"] == file.name) {
        if other["Secret"] == false && other["Release"] != 0 && other["Deleted"] == false {
            let variant = other["Variant"].as_str().unwrap_or_default();
            out::error(format!("warning: with -variant={variant:?}, the file is not secret"));
        }
    }
    Ok(())
}

/// Returns the numbers of the releases with unencrypted content, newest first.
fn plain_releases(api: &AppConfigApi, file: &FileName) -> Result<Vec<u64>, Failure> {
    let is_plain = |release: &Release| !release.secret && release.kind != "delete";
    Ok(api.releases(file)?.into_iter().filter(is_plain).map(|release| release.release).collect())
}

/// Removes the unencrypted releases of a secret file if the user wants that, or else says how.
/// Also names its open variants.
pub(super) fn offer_removal(api: &AppConfigApi, file: &FileName) -> CommandResult {
    let plain = plain_releases(api, file)?.len();
    name_open_variants(api, file)?;
    if plain == 0 {
        return Ok(());
    }
    let releases = display::count(plain, "unencrypted release");
    let is_declined = || input::user_declines(&format!("Remove the {releases} for good?"));
    if !api.given.is("prune") && (!will_ask(api.given) || is_declined()) {
        out::error(format!("To remove the {releases}: {}", api.advice("prune -unencrypted", file)));
        return Ok(());
    }
    remove(api, file, &[("unencrypted", "")])?;
    name_plain_releases(api, file)?;
    name_remains(api, file);
    Ok(())
}

/// Says what may still have the contents of removed releases.
fn name_remains(api: &AppConfigApi, file: &FileName) {
    let mut places =
        vec!["the releases that stay, the draft, and other variants of the file".to_owned()];

    let policy = policy::read(api, &file.app).unwrap_or_default();
    let prefix = policy["Prefix"].as_str().filter(|it| !it.is_empty() && file.variant.is_empty());
    places.extend(prefix.map(|prefix| {
        format!(
            "the earlier values of the key that the file is bound to. To erase them:\n      \
             muster undo -erase {}{}",
            erase::scope_flags(&api.agent),
            quoted(&format!("{prefix}{}", file.name))
        )
    }));

    places.push(erase::SERVER_FILES.to_owned());
    places.extend(erase::stream_history(&api.agent));
    erase::name_remains(places);
}

/// Warns of the unencrypted releases that could not be removed.
fn name_plain_releases(api: &AppConfigApi, file: &FileName) -> CommandResult {
    let left: Vec<String> = plain_releases(api, file)?.iter().map(u64::to_string).collect();
    if !left.is_empty() {
        let left = left.join(", ");
        out::error(format!(
            "warning: these releases are current, tagged or grey, and stay unencrypted: {left}"
        ));
    }
    Ok(())
}

fn remove(api: &AppConfigApi, file: &FileName, query: &api::QueryParams) -> CommandResult {
    let outcome: Value =
        api::json(api.call_file(Method::DELETE, ("history", file), query, None)?)?;
    let removed = display::count(display::number(&outcome["Removed"]), "release");
    out::line(format!("Removed {removed} of {file}"));
    Ok(())
}

fn prune(given: &ParsedArgs) -> CommandResult {
    let file = only_file(given)?;
    let api = AppConfigApi::new(given)?;
    confirm(given, &format!("Remove old releases of {file}? They cannot be restored."))?;
    remove(&api, &file, &api.flags(&["before", "unencrypted"]))?;
    if given.is("unencrypted") {
        name_plain_releases(&api, &file)?;
    }
    name_remains(&api, &file);
    Ok(())
}

fn rewrap(given: &ParsedArgs) -> CommandResult {
    let mut api = AppConfigApi::new(given)?;
    let before = master_keys_in_use(&mut api);
    keys(given, Method::PUT, &[("rewrap", "")])?;

    let after = master_keys_in_use(&mut api);
    out::error(if after.is_empty() {
        "There is no data key that this token may list.".to_owned()
    } else if after == before {
        format!(
            "Nothing changed: the master key {after} is in use, and the leader has no newer one."
        )
    } else {
        format!("The master key {after} is now in use.")
    });

    api.agent.leave_namespace();
    if !warn_of_missing_master_keys(&api.agent, |_| true) {
        out::error("warning: not all servers were checked for this master key; see muster doctor");
    }
    Ok(())
}

/// Lists the ids of the master keys of all namespaces that the token can read.
fn master_keys_in_use(api: &mut AppConfigApi) -> String {
    api.agent.leave_namespace();
    let namespaces = api.agent.read(api.agent.namespaces()).unwrap_or_default();

    let mut ids = BTreeSet::new();
    for namespace in namespaces {
        api.agent.enter_namespace(&namespace.name);
        let keys: Vec<Value> = api.agent.get("/v1/appconfig/keys", &[]).unwrap_or_default();
        ids.extend(keys.iter().filter_map(|key| key["MasterKey"].as_str()).map(str::to_owned));
    }
    Vec::from_iter(ids).join(", ")
}

fn keys(given: &ParsedArgs, method: Method, query: &api::QueryParams) -> CommandResult {
    let ([], api) = (arguments(given, [])?, AppConfigApi::new(given)?);
    let keys: Vec<Value> = api::json(api.call(method, ("keys", ""), query, None)?)?;
    display::list(given, keys.clone(), &["ID", "MasterKey", "Active", "Contents", "Time"], |_| {})?;
    let is_listed = |id: &str| keys.iter().any(|key| key["MasterKey"] == id);
    let is_list = query.is_empty() && !keys.is_empty();
    if is_list && !warn_of_missing_master_keys(&BlockingClient::new(given)?, is_listed) {
        out::error(
            "warning: not all servers were checked for these master keys; see muster doctor",
        );
    }
    Ok(())
}
