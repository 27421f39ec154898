//! Plays random histories of sources, users and syncs on a model of clusters, and checks the rules.

use std::collections::{BTreeMap, BTreeSet};

use client::kv::KvEntry;
use proptest::prelude::*;

use super::keys::{KeyMark, KeyTree};
use super::*;
use crate::files::record::{CopiedRelease, StoredDraft, hash_of};

const MALFORMED: &str = "{";

fn planner(sync: &str, source: SourceKind) -> FilePlanner {
    FilePlanner { mark: SyncMark { sync: sync.into(), source }, adopts: false }
}

fn file_id() -> impl Strategy<Value = FileId> {
    ("|label:x", "[ab]\\.json").prop_map(|(variant, name)| FileId::new(&variant, &name))
}

/// `None` is a deletion.
fn content() -> impl Strategy<Value = Option<&'static str>> {
    prop::option::weighted(0.8, prop::sample::select(&["1", "2", "3", "1", "2", MALFORMED][..]))
}

fn hash(content: Option<&str>) -> Option<String> {
    content.map(|content| hash_of(content.as_bytes()))
}

#[derive(Debug, Clone)]
enum Event {
    Commit(FileId, Option<&'static str>),
    ChangeHere(FileId, Option<&'static str>),
    OtherSync(FileId),
    PublishDrafts,
    Sync { is_source_known: bool },
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        6 => (file_id(), content()).prop_map(|(id, content)| Event::Commit(id, content)),
        2 => (file_id(), content()).prop_map(|(id, content)| Event::ChangeHere(id, content)),
        1 => file_id().prop_map(Event::OtherSync),
        2 => Just(Event::PublishDrafts),
        6 => prop::bool::weighted(0.8).prop_map(|is_source_known| Event::Sync { is_source_known }),
    ]
}

fn file<'a>(app: &'a mut StoredApp, id: &FileId) -> &'a mut StoredFile {
    let entry = app.files.entry(id.clone()).or_insert_with(|| Ok(StoredFile::default()));
    entry.as_mut().expect("readable")
}

fn release(file: &mut StoredFile, hash: Option<String>, mark: Option<&SyncMark>, index: u64) {
    file.release = if hash.is_some() { index } else { 0 };
    if let Some(mark) = mark.cloned() {
        file.copy = Some(CopiedRelease { mark, hash: hash.clone(), comment: String::new(), index });
    }
    file.hash = hash;
}

fn apply(app: &mut StoredApp, plan: &AppPlan, mark: &SyncMark, index: u64) {
    for (id, _) in &plan.dropped_drafts {
        file(app, id).draft = None;
    }
    let needs_approvals = app.needs_approvals;
    for change in plan.changes.iter().flatten() {
        let (hash, file) = (change.file.as_ref().map(|it| it.hash.clone()), file(app, &change.id));
        if needs_approvals {
            let (base, is_secret) = (change.release, change.is_secret);
            file.draft = Some(StoredDraft {
                revision: index,
                is_own: true,
                base,
                hash,
                is_secret,
                ..StoredDraft::default()
            });
        } else {
            release(file, hash, Some(mark), index);
        }
    }
}

fn source_app(files: &BTreeMap<FileId, &'static str>) -> SourceApp {
    let present =
        |content: &'static str| SourceState::Present(Rc::new(SourceFile::new(content.into())));
    let files = files.iter().map(|(id, content)| (id.clone(), present(content))).collect();
    SourceApp { files, ..SourceApp::empty() }
}

proptest! {
    #[test]
    fn files_follow_the_rules(events in prop::collection::vec(event(), 1..60), needs_approvals: bool) {
        let (own, other) = (planner("own", SourceKind::Git), planner("other", SourceKind::Git));
        let (mut git, mut app) = (BTreeMap::new(), StoredApp { needs_approvals, ..StoredApp::default() });
        // For each file that the sync has made: the content that it has written last.
        let mut written = BTreeMap::<FileId, Option<String>>::new();
        for (index, event) in (1..).zip(events) {
            let is_source_known = match event {
                Event::Sync { is_source_known } => is_source_known,
                Event::Commit(id, content) => {
                    git.remove(&id);
                    git.extend(content.map(|content| (id, content)));
                    continue;
                }
                Event::ChangeHere(id, content) => {
                    release(file(&mut app, &id), hash(content), None, index);
                    continue;
                }
                Event::OtherSync(id) => {
                    if file(&mut app, &id).hash.is_none() {
                        release(file(&mut app, &id), hash(Some("9")), Some(&other.mark), index);
                        written.remove(&id);
                    }
                    continue;
                }
                Event::PublishDrafts => {
                    for (id, file) in &mut app.files {
                        let file = file.as_mut().expect("readable");
                        let draft = file.draft.take_if(|draft| draft.base == file.release);
                        if let Some(draft) = draft.filter(|draft| draft.hash != file.hash) {
                            written.insert(id.clone(), draft.hash.clone());
                            release(file, draft.hash, Some(&own.mark), index);
                        }
                    }
                    continue;
                }
            };
            let source = if is_source_known { source_app(&git) } else { SourceApp::default() };
            let plan = own.plan("app", &source, &app);
            prop_assert!(is_source_known || (plan.changes.is_empty() && plan.dropped_drafts.is_empty()));
            let wanted = |id: &FileId| hash(git.get(id).copied());
            for changes in &plan.changes {
                prop_assert!(changes.is_sorted_by_key(|it| it.file.is_none()), "additions come first");
                for change in changes {
                    let id = &change.id;
                    prop_assert!(git.get(id) != Some(&MALFORMED));
                    prop_assert!(written.contains_key(id) || file(&mut app, id).hash.is_none(), "not its own");
                    if !needs_approvals {
                        prop_assert!(written.insert(id.clone(), wanted(id)) != Some(wanted(id)), "undoes a rollback");
                    }
                }
            }
            apply(&mut app, &plan, &own.mark, index);
            let again = own.plan("app", &source, &app);
            prop_assert!(again.changes.is_empty() && again.dropped_drafts.is_empty(), "not at rest");
            for id in git.keys().chain(written.keys()).filter(|_| is_source_known) {
                let is_held = git.iter().any(|(it, content)| it.variant == id.variant && *content == MALFORMED);
                let is_named = again.problems.iter().chain(&again.notes)
                    .any(|line| line.trim_start_matches("warning: ").starts_with(&id.title("app")));
                let is_equal = file(&mut app, id).hash == wanted(id);
                prop_assert!(is_equal || is_named || is_held, "{id:?} differs silently");
            }
        }
    }

    #[test]
    fn a_malformed_file_holds_back_its_variant_and_no_other(bad in file_id(), good in prop::collection::btree_set(file_id(), 0..4)) {
        let mut git: BTreeMap<_, _> = good.into_iter().map(|id| (id, "1")).collect();
        git.insert(bad.clone(), MALFORMED);
        let plan = planner("own", SourceKind::Git).plan("app", &source_app(&git), &StoredApp::default());
        let changed: Vec<&FileId> = plan.changes.iter().flatten().map(|change| &change.id).collect();
        prop_assert_eq!(changed, git.keys().filter(|id| id.variant != bad.variant).collect::<Vec<_>>());
        let (lines, level) = if bad.variant.is_empty() { (plan.problems, "") } else { (plan.notes, "warning: ") };
        let place = format!("{level}app/{}:1:", bad.name);
        prop_assert!(lines.len() == 1 && lines[0].starts_with(&place));
    }

    /// Each cluster copies from the one before it. `None` runs that sync, and a value is a user's write.
    #[test]
    fn keys_in_a_ring_come_to_rest_and_never_return(
        size in 2..4usize,
        events in prop::collection::vec((0..6usize, prop::option::of(("[ab]", content()))), 1..60),
    ) {
        let mut ring = vec![KeyTree::default(); size];
        let mut deleted = vec![BTreeSet::new(); size];
        let settling = (0..2 * size).map(|at| (at, None));
        let mut last_changes = Vec::new();
        for (index, (at, write)) in (1..).zip(events.into_iter().chain(settling)) {
            let (at, before) = (at % size, (at + size - 1) % size);
            if let Some((name, value)) = write {
                let key = format!("{at}/{name}");
                ring[at].rows.remove(&key);
                match value.map(str::to_owned) {
                    None => _ = deleted[at].insert(key),
                    value => _ = ring[at].rows.insert(key.clone(), KvEntry { key, value, modify_index: index, ..KvEntry::default() }),
                }
                continue;
            }
            let planner = planner("ring", SourceKind::Cluster);
            let wiped = planner.plan_keys(&KeyTree::default(), &ring[at], &BTreeSet::new());
            prop_assert!(wiped.removals.is_empty(), "an empty source removes keys");
            let plan = planner.plan_keys(&ring[before], &ring[at], &std::mem::take(&mut deleted[before]));
            last_changes.push(plan.writes.len() + plan.removals.len());
            for (row, _) in plan.writes {
                prop_assert!(row.key.starts_with(&before.to_string()), "a copy is copied again");
                let mark = KeyMark { sync: "ring".into(), source_index: row.modify_index, index };
                ring[at].marks.insert(row.key.clone(), mark);
                ring[at].rows.insert(row.key.clone(), KvEntry { modify_index: index, ..row });
            }
            for (key, _) in plan.removals {
                prop_assert!(ring[at].marks.remove(&key).is_some() && !ring[before].rows.contains_key(&key));
                ring[at].rows.remove(&key);
            }
            let of_origin = |tree: &KeyTree| -> Vec<_> {
                let rows = tree.rows.values().filter(|row| row.key.starts_with(&before.to_string()));
                rows.map(|row| (row.key.clone(), row.value.clone())).collect()
            };
            prop_assert_eq!(of_origin(&ring[at]), of_origin(&ring[before]));
        }
        prop_assert!(last_changes.iter().rev().take(size).all(|count| *count == 0), "not at rest");
    }
}

#[test]
fn a_missing_key_is_removed_only_if_another_one_shows_that_the_source_is_the_same() {
    let row = |key: &str, modify_index| {
        (key.to_owned(), KvEntry { key: key.into(), modify_index, ..KvEntry::default() })
    };
    let mark = |key: &str, source_index, index| {
        (key.to_owned(), KeyMark { sync: "own".into(), source_index, index })
    };
    // The missing key had the index 500 in the source, and was copied at 20.
    for (source_index, copied_at, is_removed) in [(400, 10, true), (600, 30, true), (7, 30, false)]
    {
        let source = KeyTree { rows: [row("other", source_index)].into(), ..KeyTree::default() };
        let stored = KeyTree {
            rows: [row("missing", 20), row("other", copied_at)].into(),
            marks: [mark("missing", 500, 20), mark("other", source_index, copied_at)].into(),
        };
        let plan =
            planner("own", SourceKind::Cluster).plan_keys(&source, &stored, &BTreeSet::new());
        assert_eq!((plan.removals.len() == 1, plan.problems.is_empty()), (is_removed, is_removed));
    }
}
