//! Finds the most recent changes, by comparing each response with the previous one.

use std::collections::{BTreeMap, VecDeque};

use tokio::time::Instant;

use super::facts::DataSource;

/// Largest number of changes that are remembered.
const CHANGES_MAX: usize = 1_000;
/// Maximum number of earlier changes that are shown at the start. They are taken from the first
/// response: the subjects with the highest indexes changed last.
const EARLIER_MAX: usize = 50;

/// Something that can change.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ChangedObject {
    Leader,
    Member(String),
    /// Node and id of an instance of a service.
    Instance(String, String),
    /// Node and id of a check.
    Check(String, String),
}

/// The state of a subject in one response.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct ObservedState {
    /// Describes the subject.
    pub(super) what: String,
    pub(super) state: String,
    /// Why the state is not good.
    pub(super) reason: String,
    /// Raft index of the last change; 0 if there is none.
    pub(super) index: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ObservedChange {
    /// When the change was seen. `None` if it happened before this command was started.
    pub(super) at: Option<Instant>,
    pub(super) what: String,
    /// The state before, if it is known.
    pub(super) before: Option<String>,
    pub(super) now: String,
    pub(super) reason: String,
}

/// The most recent changes.
#[derive(Debug, Default)]
pub(super) struct RecentChanges {
    /// The last response of each source.
    last: BTreeMap<DataSource, BTreeMap<ChangedObject, ObservedState>>,
    /// Oldest first. When it is full, the oldest change is dropped.
    changes: VecDeque<ObservedChange>,
}

impl RecentChanges {
    /// Compares the subjects in a response with those in the last response of the same source.
    pub(super) fn observe(
        &mut self,
        source: DataSource,
        seen: BTreeMap<ChangedObject, ObservedState>,
        now: Instant,
    ) {
        match self.last.get(&source) {
            Some(last) => self.changes.extend(compare(last, &seen, now)),
            None => earlier(&seen).into_iter().for_each(|change| self.changes.push_front(change)),
        }
        let excess = self.changes.len().saturating_sub(CHANGES_MAX);
        self.changes.drain(..excess);
        self.last.insert(source, seen);
    }

    pub(super) fn newest_first(&self) -> impl Iterator<Item = &ObservedChange> {
        self.changes.iter().rev()
    }
}

/// Returns the changes that happened before the first response, newest first.
fn earlier(seen: &BTreeMap<ChangedObject, ObservedState>) -> Vec<ObservedChange> {
    let mut indexed: Vec<&ObservedState> = seen.values().filter(|one| one.index > 0).collect();
    indexed.sort_by_key(|one| std::cmp::Reverse(one.index));
    let change = |one: &ObservedState| ObservedChange {
        at: None,
        what: one.what.clone(),
        before: None,
        now: one.state.clone(),
        reason: one.reason.clone(),
    };
    indexed.into_iter().take(EARLIER_MAX).map(change).collect()
}

fn compare(
    last: &BTreeMap<ChangedObject, ObservedState>,
    seen: &BTreeMap<ChangedObject, ObservedState>,
    at: Instant,
) -> Vec<ObservedChange> {
    let change = |one: &ObservedState, before: Option<&ObservedState>, now: &str| ObservedChange {
        at: Some(at),
        what: one.what.clone(),
        before: before.map(|before| before.state.clone()),
        now: now.to_owned(),
        reason: one.reason.clone(),
    };
    let mut changes = Vec::new();
    for (subject, one) in seen {
        let before = last.get(subject);
        let is_check = matches!(subject, ChangedObject::Check(..));
        match before {
            Some(before) if before.state != one.state => {
                changes.push(change(one, Some(before), &one.state));
            }
            // An instance has no state of its own, but its port or its tags can change.
            Some(before) if before.index != one.index && !is_check => {
                changes.push(change(one, None, "changed"));
            }
            Some(_) => {}
            // Leave out new checks that pass: usually their instance is new too, and is listed.
            None if is_check && one.state == "passing" => {}
            None => changes.push(change(one, None, &one.state)),
        }
    }
    for (subject, one) in last.iter().filter(|(subject, _)| !seen.contains_key(subject)) {
        if !matches!(subject, ChangedObject::Check(..)) {
            changes.push(ObservedChange {
                reason: String::new(),
                ..change(one, Some(one), "removed")
            });
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observed(what: &str, state: &str, index: u64) -> ObservedState {
        ObservedState { what: what.into(), state: state.into(), index, ..ObservedState::default() }
    }

    fn instance(id: &str) -> ChangedObject {
        ChangedObject::Instance("n".into(), id.into())
    }

    fn check(id: &str) -> ChangedObject {
        ChangedObject::Check("n".into(), id.into())
    }

    fn told(changes: &RecentChanges) -> Vec<String> {
        let text = |one: &ObservedChange| {
            let before = one.before.as_deref().unwrap_or("-");
            format!("{} {before} {} {}", one.what, one.now, one.at.is_some())
        };
        changes.newest_first().map(text).collect()
    }

    #[test]
    fn first_response_gives_the_newest_changes_and_later_ones_the_differences() {
        let (mut changes, now) = (RecentChanges::default(), Instant::now());
        let first = BTreeMap::from([
            (instance("db"), observed("db", "registered", 5)),
            (instance("web"), observed("web", "registered", 7)),
            (check("a"), observed("a", "passing", 9)),
        ]);
        changes.observe(DataSource::Catalog, first.clone(), now);
        let earlier = ["a - passing false", "web - registered false", "db - registered false"];
        assert_eq!(told(&changes), earlier);

        changes.observe(DataSource::Catalog, first, now);
        assert_eq!(told(&changes), earlier, "nothing has changed");

        let second = BTreeMap::from([
            (instance("web"), observed("web", "registered", 10)),
            (instance("new"), observed("new", "registered", 11)),
            (check("a"), observed("a", "critical", 12)),
            (check("b"), observed("b", "passing", 11)),
        ]);
        changes.observe(DataSource::Catalog, second, now);
        let differences = [
            "db registered removed true",
            "a passing critical true",
            "web - changed true",
            "new - registered true",
        ];
        assert_eq!(told(&changes)[..4], differences);
    }

    #[test]
    fn oldest_changes_are_dropped() {
        let (mut changes, now) = (RecentChanges::default(), Instant::now());
        changes.observe(DataSource::Members, BTreeMap::new(), now);
        let many = |state: &str| {
            let member = |i: usize| (ChangedObject::Member(i.to_string()), observed("m", state, 0));
            (0..CHANGES_MAX).map(member).collect()
        };
        changes.observe(DataSource::Members, many("alive"), now);
        changes.observe(DataSource::Members, many("failed"), now);
        assert_eq!(told(&changes).len(), CHANGES_MAX);
        assert!(told(&changes).iter().all(|text| text == "m alive failed true"));
    }
}
