//! Makes the list of a file's clients from the reports of all agents (no I/O).
//!
//! Clients can change their agents at any time, and programs at one address can describe themselves
//! alike. Two stays with the same description are two programs if they overlap. Otherwise the later one
//! continues the earlier one. All times are milliseconds before now.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Name;
use model::appconfig::limits::STAY_PAUSE_MAX;
use model::appconfig::{
    AppClient, ClientDoubt, DeliveryState, ListGap, ListedClient, PresenceList, PresenceReport,
    PresentClient, ReportedFile, StayState, SubscribedFile,
};
use model::row::AppFileIdV1;
use state::AppTables;

/// Maximum number of clients in a reply.
const LISTED_MAX: usize = 10_000;

/// Time after the answer to a poll from which the next one is late.
const POLL_LATE_MS: u64 = 2_000;

/// Maximum number of earlier stays of one rank that a stay is compared with.
const CANDIDATES_MAX: usize = 32;

/// A report at the time of the question.
pub(super) struct AgedReport {
    pub(super) report: Arc<PresenceReport>,
    pub(super) age_ms: u64,
    /// Whether its agent has stopped or fallen silent since.
    pub(super) has_ended: bool,
}

/// The question for the clients of one file.
pub(super) struct FileClients<'a> {
    /// The tables of the namespace.
    pub(super) tables: AppTables<'a>,
    pub(super) namespace: &'a str,
    pub(super) file: &'a AppFileIdV1,
    /// The time for which the reports have all reads.
    pub(super) reads_known_ms: u64,
}

/// What one agent says about one description.
#[derive(Clone, Copy)]
struct ClientRow<'a> {
    source: &'a AgedReport,
    client: &'a PresentClient,
    file: &'a ReportedFile,
}

/// The latest stay of a program.
struct Program<'a> {
    row: ClientRow<'a>,
    state: StayState,
    began_ms: u64,
    /// For a stay that lasts, this is the time of its report.
    ended_ms: u64,
    /// Whether it continues a stay whose end was not reported.
    may_be_several: bool,
}

impl FileClients<'_> {
    pub(super) fn list(&self, reports: &[AgedReport]) -> PresenceList {
        let mut clients = Vec::new();
        let mut stopped = BTreeSet::new();
        for rows in self.rows_by_description(reports) {
            let reads = rows.iter().filter_map(|row| Some((row.read_ms()?, *row)));
            let last_read = reads.min_by_key(|(age_ms, _)| *age_ms).map(|(_, row)| row);

            for program in programs(&rows).iter().filter(|it| it.state != StayState::HungUp) {
                if program.row.source.has_ended {
                    stopped.insert(&program.row.source.report.node);
                } else if clients.len() <= LISTED_MAX {
                    clients.push((self.listed(program.row, last_read), program.doubt()));
                }
            }
        }

        let mut gaps = Vec::from_iter(stopped.into_iter().cloned().map(ListGap::Stopped));
        gaps.extend((clients.len() > LISTED_MAX).then_some(ListGap::TooLong));
        clients.truncate(LISTED_MAX);
        clients.sort_by_key(|(listed, _)| Name::clone(&listed.subscriber.client.node));
        PresenceList { clients, gaps }
    }

    fn rows_by_description<'a>(&self, reports: &'a [AgedReport]) -> Vec<Vec<ClientRow<'a>>> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for source in reports {
            let clients = source.report.clients.iter();
            for client in clients.filter(|it| &*it.namespace == self.namespace) {
                let Some(file) = client.files.iter().find(|it| it.held.file == *self.file) else {
                    continue;
                };
                let AppClient { id, app, labels, address, .. } = &client.client;
                let description = (address, id, app, labels, &client.protocol);
                groups.entry(description).or_default().push(ClientRow { source, client, file });
            }
        }
        groups.into_values().collect()
    }

    /// Describes a program. Its last read counts, whichever agent has answered it.
    fn listed(&self, row: ClientRow<'_>, last_read: Option<ClientRow<'_>>) -> ListedClient {
        let known = last_read.unwrap_or(row);
        let mut subscriber = known.client.subscriber(Vec::new());
        // The agent has the permission only for its own node.
        subscriber.client.node = Name::clone(&known.source.report.node);

        // A client reads after each notification. That is only assumed if the read may have been lost.
        let may_lack_read = known.read_ms().is_none_or(|age_ms| age_ms >= self.reads_known_ms);
        let stored = self.tables.live_file(self.file);
        let is_notified = stored.is_some_and(|stored| row.file.notified >= stored.modify_index);

        let mut held = known.file.held.clone();
        let state = self.compare(&subscriber.client, &mut held, may_lack_read && is_notified);
        subscriber.files.push(held);
        subscriber.client.node = Name::clone(&row.source.report.node);
        ListedClient { subscriber, state, error: Name::clone(&row.client.error) }
    }

    /// Compares a client's release with the one that it should have. If their contents are equal, as
    /// after a promotion, the client need not read again, and `held` gets the newer number and rule.
    fn compare(
        &self,
        client: &AppClient,
        held: &mut SubscribedFile,
        is_assumed: bool,
    ) -> DeliveryState {
        let row = self.tables.live_file(self.file);
        let rule = row.and_then(|row| row.rules.iter().find(|rule| rule.matches(client)));
        let wanted = rule.map(|rule| rule.release).or(row.map(|row| row.current)).unwrap_or(0);

        let hash = |number| self.tables.release(self.file, number).map(|it| it.content.hash);
        let has_content = hash(wanted).is_some() && hash(wanted) == hash(held.release);
        if held.release != wanted && !has_content && !is_assumed {
            return DeliveryState::Behind;
        }

        held.release = wanted;
        held.rule = rule.map(|rule| Name::clone(&rule.id)).unwrap_or_default();
        DeliveryState::Current
    }
}

impl ClientRow<'_> {
    fn read_ms(&self) -> Option<u64> {
        Some(self.file.read_age_ms?.saturating_add(self.source.age_ms))
    }
}

impl Program<'_> {
    fn doubt(&self) -> Option<ClientDoubt> {
        let is_late = self.state == StayState::Answered && self.ended_ms > POLL_LATE_MS;
        self.may_be_several
            .then_some(ClientDoubt::Several)
            .or(is_late.then_some(ClientDoubt::Ended))
    }

    /// Orders the stays by how likely a new one continues them. Only the last rank leaves a doubt.
    fn rank(&self) -> usize {
        match self.state {
            StayState::HungUp => 1,
            StayState::Waiting if !self.row.source.has_ended => 2,
            StayState::Waiting | StayState::Answered => 0,
        }
    }
}

/// Returns the fewest programs that explain the stays of one description.
fn programs<'a>(rows: &[ClientRow<'a>]) -> Vec<Program<'a>> {
    let stays = rows.iter().flat_map(|row| {
        row.file.stays.iter().map(|stay| Program {
            row: *row,
            state: stay.state,
            began_ms: stay.age_ms.saturating_add(row.source.age_ms),
            ended_ms: stay.end_age_ms.saturating_add(row.source.age_ms),
            may_be_several: false,
        })
    });
    let mut stays = Vec::from_iter(stays);
    stays.sort_by_key(|stay| std::cmp::Reverse(stay.began_ms));

    // For each rank, the ends and positions of the stays that no other one continues.
    let mut last: [BTreeSet<(u64, usize)>; 3] = Default::default();
    for at in 0..stays.len() {
        let earliest = stays[at].began_ms.saturating_sub(rt::millis(STAY_PAUSE_MAX));
        let continued = last.iter().enumerate().find_map(|(rank, ends)| {
            // An agent counts its own programs exactly.
            let mut candidates = ends.range((earliest, 0)..).take(CANDIDATES_MAX);
            let &(ended_ms, earlier) = candidates.find(|(_, earlier)| {
                !std::ptr::eq(stays[*earlier].row.source, stays[at].row.source)
            })?;
            Some((rank, ended_ms, earlier))
        });

        if let Some((rank, ended_ms, earlier)) = continued {
            last[rank].remove(&(ended_ms, earlier));
            stays[at].may_be_several = rank == 2 || stays[earlier].may_be_several;
        }
        last[stays[at].rank()].insert((stays[at].ended_ms, at));
    }

    let positions: BTreeSet<usize> = last.iter().flatten().map(|(_, at)| *at).collect();
    let stays = stays.into_iter().enumerate();
    stays.filter(|(at, _)| positions.contains(at)).map(|(_, stay)| stay).collect()
}
