//! `appconfig edit` and `appconfig draft save|drop`.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::io;
use std::path::Path;

use archives::{FileName, plain_name};
use cmdline::escape::quoted;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, Failure, input, out};
use reqwest::{Method, StatusCode};
use rt::os::{self, Signal, SignalListener};
use serde::Deserialize;
use serde_json::Value;

use super::api::{self, AppConfigApi};
use super::arguments::{ContentArgument, FILE, file_argument, only_file};
use super::{TYPE, VARIANT, YES, approval, confirm, display};

const SECRET: Flag = flag("secret", Kind::Bool, "Encrypt the draft, and the releases from it on.");
const REASON: Flag = flag("comment", Kind::Value, "Reason for the change, for its approvers.");
const REVISION: Flag =
    flag("cas", Kind::Value, "Only if the draft has this revision; 0: if there is no draft.");

pub(super) const COMMANDS: [Command; 3] = [
    Command {
        name: "appconfig edit",
        summary: "Opens a file in $VISUAL or $EDITOR, and saves the result as its draft.
It opens the draft if there is one, and else the current release. The temporary copy is removed,
unless your text could not be saved; the command then says where the text is.",
        arguments: FILE,
        flags: || vec![REASON, TYPE, SECRET, VARIANT],
        client: true,
        run: edit,
    },
    Command {
        name: "appconfig draft save",
        summary: "Saves a draft, which clients do not get until it is published.
The content is an argument, @file, or - for stdin. It is saved even if it has problems.",
        arguments: "<app>/<name> <content>",
        flags: || vec![REASON, REVISION, TYPE, SECRET, VARIANT, YES],
        client: true,
        run: save,
    },
    Command {
        name: "appconfig draft drop",
        summary: "Drops the draft of a file.",
        arguments: FILE,
        flags: || vec![REVISION, VARIANT, YES],
        client: true,
        run: drop_draft,
    },
];

/// The description of a draft. Revision 0 stands for a draft that does not exist yet.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Draft {
    pub(super) revision: u64,
    /// The release that it is based on.
    pub(super) base: u64,
    pub(super) format: String,
    secret: bool,
}

impl Draft {
    pub(super) fn describe(api: &AppConfigApi, file: &FileName) -> Result<Option<Self>, Failure> {
        let response = api.call_file(Method::GET, ("draft", file), &[("meta", "")], None)?;
        match response.status {
            StatusCode::NOT_FOUND => Ok(None),
            _ => api::json(response).map(Some),
        }
    }

    /// Replaces this revision of the draft, and returns the agent's response.
    fn save(
        &self,
        api: &AppConfigApi,
        file: &FileName,
        content: Vec<u8>,
    ) -> Result<Value, Failure> {
        let (revision, base) = (self.revision.to_string(), self.base.to_string());
        let mut query = api.flags(&["type", "secret"]);
        query.extend(self.secret.then_some(("secret", "true")));
        query.extend([("cas", revision.as_str()), ("base", base.as_str())]);
        change(api, Method::PUT, file, &query, Some(content))
    }
}

/// Saves or drops a draft.
fn change(
    api: &AppConfigApi,
    method: Method,
    file: &FileName,
    query: &api::QueryParams,
    content: Option<Vec<u8>>,
) -> Result<Value, Failure> {
    let response = api.call_file(method, ("draft", file), query, content)?;
    let conflict: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let reason = match conflict["Current"].as_u64() {
        None => return api::json(response),
        Some(0) => "has been published or dropped".to_owned(),
        Some(revision) => format!("has been changed by another editor, to revision {revision}"),
    };
    Err(format!("the draft of {file} {reason}").into())
}

fn print_saved(api: &AppConfigApi, file: &FileName, label: &str, saved: &Value) {
    display::problems(label, &saved["Problems"]);
    out::line(format!("Saved revision {} of the draft of {file}", saved["Revision"]));
    out::line(match saved["Problems"][0].is_null() {
        true => approval::next_step(api, file),
        false => format!("To correct it: {}", api.advice("edit", file)),
    });
}

fn save(given: &ParsedArgs) -> CommandResult {
    // Unlike other arguments, the content may be empty.
    let [file, content] = &given.rest[..] else {
        return Err(format!("expected the arguments {FILE} and <content>").into());
    };
    let file = file_argument(given, file)?;
    let content = ContentArgument::read(content)?;
    content.confirm_if_doubtful(given)?;
    let (api, label) = (AppConfigApi::new(given)?, content.label(&file));
    let query = api.flags(&["cas", "type", "secret"]);
    let saved = change(&api, Method::PUT, &file, &query, Some(content.bytes))?;
    print_saved(&api, &file, &label, &saved);
    Ok(())
}

/// Saves a draft that deletes the file.
pub(super) fn propose_deletion(api: &AppConfigApi, file: &FileName) -> CommandResult {
    if api.given.get("cas").is_some() {
        return Err("give either -cas or -propose".into());
    }
    if Draft::describe(api, file)?.is_some() {
        return Err(
            format!("{file} has a draft; to drop it: {}", api.advice("draft drop", file)).into()
        );
    }
    change(api, Method::PUT, file, &[("delete", ""), ("cas", "0")], None)?;
    out::lines([format!("Proposed to delete {file}"), approval::next_step(api, file)]);
    Ok(())
}

fn drop_draft(given: &ParsedArgs) -> CommandResult {
    let file = only_file(given)?;
    let api = AppConfigApi::new(given)?;
    confirm(given, &format!("Drop the draft of {file}? It cannot be restored."))?;
    out::line(match change(&api, Method::DELETE, &file, &api.flags(&["cas"]), None)? == true {
        true => format!("Dropped the draft of {file}"),
        false => format!("{file} has no draft"),
    });
    Ok(())
}

fn edit(given: &ParsedArgs) -> CommandResult {
    let file = only_file(given)?;
    let editor = editor()?;
    let api = AppConfigApi::new(given)?;
    let current = api.describe(&file)?.unwrap_or_default();
    // The revision is read before the content, so a save between the two causes a conflict.
    let (draft, original) = match Draft::describe(&api, &file)? {
        Some(draft) => {
            (draft, api::body(api.call_file(Method::GET, ("draft", &file), &[], None)?)?)
        }
        None => {
            let content = match current.live_release() {
                0 => Vec::new(),
                release => api.content(&file, release)?,
            };
            (Draft { base: current.live_release(), ..Draft::default() }, content)
        }
    };
    let is_secret = current.secret || draft.secret || given.is("secret");
    // The editor's backups and swap files are in this folder too, and are removed with it.
    let folder = private_folder().map_err(|error| format!("cannot create a folder: {error}"))?;
    let path = folder.path().join(plain_name(&file.name));
    fs::write(&path, &original).map_err(|error| format!("cannot write a copy: {error}"))?;
    let edited = api.agent.run(run_editor(&editor, &path));
    let content = input::file(&path, input::BYTES_MAX);
    if content.as_ref().is_ok_and(|content| *content == original) {
        return edited.map(|()| out::line(format!("Nothing changed in {file}")));
    }
    let saved = edited.and_then(|()| {
        let content = content.map_err(|error| format!("cannot read the edited copy: {error}"))?;
        draft.save(&api, &file, content)
    });
    match &saved {
        Ok(saved) => print_saved(&api, &file, &file.to_string(), saved),
        Err(_) if path.exists() => print_rescue(&api, &file, &folder.keep(), &path, is_secret),
        Err(_) => {}
    }
    saved.map(drop)
}

/// Says where the text is that could not be saved, and what to do with it.
fn print_rescue(api: &AppConfigApi, file: &FileName, folder: &Path, path: &Path, is_secret: bool) {
    let [folder, path] = [folder, path].map(|path| quoted(&path.to_string_lossy()));
    let (state, save) = match is_secret {
        true => (", NOT ENCRYPTED", "draft save -secret"),
        false => ("", "draft save"),
    };
    out::errors([
        format!("Your text is kept in {path}{state}"),
        format!("Compare it:      {} @{path}", api.advice("diff", file)),
        format!("Save it:         {} @{path}", api.advice(save, file)),
        format!("Then remove it:  rm -r {folder}"),
    ]);
}

/// Returns the user's editor, as a command for the shell.
#[expect(clippy::disallowed_methods, reason = "the environment of the command line is read here")]
fn editor() -> Result<OsString, Failure> {
    let mut set = ["VISUAL", "EDITOR"].into_iter().filter_map(std::env::var_os);
    match set.find(|editor| !editor.is_empty()) {
        Some(editor) => Ok(editor),
        None if input::is_interactive() => Ok(os::DEFAULT_EDITOR.into()),
        None => Err("there is no terminal; set EDITOR, or use muster appconfig draft save".into()),
    }
}

/// Creates a folder that only the user can enter. It is in memory if possible, also for a file that
/// is not marked secret, because the policy of its app may encrypt it.
#[expect(clippy::disallowed_methods, reason = "the environment of the command line is read here")]
fn private_folder() -> io::Result<tempfile::TempDir> {
    let mut builder = tempfile::Builder::new();
    builder.prefix("muster-edit-");
    if let Some(permissions) = os::private_folder_permissions() {
        builder.permissions(permissions);
    }
    let parent = std::env::var_os("TMPDIR").or(os::MEMORY_FOLDER.map(OsString::from));
    parent.and_then(|parent| builder.tempdir_in(parent).ok()).map_or_else(|| builder.tempdir(), Ok)
}

/// Runs the editor. No signal ends this command from now on, so it always removes its copy.
async fn run_editor(editor: &OsStr, path: &Path) -> CommandResult {
    // The terminal sends the last two to the editor as well, which decides what they mean.
    let listened = [Signal::Hangup, Signal::Terminate, Signal::Interrupt, Signal::Quit];
    let mut signals = SignalListener::unless_ignored(&listened)
        .map_err(|error| format!("cannot listen for signals: {error}"))?;
    let end =
        async { while !matches!(signals.next().await, Signal::Hangup | Signal::Terminate) {} };
    let child = os::editor_command(editor, path).spawn();
    let mut child = child.map_err(|error| format!("cannot start the editor: {error}"))?;
    tokio::select! {
        biased;
        () = end => {}
        status = child.wait() => {
            let status = status.map_err(|error| format!("cannot wait for the editor: {error}"))?;
            return match status.success() {
                true => Ok(()),
                false => Err(format!("the editor has failed ({status}); no draft was saved").into()),
            };
        }
    }
    // The session is ending, so the text that the editor has written becomes the draft.
    os::ask_to_end(&mut child);
    let _ = child.wait().await;
    Ok(())
}
