//! Checks a rendered file and puts it in place, and runs the commands of templates.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use model::text::duration::GoDuration;
use rt::os::{FileStamp, shell_words};
use template::HostFacts;

use super::destination;
use super::program::{CommandParent, RunningProgram};
use crate::config::{CommandEnvironment, ReloadCommand, TemplateDefinition};
use crate::local::status::output::OutputTail;

/// Time after which a check command is killed.
const CHECK_TIME_MAX: Duration = Duration::from_secs(30);

/// Bytes that are kept of the end of a command's output.
const OUTPUT_TAIL_BYTES: usize = 4_096;

/// Environment variables that tell commands how to reach servers, such as `CONSUL_HTTP_ADDR`.
pub type AddressVariables = Vec<(&'static str, String)>;

/// How a file is installed.
#[derive(Debug, Clone)]
pub struct FileInstallOptions {
    /// Whether the content has a secret, which other users may not read by default.
    pub is_secret: bool,
    /// Whether the check command runs, and the reload command is expected to follow.
    pub runs_commands: bool,
    /// Whether a file that fails its check stays for inspection.
    pub keeps_rejected: bool,
    /// End of the name of the new file. Processes that write the same file need different ones.
    pub staged_suffix: String,
    /// Variables for the check command.
    pub addresses: AddressVariables,
    /// The kind of process that runs it.
    pub parent: CommandParent,
}

/// The result of installing a rendered file.
#[derive(Debug, Default)]
pub struct InstallResult {
    /// Whether the destination was replaced.
    pub is_changed: bool,
    /// The run of the check command. If it has failed, the destination was not replaced.
    pub check: Option<CommandRun>,
    /// Whether the reload command must run, for this change or for an earlier one.
    pub needs_reload: bool,
}

/// The result of a check or reload command.
#[derive(Debug, Clone)]
pub struct CommandRun {
    /// `None` if the command did not start, timed out or was ended by a signal.
    pub exit_code: Option<i32>,
    /// Why the command has failed; `None` if it has succeeded.
    pub failure: Option<String>,
    /// The end of its output.
    pub output: String,
}

/// Runs file operations on a thread that may block.
async fn with_files<T: Send + 'static>(
    definition: &Arc<TemplateDefinition>,
    work: impl FnOnce(&TemplateDefinition) -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let shared = Arc::clone(definition);
    let done = tokio::task::spawn_blocking(move || work(&shared)).await.map_err(io::Error::other);
    done.and_then(|result| result)
        .map_err(|error| format!("cannot write {}: {error}", definition.destination.path.display()))
}

/// Replaces the destination of a template, if the content differs and passes the check command.
pub async fn install(
    definition: &Arc<TemplateDefinition>,
    host: &HostFacts,
    content: Vec<u8>,
    options: FileInstallOptions,
) -> Result<InstallResult, String> {
    let FileInstallOptions {
        is_secret,
        runs_commands,
        keeps_rejected,
        staged_suffix,
        addresses,
        parent,
    } = options;
    let staged = with_files(definition, move |it| {
        destination::stage(&it.destination, &content, is_secret, &staged_suffix)
    });
    let Some(mut staged) = staged.await? else {
        let needs_reload = runs_commands && needs_reload(definition).await;
        return Ok(InstallResult { needs_reload, ..InstallResult::default() });
    };
    let mut check = None;
    if let Some(command) = definition.check.as_ref().filter(|_| runs_commands) {
        let path = staged.path.display().to_string();
        let line = command.fill(host, &[("src", &path)]).map_err(|error| error.to_string())?;
        let environment = CommandEnvironment::default();
        let checked =
            run(&shell_words(&line), CHECK_TIME_MAX, &environment, &addresses, parent).await;
        if checked.failure.is_some() {
            staged.is_kept = keeps_rejected;
            return Ok(InstallResult { check: Some(checked), ..InstallResult::default() });
        }
        check = Some(checked);
    }
    let needs_reload = runs_commands && definition.reload.is_some();
    with_files(definition, move |it| staged.commit(&it.destination, needs_reload)).await?;
    Ok(InstallResult { is_changed: true, check, needs_reload })
}

/// Whether the template has replaced its file, and its reload command has not succeeded since.
pub(super) async fn needs_reload(definition: &Arc<TemplateDefinition>) -> bool {
    let look = |it: &TemplateDefinition| Ok(destination::needs_reload(&it.destination.path));
    definition.reload.is_some() && with_files(definition, look).await == Ok(true)
}

/// Returns the stamp of a template's file, or `None` if there is no file.
pub(super) async fn stamp(definition: &Arc<TemplateDefinition>) -> Option<FileStamp> {
    with_files(definition, |it| std::fs::metadata(&it.destination.path))
        .await
        .ok()
        .as_ref()
        .map(FileStamp::of)
}

/// Runs a reload command. After a success, call [`finish_reload`] for each of its templates.
pub async fn run_reload(
    command: &ReloadCommand,
    addresses: &AddressVariables,
    parent: CommandParent,
) -> CommandRun {
    run(&command.words, command.timeout, &command.environment, addresses, parent).await
}

/// Records that the reload command of a template has succeeded.
pub async fn finish_reload(definition: &Arc<TemplateDefinition>) -> Result<(), String> {
    with_files(definition, |it| destination::finish_reload(&it.destination.path)).await
}

/// Runs a program. After `timeout`, kills it with all processes that it has started.
async fn run(
    words: &[String],
    timeout: Duration,
    environment: &CommandEnvironment,
    addresses: &AddressVariables,
    parent: CommandParent,
) -> CommandRun {
    let mut variables: Vec<_> = environment.removed.iter().map(|it| (it.clone(), None)).collect();
    variables.extend(addresses.iter().map(|(name, it)| ((*name).to_owned(), Some(it.clone()))));
    variables
        .extend(environment.added.iter().map(|(name, it)| (name.clone(), Some(it.0.to_string()))));
    let mut tail = OutputTail::new(OUTPUT_TAIL_BYTES);
    let ended = match RunningProgram::start(parent, words, variables).await {
        Ok((program, mut output)) => {
            let ended = tokio::time::timeout(timeout, program.wait(&mut output, &mut tail)).await;
            if let Err(error) = output.discard_rest() {
                tracing::warn!(%error, "cannot run cat; programs that a template's command has left running lose their output");
            }
            ended
        }
        Err(error) => Ok(Err(error)),
    };
    let (exit_code, failure) = match ended {
        Ok(Ok(status)) => (status.code(), (!status.success()).then(|| status.to_string())),
        Ok(Err(error)) => (None, Some(format!("cannot run it: {error}"))),
        Err(_) => (
            None,
            Some(format!("it was killed after {}", GoDuration::from_millis(rt::millis(timeout)))),
        ),
    };
    CommandRun { exit_code, failure, output: tail.into_text() }
}
