//! `debug`: collects data for finding the cause of a problem, and packs it into one file.
//!
//! The agent's responses contain no tokens and no keys, so the bundle has none either.

mod bundle;
mod capture;

use std::path::PathBuf;
use std::time::Duration;

use client::agent::AgentIdentity;
use client::identity::TargetAgent;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag, parse_bool};
use cmdline::{Command, CommandResult, Failure, no_arguments, out};
use model::text::date::rfc3339;
use model::text::duration::GoDuration;
use rt::Clock;

use self::bundle::DebugBundle;

static FLAGS: &[Flag] = &[
    flag(
        "capture",
        Kind::List,
        "What to collect: agent, host, logs, members, metrics or pprof. Default: all of them.",
    ),
    flag("duration", Kind::Value, "Time for which to collect data that changes. Default 5m."),
    flag("interval", Kind::Value, "Pause between two reads of the metrics. Default 30s."),
    flag(
        "output",
        Kind::Value,
        "Path of the new file, without its extension. Default: consul-debug- and the time.",
    ),
    flag("archive", Kind::Bool, "With false, leave a directory instead of a file. Default true."),
    flag("since", Kind::Value, "Not supported; use -duration."),
];

pub(super) const COMMAND: Command = Command {
    name: "debug",
    summary: "Collects data for finding the cause of a problem.
The file has the agent's configuration and statistics, details of its host, the members, the Raft
peers, and for some minutes its metrics, its detailed log, and a profile of its tasks and threads
(pprof). It contains no tokens and no keys, but names and addresses of nodes and services.

An interrupt ends the command early, and saves what it has collected.

    muster debug -duration=1m -interval=10s",
    arguments: "",
    flags: || FLAGS.to_vec(),
    client: true,
    run,
};

/// The kinds of data that can be collected, with Consul's names.
const TARGETS: [&str; 6] = ["metrics", "logs", "pprof", "host", "agent", "members"];

/// Shortest time to collect data, as in Consul.
const DURATION_MIN: Duration = Duration::from_secs(10);
/// Shortest pause between two reads of the metrics, as in Consul. It protects the agent.
const INTERVAL_MIN: Duration = Duration::from_secs(5);

/// Checked flags of the command.
#[derive(Debug, PartialEq, Eq)]
struct Options {
    targets: Vec<&'static str>,
    duration: Duration,
    interval: Duration,
    output: PathBuf,
    archive: bool,
}

impl Options {
    /// Checks the flags. `now_ms` is the time for the name of the file, in Unix milliseconds.
    fn read(given: &ParsedArgs, now_ms: u64) -> Result<Self, String> {
        if given.get("since").is_some() {
            return Err("-since is not supported; use -duration".to_owned());
        }
        let duration = given.duration("duration")?.unwrap_or(Duration::from_secs(300));
        let interval = given.duration("interval")?.unwrap_or(Duration::from_secs(30));
        if duration < DURATION_MIN {
            return Err(format!("duration must be longer than {}", go(DURATION_MIN)));
        }
        if interval < INTERVAL_MIN {
            return Err(format!("interval must be longer than {}", go(INTERVAL_MIN)));
        }
        if duration < interval {
            let (duration, interval) = (go(duration), go(interval));
            return Err(format!("duration ({duration}) must be longer than interval ({interval})"));
        }
        let named = given.list("capture");
        if let Some(unknown) = named.iter().find(|name| !TARGETS.contains(&name.as_str())) {
            return Err(format!("target not found: {unknown}"));
        }
        let wanted = |target: &&str| named.is_empty() || named.iter().any(|name| name == target);
        let output = given.get("output").map(PathBuf::from);
        // Avoid colons, because programs such as scp take the text before a colon for a host name.
        let time = rfc3339(now_ms).replace(':', "-");
        Ok(Self {
            targets: TARGETS.into_iter().filter(wanted).collect(),
            duration,
            interval,
            output: output.unwrap_or_else(|| format!("consul-debug-{time}").into()),
            archive: given.get("archive").and_then(parse_bool).unwrap_or(true),
        })
    }
}

/// Formats a duration as Go does.
fn go(duration: Duration) -> GoDuration {
    GoDuration::from_millis(rt::millis(duration))
}

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let invalid = |why: String| Failure::Verbatim(format!("==> Capture validation failed: {why}"));
    let options = Options::read(given, Clock::system().wall_ms()).map_err(invalid)?;
    let agent = TargetAgent::FirstThatResponds.connect(given)?;
    let AgentIdentity { version, .. } = AgentIdentity::of(&agent).map_err(|error| {
        invalid(format!("error querying target agent: {error}. verify connectivity and address"))
    })?;
    let bundle = DebugBundle::create(&options.output, options.archive).map_err(invalid)?;
    out::line("==> Starting debugger and capturing static information...");
    for (name, value) in [
        (" Agent Version", version.clone()),
        ("      Interval", go(options.interval).to_string()),
        ("      Duration", go(options.duration).to_string()),
        ("        Output", bundle.result().display().to_string()),
        ("       Capture", options.targets.join(", ")),
    ] {
        out::line(format!("    {name}: '{value}'"));
    }
    agent.run(capture::capture(&agent, &options, &bundle, &version))?;
    let saved = bundle.finish()?;
    out::line(format!("    Saved debug archive: {}", saved.display()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(args: &[&str]) -> Result<Options, String> {
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        Options::read(&cmdline::flags::parse(&[FLAGS], &args)?, 1_740_045_600_000)
    }

    #[test]
    fn defaults_are_those_of_consul() {
        let wanted = Options {
            targets: TARGETS.to_vec(),
            duration: Duration::from_secs(300),
            interval: Duration::from_secs(30),
            output: "consul-debug-2025-02-20T10-00-00Z".into(),
            archive: true,
        };
        assert_eq!(options(&[]), Ok(wanted));
        let few = options(&["-capture=logs", "-capture=pprof", "-archive=false"]).expect("valid");
        assert_eq!((few.targets, few.archive), (vec!["logs", "pprof"], false));
    }

    #[test]
    fn mistakes_are_named() {
        for (args, said) in [
            (&["-duration=9s"][..], "duration must be longer than 10s"),
            (&["-interval=1s"], "interval must be longer than 5s"),
            (&["-duration=10s"], "duration (10s) must be longer than interval (30s)"),
            (&["-capture=all"], "target not found: all"),
            (&["-since=1h"], "-since is not supported; use -duration"),
            (
                &["-duration=10"],
                "invalid value \"10\" for flag -duration: time: missing unit in duration \"10\"",
            ),
        ] {
            assert_eq!(options(args), Err(said.to_owned()), "{args:?}");
        }
    }
}
