//! `exec`: runs a program on many nodes, and shows its output.
//!
//! The command stores the job in a key, and sends the agents an event that contains the name of
//! this key. The agents write the results to other keys. All these keys belong to a session of the
//! command. The formats are Consul's, so this command works with Consul's agents, and Consul's
//! command works with Muster's agents.

mod results;
mod silence;

use std::io::Read as _;
use std::pin::pin;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::agent::AgentIdentity;
use client::kv::path;
use client::{BlockingClient, Session, SessionEndBehavior, SessionSettings};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag, parse_bool};
use cmdline::{Command, CommandResult, Failure, out, signals};
use model::gossip::event::UserEvent;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::control::event;
use super::verbatim;

static FLAGS: &[Flag] = &[
    flag("node", Kind::Value, "Only on nodes whose name this regular expression matches."),
    flag(
        "service",
        Kind::Value,
        "Only on nodes with a service whose id or name this regular expression matches.",
    ),
    flag(
        "tag",
        Kind::Value,
        "Only on nodes where such a service has a tag that this regular expression matches. Needs \
         -service.",
    ),
    flag(
        "prefix",
        Kind::Value,
        "Prefix of the keys for job and results. Must begin with _rexec, which is the default.",
    ),
    flag("shell", Kind::Bool, "Run the command in a shell. Default true."),
    flag("wait", Kind::Value, "End when no node has responded for this time. Default 2s."),
    flag(
        "wait-repl",
        Kind::Value,
        "Time for the servers to replicate the job before the nodes read it. Default 200ms.",
    ),
    flag("verbose", Kind::Bool, "Show each step."),
];

pub(super) const COMMAND: Command = Command {
    name: "exec",
    summary: "Runs a program on many nodes, and shows its output.
Agents ignore this command unless their configuration has disable_remote_exec = false. With ACLs,
your token needs session:write for the node of the agent, event:write for _rexec, and key:write for
the prefix _rexec. The tokens of the agents need key:write for this prefix too.

The output of each node is cut after 1 MiB. After an interrupt, the programs are killed.

    muster exec -service=web uptime
    muster exec -node='^db' - < repair.sh

Exit code: 0; 1 if the command could not be sent; 2 if it failed on a node.",
    arguments: "<program> [<argument>…] | -",
    flags: || FLAGS.to_vec(),
    client: true,
    run,
};

/// Name of the event that announces a job. The keys of a job also begin with this name.
const EVENT: &str = "_rexec";
/// Time limit of a request that does not block. While there is no leader, servers may hold a
/// request for 7 s.
const REQUEST_MAX: Duration = Duration::from_secs(12);
/// Maximum size of a script, in bytes. A larger one would not fit into a value.
const SCRIPT_BYTES_MAX: u64 = 380 << 10;

/// Checked flags and arguments of the command.
struct Options {
    event: UserEvent,
    prefix: String,
    /// The job as JSON, as agents read it.
    job: Value,
    wait: Duration,
    replication: Duration,
    verbose: bool,
}

impl Options {
    fn read(given: &ParsedArgs) -> Result<Self, Failure> {
        let event = event::from_flags(given, EVENT, Vec::new());
        event.check().map_err(|error| verbatim(error.to_string()))?;
        let prefix = given.get("prefix").unwrap_or(EVENT).trim_matches('/').to_owned();
        if !prefix.starts_with(EVENT) {
            return Err(format!("-prefix must begin with {EVENT}: agents ignore other keys").into());
        }
        let wait = given.duration("wait")?.unwrap_or(Duration::from_secs(2));
        let shell = given.get("shell").and_then(parse_bool).unwrap_or(true);
        Ok(Self {
            event,
            prefix,
            job: job(&given.rest, shell, wait)?,
            wait,
            replication: given.duration("wait-repl")?.unwrap_or(Duration::from_millis(200)),
            verbose: given.is("verbose"),
        })
    }

    fn say(&self, text: impl AsRef<str>) {
        if self.verbose {
            out::line(text);
        }
    }
}

/// Returns the job for these arguments. A single `-` stands for a script on the standard input.
fn job(words: &[String], shell: bool, wait: Duration) -> Result<Value, Failure> {
    let is_script = matches!(words, [word] if word == "-");
    let mut script = Vec::new();
    if is_script {
        if !shell {
            return Err(verbatim("Cannot configure -shell=false when reading from stdin"));
        }
        let input = std::io::stdin().lock().take(SCRIPT_BYTES_MAX + 1).read_to_end(&mut script);
        input.map_err(|error| verbatim(format!("Failed to read stdin: {error}")))?;
        if script.len() as u64 > SCRIPT_BYTES_MAX {
            return Err(format!("the script has more than {SCRIPT_BYTES_MAX} bytes").into());
        }
    }
    if words.is_empty() || (is_script && script.is_empty()) {
        return Err(verbatim("Must specify a command to execute"));
    }
    let line = if shell && !is_script { words.join(" ") } else { String::new() };
    Ok(json!({
        "Command": line,
        "Args": (!shell).then_some(words),
        "Script": is_script.then(|| STANDARD.encode(&script)),
        "Wait": u64::try_from(wait.as_nanos()).unwrap_or(u64::MAX),
    }))
}

fn run(given: &ParsedArgs) -> CommandResult {
    let options = Options::read(given)?;
    let mut agent = BlockingClient::new(given)?;
    if agent.named_namespace().is_none() && agent.has_token() {
        // Agents look for the job in `default`, whichever namespace the token chooses.
        agent.enter_namespace(model::DEFAULT_NAMESPACE);
    }
    let plan = SessionPlan::new(&agent, given.get("datacenter")).map_err(no_session)?;
    agent.run(execute(&agent, &options, &plan))
}

fn no_session(error: impl std::fmt::Display) -> Failure {
    verbatim(format!("Failed to create session: {error}"))
}

async fn execute(agent: &BlockingClient, options: &Options, plan: &SessionPlan) -> CommandResult {
    let name = format!("Remote Exec{}", plan.via);
    let settings = SessionSettings::of_command(&name, SessionEndBehavior::Delete);
    let session =
        Session::create(agent, SessionSettings { node: plan.node.as_deref(), ..settings });
    let session = session.await.map_err(no_session)?;
    options.say(format!("Created remote execution session: {}", session.id));
    let folder = format!("{}/{}", options.prefix, session.id);
    let ended = {
        let mut kept = pin!(session.keep());
        tokio::select! {
            biased;
            _ = signals::interrupted() => Err(Failure::Code(1)),
            why = &mut kept => Err(verbatim(format!("Session renew failed: {why}"))),
            ended = perform(agent, options, &session.id, &folder) => ended,
        }
    };
    // End the session first. After that, agents can write no more results, and they kill the
    // programs that still run.
    let _ = session.destroy().await;
    let query = [("recurse", "")];
    let deleted = agent
        .request(Method::DELETE, &path(&format!("{folder}/")))
        .query(&query)
        .within(REQUEST_MAX)
        .await;
    if let Err(error) = deleted {
        out::error(format!("the keys below {folder}/ could not be deleted: {error}"));
    }
    ended
}

/// The session that owns the keys of a job.
#[derive(Debug, Default)]
struct SessionPlan {
    /// Last part of the session's name. If the session is in another datacenter, this part contains
    /// the name of the agent's node. Otherwise it is empty.
    via: String,
    /// Node of the session, if it is not the agent's own.
    node: Option<String>,
}

impl SessionPlan {
    /// Chooses the node of the session. In another datacenter, this is one of the servers there,
    /// because the catalog of that datacenter does not contain the agent's node.
    fn new(agent: &BlockingClient, dc: Option<&str>) -> Result<Self, String> {
        let AgentIdentity { datacenter, node_name, .. } = AgentIdentity::of(agent)?;
        if dc.is_none_or(|dc| dc.eq_ignore_ascii_case(&datacenter)) {
            return Ok(Self::default());
        }
        let servers = agent.read(agent.instances("consul").query(&[("passing", "")]))?;
        let server = servers.first().ok_or("Failed to find Consul server in remote datacenter")?;
        let via = format!(" via {node_name}@{datacenter}");
        Ok(Self { via, node: Some(server.node.name.to_string()) })
    }
}

/// Writes the job, announces it, and shows the results.
async fn perform(
    agent: &BlockingClient,
    options: &Options,
    session: &str,
    folder: &str,
) -> CommandResult {
    let put = async |path: &str, query: &[(&str, &str)], body: Vec<u8>| {
        let answer =
            agent.request(Method::PUT, path).query(query).body(body).within(REQUEST_MAX).await?;
        match answer.accepted()?.body.starts_with(b"false") {
            true => Err("another session holds the key".to_owned()),
            false => Ok(()),
        }
    };
    let job = options.job.to_string().into_bytes();
    put(&path(&format!("{folder}/job")), &[("acquire", session)], job)
        .await
        .map_err(|error| verbatim(format!("Failed to create job file: {error}")))?;
    options.say("Uploaded remote execution spec");
    sleep(options.replication).await;
    let query = event::filters(&options.event);
    let payload = json!({"Prefix": options.prefix, "Session": session}).to_string().into_bytes();
    put(&format!("/v1/event/fire/{EVENT}"), &query, payload)
        .await
        .map_err(|error| verbatim(format!("Failed to fire event: {error}")))?;
    options.say("Fired remote execution event");
    results::show(agent, options, folder).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job_of(words: &[&str], shell: bool) -> Result<Value, Failure> {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        job(&words, shell, Duration::from_secs(2))
    }

    #[test]
    fn jobs_have_consuls_format() {
        let line = job_of(&["echo", "$HOME"], true).expect("valid");
        let wanted = json!({"Command": "echo $HOME", "Args": null, "Script": null,
            "Wait": 2_000_000_000_u64});
        assert_eq!(line, wanted);
        let direct = job_of(&["echo", "$HOME"], false).expect("valid");
        let wanted = json!({"Command": "", "Args": ["echo", "$HOME"], "Script": null,
            "Wait": 2_000_000_000_u64});
        assert_eq!(direct, wanted);
        for (words, shell, said) in [
            (&[][..], true, "Must specify a command to execute"),
            (&["-"], false, "Cannot configure -shell=false when reading from stdin"),
        ] {
            let error = job_of(words, shell).expect_err(said);
            assert!(matches!(&error, Failure::Verbatim(text) if text == said), "{error:?}");
        }
    }
}
