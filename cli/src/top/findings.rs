//! The findings of `muster doctor`, as a table and as parts of the summary.

use super::facts::{ClusterFacts, DataSource};
use super::table::{Column, Row, Table, text};
use super::text::{TextStyle, clean};
use crate::doctor::Finding;

/// Maximum number of other namespaces that the summary names.
const NAMESPACES_MAX: usize = 3;

type SummaryParts = Vec<(String, TextStyle)>;

fn tone(level: &str) -> TextStyle {
    match level {
        "ok" => TextStyle::Good,
        "failure" => TextStyle::Critical,
        _ => TextStyle::Warning,
    }
}

/// Returns the findings, or none if the last attempt to read them has failed.
fn current(facts: &ClusterFacts) -> &[Finding] {
    if facts.errors.contains_key(&DataSource::Findings) { &[] } else { &facts.doctor.findings }
}

fn unknown(text: &str) -> (String, TextStyle) {
    (text.to_owned(), TextStyle::Warning)
}

/// Returns the findings that are not fine.
pub(super) fn table(facts: &ClusterFacts) -> Table {
    const COLUMNS: &[Column] = &[text("Level"), text("Subject"), text("Finding")];
    let row = |it: &Finding| {
        let whole = format!("{} {}", it.message, it.advice);
        let cells = [&it.level, &it.subject, &whole].map(|cell| cell.as_str().into());
        Row { cells: cells.into(), tone: tone(&it.level) }
    };
    let rows = current(facts).iter().filter(|finding| finding.level != "ok").map(row).collect();
    Table { columns: COLUMNS, rows }
}

/// Returns the number of findings of each level.
pub(super) fn counts(facts: &ClusterFacts) -> SummaryParts {
    let all = current(facts);
    if all.is_empty() {
        return vec![unknown("unknown")];
    }
    let part = |level: &str| {
        let count = all.iter().filter(|finding| finding.level == level).count();
        (count > 0).then(|| (format!("{count} {level}"), tone(level)))
    };
    ["failure", "warning", "unknown", "ok"].into_iter().filter_map(part).collect()
}

/// Returns the worst finding about scheduled snapshots.
pub(super) fn backup(facts: &ClusterFacts) -> SummaryParts {
    let worst = current(facts).iter().find(|finding| finding.subject == "backups");
    vec![worst.map_or_else(|| unknown("unknown"), |it| (clean(&it.message), tone(&it.level)))]
}

/// Returns the numbers of unhealthy services in the namespaces that are not shown.
pub(super) fn other_namespaces(facts: &ClusterFacts) -> SummaryParts {
    let all = current(facts);
    let part = |it: &Finding| {
        let state = match it.code.as_str() {
            "services-down" => "critical",
            "services-degraded" => "degraded",
            _ => return None,
        };
        let (count, namespace) = (it.argument("count"), it.argument("namespace"));
        let text = clean(&format!("{count} {state} in namespace {namespace}"));
        (namespace != facts.namespace()).then(|| (text, tone(&it.level)))
    };
    let mut parts: SummaryParts = all.iter().filter_map(part).collect();
    if parts.len() > NAMESPACES_MAX {
        parts.truncate(NAMESPACES_MAX);
        parts.push(unknown("more in the findings"));
    }
    if all.iter().all(|finding| finding.subject != "services") {
        parts.push(unknown("other namespaces unknown"));
    }
    parts
}
