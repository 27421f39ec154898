//! Random commands of the configuration centre, and the reads that can find their results.

use model::appconfig::{OldReleasesV1, ReleaseSelector, ReviewChangeV1};
use model::rpc::Op;
use proptest::prelude::*;
use proptest::sample::select;

use super::secrets::wrapped;
use super::*;

const APPS: [&str; 2] = [APP, "web"];
const TEXTS: [&str; 3] = ["", "x", "y"];
const TAGS: [&str; 2] = ["t1", "t2"];
const RULES: [&str; 2] = ["r1", "r2"];

/// Below the prefixes of [`app_edit`], most of these files have one of the random keys.
pub(super) fn file_ids() -> Vec<AppFileIdV1> {
    let variant = AppFileIdV1 { variant: "eu".into(), ..id("b") };
    vec![id("b"), id("b/c"), variant, AppFileIdV1::new("web", "1")]
}

fn file_edit(content: BoxedStrategy<AppContentV1>) -> impl Strategy<Value = FileEditV1> {
    let cas = || prop::option::weighted(0.15, 0_u64..4);
    let rule_id = || select(&RULES[..]);
    let new_rule = (prop::option::of(rule_id()), prop::option::weighted(0.8, content.clone()));
    prop_oneof![
        6 => (content.clone(), cas(), prop::bool::weighted(0.2))
            .prop_map(|(content, cas, force)| publish_if(content, cas, force)),
        2 => (content, cas()).prop_map(|(content, cas)| save_draft(content, cas)),
        1 => cas().prop_map(|cas| FileEditV1::DropDraft { cas }),
        2 => (1_u64..3, cas()).prop_map(|(revision, cas)| publish_draft(revision, cas)),
        2 => cas().prop_map(|cas| FileEditV1::Delete { cas }),
        2 => (1_u64..5, cas()).prop_map(|(to, cas)| FileEditV1::Rollback { to, cas }),
        2 => new_rule.prop_map(|(id, content)| FileEditV1::SetRule(rule(id, 500, content))),
        1 => prop::option::of(rule_id())
            .prop_map(|id| FileEditV1::EndRule { id: id.map(Name::from) }),
        1 => rule_id().prop_map(|id| FileEditV1::Promote { id: id.into(), cas: None }),
        1 => (2_u64..9).prop_map(|number| FileEditV1::RemoveReleases(OldReleasesV1::Before(number))),
    ]
}

fn app_edit() -> impl Strategy<Value = AppEditV1> {
    let tag = || select(&TAGS[..]).prop_map(Name::from);
    prop_oneof![
        2 => (0_u64..60, select(&["", "b/"][..])).prop_map(|(time_ms, prefix)| {
            AppEditV1::Rollback { time_ms, name_prefix: prefix.into(), variant: None }
        }),
        2 => tag().prop_map(AppEditV1::SetTag),
        1 => tag().prop_map(AppEditV1::DeleteTag),
        2 => tag().prop_map(AppEditV1::ApplyTag),
        2 => (1_u32..4, 0_u64..30, 2_u32..5).prop_map(|(min, age_ms, max)| keep(min, age_ms, max)),
        4 => select(&["a/", "a/", "b/", "a/b/", ""][..]).prop_map(bind),
        1 => Just(AppEditV1::DeletePolicy),
    ]
}

fn change(content: BoxedStrategy<AppContentV1>) -> impl Strategy<Value = AppChangeV1> {
    let of_file = (select(file_ids()), file_edit(content));
    let of_app = (select(&APPS[..]), app_edit());
    prop_oneof![
        12 => of_file.prop_map(|(id, edit)| AppChangeV1::File(id, edit)),
        4 => of_app.prop_map(|(app, edit)| AppChangeV1::App(app.into(), edit)),
        1 => Just(AppChangeV1::Trim),
    ]
}

/// Commands without secrets.
pub(in crate::tests) fn plain_command() -> BoxedStrategy<Command> {
    let content = select(&TEXTS[..]).prop_map(plain).boxed();
    prop::collection::vec(change(content), 1..3).prop_map(command).boxed()
}

/// Commands about secrets, data keys and the budget.
pub(in crate::tests) fn further_command() -> BoxedStrategy<Command> {
    let content = (select(&TEXTS[..]), 1_u32..4).prop_map(|(text, key)| encrypted(text, key));
    let change = prop_oneof![
        6 => change(content.boxed()),
        2 => (1_u32..4).prop_map(|id| AppChangeV1::AddDataKey(wrapped(id, "m1"))),
        1 => (1_u32..4).prop_map(|id| AppChangeV1::RewrapDataKey(wrapped(id, "m2"))),
        1 => any::<bool>().prop_map(|secret| app_change(make_secret(secret))),
    ];
    let budget = (500_u64..4_000).prop_map(set_budget);
    prop_oneof![6 => change.prop_map(|one| command(vec![one])), 1 => budget].boxed()
}

/// Commands of two people, many of which concern the approvals of one file.
pub(in crate::tests) fn reviewed_command() -> BoxedStrategy<Command> {
    let content = || select(&TEXTS[..]).prop_map(plain).boxed();
    let vote = |(revision, approves)| ReviewChangeV1::Vote { file: id("b"), revision, approves };
    let review = prop_oneof![
        2 => (0_u32..2).prop_map(|approvals| ReviewChangeV1::Require { app: APP.into(), approvals }),
        1 => Just(ReviewChangeV1::ProposeDeletion { file: id("b"), cas: None }),
        4 => (1_u64..3, prop::bool::weighted(0.8)).prop_map(vote),
    ];
    let emergency = || AppChangeV1::Review(ReviewChangeV1::Override { reason: "fire".into() });
    let changes = prop_oneof![
        4 => review.prop_map(|review| vec![AppChangeV1::Review(review)]),
        1 => content().prop_map(|content| vec![file_change("b", save_draft(content, None))]),
        2 => file_edit(content()).prop_map(|edit| vec![file_change("b", edit)]),
        2 => change(content()).prop_map(move |change| vec![emergency(), change]),
    ];
    let signed = |(changes, person): (Vec<AppChangeV1>, &str)| {
        let mut command = AppCommandV1::new(changes);
        command.changes.insert(0, AppChangeV1::PrepareRestore(Vec::new()));
        command.author.accessor = person.into();
        Command::AppConfigV1(Box::new(command))
    };
    (changes, select(&["ann", "bo"][..])).prop_map(signed).boxed()
}

pub(in crate::tests) fn reads() -> Vec<Op> {
    let (app, file) = (|| Name::from(APP), || id("b"));
    let files = |variant: Option<&str>, names| AppRead::Files {
        app: app(),
        variant: variant.map(Name::from),
        names,
        content_bytes_max: 9,
    };
    let mut reads: Vec<AppRead> = file_ids().into_iter().map(AppRead::File).collect();
    reads.extend([
        files(None, None),
        files(None, Some(vec!["b".into()])),
        files(Some(""), Some(vec!["b".into(), "b/c".into()])),
        AppRead::Apps { after: Name::default(), limit: 9 },
        AppRead::List { app: app(), variant: None, deleted: false, after: None, limit: 9 },
        AppRead::History { file: file(), before: None, limit: 9 },
        AppRead::Release(file(), ReleaseSelector::Number(1)),
        AppRead::Release(file(), ReleaseSelector::Rule("r1".into())),
        AppRead::Release(file(), ReleaseSelector::Tag("t1".into())),
        AppRead::Draft(file()),
        AppRead::Tags { app: app() },
        AppRead::Tag { app: app(), name: "t1".into() },
        AppRead::Policy { app: app() },
        AppRead::Binding { key: bytes("a/b") },
        AppRead::DataKeys,
        AppRead::Proposals { app: None, name: None },
        AppRead::OutdatedProposals { app: None, name: None },
        AppRead::NewReleases { app: None, name: None, after: None },
        AppRead::RequiredApprovals { app: app() },
        AppRead::ReleaseReviews { file: file(), numbers: vec![1, 2, 3] },
    ]);
    reads.into_iter().map(Op::from).collect()
}
