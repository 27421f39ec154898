//! Makes the report of an agent's clients fit into its limit (no I/O).

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use model::Name;
use model::appconfig::limits::REPORT_FILES_MAX;
use model::appconfig::{LeftOutFiles, PresenceReport, ReportedFile};
use model::row::AppFileIdV1;

/// Removes rows until the report fits, and returns the hashes of the files that lack clients then.
///
/// Reads go first, because they list no client. Then whole files go, so that the lists of the others stay
/// complete.
pub(super) fn fit_into_limit(report: &mut PresenceReport) -> Vec<u64> {
    let mut excess = report.rows().saturating_sub(REPORT_FILES_MAX);
    if excess == 0 {
        return Vec::new();
    }

    for client in &mut report.clients {
        let reads = client.files.extract_if(.., |file| file.stays.is_empty()).take(excess).count();
        report.lacks_reads |= reads > 0;
        excess -= reads;
    }

    let left_out = largest_files(report, excess);
    for client in &mut report.clients {
        if let Some(files) = left_out.get(&client.namespace) {
            client.files.retain(|file| !files.contains(&file.held.file));
        }
    }
    report.clients.retain(|client| !client.files.is_empty());

    let hashes = left_out.iter().flat_map(|(namespace, files)| {
        files.iter().map(move |file| LeftOutFiles::hash(namespace, file))
    });
    hashes.collect()
}

/// Chooses files with at least `excess` rows. Each is the largest of the namespace that has the most rows
/// left, so that one team cannot spoil the lists of the others.
fn largest_files(
    report: &PresenceReport,
    mut excess: usize,
) -> BTreeMap<Name, BTreeSet<AppFileIdV1>> {
    let mut counts: BTreeMap<&Name, BTreeMap<&AppFileIdV1, usize>> = BTreeMap::new();
    for client in &report.clients {
        let files = counts.entry(&client.namespace).or_default();
        for file in &client.files {
            *files.entry(&file.held.file).or_default() += ReportedFile::rows(file);
        }
    }

    let mut namespaces = BinaryHeap::from_iter(counts.into_iter().map(|(namespace, files)| {
        let total: usize = files.values().sum();
        let mut files = Vec::from_iter(files.into_iter().map(|(file, rows)| (rows, file)));
        files.sort_unstable();
        (total, namespace, files)
    }));

    let mut chosen: BTreeMap<Name, BTreeSet<AppFileIdV1>> = BTreeMap::new();
    while excess > 0
        && let Some((total, namespace, mut files)) = namespaces.pop()
        && let Some((rows, file)) = files.pop()
    {
        chosen.entry(Name::clone(namespace)).or_default().insert(file.clone());
        excess = excess.saturating_sub(rows);
        namespaces.push((total - rows, namespace, files));
    }
    chosen
}

#[cfg(test)]
mod tests {
    use model::LogIndex;
    use model::appconfig::{
        AppClient, ClientStay, PresentClient, ReportedFile, StayState, SubscribedFile,
    };

    use super::*;

    fn client(namespace: &str, files: usize) -> PresentClient {
        let file = |number: usize| ReportedFile {
            held: SubscribedFile {
                file: AppFileIdV1::new("shop", number.to_string()),
                release: 1,
                rule: "".into(),
                since_ms: 0,
            },
            read_age_ms: None,
            notified: LogIndex::ZERO,
            stays: vec![ClientStay { age_ms: 1, end_age_ms: 0, state: StayState::Waiting }],
        };
        PresentClient {
            client: AppClient::default(),
            loopback: None,
            read_label: None,
            protocol: "http".into(),
            namespace: namespace.into(),
            error: "".into(),
            files: (0..files).map(file).collect(),
        }
    }

    #[test]
    fn only_files_of_the_busiest_namespace_are_left_out() {
        let clients = [vec![client("busy", 250); 81], vec![client("quiet", 1); 500]].concat();
        let mut report = PresenceReport { clients, ..PresenceReport::default() };
        report.clients[0].files[0].stays.clear();

        let left_out = fit_into_limit(&mut report);
        assert_eq!((left_out.len(), report.lacks_reads), (10, true));
        assert_eq!(report.rows(), 240 * 81 + 500 - 1);
        assert_eq!(report.clients.iter().filter(|it| &*it.namespace == "quiet").count(), 500);
    }
}
