//! Tests of cached answers whose tokens get other permissions.

use model::acl::{AclRead, AclReply, RecheckReply, TokenFingerprint, TokenVerdict};
use model::id::AclId;
use tokio::time::sleep;

use super::*;
use crate::fake::identity;
use crate::settings::{AclSettings, ClusterSettings};

const TOKEN_TTL: Duration = Duration::from_secs(30);

/// The permissions of the token of all requests.
#[derive(Clone, Copy)]
enum Token {
    Allowed,
    Denied,
    Deleted,
}

/// A view, and servers whose rows never change.
struct AclFixture {
    token: Arc<Mutex<Token>>,
    servers: FakeServers,
    view: Arc<View>,
    _tasks: Tasks,
}

impl AclFixture {
    fn new(server: bool, enabled: bool) -> Self {
        let token = Arc::new(Mutex::new(Token::Denied));
        let current = Arc::clone(&token);
        let servers = FakeServers::new(move |request| {
            let rows: Vec<Name> = match *rt::lock(&current) {
                Token::Allowed => vec!["a".into()],
                Token::Denied => Vec::new(),
                Token::Deleted => return Err(RpcError::AclNotFound),
            };
            let meta = Meta {
                index: LogIndex(5),
                known_leader: true,
                last_contact_ms: 0,
                consistency: request.consistency,
                filtered: rows.is_empty(),
            };
            let identity = identity(AclId([u8::from(rows.is_empty()); 16]), "");
            let verdict = |known: &TokenFingerprint| match TokenFingerprint::new(
                known.secret_hash,
                &identity,
            ) == *known
            {
                true => TokenVerdict::Unchanged,
                false => TokenVerdict::Undecided,
            };
            let body = match &request.op {
                Op::AclRead(AclRead::Recheck(known)) => {
                    Body::Acl(Box::new(AclReply::Recheck(RecheckReply {
                        cluster_id: None,
                        refuses_registrations: false,
                        tokens: known.tokens.iter().map(verdict).collect(),
                        namespaces: Vec::new(),
                    })))
                }
                Op::AclRead(_) => Body::Acl(Box::new(AclReply::Identity(identity))),
                _ => Body::Names(rows),
            };
            Ok(Reply { meta, body })
        });
        let acl = AclSettings { enabled, token_ttl: TOKEN_TTL, ..AclSettings::default() };
        let (config, tasks) =
            (ClusterSettings { server, acl, ..crate::fake::settings() }, Tasks::new());
        let permissions = PermissionWatch::new(&config, servers.backend(), &tasks);
        let (policy, clock, rng) = (OutagePolicy::Memory, Clock::system(), Rng::from_seed(7));
        let contact = crate::contact::Contact::start(servers.backend(), clock.clone(), &tasks);
        let settings = ViewSettings { policy, permissions, is_server: server };
        let view = View::with_settings(settings, servers.backend(), contact, clock, rng, &tasks);
        Self { token, servers, view, _tasks: tasks }
    }

    fn set(&self, token: Token) {
        *rt::lock(&self.token) = token;
    }

    /// Returns the number of rows in the answer; `None` if the question is refused.
    async fn rows(&self, service: &str) -> Option<usize> {
        self.view.ask(question(service)).await.ok().map(|answer| names(&answer).len())
    }

    /// Returns the number of all checks of tokens, and that of all other reads.
    fn requests(&self) -> (usize, usize) {
        let all = self.servers.requests();
        let checks = all.iter().filter(|request| matches!(request.op, Op::AclRead(_))).count();
        (checks, all.len() - checks)
    }
}

#[tokio::test(start_paused = true)]
async fn answers_follow_the_permissions_of_their_token() {
    for (server, limit) in [(true, Duration::from_secs(2)), (false, TOKEN_TTL)] {
        let fixture = AclFixture::new(server, true);
        assert_eq!(fixture.rows("web").await, Some(0));
        for (token, rows) in
            [(Token::Allowed, Some(1)), (Token::Denied, Some(0)), (Token::Deleted, None)]
        {
            sleep(limit * 3).await;
            fixture.set(token);
            sleep(limit).await;
            assert_eq!(fixture.rows("web").await, rows, "on a server: {server}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn permission_that_ends_before_the_next_check_does_not_stay_in_the_cache() {
    let fixture = AclFixture::new(false, true);
    assert_eq!(fixture.rows("db").await, Some(0));
    sleep(TOKEN_TTL * 3).await;
    fixture.set(Token::Allowed);
    assert_eq!(fixture.rows("web").await, Some(1));
    fixture.set(Token::Denied);
    sleep(TOKEN_TTL).await;
    assert_eq!(fixture.rows("web").await, Some(0));
}

#[tokio::test(start_paused = true)]
async fn one_check_serves_all_questions_of_a_token_and_ends_with_them() {
    let fixture = AclFixture::new(false, true);
    for service in 0..50 {
        fixture.rows(&service.to_string()).await;
    }
    sleep(Duration::from_secs(50)).await;
    let (checks, reads) = fixture.requests();
    sleep(Duration::from_secs(60)).await;
    assert_eq!(fixture.requests(), (checks + 3, reads));
    sleep(IDLE_MAX).await;
    let before = fixture.requests();
    sleep(IDLE_MAX).await;
    assert_eq!(fixture.requests(), before);
}

#[tokio::test(start_paused = true)]
async fn one_request_checks_all_unchanged_tokens() {
    let fixture = AclFixture::new(false, true);
    for token in 0..100 {
        let question = ViewQuery { token: token.to_string().into(), ..question("web") };
        fixture.view.ask(question).await.expect("answered");
    }
    sleep(Duration::from_secs(50)).await;

    let (checks, reads) = fixture.requests();
    sleep(Duration::from_secs(60)).await;
    assert_eq!(fixture.requests(), (checks + 3, reads));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_checked_without_access_control() {
    let fixture = AclFixture::new(true, false);
    fixture.rows("web").await;
    sleep(Duration::from_secs(100)).await;
    assert_eq!(fixture.requests(), (0, 2));
}
