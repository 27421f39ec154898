//! The results of `exec`: follows the keys that the agents write, and prints them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::ApiClient;
use client::kv::path;
use cmdline::{CommandResult, Failure, out};
use reqwest::Method;
use tokio::time::Instant;

use super::{Options, REQUEST_MAX, silence, verbatim};

/// Meaning of a key that an agent has written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum KeyKind {
    /// The agent has read the job.
    Acknowledged,
    /// Part of the output. An empty part says that the program still runs.
    Output,
    /// The exit code.
    Exit,
}

/// Returns the meaning of a key below the folder of the job, and the node that wrote it. `None` for
/// the job itself and for unknown keys.
fn meaning(key: &str) -> Option<(KeyKind, &str)> {
    if let Some(node) = key.strip_suffix("/ack") {
        return Some((KeyKind::Acknowledged, node));
    }
    if let Some(node) = key.strip_suffix("/exit") {
        return Some((KeyKind::Exit, node));
    }
    let (rest, _) = key.rsplit_once('/')?;
    Some((KeyKind::Output, rest.strip_suffix("/out")?))
}

/// Longest line that is kept until its end has arrived, in bytes.
const LINE_BYTES_MAX: usize = 64 << 10;

/// The reports of the nodes so far.
#[derive(Debug, Default)]
struct Tally {
    acknowledged: usize,
    finished: usize,
    failed: usize,
    unfinished: UnfinishedLines,
}

/// The last line of each node, if its end has not arrived yet. A part of the output can end at any
/// byte.
#[derive(Debug, Default)]
struct UnfinishedLines(BTreeMap<String, Vec<u8>>);

impl UnfinishedLines {
    /// Adds output of a node. Returns the lines that are complete.
    fn add(&mut self, node: &str, output: &[u8]) -> Vec<String> {
        let line = self.0.entry(node.to_owned()).or_default();
        line.extend_from_slice(output);
        out::take_lines(line, LINE_BYTES_MAX).lines().map(str::to_owned).collect()
    }

    /// Returns the rest of a node's output.
    fn finish(&mut self, node: &str) -> Option<String> {
        let rest = self.0.remove(node).filter(|rest| !rest.is_empty())?;
        Some(String::from_utf8_lossy(&rest).into_owned())
    }
}

/// Prints the results until no node has responded for a while. Fails if a program has failed or has
/// not ended.
pub(super) async fn show(agent: &ApiClient, options: &Options, folder: &str) -> CommandResult {
    let started = Instant::now();
    let (mut index, mut tally, mut seen) = (0, Tally::default(), BTreeSet::new());
    let mut heard = started;
    loop {
        // Wait longer if a node has read the job and not yet finished it.
        let is_busy = tally.acknowledged > tally.finished;
        let patience = if is_busy { options.wait * 2 } else { options.wait };
        let left = (heard + patience).saturating_duration_since(Instant::now());
        if left.is_zero() {
            break;
        }
        let failed = |error| verbatim(format!("Failed to read results: {error}"));
        let (keys, next) = keys(agent, folder, index, left).await.map_err(failed)?;
        index = next;
        let mut new: Vec<(KeyKind, &str, &String)> = keys
            .iter()
            .filter(|key| seen.insert((*key).clone()))
            .filter_map(|key| {
                let (kind, node) = meaning(key.strip_prefix(folder)?.strip_prefix('/')?)?;
                Some((kind, node, key))
            })
            .collect();
        // Print the output of a program before its exit code. Keys of the same kind keep their
        // order.
        new.sort_by_key(|(kind, ..)| *kind);
        for (kind, node, key) in new {
            heard = Instant::now();
            report(agent, options, &mut tally, (kind, node, key)).await.map_err(failed)?;
        }
        out::written()?;
    }
    let Tally { acknowledged, finished, failed, unfinished } = tally;
    for (node, rest) in unfinished.0.iter().filter(|(_, rest)| !rest.is_empty()) {
        out::line(format!("    {node}: {}", String::from_utf8_lossy(rest)));
    }
    out::line(format!("{finished} / {acknowledged} node(s) completed / acknowledged"));
    options.say(format!("Completed in {:.2} seconds", started.elapsed().as_secs_f64()));
    if acknowledged == 0 {
        out::error(silence::explain(agent, options).await);
    }
    if failed > 0 || finished < acknowledged { Err(Failure::Code(2)) } else { Ok(()) }
}

/// Waits for a change of the keys below the folder. Returns all keys, and the index for the next
/// wait.
async fn keys(
    agent: &ApiClient,
    folder: &str,
    index: u64,
    wait: Duration,
) -> Result<(Vec<String>, u64), String> {
    let read = agent.key_names(&format!("{folder}/"));
    let keys = read.after(index, wait).within(REQUEST_MAX).await?;
    Ok((keys.value, keys.response.index))
}

async fn report(
    agent: &ApiClient,
    options: &Options,
    tally: &mut Tally,
    (kind, node, key): (KeyKind, &str, &str),
) -> Result<(), String> {
    if kind == KeyKind::Acknowledged {
        tally.acknowledged += 1;
        options.say(format!("==> {node}: acknowledged"));
        return Ok(());
    }
    let answer =
        agent.request(Method::GET, &path(key)).query(&[("raw", "")]).within(REQUEST_MAX).await?;
    let answer = answer.accepted()?;
    let show = |line: String| out::line(format!("    {node}: {line}"));
    match kind {
        KeyKind::Exit => {
            tally.unfinished.finish(node).into_iter().for_each(show);
            let code = String::from_utf8_lossy(&answer.body);
            tally.finished += 1;
            tally.failed += usize::from(code != "0");
            out::line(format!("==> {node}: finished with exit code {code}"));
        }
        _ if answer.body.is_empty() => options.say(format!("==> {node}: heartbeat received")),
        _ => tally.unfinished.add(node, &answer.body).into_iter().for_each(show),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_shown_when_they_are_complete() {
        let mut lines = UnfinishedLines::default();
        for (node, output, complete) in [
            ("n1", &b"one\ntw"[..], &["one"][..]),
            ("n2", b"other", &[]),
            ("n1", b"o \xc3", &[]),
            ("n1", b"\xa9\n\nend", &["two \u{e9}", ""]),
        ] {
            assert_eq!(lines.add(node, output), complete);
        }
        assert_eq!(lines.finish("n1").as_deref(), Some("end"));
        assert_eq!((lines.finish("n1"), lines.finish("n3")), (None, None));
        assert_eq!(lines.add("n2", &[b'x'; LINE_BYTES_MAX])[0].len(), LINE_BYTES_MAX + 5);
    }

    #[test]
    fn keys_say_what_a_node_reports() {
        for (key, wanted) in [
            ("n1/ack", Some((KeyKind::Acknowledged, "n1"))),
            ("n1/exit", Some((KeyKind::Exit, "n1"))),
            ("n1/out/0000a", Some((KeyKind::Output, "n1"))),
            ("job", None),
            ("n1/other", None),
        ] {
            assert_eq!(meaning(key), wanted, "{key}");
        }
    }
}
