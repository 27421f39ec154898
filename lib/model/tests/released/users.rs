//! Examples of messages and log entries for users, etcd's users and roles, and the lock queue.

use std::sync::Arc;

use model::acl::{
    AclIdentity, AclNames, AclRead, AclReply, AclUser, AclUserInput, AclWrite, GrantReply,
    GrantRequest, GrantTerms, NamePattern, PasswordLogin, RecheckReply, RecheckRequest,
    SignedGrant, SignedText, TeamMember, TeamRole, TokenFingerprint, TokenVerdict,
};
use model::command::{
    AclCommandV1, AclKeyV1, AclPutModeV1, AclRowV1, Command, KvCommandV1, KvPutV1,
};
use model::etcd_auth::{
    EtcdAuthCommandV1, EtcdAuthEditV1, EtcdAuthOp, EtcdAuthRead, EtcdAuthReply, EtcdPermissions,
};
use model::row::{AclUserV1, EtcdAuthStatusV1, EtcdPermissionV1, SecretV1};
use model::rpc::{Body, KvWrite, LockQueue, Op};
use model::{AclId, LogIndex, NodeId, SessionId};

const SESSION: SessionId = SessionId([3; 16]);
const NODE: NodeId = NodeId([4; 16]);

fn secret(text: &str) -> SecretV1 {
    SecretV1(text.into())
}

fn user() -> AclUserV1 {
    AclUserV1 {
        accessor: AclId([4; 16]),
        name: "u".into(),
        password_hash: secret("h"),
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    }
}

fn permission() -> EtcdPermissionV1 {
    EtcdPermissionV1 { key: "a".into(), range_end: "b".into(), read: true, write: false }
}

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    let login = || PasswordLogin { name: "u".into(), password: secret("p") };
    let input = || AclUserInput { name: "u".into(), password: secret("p"), ..Default::default() };
    let write = |write| Op::AclWrite(Box::new(write));
    let read = |read| Op::from(EtcdAuthOp::Read(read));
    let signed = SignedText { key_name: "k".into(), text: "t".into(), signature: "s".into() };
    let password =
        EtcdAuthOp::SetPassword { user: "u".into(), password: secret("p"), is_new: true };
    let (key, value, session) = ("k".into(), "v".into(), "s".into());
    vec![
        ("acl user", Op::AclRead(AclRead::User { name: "u".into() })),
        ("acl users", Op::AclRead(AclRead::Users)),
        (
            "acl password",
            Op::AclRead(AclRead::Login { login: login().into(), accepts_secret: true }),
        ),
        (
            "acl signature",
            Op::AclRead(AclRead::SigningToken { node: "n".into(), signed: signed.into() }),
        ),
        (
            "acl grants",
            Op::AclRead(AclRead::Grants(GrantRequest { node: NODE, agent_key: [5; 32] }.into())),
        ),
        ("acl recheck", recheck()),
        ("acl may register", Op::AclRead(AclRead::MayRegister { service: "s".into() })),
        ("acl identity without", Op::AclRead(AclRead::IdentityWithout(vec![known_rules()]))),
        ("acl signed-in user", Op::AclRead(AclRead::SignedInUser)),
        ("acl sign in", write(AclWrite::SignIn)),
        ("acl user create", write(AclWrite::UserCreate(input()))),
        ("acl user update", write(AclWrite::UserUpdate(input()))),
        ("acl user delete", write(AclWrite::UserDelete { name: "u".into() })),
        (
            "acl user update if",
            write(AclWrite::UserUpdateIf { input: input(), roles: vec![AclId([4; 16])] }),
        ),
        (
            "acl password change",
            write(AclWrite::PasswordChange { login: login(), new: secret("n") }),
        ),
        ("acl members", Op::AclRead(AclRead::Members { namespace: "n".into() })),
        (
            "acl member set",
            write(AclWrite::MemberSet {
                namespace: "n".into(),
                user: "u".into(),
                role: Some(TeamRole::Editor),
            }),
        ),
        ("etcd auth status", read(EtcdAuthRead::Status)),
        ("etcd own permissions", read(EtcdAuthRead::OwnPermissions)),
        ("etcd users", read(EtcdAuthRead::Users)),
        ("etcd roles", read(EtcdAuthRead::Roles)),
        ("etcd user", read(EtcdAuthRead::RolesOfUser("u".into()))),
        ("etcd role", read(EtcdAuthRead::PermissionsOfRole("r".into()))),
        ("etcd authenticate", EtcdAuthOp::Authenticate(login()).into()),
        ("etcd password", password.into()),
        ("etcd auth edit", EtcdAuthOp::Edit(EtcdAuthEditV1::Disable).into()),
        ("acquire or wait", Op::Kv(KvWrite::AcquireOrWait { key, value, flags: 300, session })),
        ("lock queue", Op::LockQueue { key: "k".into(), session: Some(SESSION) }),
    ]
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    let users = vec![AclUser { user: Arc::new(user()), token: super::acl::token().into() }];
    let status = EtcdAuthStatusV1 { enabled: true, changes: 300 };
    let own = EtcdPermissions::new(&[&permission()]);
    let queue = LockQueue { holder: None, is_delayed: true, length: 300, waiters: vec![SESSION] };
    let terms = GrantTerms {
        node: NODE,
        agent_key: [5; 32],
        namespace: "n".into(),
        services: NamePattern { label: "w".into(), is_prefix: true },
        exceptions: vec![NamePattern { label: "wx".into(), is_prefix: false }],
        expires_ms: 300,
    };
    let grants = vec![SignedGrant { terms, signature: "s".into() }];
    let grants = GrantReply { server_keys: vec![[6; 32]], grants };
    vec![
        ("acl grants", Body::Acl(Box::new(AclReply::Grants(grants)))),
        ("acl recheck", rechecked()),
        ("acl users", Body::Acl(Box::new(AclReply::Users(users, AclNames::default())))),
        ("etcd auth status", EtcdAuthReply::Status(status).into()),
        ("etcd own permissions", EtcdAuthReply::OwnPermissions(Some(own)).into()),
        (
            "acl members",
            Body::Acl(Box::new(AclReply::Members(
                TeamRole::ALL.map(|role| TeamMember { user: "u".into(), role }).into(),
            ))),
        ),
        ("etcd names", EtcdAuthReply::Names(Some(vec!["u".into()])).into()),
        ("etcd permissions", EtcdAuthReply::Permissions(Some(vec![permission()])).into()),
        ("etcd token", EtcdAuthReply::Token(secret("t")).into()),
        ("lock queue", Body::LockQueue(Box::new(queue))),
    ]
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    use EtcdAuthEditV1 as Edit;
    let edit = |edit| Command::EtcdAuthV1(Box::new(EtcdAuthCommandV1::Edit(edit)));
    let rows = vec![AclRowV1::User(Box::new(user()))];
    let password = EtcdAuthCommandV1::SetPassword {
        user: "u".into(),
        is_new: true,
        password_hash: secret("h"),
        token_key: secret("k"),
    };
    let revoke =
        Edit::RevokePermission { role: "r".into(), key: "a".into(), range_end: "b".into() };
    let put = KvPutV1 { key: "k".into(), value: "v".into(), flags: 300 };
    vec![
        ("acl user put", Command::AclV1(AclCommandV1::Put(rows, AclPutModeV1::Any))),
        (
            "acl user delete",
            Command::AclV1(AclCommandV1::Delete(vec![AclKeyV1::User(user().accessor)])),
        ),
        (
            "acl update at",
            Command::AclV1(AclCommandV1::Put(vec![], AclPutModeV1::UpdateAt(LogIndex(300)))),
        ),
        ("etcd password", Command::EtcdAuthV1(Box::new(password))),
        ("etcd auth enable", edit(Edit::Enable)),
        ("etcd auth disable", edit(Edit::Disable)),
        ("etcd user delete", edit(Edit::DeleteUser { user: "u".into() })),
        ("etcd role grant", edit(Edit::GrantRole { user: "u".into(), role: "r".into() })),
        ("etcd role revoke", edit(Edit::RevokeRole { user: "u".into(), role: "r".into() })),
        ("etcd role add", edit(Edit::AddRole { role: "r".into() })),
        ("etcd role delete", edit(Edit::DeleteRole { role: "r".into() })),
        (
            "etcd permission grant",
            edit(Edit::GrantPermission { role: "r".into(), permission: permission() }),
        ),
        ("etcd permission revoke", edit(revoke)),
        ("acquire or wait", Command::KvV1(KvCommandV1::AcquireOrWait(put, SESSION))),
        ("pass lock", Command::KvV1(KvCommandV1::PassLock("k".into()))),
    ]
}

fn recheck() -> Op {
    let token = TokenFingerprint {
        accessor: model::AclId([1; 16]),
        secret_hash: [2; 32],
        fingerprint: [3; 32],
    };
    let request = RecheckRequest { tokens: vec![token], namespaces: ["n".into()].into() };
    Op::AclRead(AclRead::Recheck(request.into()))
}

fn rechecked() -> Body {
    let identity = AclIdentity {
        accessor: model::AclId([1; 16]),
        policies: Vec::new(),
        default_allow: true,
        expires_ms: 9,
        local: false,
    };
    let changed = TokenVerdict::Changed(identity);
    Body::Acl(Box::new(AclReply::Recheck(RecheckReply {
        cluster_id: Some("c".into()),
        refuses_registrations: true,
        tokens: vec![TokenVerdict::Unchanged, changed, TokenVerdict::Gone, TokenVerdict::Undecided],
        namespaces: vec![None, Some(model::LogIndex(7))],
    })))
}

fn known_rules() -> model::acl::KnownRules {
    model::acl::KnownRules::of(&model::row::AclPolicyV1 {
        id: model::AclId([3; 16]),
        name: "p".into(),
        description: "".into(),
        rules: "acl = \"read\"".into(),
        datacenters: Vec::new(),
        create_index: model::LogIndex(1),
        modify_index: model::LogIndex(2),
    })
}
