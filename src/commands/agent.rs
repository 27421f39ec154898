//! `agent`: reads the settings and runs the agent process.

use std::fs::File;
use std::path::{Path, PathBuf};

use cmdline::flags::{ParsedArgs, parse_bool};
use cmdline::{Command, CommandResult, Failure, out};
use model::NodeId;
use rt::os::SystemService;
use rt::{Rng, disk};

use crate::config::reloader::{Reloader, StartupConfig};
use crate::config::{self, FileStamps, ImageSources, MachineFacts, Settings, data_dir};
use crate::process::notify::ServiceManager;
use crate::{log, process};

pub(super) const COMMAND: Command = Command {
    name: "agent",
    summary: "Runs a Muster agent; with -server, it is also a server.
For a secure cluster, let muster init write the settings.

    muster agent -dev
    muster agent -config-dir=/etc/muster.d
    muster agent -data-dir=/var/lib/muster -retry-join=10.0.0.1",
    arguments: "",
    flags: config::flags,
    client: false,
    run,
};

/// The flags that the help shows before the others.
pub(super) const COMMON_FLAGS: &[&str] = &[
    "bind",
    "bootstrap-expect",
    "client",
    "config-dir",
    "config-file",
    "data-dir",
    "datacenter",
    "dev",
    "node",
    "retry-join",
    "server",
    "ui",
];

fn run(given: &ParsedArgs) -> CommandResult {
    let mut json = given.is("log-json");
    let service = SystemService::attach();
    let ended = serve(given, &mut json, service.as_ref());
    if let Some(service) = service {
        service.report_end(ended.as_ref().err().map(|failure| match failure {
            Failure::Message(text) | Failure::Verbatim(text) => text.as_str(),
            Failure::Code(_) => "the agent has failed; its log_file has the reason",
        }));
    }
    ended.map_err(|failure| match failure {
        Failure::Message(text) if json => {
            out::error(log::json_error(&text));
            Failure::Code(1)
        }
        failure => failure,
    })
}

/// Fails if there are arguments after the flags. Does not show them if they may be the parameters of
/// a provider, which can be secrets.
fn no_arguments(given: &ParsedArgs) -> CommandResult {
    let flags = ["retry-join", "retry-join-wan", "join", "join-wan"];
    let mut texts = flags.into_iter().flat_map(|flag| given.list(flag)).chain(&given.rest);
    if !given.rest.is_empty() && texts.any(|text| text.contains("provider=")) {
        let advice = "Put quotes around a whole entry, as in -retry-join \"provider=aws \u{2026}\"";
        return Err(format!("Unexpected extra arguments. {advice}").into());
    }
    cmdline::no_arguments(given)
}

/// Runs the agent. Sets `json` to true if the agent logs JSON, so that a fatal error is printed in
/// the same format.
fn serve(given: &ParsedArgs, json: &mut bool, service: Option<&SystemService>) -> CommandResult {
    no_arguments(given)?;
    let rng = Rng::from_os();
    // Keep the lock of the data directory until the process ends.
    let (mut settings, started, _lock) = settings(given, &rng, json)?;
    let level = &settings.agent.reloadable.log_level;
    let mut log = log::start(level, settings.log_json, &settings.log_outputs);
    if let Some((server, file)) = settings.server.as_mut().zip(settings.audit_file.take()) {
        server.audit = Some(log.start_audit(file)?);
    }
    for warning in &settings.warnings {
        tracing::warn!("{warning}");
    }
    rt::set_cache_memory(settings.cache_memory);
    let pid_file = settings.pid_file.clone();
    if let Some(path) = &pid_file {
        write_pid(path)?;
    }
    let reloader = Reloader::new(started, &settings);
    #[expect(clippy::disallowed_methods, reason = "the environment of the command line")]
    let manager = ServiceManager::new(std::env::var_os("NOTIFY_SOCKET"));
    if let Some(service) = service {
        service.report_running();
    }
    let ended = process::run(settings, rng, &log, &reloader, manager);
    if let Some(path) = &pid_file {
        remove_pid(path);
    }
    match ended {
        Ok(0) => Ok(()),
        Ok(code) => Err(Failure::Code(code)),
        Err(error) => Err(error.into()),
    }
}

/// Writes the process id. A full disk does not prevent the start: without the file, the agent still
/// serves its node.
fn write_pid(path: &Path) -> Result<(), String> {
    match std::fs::write(path, std::process::id().to_string()) {
        Err(error) if disk::is_full(&error) => {
            tracing::warn!(path = %path.display(), %error,
                "the disk is full, so pid_file is not written; the agent runs without this file");
            // Do not leave an empty file behind, because readers expect a process id in it.
            remove_pid(path);
            Ok(())
        }
        written => {
            written.map_err(|error| format!("cannot write pid_file {}: {error}", path.display()))
        }
    }
}

/// Removes the file with the process id. Leaves a device or a pipe in place.
fn remove_pid(path: &Path) {
    if path.is_file() {
        let _ = std::fs::remove_file(path);
    }
}

/// Reads the settings and locks the data directory. Sets `json` as soon as the settings say whether
/// the log is JSON.
fn settings(
    given: &ParsedArgs,
    rng: &Rng,
    json: &mut bool,
) -> Result<(Settings, StartupConfig, Option<File>), String> {
    let image = ImageSources::read(given)?;
    // Record the files' time stamps before reading the files, so that no later change is missed.
    let mut files = FileStamps::of_sources(given, &image);
    let mut tree = config::load_with(given, &image)?;
    tree.is_for_start = true;
    files.add_certificates(&config::watched_files(&tree));
    *json = tree.bool("log_json").unwrap_or(false);
    let dir = tree.text("data_dir").filter(|dir| !dir.is_empty()).map(PathBuf::from);
    let dir = dir.as_deref();
    let (mut lock, mut was_reset, mut drawn) = (None, false, false);
    let identity = |configured: Option<&str>| {
        lock = dir.map(|dir: &Path| data_dir::lock(dir)).transpose()?;
        let retired = dir.map(server::raft::retired).transpose();
        let retired = retired.map_err(|error| error.to_string())?.flatten();
        was_reset = retired.is_some();
        let fresh = || {
            drawn = true;
            NodeId::from_random(rng.bytes16())
        };
        data_dir::node_id(dir, configured, &retired.unwrap_or_default(), fresh)
    };
    let machine = MachineFacts::here()?;
    let mut settings = config::build(&tree, given.is("dev"), &machine, identity)?;
    if let Some(server) = &mut settings.server {
        server.node_id_is_new = drawn;
    }
    // A server whose Raft log was reset must not bootstrap a new cluster. It waits until the
    // existing cluster adds it.
    if was_reset && settings.wait_to_be_added() {
        settings.warnings.push(
            "bootstrap and bootstrap_expect are ignored: this server's Raft log was once reset, so \
             it waits for the leader to add it"
                .to_owned(),
        );
    }
    let started = StartupConfig { given: given.clone(), image, machine, tree, files };
    Ok((settings, started, lock))
}

/// Returns whether these arguments make the agent log JSON. The arguments may be invalid.
pub(super) fn logs_json(args: &[String]) -> bool {
    let value = |arg: &String| {
        let flag = arg.strip_prefix('-')?;
        match flag.strip_prefix('-').unwrap_or(flag).split_once('=') {
            Some(("log-json", value)) => parse_bool(value),
            Some(_) => None,
            None => matches!(flag, "log-json" | "-log-json").then_some(true),
        }
    };
    args.iter().rev().find_map(value).unwrap_or(false)
}
