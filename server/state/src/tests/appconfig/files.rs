//! Publishing, drafts, grey rules, tags and rollbacks, and the reads of their results.

use model::appconfig::limits::{APP_FILES_MAX, BATCH_FILES_MAX, RULES_MAX, TAGS_MAX};
use model::appconfig::{AppClient, ConflictKindV1, OldReleasesV1};
use model::command::RetryV1;
use model::row::AppFormatV1;
use model::rpc::Op;
use model::{LogIndex, NodeId};

use super::*;
use crate::tests::restore::restore;

fn conflict(kind: ConflictKindV1, expected: u64, current: u64) -> AppRejectionV1 {
    AppRejectionV1::Conflict { file: id("f"), kind, expected, current }
}

fn roll_back_to(time_ms: u64, name_prefix: &str) -> AppChangeV1 {
    app_change(AppEditV1::Rollback { time_ms, name_prefix: name_prefix.into(), variant: None })
}

fn whole_app(content_bytes_max: u32) -> AppRead {
    AppRead::Files { app: APP.into(), variant: None, names: None, content_bytes_max }
}

#[test]
fn equal_content_creates_a_release_only_with_force() {
    let mut machine = Machine::default();
    let first = machine.edit(publish("f.yml", "a"));
    assert_eq!((first.changed, first.files[0].release, first.created_releases), (true, 1, 1));
    let again = machine.edit(publish("f.yml", "a"));
    assert_eq!((again.changed, again.files[0].changed, again.files[0].release), (false, false, 1));
    assert_eq!(machine.changes, []);
    machine.edit(file_change("f.yml", publish_if(plain("a"), None, true)));
    let view = machine.view(&id("f.yml")).expect("published");
    assert_eq!((view.file.current, view.file.format), (2, AppFormatV1::Yaml));
}

#[test]
fn a_batch_with_a_failed_condition_changes_nothing() {
    let mut machine = Machine::default();
    machine.edit(publish("f", "a"));
    let stale = file_change("f", publish_if(plain("b"), Some(0), false));
    let rejection = machine.try_edit(vec![publish("other", "x"), stale]);
    assert_eq!(rejection, Err(conflict(ConflictKindV1::Release, 0, 1)));
    assert_eq!((machine.text("f").as_deref(), machine.text("other")), (Some("a"), None));
}

#[test]
fn a_deleted_file_continues_its_numbers_and_can_be_restored() {
    let mut machine = Machine::default();
    machine.edit(publish("f", "a"));
    assert!(machine.edit(delete("f")).files[0].deleted);
    assert!(!machine.edit(delete("f")).changed);
    let outcome = machine.edit(file_change("f", FileEditV1::Rollback { to: 1, cas: Some(0) }));
    assert_eq!((outcome.files[0].release, outcome.files[0].source), (3, 1));
    assert_eq!(machine.kinds("f"), ["publish", "delete", "rollback"]);
    assert_eq!(machine.text("f").as_deref(), Some("a"));
}

#[test]
fn a_draft_is_published_only_at_its_revision_and_on_its_base() {
    let mut machine = Machine::default();
    let save = |text, cas| file_change("f", save_draft(plain(text), cas));
    let release = |revision, cas| file_change("f", publish_draft(revision, cas));
    assert_eq!(machine.rejected(release(1, None)), AppRejectionV1::NoDraft(id("f")));
    assert_eq!(machine.edit(save("a", Some(0))).files[0].draft_revision, 1);
    assert_eq!(machine.rejected(save("b", Some(0))), conflict(ConflictKindV1::DraftRevision, 0, 1));
    machine.edit(publish("f", "direct"));
    assert_eq!(machine.rejected(release(1, None)), conflict(ConflictKindV1::DraftBase, 0, 1));
    assert_eq!(machine.edit(release(1, Some(1))).files[0].draft_revision, 0);
    assert_eq!(machine.text("f").as_deref(), Some("a"));
    // An editor who still has revision 1 must not publish the next draft by mistake.
    let next = machine.edit(save("c", Some(0)));
    assert_eq!((next.files[0].draft_revision, next.files[0].draft_base), (2, 2));
    assert_eq!(machine.rejected(release(1, None)), conflict(ConflictKindV1::DraftRevision, 1, 2));
}

#[test]
fn a_grey_rule_keeps_its_seed_and_release_until_it_is_promoted() {
    let mut machine = Machine::default();
    let set = |update| file_change("f", FileEditV1::SetRule(update));
    let new = || set(rule(None, 0, Some(plain("grey"))));
    assert_eq!(machine.rejected(new()), AppRejectionV1::NoFile(id("f")));
    machine.edit(publish("f", "a"));
    let seeded = AppCommandV1 { seed: 77, ..AppCommandV1::new(vec![new()]) };
    machine.run(Command::AppConfigV1(Box::new(seeded)));
    let chosen = |machine: &Machine| {
        text_of(machine.view(&id("f")).expect("published").choose(&AppClient::default()).0)
    };
    assert_eq!(chosen(&machine), "a");
    let raised = machine.edit(set(rule(Some("r1"), 10_000, Some(plain("grey")))));
    assert_eq!((&*raised.files[0].rule, raised.files[0].release), ("r1", 2));
    assert_eq!(machine.edit(publish("f", "b")).files[0].active_rules, [Name::from("r1")]);
    assert_eq!(machine.view(&id("f")).expect("published").file.rules[0].seed, 77);
    assert_eq!(chosen(&machine), "grey");
    let urgent = RuleUpdateV1 { priority: Some(1), ..rule(None, 10_000, Some(plain("urgent"))) };
    machine.edit(set(urgent));
    assert_eq!(chosen(&machine), "urgent");
    let promoted =
        machine.edit(file_change("f", FileEditV1::Promote { id: "r1".into(), cas: None }));
    assert_eq!(promoted.files[0].active_rules, [Name::from("r2")]);
    assert_eq!(machine.kinds("f"), ["publish", "grey", "publish", "grey", "promote"]);
    assert_eq!(machine.text("f").as_deref(), Some("grey"));
}

#[test]
fn an_app_is_rolled_back_to_a_point_in_time() {
    let mut machine = Machine { now_ms: 100, ..Machine::default() };
    for name in ["db/changed", "db/deleted", "db/same", "outside"] {
        machine.edit(publish(name, "old"));
    }
    machine.now_ms = 200;
    machine.edit(delete("db/deleted"));
    for name in ["db/changed", "db/new", "outside"] {
        machine.edit(publish(name, "new"));
    }
    let outcome = machine.edit(roll_back_to(199, "db/"));
    let files = outcome.files.iter().map(|it| (&*it.file.name, it.deleted));
    let expected = [("db/changed", false), ("db/deleted", false), ("db/new", true)];
    assert_eq!(files.collect::<Vec<_>>(), expected);
    let texts = ["db/changed", "db/deleted", "outside"].map(|name| machine.text(name));
    assert_eq!(texts.each_ref().map(Option::as_deref), [Some("old"), Some("old"), Some("new")]);
    machine.edit(file_change("outside", FileEditV1::RemoveReleases(OldReleasesV1::Before(2))));
    let rejection = machine.rejected(roll_back_to(199, ""));
    assert_eq!(rejection, AppRejectionV1::HistoryTooShort(id("outside")));
}

#[test]
fn the_numbers_of_rules_and_tags_are_limited() {
    let mut machine = Machine::default();
    machine.edit(publish("f", "a"));
    let new_rule = file_change("f", FileEditV1::SetRule(rule(None, 1, Some(plain("grey")))));
    machine.try_edit(vec![new_rule.clone(); RULES_MAX]).expect("accepted");
    assert_eq!(machine.rejected(new_rule), AppRejectionV1::TooManyRules(id("f")));
    let tag = |n: usize| app_change(AppEditV1::SetTag(n.to_string().into()));
    machine.try_edit((0..TAGS_MAX).map(tag).collect()).expect("accepted");
    assert_eq!(machine.rejected(tag(TAGS_MAX)), AppRejectionV1::TooManyTags(APP.into()));
    machine.edit(publish("f", "b"));
    assert!(machine.edit(tag(0)).changed, "an existing tag can still be moved");
}

#[test]
fn the_current_and_grey_contents_must_fit_into_one_reply() {
    let mut machine = Machine::default();
    let sized = |mib: u32| AppContentV1 { size: mib << 20, ..plain(&mib.to_string()) };
    let grey = |mib| file_change("f", FileEditV1::SetRule(rule(None, 1, Some(sized(mib)))));
    let current = |mib| file_change("f", FileEditV1::publish(sized(mib)));
    machine.try_edit(vec![current(7), grey(8)]).expect("accepted");
    for change in [grey(1), current(8)] {
        assert_eq!(machine.rejected(change), AppRejectionV1::TooLargeWithRules(id("f")));
    }
}

#[test]
fn a_full_app_takes_no_further_file_but_its_keys_can_be_written() {
    let mut machine = Machine::default();
    let mut changes: Vec<_> = (0..APP_FILES_MAX).map(|n| publish(&n.to_string(), "")).collect();
    changes.push(app_change(bind("k/")));
    let outcome = machine.try_edit(changes).expect("accepted");
    assert_eq!((outcome.files.len(), outcome.created_releases), (BATCH_FILES_MAX, 10_000));
    assert_eq!(machine.rejected(publish("more", "")), AppRejectionV1::AppFull(APP.into()));
    machine.set("k/more", "x");
    assert_eq!((machine.text("more"), machine.state.appconfig(NS).plain_keys()), (None, 1));
}

#[test]
fn a_retried_write_gets_its_first_outcome() {
    let mut machine = Machine::default();
    let retry = Some(RetryV1 { origin: NodeId([1; 16]), seq: 1, oldest_open: 1 });
    let write = || command(vec![file_change("f", publish_if(plain("a"), Some(0), true))]);
    let first = machine.run_retry(write(), retry);
    assert!(matches!(first, Outcome::AppConfig(_)), "{first:?}");
    assert_eq!(machine.run_retry(write(), retry), first);
    assert_eq!(machine.numbers("f"), [1]);
}

#[test]
fn the_index_of_a_file_ignores_other_files_and_survives_its_removal() {
    let mut machine = Machine::at(9);
    let reads: [Op; 3] =
        [AppRead::File(id("f")).into(), AppRead::File(id("missing")).into(), whole_app(0).into()];
    let indexes = |machine: &Machine| reads.each_ref().map(|read| machine.index_of(read));
    machine.edit(publish("f", "a"));
    machine.edit(AppChangeV1::File(AppFileIdV1::new("web", "f"), FileEditV1::publish(plain("a"))));
    machine.edit(file_change("f", save_draft(plain("b"), None)));
    assert_eq!(indexes(&machine), [10, 1, 10]);
    machine.edit(delete("f"));
    machine.edit(file_change("f", FileEditV1::RemoveReleases(OldReleasesV1::Before(u64::MAX))));
    assert_eq!(indexes(&machine), [14, 14, 14]);
    assert!(machine.ask(&reads[0]).missing);
}

#[test]
fn a_read_of_several_files_omits_contents_above_its_limits() {
    let mut machine = Machine::default();
    for (name, bytes) in [("a", 5 << 20), ("b", 4 << 20), ("c", 3), ("d", 4)] {
        // The hash does not matter here, and takes long in a debug build.
        let content =
            AppContentV1 { bytes: vec![0; bytes].into(), size: bytes as u32, ..plain("") };
        machine.edit(file_change(name, FileEditV1::publish(content)));
    }
    let omitted = |bytes_max| match machine.reply(whole_app(bytes_max)) {
        AppReply::Files(views) => views
            .iter()
            .map(|it| it.current.content.body == ContentBody::Omitted)
            .collect::<Vec<_>>(),
        other => panic!("{other:?}"),
    };
    assert_eq!(omitted(3), [true, true, false, true]);
    assert_eq!(omitted(u32::MAX), [false, true, false, false]);
}

#[test]
fn the_list_of_files_has_drafts_and_continues_after_a_file() {
    let mut machine = Machine::default();
    let draft = file_change("b", save_draft(plain("x"), None));
    let changes = vec![publish("a", "x"), draft, publish("c", "x"), delete("c"), publish("d", "x")];
    machine.try_edit(changes).expect("accepted");
    let names = |deleted, after: Option<&str>| {
        let (app, after) = (APP.into(), after.map(id));
        match machine.reply(AppRead::List { app, variant: None, deleted, after, limit: 9 }) {
            AppReply::List(rows) => rows.iter().map(|row| &*row.id.name).collect::<String>(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(
        [names(false, None), names(true, None), names(true, Some("b"))],
        ["abd", "abcd", "cd"]
    );
}

#[test]
fn stored_content_does_not_keep_the_buffer_of_its_request_alive() {
    let mut machine = Machine::default();
    let buffer = bytes::Bytes::from(vec![b'x'; 1 << 16]);
    let content = AppContentV1::plain(buffer.slice(..3));
    machine.edit(file_change("f", save_draft(content.clone(), None)));
    machine.edit(file_change("f", FileEditV1::publish(content)));
    assert!(buffer.is_unique());
}

#[test]
fn a_restore_brings_back_files_with_a_higher_index() {
    let mut archive = Machine::at(500);
    archive.edit(publish("f", "old"));
    archive.edit(app_change(AppEditV1::SetTag("t".into())));
    archive.try_edit(vec![publish("gone", "x"), delete("gone")]).expect("accepted");
    archive.edit(file_change("gone", FileEditV1::RemoveReleases(OldReleasesV1::Before(9))));
    let mut machine = Machine::default();
    machine.try_edit(vec![publish("f", "new"), publish("newer", "x")]).expect("accepted");
    assert_eq!(restore(&mut machine, &archive), Outcome::Done);
    assert_eq!((machine.text("f").as_deref(), machine.text("newer")), (Some("old"), None));
    for read in random::reads().into_iter().chain([AppRead::File(id("f")).into()]) {
        assert_eq!(machine.ask(&read).index, LogIndex(machine.index), "{read:?}");
    }
    assert_eq!(machine.edit(publish("f", "next")).files[0].release, 2);
}

#[test]
fn layers_are_own_and_public_files_with_a_name_in_any_case() {
    let mut machine = Machine::default();
    let put = |path: &str, variant: &str, public: bool| {
        let attributes = AppAttributesV1 { public: Some(public), ..Default::default() };
        let content = plain("a");
        let edit =
            FileEditV1::Publish { content, attributes, import: false, force: false, cas: None };
        AppChangeV1::File(AppFileIdV1::parse(path, variant).expect("valid"), edit)
    };
    let layers = |machine: &Machine| {
        let variants = vec![Name::default(), "eu".into()];
        match machine.reply(AppRead::Layers { app: APP.into(), name: "Db".into(), variants }) {
            AppReply::Files(views) => views.iter().map(|it| it.file.id.to_string()).collect(),
            other => vec![format!("{other:?}")],
        }
    };
    for (path, variant, public) in [
        ("base/DB", "", true),
        ("base/DB", "us", true),
        ("base/db2", "", true),
        ("shop/db", "eu", true),
        ("web/db", "", false),
    ] {
        machine.edit(put(path, variant, public));
    }
    assert_eq!(layers(&machine), ["shop/db (variant eu)", "base/DB"]);
    machine.edit(put("base/DB", "", false));
    assert_eq!(layers(&machine), ["shop/db (variant eu)"]);
}

/// Hides the files whose names end with an odd digit, and counts the entries that it is asked about.
#[derive(Default)]
struct EvenFiles(std::cell::Cell<usize>);

impl crate::ListVisibility for EvenFiles {
    fn shows_summary(&self, row: &model::appconfig::FileSummary, _: bool) -> bool {
        self.shows_releases(&row.id)
    }

    fn shows_releases(&self, file: &AppFileIdV1) -> bool {
        self.0.set(self.0.get() + 1);
        file.name.ends_with(['0', '2', '4', '6', '8'])
    }
}

#[test]
fn a_page_builds_only_the_entries_up_to_its_last_visible_one() {
    let mut machine = Machine::default();
    for batch in 0..6 {
        let changes = (0..100).map(|n| publish(&format!("f{batch}{n:02}"), "a")).collect();
        machine.try_edit(changes).expect("accepted");
    }
    let page = |read: AppRead| {
        let visibility = EvenFiles::default();
        let found = machine.state.appconfig(NS).read_for(&read, &visibility);
        let Body::AppConfig(reply) = found.body else { panic!("{found:?}") };
        let files: Vec<AppFileIdV1> = match *reply {
            AppReply::List(rows) => rows.into_iter().map(|row| row.id).collect(),
            AppReply::NewReleases(rows) => rows.into_iter().map(|row| row.file).collect(),
            other => panic!("{other:?}"),
        };
        assert!(visibility.0.get() <= files.len());
        format!("{} to {}: {}", files[0].name, files[files.len() - 1].name, files.len())
    };

    let after = Some(id("f099"));
    let files = AppRead::List { app: APP.into(), variant: None, deleted: false, after, limit: 10 };
    assert_eq!(page(files), "f100 to f118: 19");
    let releases = |after| AppRead::NewReleases { app: None, name: None, after };
    assert_eq!(page(releases(None)), "f580 to f599: 20");
    // The 256th visible release is in the last log entry, which is not split.
    assert_eq!(page(releases(Some(LogIndex::ZERO))), "f000 to f599: 600");
    let AppReply::NewReleases(all_visible) = machine.reply(releases(Some(LogIndex::ZERO))) else {
        panic!("releases")
    };
    assert_eq!(all_visible.len(), 300);
}
