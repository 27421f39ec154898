//! `snapshot inspect`: shows what a snapshot contains, in Consul's format.

use std::collections::BTreeMap;

use cli::offline::version::pretty_json;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{CommandResult, out};
use serde::Serialize;
use server::raft::archive::{ArchiveSummary, RowCounter};

pub(super) static FLAGS: &[Flag] = &[
    flag("format", Kind::Value, "pretty or json. Default pretty."),
    flag(
        "kvdepth",
        Kind::Value,
        "With -kvdetails: group keys by this many leading parts. Default 2.",
    ),
    flag("kvdetails", Kind::Bool, "Show keys too, grouped by prefix."),
    flag("kvfilter", Kind::Value, "With -kvdetails: only keys that begin with this."),
];

/// Spaces between columns.
const GAP: usize = 6;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Report {
    meta: SnapshotMeta,
    stats: Vec<RowStats>,
    #[serde(rename = "StatsKV", skip_serializing_if = "Option::is_none")]
    stats_kv: Option<Vec<RowStats>>,
    total_size: u64,
    #[serde(rename = "TotalSizeKV")]
    total_size_kv: u64,
    /// Ids of the master keys that the secret files need.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    master_keys: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    datacenter: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SnapshotMeta {
    #[serde(rename = "ID")]
    id: String,
    size: u64,
    index: u64,
    term: u64,
    version: u32,
}

/// Number and total size in bytes of the rows of one type, or of the keys with one prefix.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct RowStats {
    name: String,
    sum: u64,
    count: u64,
}

pub(super) fn run(given: &ParsedArgs) -> CommandResult {
    let json = match given.get("format").unwrap_or("pretty") {
        "pretty" => false,
        "json" => true,
        other => return Err(format!("-format {other}: use pretty or json").into()),
    };
    let depth = usize::try_from(given.number("kvdepth")?.unwrap_or(2)).unwrap_or(usize::MAX);
    if depth == 0 {
        return Err("-kvdepth 0 must be at least 1".into());
    }
    let path = super::source(given)?;

    let filter = given.get("kvfilter").unwrap_or("");
    let mut groups = given.is("kvdetails").then(|| KeyGroups::new(depth, filter));
    let counter = RowCounter::new(|key, bytes| {
        if let Some(groups) = &mut groups {
            groups.add(key, bytes);
        }
    });
    let summary = super::read(&path, counter)?;

    let report = report(&summary, groups.map(KeyGroups::finish));
    match json {
        true => out::json(pretty_json(&report)),
        false => out::lines(lines(&report)),
    }
    Ok(())
}

fn report(summary: &ArchiveSummary, keys: Option<Vec<RowStats>>) -> Report {
    let rows = summary.rows.iter();
    let stats = rows.map(|(name, (count, sum))| RowStats {
        name: (*name).into(),
        sum: *sum,
        count: *count,
    });
    let stats = largest_first(stats.collect());
    let total = |sorts: &[RowStats]| sorts.iter().map(|sort| sort.sum).sum();
    let meta = &summary.meta;
    Report {
        meta: SnapshotMeta {
            id: meta.id.clone(),
            size: meta.size,
            index: meta.index,
            term: meta.term,
            version: meta.version,
        },
        total_size: total(&stats),
        total_size_kv: keys.as_deref().map_or(0, total),
        stats,
        stats_kv: keys,
        master_keys: summary.master_keys.clone(),
        datacenter: meta.datacenter.clone(),
        time: meta.time(),
    }
}

fn largest_first(mut sorts: Vec<RowStats>) -> Vec<RowStats> {
    sorts.sort_by(|one, other| other.sum.cmp(&one.sum).then_with(|| one.name.cmp(&other.name)));
    sorts
}

/// Groups the keys that begin with `filter` by their first `depth` segments.
struct KeyGroups<'a> {
    depth: usize,
    filter: &'a str,
    /// Number and total size of the keys with each prefix.
    prefixes: BTreeMap<String, (u64, u64)>,
}

impl<'a> KeyGroups<'a> {
    fn new(depth: usize, filter: &'a str) -> Self {
        Self { depth, filter, prefixes: BTreeMap::new() }
    }

    fn add(&mut self, key: &[u8], bytes: u64) {
        if !key.starts_with(self.filter.as_bytes()) {
            return;
        }

        let parts: Vec<&[u8]> = key.split(|byte| *byte == b'/').take(self.depth).collect();
        let prefix = String::from_utf8_lossy(&parts.join(&b'/')).into_owned();
        let (count, sum) = self.prefixes.entry(prefix).or_default();
        *count += 1;
        *sum += bytes;
    }

    fn finish(self) -> Vec<RowStats> {
        let groups = self.prefixes.into_iter();
        largest_first(groups.map(|(name, (count, sum))| RowStats { name, sum, count }).collect())
    }
}

fn lines(report: &Report) -> Vec<String> {
    let SnapshotMeta { id, size, index, term, version } = &report.meta;
    let head = [
        ("ID", id.clone()),
        ("Size", size.to_string()),
        ("Index", index.to_string()),
        ("Term", term.to_string()),
        ("Version", version.to_string()),
    ];
    let head = head.map(|(name, value)| vec![format!(" {name}"), value]);
    let mut blocks =
        vec![out::table_with_gap(&head, GAP), table("Type", &report.stats, report.total_size)];
    if let Some(keys) = &report.stats_kv {
        blocks.push(table("Key Name", keys, report.total_size_kv));
    }
    // A row in the first table would move its columns, which are those of Consul.
    if let Some(time) = &report.time {
        let place = report.datacenter.as_ref().map(|name| format!(" in the datacenter {name}"));
        blocks.push(vec![format!(" Saved{} at {time}", place.unwrap_or_default())]);
    }
    if !report.master_keys.is_empty() {
        let ids = report.master_keys.join(", ");
        blocks.push(vec![format!(" Secret files need the master keys: {ids}")]);
    }
    blocks.join(&String::new())
}

fn table(title: &str, sorts: &[RowStats], total: u64) -> Vec<String> {
    let row = |name: &str, count: &str, size: &str| {
        vec![format!(" {name}"), count.to_owned(), size.to_owned()]
    };
    let mut rows = vec![row(title, "Count", "Size"), row("----", "----", "----")];
    for RowStats { name, sum, count } in sorts {
        rows.push(row(name, &count.to_string(), &size(*sum)));
    }
    rows.push(row("----", "----", "----"));
    rows.push(row("Total", "", &size(total)));
    out::table_with_gap(&rows, GAP)
}

/// Formats a size such as `1.5KB`, with one decimal place unless that digit is 0.
fn size(bytes: u64) -> String {
    let units = [(40, "TB"), (30, "GB"), (20, "MB"), (10, "KB")];
    match units.into_iter().find(|(shift, _)| bytes >> shift > 0) {
        None if bytes == 0 => "0".to_owned(),
        None => format!("{bytes}B"),
        Some((shift, unit)) => {
            // The size in tenths of the unit, rounded. Computed in 128 bits so that nothing
            // overflows.
            let tenths = (u128::from(bytes) * 10 + (1_u128 << (shift - 1))) >> shift;
            match tenths % 10 {
                0 => format!("{}{unit}", tenths / 10),
                rest => format!("{}.{rest}{unit}", tenths / 10),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_units() {
        for (bytes, said) in [
            (0, "0"),
            (1_023, "1023B"),
            (1_024, "1KB"),
            (1_536, "1.5KB"),
            (1_048_576, "1MB"),
            (u64::MAX, "16777216TB"),
        ] {
            assert_eq!(size(bytes), said);
        }
    }

    #[test]
    fn keys_fold_to_their_first_parts() {
        let keys = [(&b"a/b/c"[..], 10), (b"a/b/d", 10), (b"a", 5), (b"x/y", 7)];
        let names = |depth, filter: &str| {
            let mut groups = KeyGroups::new(depth, filter);
            keys.into_iter().for_each(|(key, bytes)| groups.add(key, bytes));
            let folded = groups.finish();
            folded.into_iter().map(|sort| (sort.name, sort.count, sort.sum)).collect::<Vec<_>>()
        };
        let all = [("a/b".into(), 2, 20), ("x/y".into(), 1, 7), ("a".into(), 1, 5)];
        assert_eq!(names(2, ""), all);
        assert_eq!(names(1, "a"), [("a".into(), 3, 25)]);
        assert_eq!(names(9, "a/b/d"), [("a/b/d".into(), 1, 10)]);
    }

    #[test]
    fn the_text_is_consuls() {
        let sort = |name: &str, sum, count| RowStats { name: name.into(), sum, count };
        let meta = SnapshotMeta { id: "2-9-17".into(), size: 700, index: 9, term: 2, version: 1 };
        let report = Report {
            meta,
            stats: vec![sort("KVS", 1_536, 3), sort("Node", 200, 1)],
            stats_kv: Some(vec![sort("a/b", 1_536, 3)]),
            total_size: 1_736,
            total_size_kv: 1_536,
            master_keys: Vec::new(),
            datacenter: None,
            time: None,
        };
        let said = " ID           2-9-17\n Size         700\n Index        9\n Term         2\n \
                    Version      1\n\n Type       Count      Size\n ----       ----       ----\n \
                    KVS        3          1.5KB\n Node       1          200B\n ----       ----       \
                    ----\n Total                 1.7KB\n\n Key Name      Count      Size\n ----          \
                    ----       ----\n a/b           3          1.5KB\n ----          ----       ----\n \
                    Total                    1.5KB";
        assert_eq!(lines(&report).join("\n"), said);
    }
}
