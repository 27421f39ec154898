//! `appconfig export|import`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use archives::{FileName, FolderWriter, ImportOptions, ImportSource, ManifestEntry};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::batch::batches;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, Failure, out};
use formats::ComparedContent;
use model::appconfig::check_short_name;
use model::appconfig::limits::{BATCH_BYTES_MAX, BATCH_FILES_MAX};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::api::{self, AppConfigApi, FileDescription};
use super::arguments::arguments;
use super::files::{format_of, report_problems};
use super::{COMMENT, DRY_RUN, FORCE, OVERRIDE, YES, confirm, display};

const APP: Flag =
    flag("app", Kind::Value, "Put all files into this app, with their paths as names.");
const ENVIRONMENT: Flag =
    flag("env", Kind::Value, "The environment to take from an export of Apollo.");
const NO_SECRETS: Flag = flag(
    "no-secrets",
    Kind::Bool,
    "Leave out secret files. With =false, write them unencrypted, with mode 0600.",
);
const SPLIT: Flag =
    flag("split", Kind::Bool, "Publish in several steps if the changes are too large for one.");

pub(super) const COMMANDS: [Command; 2] = [
    Command {
        name: "appconfig export",
        summary: "Writes the current files of some or all apps into a new folder.
A file is at <app>/<name>, or at <app>+<variant>/<name>. The file .muster.json records formats,
descriptions, labels, and which files are secret. If there are secret files, it needs -no-secrets or -no-secrets=false.",
        arguments: "<folder> [<app>...]",
        flags: || vec![NO_SECRETS],
        client: true,
        run: export,
    },
    Command {
        name: "appconfig import",
        summary: "Shows how the files in a folder differ, and publishes them in one step.
The folder is an export of Muster, Nacos or Apollo, and can be a ZIP archive. Files that it lacks are
not deleted.

    muster appconfig export -namespace=test files shop
    muster appconfig import -namespace=prod files",
        arguments: "<folder>",
        flags: || vec![APP, COMMENT, DRY_RUN, ENVIRONMENT, FORCE, OVERRIDE, SPLIT, YES],
        client: true,
        run: import,
    },
];

fn export(given: &ParsedArgs) -> CommandResult {
    let (root, named) = given.rest.split_first().ok_or("the argument <folder> is missing")?;
    let api = AppConfigApi::new(given)?;
    let mut apps = named.to_vec();
    if named.is_empty() {
        apps.extend(api.list("apps", "")?.iter().map(|app| display::text(&app["Name"])));
    }
    apps.sort();
    apps.dedup();
    let mut files = Vec::new();
    for (app, found) in apps.iter().zip(api.files_of_each(&apps)?) {
        if found.is_empty() && !named.is_empty() {
            return Err(format!("the app {app} has no files that you may read").into());
        }
        files.extend(found);
    }
    if files.is_empty() && api.is_filtered.get() {
        return Err("the token may read no file; nothing was exported".into());
    }
    files.retain(|file| file.live_release() != 0);
    let secrets_note = choose_secrets(given, &mut files)?;
    let failed = |error: std::io::Error| Failure::from(format!("cannot export to {root}: {error}"));
    let mut writer = FolderWriter::create(Path::new(root)).map_err(failed)?;
    let releases: Vec<_> = files.iter().map(|it| (it.file.clone(), it.release)).collect();
    let written =
        files.into_iter().zip(api.contents(&releases)).try_for_each(|(found, content)| {
            let FileDescription {
                file,
                format,
                description,
                secret,
                public,
                labels,
                attributes,
                ..
            } = found;
            let format = Some(format);
            let entry =
                ManifestEntry { file, format, description, secret, public, labels, attributes };
            writer.add(entry, &content?).map_err(failed)
        });
    // Also an incomplete folder needs its manifest, which says which files are secret.
    let count = writer.finish().map_err(failed)?;
    if let Some(note) = secrets_note {
        out::error(note);
    }
    written.inspect_err(|_| out::error(format!("The export in {root} is incomplete.")))?;
    out::line(format!("Exported {} to {root}", display::count(count, "file")));
    Ok(())
}

/// Removes the secret files if the user wants that, and returns what to say about them. Fails if the
/// user has not decided: a folder with them easily ends up in git, and one without them is no backup.
fn choose_secrets(
    given: &ParsedArgs,
    files: &mut Vec<FileDescription>,
) -> Result<Option<String>, String> {
    let count = files.iter().filter(|file| file.secret).count();
    let secrets = display::count(count, "secret file");
    if count == 0 {
        return Ok(None);
    }
    if given.get("no-secrets").is_none() {
        return Err(format!(
            "the export would have {secrets}; -no-secrets leaves them out, and -no-secrets=false \
             writes them unencrypted"
        ));
    }
    if !given.is("no-secrets") {
        return Ok(Some(format!("warning: the export has {secrets}, unencrypted")));
    }

    files.retain(|file| !file.secret);
    Ok(Some(format!("Left out {secrets}")))
}

/// A file that an import will publish.
struct Change {
    entry: ManifestEntry,
    content: Vec<u8>,
    /// The release with which the content was compared; 0 for a new file.
    base: u64,
}

fn import(given: &ParsedArgs) -> CommandResult {
    let [root] = arguments(given, ["<folder>"])?;
    given.get("app").map(|app| check_short_name("app", app)).transpose()?;
    let options = ImportOptions { app: given.get("app"), environment: given.get("env") };
    let source = ImportSource::open(Path::new(root), options)?;
    for warning in &source.warnings {
        out::error(format!("warning: {warning}"));
    }
    if !source.environments.is_empty() {
        let names = source.environments.join(", ");
        return Err(format!("choose an environment of the export with -env: {names}").into());
    }
    let files = &source.files;
    if files.is_empty() {
        return Err(format!("{root} has no files; put them at {root}/<app>/<name>").into());
    }
    let (api, total) = (AppConfigApi::new(given)?, files.len());
    check_sizes(&api, &source)?;
    let (changes, has_problems) = compare_all(&api, &source)?;
    if has_problems && !given.is("force") {
        return Err("nothing was published; correct the files, or use -force".into());
    }
    let summary = format!("{} of {}", changes.len(), display::count(total, "file"));
    let batches = batches(&changes, BATCH_FILES_MAX, BATCH_BYTES_MAX, |it| (1, it.content.len()));
    if batches.len() > 1 && !given.is("split") {
        let limit = format!("{BATCH_FILES_MAX} files and {} MiB", BATCH_BYTES_MAX >> 20);
        return Err(format!(
            "{summary} differ, but one step can publish only {limit}; nothing was published; \
             -split takes {} steps, between which clients see a part of the changes",
            batches.len()
        )
        .into());
    }
    if changes.is_empty() || given.is("dry-run") {
        out::line(format!("{summary} would change"));
        return Ok(());
    }
    confirm(given, &format!("Publish {summary}?"))?;
    let mut published = 0;
    for batch in batches {
        publish(&api, batch).inspect_err(|_| {
            if published > 0 {
                out::error(format!("{published} of the files are published, and the others not."));
            }
        })?;
        published += batch.len();
    }
    out::line(format!("Published {summary}"));
    Ok(())
}

/// Fails if the namespace would refuse a file for its size, before any file is compared or printed.
fn check_sizes(api: &AppConfigApi, source: &ImportSource) -> CommandResult {
    let namespace = &api.agent.run(api.agent.namespace())?;
    // Without the namespace's own limit, the highest possible one applies.
    let limits = api
        .agent
        .read(api.agent.namespace_named(namespace))
        .map(|it| it.limits)
        .unwrap_or_default();
    let bytes_max = limits.get("AppConfigFileBytes").copied().unwrap_or(BATCH_BYTES_MAX as u64);
    let mut too_large = Vec::new();
    // Converting a file of Apollo can change its size in either direction.
    for (path, entry) in &source.files {
        let content = source.read(path, entry)?;
        let bytes = content.len() as u64;
        // The limit may have been lowered since an equal file was published.
        let is_published = || {
            api.describe(&entry.file).is_ok_and(|it| {
                it.is_some_and(|old| {
                    old.live_release() > 0
                        && api.content(&entry.file, old.release).is_ok_and(|old| old == content)
                })
            })
        };
        if bytes > bytes_max && !is_published() {
            too_large.push(format!("{}: it has {bytes} bytes", path.display()));
        }
    }
    if too_large.is_empty() {
        return Ok(());
    }
    out::errors(&too_large);
    Err(format!(
        "nothing was published: the namespace {namespace} allows at most {bytes_max} bytes for a file; see \
         muster namespace update -appconfig-file-bytes"
    )
    .into())
}

/// Compares all local files with the published ones. Returns the changes, and whether one has problems.
fn compare_all(api: &AppConfigApi, source: &ImportSource) -> Result<(Vec<Change>, bool), Failure> {
    let apps: BTreeSet<_> = source.files.iter().map(|(_, entry)| entry.file.app.clone()).collect();
    let existing = api.files_of_each(&Vec::from_iter(apps))?.into_iter().flatten();
    let mut existing: BTreeMap<_, _> = existing.map(|old| (old.file.clone(), old)).collect();

    let published =
        source.files.iter().map(|(_, entry)| existing.remove(&entry.file).unwrap_or_default());
    let published: Vec<FileDescription> = published.collect();
    let live = published.iter().filter(|old| old.live_release() > 0);
    let releases: Vec<_> = live.map(|old| (old.file.clone(), old.release)).collect();
    let mut contents = api.contents(&releases);

    let mut changes = Vec::new();
    let mut has_problems = false;
    for ((path, entry), old) in source.files.iter().zip(&published) {
        let old_content = if old.live_release() > 0 { contents.next().transpose()? } else { None };
        let old = (old, &old_content.unwrap_or_default()[..]);
        let content = source.read(path, entry)?;
        changes.extend(compare(path, content, entry.clone(), old, &mut has_problems)?);
    }
    Ok((changes, has_problems))
}

/// Compares a local file with the published one. If they differ, prints how, with the problems of
/// the local file, and returns the change.
fn compare(
    path: &Path,
    content: Vec<u8>,
    entry: ManifestEntry,
    (old, old_content): (&FileDescription, &[u8]),
    has_problems: &mut bool,
) -> Result<Option<Change>, Failure> {
    let old_format = (old.file == entry.file).then_some(&*old.format);
    let format = format_of(entry.format.as_deref().or(old_format), &entry.file.name)?;
    let file = &entry.file;
    let base = old.live_release();
    let is_described = !entry.description.is_empty() && entry.description != old.description;
    let is_labelled = !entry.labels.is_empty() && entry.labels != old.labels;
    let mut attributes = entry.attributes.iter();
    let has_other_attributes = attributes.any(|(name, it)| old.attributes.get(name) != Some(it));
    let reasons = [
        (base == 0, "new file"),
        (base != 0 && content != old_content, "other content"),
        (base != 0 && format.as_str() != old.format, "other format"),
        (base != 0 && is_described, "other description"),
        (base != 0 && is_labelled, "other labels"),
        (base != 0 && has_other_attributes, "other attributes"),
        (entry.secret && !old.secret, "becomes secret"),
        (entry.public && !old.public, "becomes public"),
    ];
    let reasons: Vec<&str> = reasons.iter().filter(|(is, _)| *is).map(|(_, why)| *why).collect();
    if reasons.is_empty() {
        return Ok(None);
    }
    out::line(format!("==> {file}: {}", reasons.join(", ")));
    // The output of an import often ends up in the log of a pipeline.
    if entry.secret || old.secret {
        out::line("The content is secret, and not shown.");
    } else {
        let labels = (format!("{file} (current)"), path.to_string_lossy());
        let before = ComparedContent { label: &labels.0, content: old_content };
        let difference = formats::compare(
            format,
            before,
            ComparedContent { label: &labels.1, content: &content },
        );
        out::lines(difference.unified.lines());
        out::lines(&difference.notes);
    }
    *has_problems |= report_problems(path, format, &content);
    Ok(Some(Change { entry, content, base }))
}

fn publish(api: &AppConfigApi, batch: &[Change]) -> CommandResult {
    let describe = |change: &Change| {
        // A batch takes labels and attributes in the form in which releases store them.
        let (labels, attributes) = Default::default();
        let mut file = json!(ManifestEntry { labels, attributes, ..change.entry.clone() });
        file["AdapterData"] = change.entry.adapter_data().into();
        file["ContentBase64"] = STANDARD.encode(&change.content).into();
        file["CAS"] = change.base.into();
        file
    };
    let body = json!({"Files": batch.iter().map(describe).collect::<Vec<_>>()}).to_string();
    let mut query = api.flags(&["force"]);
    query.push(("import", ""));
    let response = api.call(Method::PUT, ("batch", ""), &query, Some(body.into_bytes()))?;
    match (response.status, serde_json::from_slice::<FileName>(&response.body)) {
        (StatusCode::CONFLICT, Ok(file)) => {
            Err(format!("{file} has changed since it was compared; import again").into())
        }
        (_, Ok(file)) => api.outcome(response, &file, &file.to_string()).map(drop),
        (_, Err(_)) => api::json::<Value>(response).map(|outcome| _ = display::batch(&outcome)),
    }
}
