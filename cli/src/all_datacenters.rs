//! `-datacenter=all`: runs the read of a command in all datacenters at once, and prints the results
//! together. The client refuses this value for the commands that do not use this module.

use std::thread;

use client::{BlockingClient, CONCURRENT_MAX};
use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, Failure, out, wants_json};
use serde::Serialize;
use serde_json::{Value, json};

use crate::session::or_hyphen;

/// The rows of a table, without its titles.
pub(crate) type TableRows = Vec<Vec<String>>;

/// The result of one read in each datacenter, in the order of their names.
pub(crate) struct DatacenterResults<T> {
    results: Vec<(String, Result<T, String>)>,
    prints_json: bool,
}

/// Returns whether the user has asked for all datacenters.
pub(crate) fn are_wanted(given: &ParsedArgs) -> bool {
    given.get("datacenter").is_some_and(client::means_all_datacenters)
}

impl<T: Send> DatacenterResults<T> {
    /// Calls `read` with a client of each datacenter that answers. Fails only if the agent does not
    /// name the datacenters.
    pub(crate) fn read(
        given: &ParsedArgs,
        read: impl Fn(BlockingClient) -> Result<T, Failure> + Sync,
    ) -> Result<Self, Failure> {
        let prints_json = wants_json(given)?;
        let agent = BlockingClient::new(&given.with("datacenter", ""))?;
        let mut names = agent.read(agent.datacenters())?;
        names.sort();

        let read_live = |name: &str| {
            let agent = agent.in_datacenter(name);
            agent.run(agent.require_live_datacenter())?;
            read(agent).map_err(Failure::into_text)
        };
        let results = names.chunks(CONCURRENT_MAX).flat_map(|names| at_once(names, &read_live));
        let results = names.iter().cloned().zip(results).collect();
        Ok(Self { results, prints_json })
    }

    /// Returns the results of the datacenters that have answered, with their names.
    pub(crate) fn answers(&self) -> impl Iterator<Item = (&str, &T)> {
        self.results.iter().filter_map(|(name, result)| Some((&**name, result.as_ref().ok()?)))
    }

    /// Prints one table with a column for the datacenter, or JSON with an object for each datacenter.
    pub(crate) fn print(&self, titles: &[&str], rows: impl Fn(&T) -> TableRows) -> CommandResult
    where
        T: Serialize,
    {
        if self.prints_json {
            let object = |(name, result): &(String, Result<T, String>)| match result {
                Ok(found) => json!({"Datacenter": name, "Result": found}),
                Err(why) => json!({"Datacenter": name, "Error": why}),
            };
            out::value(&Value::from_iter(self.results.iter().map(object)));
        } else {
            out::lines(out::table(&self.table(titles, rows)));
        }
        out::written()
    }

    /// Fails unless all datacenters have answered.
    pub(crate) fn require_all(&self) -> CommandResult {
        let failed = self.results.iter().filter(|(_, result)| result.is_err());
        let names = Vec::from_iter(failed.map(|(name, _)| name.as_str()));
        if names.is_empty() {
            return Ok(());
        }
        Err(format!("there is no result from {}", names.join(", ")).into())
    }

    /// Each datacenter gets at least one row, so that an empty one differs from a forgotten one.
    fn table(&self, titles: &[&str], rows: impl Fn(&T) -> TableRows) -> TableRows {
        let has_problems = self.results.iter().any(|(_, result)| result.is_err());
        let line = |name: &str, cells: Vec<String>, problem: &str| {
            let mut line = vec![name.to_owned()];
            line.extend(cells);
            line.extend(has_problems.then(|| or_hyphen(problem.to_owned())));
            line
        };
        let hyphens = || vec!["-".to_owned(); titles.len()];

        let head = titles.iter().map(|title| (*title).to_owned()).collect();
        let mut table = vec![line("Datacenter", head, "Problem")];
        for (name, result) in &self.results {
            match result.as_ref().map(&rows) {
                Ok(rows) if rows.is_empty() => table.push(line(name, hyphens(), "")),
                Ok(rows) => table.extend(rows.into_iter().map(|row| line(name, row, ""))),
                Err(why) => table.push(line(name, hyphens(), why)),
            }
        }
        table
    }
}

/// Calls `read` for each name on a thread of its own, because the reads of commands block.
fn at_once<T: Send>(
    names: &[String],
    read: &(impl Fn(&str) -> Result<T, String> + Sync),
) -> Vec<Result<T, String>> {
    thread::scope(|scope| {
        let threads = Vec::from_iter(names.iter().map(|name| {
            thread::Builder::new().name("datacenter".to_owned()).spawn_scoped(scope, || read(name))
        }));

        let results = threads.into_iter().map(|thread| {
            let thread = thread.map_err(|error| format!("cannot start a thread: {error}"))?;
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        results.collect()
    })
}
