//! Tests of whole logins. The provider listens on loopback.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use base64::engine::general_purpose::STANDARD;
use reqwest::Url;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use url::form_urlencoded;

use super::*;
use crate::acl::login::check_method;
use crate::acl::login::fake::FakeServer;
use crate::acl::login::tests::{NOW, NOW_MS, key, method, published, signed};
use crate::expression::ExpressionVariables as _;

const REDIRECT: &str = "http://localhost:8550/oidc/callback";
const SECRET: &str = "hush&hush";
const CLIENT: LoginClient = LoginClient::Local(None);

/// Returns valid settings for a provider at this URL.
fn config(url: &str, authority: &str) -> Value {
    json!({
        "OIDCDiscoveryURL": url,
        "OIDCDiscoveryCACert": authority,
        "OIDCClientID": "client",
        "OIDCClientSecret": SECRET,
        "OIDCScopes": ["openid", "groups"],
        "OIDCACRValues": ["a", "b"],
        "AllowedRedirectURIs": [REDIRECT, "https://muster.example/ui/oidc/callback"],
        "JWTSupportedAlgs": ["ES256"],
        "ClaimMappings": {"name": "name", "team": "team"},
        "VerboseOIDCLogging": true,
    })
}

/// A provider where the user `u1` logs in.
struct FakeProvider {
    server: FakeServer,
    /// Claims of the next ID token that differ from those of a valid one.
    claims: Arc<Mutex<Value>>,
}

impl FakeProvider {
    async fn start() -> Self {
        let (key, claims) = (key(), Arc::new(Mutex::new(json!({}))));
        let (public, next) = (published(&key, "a"), Arc::clone(&claims));
        let server = FakeServer::start(move |url, request| match request.line.as_str() {
            "GET /.well-known/openid-configuration" => {
                let at = |path: &str| format!("{url}/{path}");
                let configuration = json!({
                    "issuer": url,
                    "authorization_endpoint": at("login?from=muster"),
                    "token_endpoint": at("token"),
                    "userinfo_endpoint": at("userinfo"),
                    "jwks_uri": at("keys"),
                });
                (200, configuration)
            }
            "GET /keys" => (200, json!({"keys": [public]})),
            "POST /token"
                if request.body.to_string().contains("code=post")
                    && !request.authorization.is_empty() =>
            {
                (401, json!({"error": "invalid_client"}))
            }
            "POST /token" => {
                let mut claims = json!({"iss": url, "aud": ["client"], "sub": "u1", "team": "ops",
                    "iat": NOW, "exp": NOW + 60});
                for (name, value) in rt::lock(&next).as_object().into_iter().flatten() {
                    claims[name] = value.clone();
                }
                let token = signed(&key, Some("a"), &claims);
                (200, json!({"access_token": "access", "id_token": token}))
            }
            "GET /userinfo" => (200, json!({"sub": "u1", "name": "Ann", "team": "other"})),
            _ => (404, json!({})),
        })
        .await;
        Self { server, claims }
    }

    fn method(&self) -> AclAuthMethodV1 {
        method("oidc", &config(&self.server.url, &self.server.authority))
    }
}

/// Begins a login that returns to `redirect`.
async fn begin(
    logins: &OidcLogins,
    method: &AclAuthMethodV1,
    redirect: &str,
) -> Result<String, String> {
    let start = OidcStart {
        auth_method: "idp".into(),
        redirect_uri: redirect.into(),
        client_nonce: SecretV1("client nonce".into()),
        meta: [("host".into(), "a".into()), ("job".into(), "a".into())].into(),
    };
    let url = logins.begin(method, &start, CLIENT, &Rng::from_os(), NOW_MS).await;
    url.map(|url| url.0.to_string()).map_err(|error| error.to_string())
}

/// Begins a login, and returns the query parameters of the URL that the user opens.
async fn begun(logins: &OidcLogins, method: &AclAuthMethodV1) -> BTreeMap<String, String> {
    let url = begin(logins, method, REDIRECT).await.expect("a URL");
    Url::parse(&url).expect("valid").query_pairs().into_owned().collect()
}

fn callback(state: &str) -> OidcCallback {
    OidcCallback {
        auth_method: "idp".into(),
        state: SecretV1(state.into()),
        code: SecretV1("code".into()),
        client_nonce: SecretV1("client nonce".into()),
        meta: [("job".into(), "b".into())].into(),
    }
}

fn clock() -> Clock {
    Clock::with_wall(Arc::new(AtomicU64::new(NOW_MS)))
}

async fn refused(logins: &OidcLogins, method: &AclAuthMethodV1, callback: &OidcCallback) -> String {
    match logins.finish(method, callback, &clock()).await {
        Ok((attributes, _)) => panic!("must be refused: {attributes:?}"),
        Err(error) => error.to_string(),
    }
}

#[tokio::test]
async fn the_secret_goes_into_the_body_if_the_provider_refuses_it_in_the_header() {
    let (provider, logins) = (FakeProvider::start().await, OidcLogins::default());
    let method = provider.method();
    let query = begun(&logins, &method).await;
    *rt::lock(&provider.claims) = json!({"nonce": query["nonce"]});
    provider.server.received();

    let callback = OidcCallback { code: SecretV1("post".into()), ..callback(&query["state"]) };
    logins.finish(&method, &callback, &clock()).await.expect("valid");
    let second = &provider.server.received()[1];
    assert!(second.body.to_string().contains("client_secret=hush%26hush"), "{second:?}");
}

#[tokio::test]
async fn a_user_logs_in_once() {
    let (provider, logins) = (FakeProvider::start().await, OidcLogins::default());
    let method = provider.method();
    assert_eq!(check_method(&method), Ok(()));
    let query = begun(&logins, &method).await;
    for (name, value) in [
        ("from", "muster"),
        ("response_type", "code"),
        ("client_id", "client"),
        ("redirect_uri", REDIRECT),
        ("scope", "openid groups"),
        ("acr_values", "a b"),
        ("code_challenge_method", "S256"),
    ] {
        assert_eq!(query.get(name).map(String::as_str), Some(value), "{query:?}");
    }
    *rt::lock(&provider.claims) =
        json!({"nonce": query["nonce"], "aud": ["client", "other"], "azp": "client"});
    provider.server.received();

    let callback = callback(&query["state"]);
    let (attributes, meta) = logins.finish(&method, &callback, &clock()).await.expect("valid");
    // The name is from the userinfo endpoint. The team is from the ID token, because the endpoint
    // does not replace claims of the token.
    assert_eq!(attributes.variable("value.name"), Some("ann"));
    assert_eq!(attributes.variable("value.team"), Some("ops"));
    let expected: NameMap = [("host".into(), "a".into()), ("job".into(), "b".into())].into();
    assert_eq!(meta, expected);

    let requests = provider.server.received();
    let lines: Vec<&str> = requests.iter().map(|request| request.line.as_str()).collect();
    assert_eq!(lines, ["POST /token", "GET /userinfo"]);
    let credentials = format!("Basic {}", STANDARD.encode("client:hush%26hush"));
    assert_eq!(requests[0].authorization, credentials);
    assert_eq!(requests[1].authorization, "Bearer access");
    let form = requests[0].body.as_str().expect("a form").as_bytes();
    let form: BTreeMap<String, String> = form_urlencoded::parse(form).into_owned().collect();
    assert_eq!((&*form["grant_type"], &*form["code"]), ("authorization_code", "code"));
    assert_eq!(form["redirect_uri"], REDIRECT);
    let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(&form["code_verifier"]));
    assert_eq!(challenge, query["code_challenge"]);

    let again = refused(&logins, &method, &callback).await;
    assert_eq!(again, "Provider login failed: Expired or missing OAuth state.");
    assert!(provider.server.lines().is_empty(), "a code is exchanged only for a pending login");
}

#[tokio::test]
async fn issuer_and_subject_identify_a_person() {
    let providers = [FakeProvider::start().await, FakeProvider::start().await];
    let identity = async |provider: &FakeProvider, subject: &str, name: &str| {
        let (method, logins) = (provider.method(), OidcLogins::default());
        let query = begun(&logins, &method).await;
        *rt::lock(&provider.claims) =
            json!({"nonce": query["nonce"], "sub": subject, "name": name});

        let login = logins.finish(&method, &callback(&query["state"]), &clock()).await;
        login.expect("valid").0.identity.expect("a person")
    };

    let ann = identity(&providers[0], "u1", "Ann").await;
    assert_eq!(identity(&providers[0], "u1", "Bo").await, ann);
    assert_ne!(identity(&providers[0], "u2", "Ann").await, ann);
    assert_ne!(identity(&providers[1], "u1", "Ann").await, ann);
}

#[tokio::test]
async fn wrong_tokens_are_refused() {
    let (provider, logins) = (FakeProvider::start().await, OidcLogins::default());
    let method = provider.method();
    for (name, value, why) in [
        ("nonce", json!("other"), "Invalid ID token nonce."),
        ("exp", json!(NOW - 61), "token is expired (exp)"),
        ("iss", json!("other"), "id token issued by a different provider"),
        ("aud", json!(["other"]), "oidc: expected audience \"client\" got [\"other\"]"),
        ("aud", json!(["client", "other"]), "authorized party"),
        ("azp", json!("other"), "authorized party"),
        ("name", json!(["Ann"]), "error converting claim 'name' to string"),
    ] {
        let query = begun(&logins, &method).await;
        let mut claims = json!({"nonce": query["nonce"]});
        claims[name] = value;
        *rt::lock(&provider.claims) = claims;
        let found = refused(&logins, &method, &callback(&query["state"])).await;
        assert!(found.starts_with("Token verification failed: ") && found.contains(why), "{found}");
    }
}

#[tokio::test]
async fn a_callback_must_belong_to_a_login() {
    let (provider, logins) = (FakeProvider::start().await, OidcLogins::default());
    let idp = provider.method();
    let state = async || begun(&logins, &idp).await["state"].clone();
    let unknown = "Expired or missing OAuth state.";
    let other = AclAuthMethodV1 { name: "other".into(), ..idp.clone() };
    for (method, callback, why) in [
        (&idp, callback("x"), unknown),
        (&other, callback(&state().await), unknown),
        (
            &idp,
            OidcCallback { code: SecretV1::default(), ..callback(&state().await) },
            "OAuth code parameter not provided",
        ),
        (
            &idp,
            OidcCallback { client_nonce: SecretV1::default(), ..callback(&state().await) },
            "ClientNonce differs from the one at the beginning of the login",
        ),
    ] {
        let found = refused(&logins, method, &callback).await;
        assert_eq!(found, format!("Provider login failed: {why}"));
    }
    let jwt = method("jwt", &json!({}));
    let found = begin(&logins, &jwt, REDIRECT).await;
    assert_eq!(found, Err("auth method \"idp\" has the type \"jwt\", not \"oidc\"".to_owned()));
    assert!(!provider.server.lines().iter().any(|line| line == "POST /token"));
}

#[tokio::test(start_paused = true)]
async fn codes_are_sent_to_providers_at_a_limited_rate() {
    let (logins, clock) = (OidcLogins::default(), clock());
    let states: Vec<Name> = (0..70).map(|n| n.to_string().into()).collect();
    for state in &states {
        rt::lock(&logins.pending).add(Name::clone(state), PendingLogin::default(), CLIENT, NOW_MS);
    }
    let ended = || {
        let taken = states.iter().map(|state| logins.take(state, &clock));
        taken.filter(|login| matches!(login, Ok(Some(_)))).count()
    };
    assert_eq!(ended(), 50);
    assert_eq!(logins.take("69", &clock), Err(RpcError::leader_limited()));
    // This call is not limited: no login is pending, so no code will be sent.
    assert_eq!(logins.take("unknown", &clock), Ok(None));
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(ended(), 10, "the others stay pending");
}

#[tokio::test]
async fn users_return_only_to_allowed_addresses() {
    let (provider, logins) = (FakeProvider::start().await, OidcLogins::default());
    let method = provider.method();
    for (address, is_allowed) in [
        (REDIRECT, true),
        // The port of `localhost` is ignored, because programs may listen on any free port.
        ("http://localhost:1234/oidc/callback", true),
        ("http://localhost:8550/other", false),
        ("http://127.0.0.1:8550/oidc/callback", false),
        // Browsers treat these like the first one, but they can be long or ambiguous.
        ("http://localhost:0008550/oidc/callback", false),
        ("http://localhost:8550/oidc/callback\t", false),
        ("http://localhost:8550/x/../oidc/callback", false),
        ("http://localhost\\@other.example/../oidc/callback", false),
        ("https://muster.example/ui/oidc/callback", true),
        ("https://muster.example:8501/ui/oidc/callback", false),
        ("https://other.example/ui/oidc/callback", false),
        ("not an address", false),
    ] {
        let url = begin(&logins, &method, address).await;
        match is_allowed {
            true => assert!(url.is_ok(), "{url:?}"),
            false => assert_eq!(url, Err(format!("unauthorized redirect_uri: {address}"))),
        }
    }
    assert_eq!(begin(&logins, &method, "").await, Err("missing redirect_uri".to_owned()));
}

#[tokio::test]
async fn clients_can_store_little_data_in_a_login() {
    let method = method("oidc", &config("https://idp.example", ""));
    let short: NameMap = (0..=META_MAX).map(|n| (n.to_string().into(), "".into())).collect();
    for (meta, why) in [
        (short, "Meta has more than 64 entries"),
        (
            [("a".into(), "x".repeat(CLIENT_BYTES_MAX).into())].into(),
            "ClientNonce and Meta have more than 4096 bytes",
        ),
    ] {
        let start = OidcStart { redirect_uri: REDIRECT.into(), meta, ..OidcStart::default() };
        let (logins, rng) = (OidcLogins::default(), Rng::from_os());
        let begun = logins.begin(&method, &start, CLIENT, &rng, NOW_MS).await;
        assert_eq!(begun.map_err(|error| error.to_string()), Err(why.to_owned()));
    }
}

/// Fails if an error does not name the problem, or if it contains the client's secret.
fn assert_explains(error: &str, why: &str) {
    assert!(error.contains(why) && !error.contains("hush"), "{error}");
}

#[tokio::test]
async fn errors_of_the_provider_are_explained() {
    let logins = OidcLogins::default();
    // This port is taken, but nothing listens on it.
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let url = format!("http://{}", socket.local_addr().expect("an address"));
    let found = begin(&logins, &method("oidc", &config(&url, "")), REDIRECT).await;
    assert_explains(&found.expect_err("nothing listens"), "refused");

    let server = FakeServer::start(|_, _| (200, "x".repeat(2 << 20).into())).await;
    let huge = method("oidc", &config(&server.url, &server.authority));
    let found = begin(&logins, &huge, REDIRECT).await;
    assert_explains(&found.expect_err("too large"), "the response is over 1048576 bytes");

    let strict = FakeServer::start(|url, request| match request.line.as_str() {
        "GET /.well-known/openid-configuration" => {
            let at = |path: &str| format!("{url}/{path}");
            let configuration = json!({
                "issuer": url,
                "authorization_endpoint": at("login"),
                "token_endpoint": at("token"),
                "jwks_uri": at("keys"),
                "token_endpoint_auth_methods_supported": ["client_secret_post"],
            });
            (200, configuration)
        }
        "GET /keys" => (200, json!({"keys": []})),
        _ => (400, json!({"error": "invalid_client"})),
    })
    .await;
    let method = method("oidc", &config(&strict.url, &strict.authority));
    let query = begun(&logins, &method).await;
    strict.received();
    let found = refused(&logins, &method, &callback(&query["state"])).await;
    assert_explains(&found, "unexpected status 400 Bad Request: invalid_client");
    let requests = strict.received();
    let form = requests[0].body.as_str().expect("a form");
    assert!(requests[0].authorization.is_empty(), "{requests:?}");
    assert!(form.contains("client_id=client&client_secret=hush%26hush"), "{form}");
}

#[tokio::test(start_paused = true)]
async fn a_provider_that_does_not_respond_ends_the_login() {
    // The system accepts connections for this listener, but no program reads from them.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let method = method("oidc", &config(&url, ""));
    let found = begin(&OidcLogins::default(), &method, REDIRECT).await;
    assert_explains(&found.expect_err("no response"), "time");
}

#[test]
fn settings_are_checked() {
    let valid = config("https://idp.example", "");
    let and = |key: &str, value: Value| {
        let mut config = valid.clone();
        config[key] = value;
        config
    };
    for (config, why) in [
        (valid.clone(), None),
        (and("JWKSURL", json!("")), None),
        (and("ExpirationLeeway", json!("1m")), None),
        (
            and("OIDCDiscoveryURL", Value::Null),
            Some("'OIDCDiscoveryURL' must be set for type \"oidc\""),
        ),
        (
            and("OIDCClientSecret", json!("")),
            Some("'OIDCClientSecret' must be set for type \"oidc\""),
        ),
        (
            and("AllowedRedirectURIs", json!([])),
            Some("'AllowedRedirectURIs' must be set for type \"oidc\""),
        ),
        (
            and("AllowedRedirectURIs", json!(["callback"])),
            Some("Invalid AllowedRedirectURIs provided: [callback]"),
        ),
        (
            and("JWKSURL", json!("https://idp.example")),
            Some("'JWKSURL' must not be set for type \"oidc\""),
        ),
        (and("OIDCClientSecret", json!(["hush"])), Some("error decoding config: ")),
        (and("JWTSupportedAlgs", json!(["HS256"])), Some("Invalid supported algorithm: HS256")),
    ] {
        match (check_method(&method("oidc", &config)), why) {
            (Ok(()), None) => {}
            (Err(error), Some(why)) => assert_explains(&error.to_string(), why),
            (found, _) => panic!("{config}: {found:?}"),
        }
    }
}
