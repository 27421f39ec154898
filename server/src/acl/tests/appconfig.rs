//! Tests of the configuration centre on a server: permissions, filters, checks and authors.

use model::appconfig::{
    AppChangeV1, AppClient, AppEditV1, AppOp, AppOutcomeV1, AppRead, AppRejectionV1, AppReply,
    AppWrite, ClientStay, FileEditV1, FileView, PlainText, PolicyUpdateV1, PresenceReport,
    PresentClient, ReportedFile, StayState, SubscribedFile,
};
use model::command::Rejection;
use model::row::AppFileIdV1;
use model::rpc::{ClientProtocol, Consistency, KvWrite};

use super::*;

pub(super) type Edit = FileEditV1<PlainText>;

pub(super) fn files_stage(change: impl FnOnce(&mut Config)) -> TestEndpoint {
    let stage = stage_with(change);
    apply(&stage, Command::StateVersionV1(model::command::STATE_VERSION));
    stage
}

pub(super) fn file(path: &str) -> AppFileIdV1 {
    AppFileIdV1::parse(path, "").expect("valid")
}

pub(super) fn text(text: &str) -> PlainText {
    PlainText(text.to_owned().into())
}

pub(super) fn edit(path: &str, edit: Edit) -> AppWrite {
    AppWrite::new(vec![AppChangeV1::File(file(path), edit)])
}

pub(super) fn edit_app(app: &str, edit: AppEditV1) -> AppWrite {
    AppWrite::new(vec![AppChangeV1::App(app.into(), edit)])
}

pub(super) fn publish(path: &str, content: &str) -> AppWrite {
    edit(path, Edit::publish(text(content)))
}

pub(super) fn save(path: &str, content: &str, secret: bool) -> AppWrite {
    let content = text(content);
    edit(path, Edit::SaveDraft { content, format: None, secret, base: None, cas: None })
}

pub(super) fn publish_draft(path: &str, revision: u64) -> AppWrite {
    let attributes = Default::default();
    edit(path, Edit::PublishDraft { revision, content: None, attributes, force: false, cas: None })
}

fn bind(app: &str, prefix: &str) -> AppWrite {
    let update = PolicyUpdateV1 { key_prefix: Some(prefix.into()), ..Default::default() };
    edit_app(app, AppEditV1::SetPolicy(update))
}

pub(super) async fn reply(stage: &TestEndpoint, secret: &str, op: impl Into<Op>) -> AppReply {
    match body(stage, secret, op.into()).await {
        Body::AppConfig(reply) => *reply,
        body => panic!("{body:?}"),
    }
}

/// Writes with the token [`MANAGER`].
pub(super) async fn change(stage: &TestEndpoint, write: AppWrite) -> AppOutcomeV1 {
    match reply(stage, MANAGER, write).await {
        AppReply::Written { outcome, .. } => outcome,
        reply => panic!("{reply:?}"),
    }
}

pub(super) async fn view(stage: &TestEndpoint, secret: &str, path: &str) -> FileView {
    match reply(stage, secret, AppRead::File(file(path))).await {
        AppReply::File(Some(view)) => view,
        reply => panic!("{reply:?}"),
    }
}

pub(super) async fn rejection(stage: &TestEndpoint, write: AppWrite) -> AppRejectionV1 {
    match ask(stage, MANAGER, write.into()).await {
        Err(RpcError::Rejected(Rejection::AppConfig(rejection))) => *rejection,
        answer => panic!("{answer:?}"),
    }
}

fn report(node: &str) -> AppOp {
    let file = ReportedFile {
        held: SubscribedFile { file: file("shop/a"), release: 1, rule: "".into(), since_ms: 0 },
        read_age_ms: None,
        notified: model::LogIndex::ZERO,
        stays: vec![ClientStay { age_ms: u64::MAX, end_age_ms: 0, state: StayState::Waiting }],
    };
    let client = PresentClient {
        client: AppClient::default(),
        loopback: None,
        read_label: None,
        protocol: "http".into(),
        namespace: "default".into(),
        error: "".into(),
        files: vec![file],
    };
    AppOp::ReportPresence(PresenceReport {
        node: node.into(),
        clients: vec![client],
        ..PresenceReport::default()
    })
}

#[tokio::test(start_paused = true)]
async fn each_operation_needs_its_permission() {
    let shop = |level: &str| format!("appconfig_prefix \"shop/\" {{ policy = \"{level}\" }}\n");
    let tokens = [
        ("viewer", shop("read")),
        ("editor", "appconfig_draft_prefix \"shop/\" { policy = \"write\" }".to_owned()),
        ("releaser", shop("write")),
        ("partial", shop("write") + "appconfig \"shop/b\" { policy = \"deny\" }"),
        ("operator", "operator = \"write\" node \"n1\" { policy = \"write\" }".to_owned()),
        ("binder", shop("write") + "operator = \"write\" key_prefix \"k/\" { policy = \"write\" }"),
        ("elsewhere", format!("namespace \"dev\" {{ {} }}", shop("write"))),
    ];
    let (readers, writers) = ("viewer releaser partial binder", "releaser partial binder");
    let files = |names: Option<Vec<_>>| AppRead::Files {
        app: "shop".into(),
        variant: None,
        names,
        content_bytes_max: 9,
    };
    let both = [publish("shop/a", "1").changes, publish("shop/b", "1").changes].concat();
    let roll_back = |names: &str| {
        edit_app(
            "shop",
            AppEditV1::Rollback { time_ms: 0, name_prefix: names.into(), variant: None },
        )
    };
    let cases: Vec<(Op, &str)> = vec![
        (AppRead::File(file("shop/a")).into(), readers),
        (AppRead::File(file("shopping/a")).into(), ""),
        (AppRead::History { file: file("shop/a"), before: None, limit: 1 }.into(), readers),
        (files(None).into(), readers),
        (files(Some(vec!["a".into(), "b".into()])).into(), "viewer releaser binder"),
        (AppRead::Draft(file("shop/a")).into(), "editor releaser partial binder"),
        (AppRead::Tags { app: "shop".into() }.into(), readers),
        (AppRead::Policy { app: "shop".into() }.into(), "viewer releaser partial operator binder"),
        (AppRead::Binding { key: "k/a".into() }.into(), "binder"),
        (AppRead::DataKeys.into(), "operator binder"),
        (AppOp::Subscribers(file("shop/b")).into(), "viewer releaser binder"),
        (AppOp::Presence(file("shop/b")).into(), "viewer releaser binder"),
        (report("n1").into(), "operator"),
        (save("shop/a", "1", false).into(), "editor releaser partial binder"),
        (publish_draft("shop/a", 1).into(), writers),
        (publish("shop/a", "1").into(), writers),
        (AppWrite { dry_run: true, ..publish("shop/a", "1") }.into(), writers),
        (edit("shop/a", Edit::EndRule { id: None }).into(), writers),
        (AppWrite::new(both).into(), "releaser binder"),
        (roll_back("a").into(), writers),
        (roll_back("").into(), "releaser binder"),
        (edit_app("shop", AppEditV1::ApplyTag("t".into())).into(), "releaser binder"),
        (edit_app("shop", AppEditV1::DeletePolicy).into(), "operator binder"),
        (bind("shop", "k/").into(), "binder"),
        (bind("shop", "other/").into(), ""),
        (bind("other", "k/").into(), ""),
        (AppOp::RotateDataKey.into(), "operator binder"),
        (AppOp::RewrapDataKeys.into(), "operator binder"),
    ];
    let stage = files_stage(|_| ());
    for (number, (secret, rules)) in (1..).zip(&tokens) {
        grant(&stage, number + 10, secret, rules);
    }
    for (op, wanted) in cases {
        let mut allowed = Vec::new();
        for (secret, _) in &tokens {
            if !matches!(ask(&stage, secret, op.clone()).await, Err(RpcError::PermissionDenied(_)))
            {
                allowed.push(*secret);
            }
        }
        assert_eq!(allowed.join(" "), wanted, "{op:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn lists_have_and_count_only_what_the_token_may_read() {
    let stage = files_stage(|_| ());
    for path in ["bank/a", "shop/a", "shop/b", "shop/c", "shop/d", "web/a"] {
        change(&stage, publish(path, "1")).await;
    }
    for path in ["shop/b", "shop/new", "web/a"] {
        change(&stage, save(path, "2", false)).await;
    }
    change(&stage, edit_app("shop", AppEditV1::SetTag("sale".into()))).await;
    let rules = r#"appconfig_prefix "shop/" { policy = "read" } appconfig "shop/a" { policy = "deny" }
                   appconfig_draft_prefix "web/" { policy = "read" }"#;
    grant(&stage, 11, "token", rules);

    for (limit, wanted) in [(9, vec![("shop", 3, 0), ("web", 0, 1)]), (1, vec![("shop", 3, 0)])] {
        let read = AppRead::Apps { after: "".into(), limit };
        let AppReply::Apps(apps) = reply(&stage, "token", read).await else { panic!("apps") };
        assert_eq!(Vec::from_iter(apps.iter().map(|it| (&*it.name, it.files, it.drafts))), wanted);
    }
    for (app, wanted) in [("shop", "b true 0, c true 0"), ("web", "a false 1"), ("bank", "")] {
        let read =
            AppRead::List { app: app.into(), variant: None, deleted: true, after: None, limit: 2 };
        let AppReply::List(rows) = reply(&stage, "token", read).await else { panic!("a list") };
        let shown = rows
            .iter()
            .map(|row| format!("{} {} {}", row.id.name, row.file.is_some(), row.draft_revision));
        assert_eq!(Vec::from_iter(shown).join(", "), wanted);
    }
    let read =
        AppRead::Files { app: "shop".into(), variant: None, names: None, content_bytes_max: 9 };
    let answer = ask(&stage, "token", read.into()).await.expect("allowed");
    assert!(answer.meta.filtered);
    assert!(matches!(answer.body, Body::AppConfig(reply)
        if matches!(&*reply, AppReply::Files(views) if views.len() == 3)));
    let tags = reply(&stage, "token", AppRead::Tags { app: "shop".into() }).await;
    assert!(matches!(&tags, AppReply::Tags(tags) if tags[0].files == 3), "{tags:?}");
    let tag =
        reply(&stage, "token", AppRead::Tag { app: "shop".into(), name: "sale".into() }).await;
    assert!(matches!(&tag, AppReply::Tag(Some(tag)) if tag.releases[0].0 == file("shop/b")));
}

#[tokio::test(start_paused = true)]
async fn list_of_bound_prefixes_says_whether_it_is_whole() {
    let stage = files_stage(|_| ());
    grant(&stage, 11, "token", r#"key_prefix "shop/" { policy = "read" }"#);
    let is_filtered = async |secret| {
        ask(&stage, secret, AppRead::BoundPrefixes.into()).await.expect("allowed").meta.filtered
    };
    assert_eq!([is_filtered("token").await, is_filtered("").await], [false, false]);

    change(&stage, bind("shop", "shop/")).await;
    assert_eq!([is_filtered("token").await, is_filtered("").await], [false, true]);
}

#[tokio::test(start_paused = true)]
async fn contents_are_checked_before_they_are_published() {
    let stage = files_stage(|_| ());
    // The second content is large enough to be checked on another thread.
    for padding in [String::new(), " ".repeat(200_000)] {
        let broken = publish("shop/a.json", &format!("{{\n\"a\": }}{padding}"));
        let AppRejectionV1::Problems(problems) = rejection(&stage, broken.clone()).await else {
            panic!("problems");
        };
        assert_eq!((&problems[0].file, problems[0].line), (&file("shop/a.json"), 2));
        assert!(change(&stage, AppWrite { ignore_problems: true, ..broken }).await.changed);
    }
    let saved = reply(&stage, MANAGER, save("shop/b.json", "{", false)).await;
    assert!(matches!(&saved, AppReply::Written { problems, .. } if !problems.is_empty()));
    assert_eq!(rejection(&stage, publish_draft("shop/b.json", 1)).await.status(), 422);
    let large = publish("shop/c", &"x".repeat((1 << 20) + 1));
    assert_eq!(rejection(&stage, large).await.status(), 413);

    let proposed = stage.consensus.proposed();
    let tried = change(&stage, AppWrite { dry_run: true, ..publish("shop/a.json", "{}") }).await;
    assert_eq!((tried.files[0].release, stage.consensus.proposed()), (3, proposed));
    assert_eq!(view(&stage, MANAGER, "shop/a.json").await.file.current, 2);
}

#[tokio::test(start_paused = true)]
async fn releases_name_their_author_also_if_a_key_was_written() {
    let stage = files_stage(|_| ());
    let ada = AclTokenV1 { description: "Ada".into(), ..token(7, "ada", GLOBAL_MANAGEMENT) };
    put(&stage, vec![AclRowV1::Token(Box::new(ada))]);
    change(&stage, bind("shop", "k/")).await;
    let key = KvWrite::Set { key: "k/a".into(), value: "2".into(), flags: 0 };
    let client = Some([10, 0, 0, 7].into());
    for op in [publish("shop/a", "1").into(), Op::Kv(key)] {
        let (token, protocol) = ("ada".into(), ClientProtocol::HTTP);
        let request = Request { token, client, protocol, ..Request::new(op) };
        stage.endpoint.ask(request, Caller::Agent, || None).await.expect("written");
    }
    let read = AppRead::History { file: file("shop/a"), before: None, limit: 9 };
    let AppReply::History(Some((_, releases))) = reply(&stage, READER, read).await else {
        panic!("a history");
    };
    let authors = releases.iter().map(|release| &release.info.author);
    assert!(authors.clone().all(|it| *it.accessor == id(7).to_string() && &*it.user == "Ada"));
    let ways = Vec::from_iter(authors.map(|author| (author.protocol_and_node().0, author.address)));
    assert_eq!(ways, [("kv", None), ("http", client)]);

    let too_large = publish("shop/a", &"x".repeat(fake::config().kv_value_bytes_max + 1));
    assert!(matches!(rejection(&stage, too_large).await, AppRejectionV1::TooLargeForKey { .. }));
}

#[tokio::test(start_paused = true)]
async fn a_stale_read_is_not_older_than_the_index_that_it_names() {
    let stage = files_stage(|_| ());
    change(&stage, publish("shop/a", "1")).await;
    stage.consensus.lead(Some(2));
    let applied = stage.consensus.state().applied().0;
    // Columns: the index of the read, that of the leader, and whether this server may answer.
    for (not_before, at_leader, answers) in
        [(applied, applied + 1, true), (applied + 1, applied + 1, false), (1 << 40, applied, true)]
    {
        stage.peers.read_index.store(at_leader, std::sync::atomic::Ordering::SeqCst);
        let (read, not_before) = (AppRead::File(file("shop/a")), LogIndex(not_before));
        let request = Request {
            token: READER.into(),
            consistency: Consistency::Stale,
            ..Request::new(AppOp::Read { read, not_before }.into())
        };
        let answer = stage.endpoint.ask(request, Caller::Agent, || None).await;
        assert_eq!(answer.is_ok(), answers, "{not_before}: {answer:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_lists_reported_subscribers_without_a_log_entry() {
    let stage = files_stage(|_| ());
    body(&stage, MANAGER, report("n1").into()).await;
    let list = reply(&stage, READER, AppOp::Subscribers(file("shop/a"))).await;
    assert!(matches!(&list, AppReply::Subscribers(it) if &*it.subscribers[0].client.node == "n1"));
    assert_eq!(stage.consensus.proposed(), 0);
}
