//! Prints what a request that takes something back changes and skips.

use client::{BlockingClient, parse};
use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, out, wants_json};
use serde::Deserialize;

/// What a request has changed and skipped, or what it would.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Report {
    /// 0 for a preview.
    index: u64,
    counts: Vec<Count>,
    changed: Vec<Item>,
    skipped: Vec<Item>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Count {
    kind: String,
    effect: String,
    skipped: bool,
    count: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Item {
    kind: String,
    effect: String,
    name: String,
}

impl Report {
    /// Prints the report in a response. If it has changed something, says how to take that back.
    pub fn print(given: &ParsedArgs, agent: &BlockingClient, body: &[u8]) -> CommandResult {
        let report: Self = parse(body)?;
        match wants_json(given)? {
            true => out::value(&parse(body)?),
            false => out::lines(report.lines()),
        }

        if report.index > 0 && report.may_be_undone() {
            super::hint_at(agent, report.index);
        }
        Ok(())
    }

    /// Keys that were missing are simply deleted again, so only a loss needs a hint.
    fn may_be_undone(&self) -> bool {
        self.counts.iter().any(|it| matches!(&*it.effect, "replaced" | "deleted"))
    }

    fn lines(&self) -> Vec<String> {
        let is_preview = self.index == 0;
        let mut lines = Vec::new();

        for (effect, done, planned) in [
            ("restored", "Restored", "Would restore"),
            ("replaced", "Overwrote", "Would overwrite"),
            ("deleted", "Deleted", "Would delete"),
        ] {
            let counts = self.counts.iter().filter(|it| it.effect == effect);
            let counts: Vec<_> = counts.map(|it| counted(it.count, &it.kind)).collect();
            if !counts.is_empty() {
                lines.push(format!(
                    "{} {}",
                    if is_preview { planned } else { done },
                    counts.join(", ")
                ));
            }
        }
        if lines.is_empty() {
            lines.push(
                if is_preview { "Would change nothing" } else { "Changed nothing" }.to_owned(),
            );
        }
        if is_preview {
            let total = self.total(|it| !it.skipped && it.effect != "unchanged");
            lines.extend(item_lines(&self.changed, total));
        }

        let skipped = self.total(|it| it.skipped);
        if skipped > 0 {
            lines.push(format!(
                "{} {}:",
                if is_preview { "Would skip" } else { "Skipped" },
                grouped(skipped)
            ));
            lines.extend(item_lines(&self.skipped, skipped));
        }
        lines
    }

    fn total(&self, counts: impl Fn(&Count) -> bool) -> u64 {
        self.counts.iter().filter(|it| counts(it)).map(|it| it.count).sum()
    }
}

/// Lists the first items of `total`.
fn item_lines(items: &[Item], total: u64) -> Vec<String> {
    let row =
        |item: &Item| vec![item.kind.clone(), item.name.clone(), reason(&item.effect).to_owned()];
    let table = out::table(&items.iter().map(row).collect::<Vec<_>>());
    let mut lines: Vec<_> = table.iter().map(|line| format!("  {line}")).collect();

    let more = total.saturating_sub(items.len() as u64);
    lines.extend((more > 0).then(|| format!("  and {} more", grouped(more))));
    lines
}

fn reason(effect: &str) -> &str {
    match effect {
        "restored" => "comes back",
        "replaced" => "gets its earlier content",
        "deleted" => "is deleted",
        "changed-since" => "was changed since then",
        "held" => "belongs to a lock, a session or a lease",
        "of-agent" => "returns only if its agent still has it",
        "conflict" => "does not fit what the namespace has now",
        "erased" => "was erased",
        "ended" => "was a sign-in, or has expired",
        "name-taken" => "stays away, because the namespace or a name of the team was created again",
        "not-primary" => "stays away, because this is no longer the primary datacenter",
        other => other,
    }
}

/// Returns a number with the name of a kind, such as `1,204 keys`.
pub(super) fn counted(number: u64, kind: &str) -> String {
    match kind {
        "etcd-logins" => "etcd's users and roles".to_owned(),
        _ if number == 1 => format!("1 {kind}"),
        "query" => format!("{} queries", grouped(number)),
        "policy" => format!("{} policies", grouped(number)),
        _ => format!("{} {kind}s", grouped(number)),
    }
}

fn grouped(number: u64) -> String {
    indicatif::HumanCount(number).to_string()
}
