//! `top`: shows the state of the cluster and keeps it current. Consul has no such command.
//!
//! | module | contents |
//! |---|---|
//! | `live` | reads the agent again and again, and handles keys and signals |
//! | `facts` | the last responses of the agent |
//! | `changes` | finds the differences between two responses |
//! | `tables`, `summary` | what is shown, as rows and numbers |
//! | `findings` | the same for the findings of `muster doctor` |
//! | `table` | filters, sorts and writes a table |
//! | `view` | what the user has selected, and the keys of the keyboard that change it |
//! | `screen`, `text` | draw the screen as lines |
//! | `terminal` | takes over the terminal and restores it |
//!
//! Only `live` and `terminal` do I/O. The screen is a few lines of ANSI sequences: a library for
//! terminals would add many crates to a program that runs on every node, and users would see no
//! difference.

mod changes;
mod facts;
mod findings;
mod live;
mod screen;
mod summary;
mod table;
mod tables;
mod terminal;
#[cfg(test)]
mod tests;
mod text;
mod view;

use std::time::Duration;

use client::BlockingClient;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, Failure, no_arguments, out, wants_json};
use serde_json::{Map, Value};
use tokio::time::Instant;

use facts::ClusterFacts;
use summary::{ClusterSummary, problems};
use tables::Tab;

/// Shortest time between two requests for the same data.
const INTERVAL_MIN: Duration = Duration::from_millis(500);
const INTERVAL_USUAL: Duration = Duration::from_secs(2);

static FLAGS: &[Flag] = &[
    flag("once", Kind::Bool, "Print the state once. Without a terminal, this is the default."),
    flag("format", Kind::Value, "pretty or json. json includes -once. Default pretty."),
    flag("interval", Kind::Value, "Time between two updates, at least 500ms. Default 2s."),
];

pub(super) const COMMAND: Command = Command {
    name: "top",
    summary: "Shows the state of the cluster and keeps it current.
It shows members, the leader and how far the other servers are behind, the health of services, sessions,
locked keys, requests of the last 10 s, what changed last, the last backup, and the findings of doctor.
The services are those of one namespace, with the numbers of unhealthy ones in the others. The numbers
of requests are those of the agent that responds. Press ? for a list of all keys, and q to quit.

    muster top
    muster top -once | grep critical

Exit code with -once: 1 if any part could not be read. The other parts are still printed.",
    arguments: "",
    flags: || FLAGS.to_vec(),
    client: true,
    run,
};

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let pause = given.duration("interval")?.unwrap_or(INTERVAL_USUAL);
    if pause < INTERVAL_MIN {
        return Err("the value of -interval must be at least 500ms".into());
    }
    let agent = BlockingClient::new(given)?;
    agent.run(async {
        let facts = live::load(&agent, given.get("datacenter")).await?;
        if json {
            print_json(&facts);
        } else if given.is("once") || !terminal::is_usable() {
            print(&facts);
        } else {
            return live::run(&agent, facts, pause).await;
        }
        out::written()?;
        out::errors(problems(&facts).iter().map(|problem| format!("cannot read {problem}")));
        if facts.errors.is_empty() { Ok(()) } else { Err(Failure::Code(1)) }
    })
}

fn print(facts: &ClusterFacts) {
    let mut rows = vec![vec!["Datacenter".to_owned(), facts.datacenter().to_owned()]];
    for (name, parts) in ClusterSummary::new(facts).lines() {
        let parts: Vec<String> = parts.into_iter().map(|(text, _)| text).collect();
        rows.push(vec![name.to_owned(), parts.join(", ")]);
    }
    out::lines(out::table(&rows));
    let now = Instant::now();
    for tab in Tab::ALL {
        let table = tab.table(facts, now);
        if !table.rows.is_empty() {
            out::lines(["", tab.title()]);
            out::lines(out::table(&table.lines()));
        }
    }
}

fn print_json(facts: &ClusterFacts) {
    let now = Instant::now();
    let mut all = Map::from_iter([("Summary".to_owned(), ClusterSummary::new(facts).json())]);
    for tab in Tab::ALL {
        all.insert(tab.title().to_owned(), tab.table(facts, now).json());
    }
    all.insert("Errors".to_owned(), problems(facts).into());
    out::value(&Value::Object(all));
}
