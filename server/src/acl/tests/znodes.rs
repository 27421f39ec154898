//! Tests of the permissions for znodes, and of their operations on a server.

use model::history::{ChangesRead, HistoryOp, RowChange, TopicV1};
use model::range::RangeRejectionV1;
use model::row::ZnodeKindV1;
use model::znode::{
    BATCH_MAX, DATA_BYTES_MAX, SessionErrorV1, SessionTicketV1, ZnodeAclV1, ZnodeAnswer,
    ZnodeCallerV1, ZnodeCreateV1, ZnodeErrorV1, ZnodeOp, ZnodeRead, ZnodeReads, ZnodeReply,
    ZnodeStepV1, ZnodeWrites, permission,
};

use super::*;

const RULES: &str = r#"
    znode_prefix "/apps/shop" { policy = "write" }
    znode_prefix "/apps/shop/keys" { policy = "deny" }
    znode "/apps/motd" { policy = "read" }"#;

const DENIED: Option<ZnodeErrorV1> = Some(ZnodeErrorV1::NoAuth);

/// A connection that was opened without a token.
struct Connection<'a> {
    stage: &'a TestEndpoint,
    session: SessionTicketV1,
    next: u64,
    caller: ZnodeCallerV1,
}

async fn reply(stage: &TestEndpoint, secret: &str, op: ZnodeOp) -> ZnodeReply {
    ZnodeReply::try_from(body(stage, secret, op.into()).await).expect("a reply about znodes")
}

impl<'a> Connection<'a> {
    async fn open(stage: &'a TestEndpoint) -> Self {
        let open = ZnodeOp::Open { timeout_ms: 4_000, password_hash: [1; 32] };
        let ZnodeReply::Attached(session) = reply(stage, "", open).await else { panic!("opened") };
        Self { stage, session, next: 0, caller: ZnodeCallerV1::default() }
    }

    /// Sends each step as a write of its own, and returns their errors.
    async fn write(&mut self, secret: &str, steps: &[ZnodeStepV1]) -> Vec<Option<ZnodeErrorV1>> {
        let writes = steps.iter().map(|step| vec![step.clone()]).collect();
        let (session, first, caller) = (self.session, self.next, self.caller.clone());
        self.next += steps.len() as u64;
        let op = ZnodeOp::Write(ZnodeWrites { session, first, caller, writes });
        let ZnodeReply::Written(done) = reply(self.stage, secret, op).await else {
            panic!("written")
        };
        done.into_iter().map(|outcome| outcome.results.err().map(|it| it.error)).collect()
    }

    /// Returns the next write, as that of the client with the address 10.0.0.`host`.
    fn next_write(&mut self, host: u8, step: ZnodeStepV1) -> ZnodeWrites {
        let caller =
            ZnodeCallerV1 { address: Some([10, 0, 0, host].into()), ..self.caller.clone() };
        self.next += 1;
        ZnodeWrites {
            session: self.session,
            first: self.next - 1,
            caller,
            writes: vec![vec![step]],
        }
    }

    async fn read(&self, secret: &str, read: ZnodeRead) -> Result<ZnodeAnswer, ZnodeErrorV1> {
        let reads =
            ZnodeReads { caller: self.caller.clone(), reads: vec![read], ..Default::default() };
        match reply(self.stage, secret, ZnodeOp::Read(reads)).await {
            ZnodeReply::Answers(mut answers) => answers.remove(0),
            other => panic!("{other:?}"),
        }
    }
}

fn new(path: &str) -> ZnodeCreateV1 {
    let (acl, kind) = (ZnodeAclV1::default(), ZnodeKindV1::Persistent);
    ZnodeCreateV1 { path: path.into(), data: Some("x".into()), acl, kind, is_sequential: false }
}

fn create(path: &str) -> ZnodeStepV1 {
    ZnodeStepV1::Create(new(path))
}

fn browse(path: &str) -> ZnodeRead {
    ZnodeRead::Browse { path: path.into(), after: "".into(), limit: 1 }
}

#[tokio::test(start_paused = true)]
async fn a_token_writes_its_own_paths_and_sees_their_ancestors() {
    let stage = stage();
    grant(&stage, 9, "token", RULES);
    let mut client = Connection::open(&stage).await;
    let all = ["/apps", "/apps/motd", "/apps/bank", "/apps/shop", "/apps/shop/keys"].map(create);
    assert_eq!(client.write(MANAGER, &all).await, [None; 5]);
    let numbered = |path| ZnodeStepV1::Create(ZnodeCreateV1 { is_sequential: true, ..new(path) });
    let steps = [
        create("/apps/shop/a"),
        create("/apps/other"),
        ZnodeStepV1::Delete { path: "/apps/motd".into(), version: -1 },
        create("/apps/shop//b"),
        numbered("/apps/shop/a/lock-"),
        numbered("/apps/"),
    ];
    let wanted = [None, DENIED, DENIED, Some(ZnodeErrorV1::BadArguments), None, DENIED];
    assert_eq!(client.write("token", &steps).await, wanted);

    for (read, wanted) in [
        (ZnodeRead::Exists("/apps".into()), None),
        (ZnodeRead::Data("/apps".into()), DENIED),
        (ZnodeRead::Data("/apps/motd".into()), None),
        (ZnodeRead::Data("/zookeeper/config".into()), None),
        (ZnodeRead::Exists("/apps/bank".into()), DENIED),
        (ZnodeRead::Exists("/apps/none".into()), DENIED),
        (ZnodeRead::Acl("/apps/shop/keys".into()), DENIED),
        (ZnodeRead::Exists("/apps/shop/none".into()), Some(ZnodeErrorV1::NoNode)),
        (ZnodeRead::Totals, None),
    ] {
        assert_eq!(client.read("token", read.clone()).await.err(), wanted, "{read:?}");
    }
    assert_eq!(client.read("", ZnodeRead::Totals).await.err(), DENIED);
    let listed = client.read("token", ZnodeRead::Children("/apps".into())).await;
    assert!(
        matches!(&listed, Ok(ZnodeAnswer::Children(names, _)) if names.join(" ") == "motd shop")
    );
    let below = client.read("token", ZnodeRead::Descendants("/apps".into())).await;
    assert_eq!(below, Ok(ZnodeAnswer::Count(4)));
    let Ok(ZnodeAnswer::Page(page)) = client.read("token", browse("/apps")).await else {
        panic!("a page")
    };
    assert_eq!((&page.znode.data, &*page.children[0].0, page.has_more), (&None, "motd", true));

    let read = HistoryOp::Changes(ChangesRead::new(TopicV1::Znodes, Some(LogIndex(1))));
    let Body::Changes(batch) = body(&stage, "token", read.into()).await else { panic!("changes") };
    let has = |path: &str| {
        let mut changes = batch.entries.iter().flat_map(|entry| &entry.changes);
        changes.any(|change| matches!(change, RowChange::Znode(event) if &*event.path == path))
    };
    assert_eq!(["/apps/shop/a", "/apps/bank", "/apps/shop/keys"].map(has), [true, false, false]);
}

#[tokio::test(start_paused = true)]
async fn only_a_token_that_manages_acls_can_pass_the_acl_of_a_znode() {
    for (is_enabled, secret, passes) in
        [(true, "token", false), (true, MANAGER, true), (false, "", false)]
    {
        let stage = stage_with(|config| config.acl.enabled = is_enabled);
        grant(&stage, 9, "token", RULES);
        let mut client = Connection::open(&stage).await;
        let owner = ZnodeCallerV1 { digests: vec!["u:hash".into()], ..ZnodeCallerV1::default() };
        let acl = ZnodeAclV1::parse(&[(permission::ALL, "auth", "")], &owner).expect("valid");
        let private = ZnodeStepV1::Create(ZnodeCreateV1 { acl, ..new("/apps/shop") });
        assert_eq!(client.write(MANAGER, &[create("/apps"), private]).await, [None; 2]);

        let data = || ZnodeRead::Data("/apps/shop".into());
        assert_eq!(client.read(secret, data()).await.err(), DENIED);
        let is_shown = client.read(secret, browse("/apps/shop")).await.is_ok();
        assert_eq!(is_shown, passes || !is_enabled);
        client.caller.is_super = true;
        assert_eq!(client.read(secret, data()).await.is_ok(), passes);
        assert_eq!(client.write(secret, &[create("/apps/shop/a")]).await[0].is_none(), passes);
        client.caller = owner;
        assert_eq!(client.write(secret, &[create("/apps/shop/b")]).await, [None]);
    }
}

#[tokio::test(start_paused = true)]
async fn repeated_writes_wrong_passwords_and_foreign_indexes_are_refused() {
    let stage = stage();
    let mut client = Connection::open(&stage).await;
    client.write(MANAGER, &[create("/a")]).await;
    let (session, caller, writes) = (client.session, client.caller, vec![vec![create("/b")]]);
    let again = ZnodeOp::Write(ZnodeWrites { session, first: 0, caller, writes });
    assert_eq!(reply(&stage, MANAGER, again).await, ZnodeReply::Lost(SessionErrorV1::OutOfOrder));

    let newest = stage.consensus.state().applied();
    let attach = ZnodeOp::Attach { id: session.id, timeout_ms: 4_000, password_hash: [2; 32] };
    assert_eq!(reply(&stage, "", attach).await, ZnodeReply::Lost(SessionErrorV1::Expired));
    // The index has not risen, so the wrong password has written no log entry.
    let future = ZnodeReads { not_before: LogIndex(newest.0 + 1), ..ZnodeReads::default() };
    let answer = ask(&stage, "", ZnodeOp::Read(future).into()).await;
    assert_eq!(answer.err(), Some(RangeRejectionV1::Future { newest }.into()));
}

#[tokio::test(start_paused = true)]
async fn the_audit_log_names_znodes_and_sessions() {
    let (stage, lines) = audit::audited();
    let mut client = Connection::open(&stage).await;
    for secret in [MANAGER, MANAGER, READER] {
        client.write(secret, &[create("/a")]).await;
    }
    for secret in [READER, ""] {
        let _ = client.read(secret, ZnodeRead::Data("/a".into())).await;
    }
    let opened = format!("znode-session.open [client-lease:zookeeper/{:x}] ok", client.session.id);
    let wanted = [
        opened.as_str(),
        "znode.create [znode:/a] ok",
        "znode.create [znode:/a] conflict",
        "znode.create [znode:/a] denied",
        "znode.read [znode:/a] denied",
    ];
    assert_eq!(lines.summary(), wanted);
}

#[tokio::test(start_paused = true)]
async fn each_connection_of_a_combined_request_gets_its_own_result_and_audit_line() {
    let (stage, lines) = audit::audited();
    grant(&stage, 9, "token", r#"znode_prefix "/a" { policy = "write" }"#);
    let mut all = Vec::new();
    for (path, host) in ["/a", "/b", "/a", "/a/c"].into_iter().zip(1..) {
        all.push(Connection::open(&stage).await.next_write(host, create(path)));
    }
    all.push(all[0].clone());
    lines.take();

    let written = ask(&stage, "token", ZnodeOp::Combined(all).into()).await.expect("a reply");
    assert_eq!(written.meta.index, stage.consensus.state().znode_revision("default"));
    let Body::Batch(results) = written.body else { panic!("a batch") };
    let errors = results.into_iter().map(|body| match body.and_then(ZnodeReply::try_from) {
        Ok(ZnodeReply::Written(done)) => Ok(done[0].results.as_ref().err().map(|it| it.error)),
        Ok(ZnodeReply::Lost(loss)) => Err(loss),
        other => panic!("{other:?}"),
    });
    let (exists, repeated) = (Some(ZnodeErrorV1::NodeExists), SessionErrorV1::OutOfOrder);
    assert_eq!(Vec::from_iter(errors), [Ok(None), Ok(DENIED), Ok(exists), Ok(None), Err(repeated)]);

    let found = lines.take().into_iter().map(|line| {
        assert_eq!(line["accessor"], id(9).to_string());
        format!("{} {} {}", line["client"], line["objects"], line["result"]).replace('"', "")
    });
    let wanted = [
        "10.0.0.1 [znode:/a] ok",
        "10.0.0.2 [znode:/b] denied",
        "10.0.0.3 [znode:/a] conflict",
        "10.0.0.4 [znode:/a/c] ok",
        "10.0.0.1 [znode:/a] failed",
    ];
    assert_eq!(Vec::from_iter(found), wanted);
}

#[tokio::test(start_paused = true)]
async fn the_limits_of_a_request_apply_to_all_its_connections_together() {
    let stage = stage();
    let mut client = Connection::open(&stage).await;
    let small = client.next_write(1, create("/a"));
    let data = Some(vec![0; DATA_BYTES_MAX].into());
    let large = client.next_write(1, ZnodeStepV1::Create(ZnodeCreateV1 { data, ..new("/b") }));
    let empty = ZnodeWrites { writes: Vec::new(), ..small.clone() };
    let proposed = stage.consensus.proposed();
    for (all, wanted) in [
        (Vec::new(), "no write"),
        (vec![small.clone(), empty], "no write"),
        (vec![small; BATCH_MAX + 1], "more than 1024"),
        (vec![large; 2], "exceed"),
    ] {
        let error = ask(&stage, MANAGER, ZnodeOp::Combined(all).into()).await.expect_err("refused");
        assert!(error.to_string().contains(wanted), "{error}");
    }
    assert_eq!(stage.consensus.proposed(), proposed);
}
