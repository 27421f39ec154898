//! Examples of messages, log entries and rows of the configuration centre.

use std::sync::Arc;

use model::LogIndex;
use model::appconfig::*;
use model::command::Command;
use model::row::*;
use model::rpc::{Body, Op, RpcError};
use model::wire::{WireKind, encode};

fn id() -> AppFileIdV1 {
    AppFileIdV1 { app: "shop".into(), name: "db.yml".into(), variant: "eu".into() }
}

fn author() -> AppAuthorV1 {
    let address = Some([10, 0, 0, 1].into());
    AppAuthorV1 { accessor: "a".into(), user: "u".into(), protocol: "http".into(), address }
}

fn content() -> AppContentV1 {
    AppContentV1 { bytes: "sealed".into(), data_key: Some(2), hash: [7; 32], size: 300 }
}

fn conditions() -> Vec<AppConditionV1> {
    vec![AppConditionV1 {
        labels: [("ring".into(), vec!["a".into()])].into(),
        addresses: vec![AppNetworkV1 { address: [10, 0, 0, 0].into(), bits: 8 }],
        apps: vec!["web".into()],
        nodes: vec!["n1".into()],
        basis_points: Some(500),
    }]
}

fn file() -> Arc<AppFileV1> {
    let (conditions, comment) = (conditions(), "why".into());
    let rule =
        AppRuleV1 { id: "r1".into(), priority: -1, conditions, release: 4, seed: 9, comment };
    Arc::new(AppFileV1 {
        id: id(),
        format: AppFormatV1::Yaml,
        description: "d".into(),
        current: 3,
        next_release: 5,
        next_rule: 2,
        rules: vec![rule],
        deleted: false,
        public: true,
        secret: false,
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    })
}

fn info(kind: AppReleaseKindV1) -> Arc<AppReleaseInfoV1> {
    Arc::new(AppReleaseInfoV1 {
        number: 3,
        kind,
        format: AppFormatV1::Json,
        previous: 2,
        source: 1,
        author: author(),
        time_ms: 2_000,
        comment: "why".into(),
        adapter_data: Some([1, 2].into()),
        create_index: LogIndex(300),
    })
}

fn data_key() -> Arc<AppDataKeyV1> {
    Arc::new(AppDataKeyV1 {
        id: 2,
        wrapped: "wrapped".into(),
        master_key: "m1".into(),
        active: true,
        encryptions: 5,
        time_ms: 2_000,
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    })
}

fn policy() -> Arc<AppPolicyV1> {
    Arc::new(AppPolicyV1 {
        app: "shop".into(),
        retention: AppRetentionV1::default(),
        secret: true,
        key_prefix: "k/".into(),
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    })
}

fn subscribers() -> Vec<FileSubscriber> {
    let client = AppClient {
        id: "i7".into(),
        app: "web".into(),
        labels: vec![("ring".into(), "a".into())],
        address: author().address,
        node: "n1".into(),
        loopback: None,
    };
    let files = vec![SubscribedFile { file: id(), release: 4, rule: "r1".into(), since_ms: 2_000 }];
    vec![FileSubscriber { client, protocol: "http".into(), namespace: "dev".into(), files }]
}

fn report_of_too_many() -> PresenceReport {
    let file = |held| ReportedFile {
        held,
        read_age_ms: None,
        notified: LogIndex::ZERO,
        stays: vec![ClientStay { age_ms: u64::MAX, end_age_ms: 0, state: StayState::Waiting }],
    };
    let client = |subscriber: FileSubscriber| PresentClient {
        client: subscriber.client,
        loopback: Some([127, 0, 0, 1].into()),
        read_label: None,
        protocol: subscriber.protocol,
        namespace: subscriber.namespace,
        error: "e".into(),
        files: subscriber.files.into_iter().map(file).collect(),
    };
    let clients = subscribers().into_iter().map(client).collect();
    let left_out = LeftOutFiles::Any;
    PresenceReport { node: "n1".into(), clients, left_out, ..PresenceReport::default() }
}

fn presence_report() -> PresenceReport {
    let mut report = PresenceReport { run: 7, lacks_reads: true, ..report_of_too_many() };
    report.left_out = LeftOutFiles::new(vec![LeftOutFiles::hash("dev", &id())]);

    let client = &mut report.clients[0];
    client.read_label = Some(("label".into(), "a".into()));
    let states = [StayState::Waiting, StayState::Answered, StayState::HungUp];
    client.files[0].stays =
        states.map(|state| ClientStay { age_ms: 9, end_age_ms: 8, state }).into();
    client.files[0].read_age_ms = Some(6);
    client.files[0].notified = LogIndex(300);
    report
}

fn presence() -> PresenceList {
    let doubts = [Some(ClientDoubt::Several), Some(ClientDoubt::Ended)];
    let named = [ListGap::LeftOut, ListGap::LeaderFull, ListGap::CannotReport, ListGap::Stopped];
    let gaps = [ListGap::NewLeader, ListGap::TooLong].into_iter();
    PresenceList {
        clients: listed_clients().into_iter().zip(doubts).collect(),
        gaps: gaps.chain(named.map(|gap| gap("n1".into()))).collect(),
    }
}

fn listed_clients() -> [ListedClient; 2] {
    let states = [DeliveryState::Current, DeliveryState::Behind];
    let client =
        |state| ListedClient { subscriber: subscribers().remove(0), state, error: "e".into() };
    states.map(client)
}

/// One change of each kind.
fn changes() -> Vec<AppChangeV1> {
    let (format, cas) = (Some(AppFormatV1::Toml), Some(3));
    let attributes = || AppAttributesV1 {
        format,
        description: Some("d".into()),
        public: Some(true),
        secret: Some(false),
        adapter_data: Some([1].into()),
    };
    let of_file = [
        FileEditV1::SaveDraft { content: content(), format, secret: true, base: Some(2), cas },
        FileEditV1::DropDraft { cas },
        FileEditV1::Publish {
            content: content(),
            attributes: attributes(),
            import: true,
            force: false,
            cas,
        },
        FileEditV1::PublishDraft {
            revision: 2,
            content: None,
            attributes: attributes(),
            force: true,
            cas,
        },
        FileEditV1::Delete { cas },
        FileEditV1::Rollback { to: 1, cas },
        FileEditV1::SetRule(RuleUpdateV1 {
            id: Some("r1".into()),
            priority: Some(-1),
            conditions: Some(conditions()),
            content: Some(content()),
            adapter_data: None,
        }),
        FileEditV1::EndRule { id: Some("r1".into()) },
        FileEditV1::Promote { id: "r1".into(), cas },
        FileEditV1::RemoveReleases(OldReleasesV1::Before(2)),
        FileEditV1::RemoveReleases(OldReleasesV1::Unencrypted),
    ];
    let of_app = [
        AppEditV1::Rollback {
            time_ms: 2_000,
            name_prefix: "db".into(),
            variant: Some("eu".into()),
        },
        AppEditV1::SetTag("t1".into()),
        AppEditV1::DeleteTag("t2".into()),
        AppEditV1::ApplyTag("t3".into()),
        AppEditV1::SetPolicy(PolicyUpdateV1 {
            releases_min: Some(1),
            age_ms: Some(2),
            releases_max: Some(3),
            secret: Some(false),
            key_prefix: Some("k/".into()),
        }),
        AppEditV1::DeletePolicy,
    ];
    let key = |id| WrappedKeyV1 { id, wrapped: "wrapped".into(), master_key: "m1".into() };
    let mut all = Vec::from(of_file.map(|edit| AppChangeV1::File(id(), edit)));
    all.extend(of_app.map(|edit| AppChangeV1::App("shop".into(), edit)));
    all.extend([
        AppChangeV1::AddDataKey(key(1)),
        AppChangeV1::RewrapDataKey(key(2)),
        AppChangeV1::Trim,
    ]);
    all
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let (changes, author, comment) = (changes(), author(), "why".into());
    let command = AppCommandV1 { changes, author, comment, seed: 9, key_value_bytes_max: 512 };
    let copy = EncryptedCopyV1 { file: id(), source: LogIndex(300), content: content() };
    let reviews = AppCommandV1::new(vec![
        ReviewChangeV1::Require { app: "shop".into(), approvals: 2 }.into(),
        ReviewChangeV1::ProposeDeletion { file: id(), cas: Some(3) }.into(),
        ReviewChangeV1::Vote { file: id(), revision: 4, approves: true }.into(),
        ReviewChangeV1::Override { reason: "why".into() }.into(),
        AppChangeV1::PrepareRestore(vec![copy]),
    ]);
    vec![
        ("appconfig", Command::AppConfigV1(command.into())),
        ("appconfig reviews", Command::AppConfigV1(reviews.into())),
    ]
}

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    let plain = |change: &AppChangeV1| {
        let Ok(change) = change.map_content(|_| Ok::<_, !>(PlainText("text".into())));
        change
    };
    let changes = changes().iter().map(plain).collect();
    let write = AppWrite { changes, comment: "why".into(), ignore_problems: true, dry_run: false };
    let (app, variant) = (|| "shop".into(), || Some("eu".into()));
    let names = Some(vec!["db.yml".into()]);
    let files = AppRead::Files { app: app(), variant: variant(), names, content_bytes_max: 64 };
    let list = AppRead::List {
        app: app(),
        variant: variant(),
        deleted: true,
        after: Some(id()),
        limit: 9,
    };
    let file = AppOp::Read { read: AppRead::File(id()), not_before: LogIndex(300) };
    let release = |selector| AppRead::Release(id(), selector).into();
    vec![
        ("appconfig file", file.into()),
        ("appconfig files", files.into()),
        ("appconfig apps", AppRead::Apps { after: app(), limit: 9 }.into()),
        ("appconfig list", list.into()),
        ("appconfig history", AppRead::History { file: id(), before: Some(3), limit: 9 }.into()),
        ("appconfig current release", release(ReleaseSelector::Current)),
        ("appconfig release", release(ReleaseSelector::Number(3))),
        ("appconfig tagged release", release(ReleaseSelector::Tag("t1".into()))),
        ("appconfig grey release", release(ReleaseSelector::Rule("r1".into()))),
        ("appconfig draft", AppRead::Draft(id()).into()),
        ("appconfig tags", AppRead::Tags { app: app() }.into()),
        ("appconfig tag", AppRead::Tag { app: app(), name: "t1".into() }.into()),
        ("appconfig policy", AppRead::Policy { app: app() }.into()),
        ("appconfig binding", AppRead::Binding { key: "k/a".into() }.into()),
        ("appconfig bound prefixes", AppRead::BoundPrefixes.into()),
        ("appconfig data keys", AppRead::DataKeys.into()),
        (
            "appconfig layers",
            AppRead::Layers { app: app(), name: "f".into(), variants: vec!["eu".into()] }.into(),
        ),
        ("appconfig withheld", AppRead::Withheld { app: app(), tag: Some("t1".into()) }.into()),
        ("appconfig proposals", AppRead::Proposals { app: Some(app()), name: None }.into()),
        (
            "appconfig outdated proposals",
            AppRead::OutdatedProposals { app: Some(app()), name: None }.into(),
        ),
        (
            "appconfig new releases",
            AppRead::NewReleases { app: Some(app()), name: None, after: Some(model::LogIndex(7)) }
                .into(),
        ),
        ("appconfig required approvals", AppRead::RequiredApprovals { app: app() }.into()),
        (
            "appconfig release reviews",
            AppRead::ReleaseReviews { file: id(), numbers: vec![3] }.into(),
        ),
        ("appconfig write", write.into()),
        ("appconfig rotate", AppOp::RotateDataKey.into()),
        ("appconfig rewrap", AppOp::RewrapDataKeys.into()),
        ("appconfig subscribers", AppOp::Subscribers(id()).into()),
        ("appconfig presence", AppOp::Presence(id()).into()),
        ("appconfig report presence", AppOp::ReportPresence(presence_report()).into()),
        (
            "appconfig report presence of too many",
            AppOp::ReportPresence(report_of_too_many()).into(),
        ),
        ("appconfig withdraw report", AppOp::WithdrawReport("n1".into()).into()),
        ("appconfig search", AppOp::Search(search_query()).into()),
    ]
}

fn problems() -> Vec<FormatProblemV1> {
    vec![FormatProblemV1 { file: id(), line: 3, column: 7, text: "duplicate key".into() }]
}

/// One rejection of each kind.
fn rejections() -> Body {
    use AppRejectionV1::*;
    let (app, name) = (|| "shop".into(), || "x".into());
    let conflict = |kind| Conflict { file: id(), kind, expected: 12, current: 13 };
    let all = [
        Invalid("a".into()),
        TooLarge("b".into()),
        Problems(problems()),
        conflict(ConflictKindV1::Release),
        conflict(ConflictKindV1::DraftRevision),
        conflict(ConflictKindV1::DraftBase),
        NoFile(id()),
        NoRelease(id(), 3),
        NoDraft(id()),
        NoRule(id(), name()),
        NoTag(app(), name()),
        NoFiles(app()),
        IncompleteRule(id()),
        HistoryTooShort(id()),
        Retention { min: 2, max: 1 },
        TooManyRules(id()),
        TooManyTags(app()),
        AppFull(app()),
        NamespaceFull,
        OverBudget { budget: 300 },
        TooLargeForKey { file: id(), max: 512 },
        PrefixOverlaps { app: app(), prefix: name() },
        SecretAndBound(app()),
        NotEncrypted(id()),
        DataKeysChanged,
        TooLargeWithRules(id()),
    ];
    Body::Batch(all.map(|rejection| Err(RpcError::from(rejection))).into())
}

fn review_refusals() -> Body {
    use ReviewRefusalV1::*;
    let all = [
        NotProposed(id()),
        DeletionNotProposed(id()),
        TooFewApprovals { file: id(), found: 1, required: 2 },
        Rejected(id()),
        OwnDraft(id()),
        Anonymous,
        NotRequired("shop".into()),
        Bound("shop".into()),
        ActiveRule(id()),
        TooManyEditors(id()),
        TooManyVotes(id()),
    ];
    Body::Batch(all.map(|refusal| Err(RpcError::from(AppRejectionV1::from(refusal)))).into())
}

fn proposal() -> ProposedChange {
    let vote =
        ReviewVoteV1 { author: author(), approves: false, comment: "no".into(), time_ms: 3_000 };
    let review = DraftReviewV1 {
        deletes: true,
        reason: "why".into(),
        editors: vec!["e".into()],
        votes: vec![vote],
    };
    ProposedChange {
        file: id(),
        revision: 4,
        author: author(),
        time_ms: 2_000,
        required: 2,
        review,
    }
}

fn release_review() -> ReleaseReviewV1 {
    ReleaseReviewV1 { author: author(), reason: "why".into(), approvers: vec![author()] }
}

fn outcome() -> AppOutcomeV1 {
    let files = vec![FileOutcomeV1 {
        file: id(),
        changed: true,
        release: 3,
        previous: 2,
        source: 1,
        deleted: false,
        rule: "r1".into(),
        active_rules: vec!["r2".into()],
        draft_revision: 4,
        draft_base: 5,
        unencrypted_releases: 6,
    }];
    AppOutcomeV1 { changed: true, files, created_releases: 1, removed_releases: 2, plain_keys: 3 }
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    use AppReleaseKindV1::*;
    let shown =
        |body| ContentView { hash: [7; 32], size: 300, secret: true, encrypted: false, body };
    let release = |kind, body| ReleaseView { info: info(kind), content: shown(body) };
    let view = FileView {
        file: file(),
        current: release(Publish, ContentBody::Plain(PlainText("text".into()))),
        grey: vec![release(Grey, ContentBody::Hidden("no".into()))],
    };
    let history = [Rollback, Promote, Import, Bind, Key, Delete];
    let history = history.map(|kind| release(kind, ContentBody::Omitted)).into();
    let sealed = release(Publish, ContentBody::Encrypted("sealed".into(), data_key()));
    let app =
        AppSummary { name: "shop".into(), files: 1, drafts: 2, tags: 3, policy: Some(policy()) };
    let listed = FileSummary { id: id(), file: Some(view.clone()), draft_revision: 2 };
    let draft = DraftView {
        file: id(),
        content: shown(ContentBody::Unavailable("no key".into())),
        format: AppFormatV1::Xml,
        base: 1,
        revision: 2,
        author: author(),
        time_ms: 2_000,
    };
    let tag = AppTagV1 {
        app: "shop".into(),
        name: "t1".into(),
        releases: vec![(id(), 3)],
        author: author(),
        time_ms: 2_000,
        comment: "why".into(),
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    };
    let tags = vec![TagSummary {
        name: "t1".into(),
        files: 1,
        author: author(),
        time_ms: 2_000,
        comment: "why".into(),
        modify_index: LogIndex(300),
    }];
    let keys = vec![DataKeySummary {
        id: 2,
        master_key: "m1".into(),
        active: true,
        encryptions: 5,
        time_ms: 2_000,
        contents: 4,
    }];
    let subscribers = SubscriberList { subscribers: subscribers(), complete: true };
    vec![
        ("appconfig file", AppReply::File(Some(view.clone())).into()),
        ("appconfig files", AppReply::Files(vec![view]).into()),
        ("appconfig apps", AppReply::Apps(vec![app]).into()),
        ("appconfig list", AppReply::List(vec![listed]).into()),
        ("appconfig history", AppReply::History(Some((file(), history))).into()),
        ("appconfig release", AppReply::Release(Some((file(), sealed))).into()),
        ("appconfig draft", AppReply::Draft(Some(draft)).into()),
        ("appconfig tags", AppReply::Tags(tags).into()),
        ("appconfig tag", AppReply::Tag(Some(tag.into())).into()),
        ("appconfig policy", AppReply::Policy(policy()).into()),
        ("appconfig binding", AppReply::Binding(Some(policy())).into()),
        ("appconfig bound prefixes", AppReply::BoundPrefixes(vec!["k/".into()]).into()),
        ("appconfig data keys", AppReply::DataKeys(keys).into()),
        (
            "appconfig written",
            AppReply::Written { outcome: outcome(), problems: problems() }.into(),
        ),
        ("appconfig subscribers", AppReply::Subscribers(subscribers).into()),
        ("appconfig presence", AppReply::Presence(presence()).into()),
        ("appconfig search", AppReply::Search(search_results()).into()),
        (
            "appconfig withheld",
            AppReply::Withheld(Some(vec![model::appconfig::file_name_hash("f")])).into(),
        ),
        ("appconfig rejections", rejections()),
        ("appconfig review refusals", review_refusals()),
        ("appconfig proposals", AppReply::Proposals(vec![proposal()]).into()),
        (
            "appconfig new releases",
            AppReply::NewReleases(vec![model::appconfig::NewRelease {
                file: id(),
                info: AppReleaseInfoV1::clone(&info(AppReleaseKindV1::Publish)),
                is_secret: true,
                review: Some(release_review()),
            }])
            .into(),
        ),
        ("appconfig required approvals", AppReply::RequiredApprovals(2).into()),
        (
            "appconfig release reviews",
            AppReply::ReleaseReviews(vec![Some(release_review())]).into(),
        ),
    ]
}

fn search_query() -> SearchQuery {
    let (text, label) = ("db".into(), "pay".into());
    SearchQuery { text, services: true, files: false, label, only_public: true, limit: 7 }
}

fn search_results() -> SearchResults {
    let instance = InstanceMatch { node: "n".into(), id: "i".into(), address: "db:1".into() };
    let line = LineMatch { number: 2, before: "a".into(), matched: "b".into(), after: "c".into() };
    let (labels, lines) = (vec!["pay".into()], vec![line]);
    SearchResults {
        services: vec![ServiceMatch { name: "s".into(), instances: vec![instance] }],
        files: vec![FileMatch { id: id(), public: true, secret: false, labels, lines }],
        truncated: true,
        timed_out: false,
    }
}

/// Encodes what snapshots contain, but no message does.
pub(super) fn stored() -> [(String, Vec<u8>); 3] {
    let reviews = [
        AppReviewV1::Policy("shop".into(), ReviewPolicyV1 { approvals: 2, removed_revision: 3 }),
        AppReviewV1::Draft(id(), proposal().review),
        AppReviewV1::Release(id(), 4, release_review()),
    ];
    let release =
        AppReleaseV1 { file: id(), info: info(AppReleaseKindV1::Key), content: content() };
    let drafts = AppFormatV1::ALL.map(|format| AppDraftV1 {
        file: id(),
        content: (format == AppFormatV1::Text).then(content),
        format,
        base: 1,
        revision: 2,
        author: author(),
        time_ms: 2_000,
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    });
    [
        ("row appconfig release".to_owned(), encode(WireKind::SnapshotBlock, &release)),
        ("row appconfig drafts".to_owned(), encode(WireKind::SnapshotBlock, &drafts)),
        ("row appconfig reviews".to_owned(), encode(WireKind::SnapshotBlock, &reviews)),
    ]
}
