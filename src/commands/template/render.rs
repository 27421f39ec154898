//! `template render`: renders one template once, with data from the HTTP API.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent::config::TemplateDefinition;
use agent::templates::{
    self, CommandRun, FileInstallOptions, PASSES_MAX, RENDER_TIME_MAX, VaultSession,
};
use client::agent::AgentDescription;
use client::{ApiResult, BlockingClient, Credential};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag, parse};
use cmdline::{Command, CommandResult, out};
use model::catalog::protection::HealthyThreshold;
use rt::{Clock, Tasks};
use serde_json::json;
use template::{HostFacts, Inputs, KnownAnswers, RenderOutcome};

use super::answers::{AnswerSource, needs_agent};
use crate::config::{self, SettingsTree};

pub(super) const COMMAND: Command = Command {
    name: "template render",
    summary: "Renders one template once, on this machine.

A template of consul-template is printed, or written to the destination. A resource of confd, which
is a .toml file in conf.d, names its own destination and commands. With -config, the argument is the
destination of a template in the agent's configuration.

    muster template render upstreams.tpl
    muster template render upstreams.tpl /etc/nginx/conf.d/upstreams.conf
    muster template render -dry /etc/confd/conf.d/app.toml
    muster template render -dry -config=/etc/muster.d /etc/nginx/conf.d/upstreams.conf",
    arguments: "<template> [<destination>]",
    flags: || FLAGS.to_vec(),
    client: true,
    run,
};

static FLAGS: &[Flag] = &[
    flag(
        "config",
        Kind::List,
        "File or directory of the agent's configuration that defines the template.",
    ),
    flag("dry", Kind::Bool, "Print the result. Write no file, and run no command."),
    flag("noop", Kind::Bool, "confd's name for -dry."),
    flag("sync-only", Kind::Bool, "Write the file, but run no check and no reload command."),
    flag(
        "keep-stage-file",
        Kind::Bool,
        "Keep a new file that fails its check, next to the destination.",
    ),
    flag(
        "wait",
        Kind::Value,
        "How long to wait for data that does not exist yet, and for an agent or a Vault that is down. Default 0s.",
    ),
    flag("once", Kind::Bool, "Has no effect: this command always renders once."),
    flag("onetime", Kind::Bool, "confd's name for -once."),
];

/// Pause between two attempts while data is missing.
const PAUSE: Duration = Duration::from_millis(500);

fn run(given: &ParsedArgs) -> CommandResult {
    if given.get("datacenter").is_some() {
        return Err(
            "-datacenter is not supported here: write @NAME after a key or service instead".into(),
        );
    }
    let wait = given.duration("wait")?.unwrap_or_default();
    let mut agent = BlockingClient::new(given)?;
    let mut warnings = Vec::new();
    let tree = settings(given.list("config"))?;
    let (definition, has_destination) =
        definition(given, &tree, agent.named_namespace(), &mut warnings)?;
    // Each read names its namespace, or leaves it to the token. A token that the user gives replaces that of the template.
    agent.leave_namespace();
    if let Some(secret) = definition.token.as_ref().filter(|_| !agent.has_token()) {
        agent.replace_token(Credential::fixed(&secret.0));
    }
    let is_printed = !has_destination || given.is("dry") || given.is("noop");
    let mut host = config::template_host("", "", HealthyThreshold::OFF)?;
    host.shows_secrets = is_printed;
    let vault = config::read_vault(&tree, &host.environment, &mut warnings)?;
    out::errors(warnings);
    let source = AnswerSource {
        agent: &agent,
        vault: VaultSession::new(vault.clone(), Clock::system(), &Tasks::new()),
        file: has_destination.then_some(&definition.destination.path),
    };
    let (content, is_secret) = render(&definition, &source, &mut host, wait)?;
    if is_printed {
        out::raw(&content);
        return Ok(());
    }
    let mut address = client::given_address(given, client::environment);
    // Consul's clients take only one address.
    if agent.has_several_addresses() {
        agent.current_address().clone_into(&mut address);
    }
    let mut addresses = vec![("CONSUL_HTTP_ADDR", address)];
    addresses.extend(vault.iter().flat_map(|vault| vault.variables.clone()));
    let options = FileInstallOptions {
        is_secret,
        runs_commands: !given.is("sync-only"),
        keeps_rejected: given.is("keep-stage-file"),
        staged_suffix: std::process::id().to_string(),
        addresses,
        parent: templates::CommandParent::Foreground,
    };
    Ok(agent.run(install(&definition, &host, content, options))?)
}

/// Reads these files and folders of the agent's configuration.
fn settings(paths: &[String]) -> Result<SettingsTree, String> {
    if paths.is_empty() {
        return Ok(SettingsTree::default());
    }
    let flags: Vec<String> = paths.iter().map(|path| format!("-config-file={path}")).collect();
    config::load(&parse(&[&config::flags()], &flags)?)
}

/// Returns the template that the arguments name, and whether it has a file to write.
fn definition(
    given: &ParsedArgs,
    tree: &SettingsTree,
    namespace: Option<&str>,
    warnings: &mut Vec<String>,
) -> Result<(Arc<TemplateDefinition>, bool), String> {
    let (source, destination) = match (given.rest.as_slice(), given.list("config")) {
        ([source], []) => (source, None),
        ([source, destination], []) => (source, Some(destination)),
        ([destination], _) => return Ok((configured(tree, destination, warnings)?, true)),
        (_, []) => return Err("name a template, and optionally the file to write".into()),
        _ => return Err("with -config, name only the destination of the template".into()),
    };
    if let Some(resource) = config::read_resource(Path::new(source), warnings) {
        return match destination {
            None => Ok((Arc::new(resource?), true)),
            Some(_) => Err("a resource of confd names its own destination".into()),
        };
    }
    let path = destination.map_or(rt::os::STDOUT_PATH, String::as_str);
    let block = json!({"source": source, "destination": path, "namespace": namespace});
    let definition = config::read_block(&block)
        .map_err(|error| error.trim_start_matches("source: ").to_owned())?;
    Ok((Arc::new(definition), destination.is_some()))
}

/// Returns the template with this destination in the agent's configuration.
fn configured(
    tree: &SettingsTree,
    destination: &str,
    warnings: &mut Vec<String>,
) -> Result<Arc<TemplateDefinition>, String> {
    let wanted =
        std::path::absolute(destination).map_err(|error| format!("{destination}: {error}"))?;
    let found = config::template_definitions(tree, warnings)?
        .into_iter()
        .find(|it| it.destination.path == wanted);
    found.ok_or_else(|| format!("no template of this configuration writes {}", wanted.display()))
}

/// Adds the names of the agent's node and datacenter.
fn ask_for_names(agent: &BlockingClient, host: &mut HostFacts) -> ApiResult<()> {
    let answer = agent.run(agent.agent_self().into_request())?;
    // A token that may read keys and services need not be allowed to read the agent. The names then
    // stay empty, and reads that need them fail.
    let names = answer.json::<AgentDescription>().unwrap_or_default().config;
    host.node = names.node_name;
    host.datacenter = names.datacenter;
    Ok(())
}

/// Returns the content, and whether it has a secret.
fn render(
    definition: &TemplateDefinition,
    source: &AnswerSource<'_>,
    host: &mut HostFacts,
    wait: Duration,
) -> Result<(Vec<u8>, bool), String> {
    let clock = Clock::system();
    let (start, mut answers, mut passes) = (clock.now(), KnownAnswers::new(), 0);
    let mut has_names = false;
    while passes <= PASSES_MAX {
        let end = clock.now() + RENDER_TIME_MAX;
        let inputs = Inputs {
            answers: &answers,
            host,
            now: clock.wall(),
            is_overdue: &|| clock.now() > end,
        };
        let rendering = definition.template.render(inputs);
        match rendering.outcome {
            RenderOutcome::Done(content) => return Ok((content, rendering.is_secret)),
            RenderOutcome::Waiting(_) if clock.now() - start < wait => {
                // Vault is asked again only while the runtime runs.
                source.agent.run(async { tokio::time::sleep(PAUSE).await });
                (answers, passes) = (KnownAnswers::new(), 0);
            }
            RenderOutcome::Waiting(error) | RenderOutcome::Failed(error) => {
                return Err(error.to_string());
            }
            // A template that reads only Vault needs no agent. The reads of others depend on its names.
            RenderOutcome::Unanswered
                if !has_names && rendering.reads.iter().any(|(it, _)| needs_agent(it)) =>
            {
                match ask_for_names(source.agent, host) {
                    Ok(()) => has_names = true,
                    Err(_) if clock.now() - start < wait => std::thread::sleep(PAUSE),
                    Err(error) => return Err(error.into()),
                }
            }
            RenderOutcome::Unanswered => {
                let reads = rendering.reads.into_iter().map(|(read, _)| read);
                let missing = reads.filter(|read| !answers.contains_key(read)).collect();
                answers.extend(source.answer_all(missing));
                passes += 1;
            }
        }
    }
    Err(format!("the template still finds new reads after {PASSES_MAX} renderings"))
}

async fn install(
    definition: &Arc<TemplateDefinition>,
    host: &HostFacts,
    content: Vec<u8>,
    options: FileInstallOptions,
) -> Result<(), String> {
    let installation = templates::install(definition, host, content, options.clone()).await?;
    if let Some(run) = installation.check {
        report("check", run)?;
    }
    let path = definition.destination.path.display();
    out::line(if installation.is_changed {
        format!("Wrote {path}")
    } else {
        format!("{path} is up to date")
    });
    if let Some(command) = definition.reload.as_ref().filter(|_| installation.needs_reload) {
        report("reload", templates::run_reload(command, &options.addresses, options.parent).await)?;
        templates::finish_reload(definition).await?;
    }
    Ok(())
}

/// Shows the output of a command, and fails if the command has failed.
fn report(kind: &str, run: CommandRun) -> Result<(), String> {
    out::errors(run.output.lines());
    run.failure.map_or(Ok(()), |failure| Err(format!("the {kind} command has failed: {failure}")))
}
