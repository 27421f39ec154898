//! Tests of whole logins. Keys are made in the tests, and servers listen on loopback.

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::LogIndex;
use model::acl::is_identity_name;
use model::row::{NameMap, SecretV1};
use rcgen::KeyPair;
use serde_json::{Value, json};

use super::fake::FakeServer;
use super::*;
use crate::expression::ExpressionVariables as _;

pub(super) const NOW_MS: u64 = 1_000_000_000;
pub(super) const NOW: u64 = NOW_MS / 1_000;

pub(super) fn method(kind: &str, config: &Value) -> AclAuthMethodV1 {
    AclAuthMethodV1 {
        name: "idp".into(),
        kind: kind.into(),
        display_name: "".into(),
        description: "".into(),
        max_token_ttl_ns: 0,
        token_locality: "".into(),
        config: SecretV1(config.to_string().into()),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    }
}

pub(super) fn key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key")
}

/// Signs a token with ES256. `id` names the key.
pub(super) fn signed(key: &KeyPair, id: Option<&str>, claims: &Value) -> String {
    let signed = unsigned(&json!({"alg": "ES256", "kid": id}), claims);
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &key.serialize_der());
    let proof = key.expect("a key").sign(&SystemRandom::new(), signed.as_bytes()).expect("signed");
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(proof))
}

/// Returns the first two parts of a token.
fn unsigned(header: &Value, claims: &Value) -> String {
    [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".")
}

/// Returns a public key in the format of RFC 7517.
pub(super) fn published(key: &KeyPair, id: &str) -> Value {
    // The raw key is a byte with the value 4, followed by both coordinates.
    let (x, y) = key.public_key_raw()[1..].split_at(32);
    let [x, y] = [x, y].map(|part| URL_SAFE_NO_PAD.encode(part));
    json!({"kty": "EC", "crv": "P-256", "kid": id, "use": "sig", "x": x, "y": y})
}

fn claims() -> Value {
    json!({"iss": "idp", "aud": ["consul"], "exp": NOW + 60, "app": "Web", "groups": ["ops"]})
}

fn with(name: &str, value: impl Into<Value>) -> Value {
    let mut claims = claims();
    claims[name] = value.into();
    claims
}

async fn error(method: &AclAuthMethodV1, bearer: &str) -> String {
    verify(method, bearer, NOW_MS).await.expect_err("must be refused").to_string()
}

#[tokio::test]
async fn tokens_are_verified_with_configured_keys() {
    let (old, key, other) = (key(), key(), key());
    let method = method(
        "jwt",
        &json!({
            "jwtvalidationpubkeys": [old.public_key_pem(), key.public_key_pem()],
            "JWTSupportedAlgs": ["ES256"],
            "BoundIssuer": "idp",
            "BoundAudiences": ["consul"],
            "ClaimMappings": {"app": "app", "team": "team"},
            "ListClaimMappings": {"groups": "groups"},
        }),
    );
    assert_eq!(check_method(&method), Ok(()));
    let attributes = verify(&method, &signed(&key, None, &claims()), NOW_MS).await.expect("valid");
    assert_eq!(attributes.variable("value.app"), Some("web"));
    assert_eq!(attributes.variable("value.team"), Some(""));
    assert_eq!(attributes.variable("value.groups"), None);

    let valid = signed(&key, None, &claims());
    let (content, signature) = valid.rsplit_once('.').expect("three parts");
    // An attacker knows the public key, and could use it as the secret of a symmetric algorithm.
    let secret = hmac::Key::new(hmac::HMAC_SHA256, key.public_key_pem().as_bytes());
    let symmetric = unsigned(&json!({"alg": "HS256"}), &claims());
    let proof = URL_SAFE_NO_PAD.encode(hmac::sign(&secret, symmetric.as_bytes()));
    let symmetric = format!("{symmetric}.{proof}");
    let unsigned = format!("{}.", unsigned(&json!({"alg": "none"}), &claims()));
    let changed = with("app", "admin").to_string();
    let header = content.split_once('.').expect("three parts").0;
    let changed = format!("{header}.{}.{signature}", URL_SAFE_NO_PAD.encode(changed));
    let wrong_key = "no known key successfully validated the token signature";
    for (token, why) in [
        (signed(&key, None, &with("exp", NOW - 61)), "token is expired (exp)"),
        (signed(&key, None, &with("nbf", NOW + 61)), "token not valid yet (nbf)"),
        (signed(&key, None, &with("aud", "vault")), "aud claim does not match"),
        (signed(&key, None, &with("iss", "other")), "invalid issuer claim (iss)"),
        (signed(&other, None, &claims()), wrong_key),
        (changed, wrong_key),
        (unsigned, "not a JWT with a supported signature algorithm"),
        (symmetric, "not a JWT with a supported signature algorithm"),
        (RSA_TOKEN.to_owned(), "signed with RS256, but JWTSupportedAlgs only allows ES256"),
        (String::new(), "missing jwt"),
        ("x".repeat(BEARER_BYTES_MAX + 1), "exceeds"),
    ] {
        let found = error(&method, &token).await;
        assert!(found.contains(why), "{found}");
    }
}

/// A token signed with OpenSSL. It is valid from second 1,000,000 to 1,000,600.
const RSA_TOKEN: &str = "\
    eyJhbGciOiJSUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJpZHAiLCJzdWIiOiJ3ZWIiLCJpYXQiOjEwMDAwMDAsI\
    mV4cCI6MTAwMDYwMH0.GxcPp9rD49uPp1nOMLpxboISHwGshYymrRRazetj8hJS_wOn-pKi8ttuxrcEqJY9wUdRVXT\
    TF_MVMqapOpqVUKDiqK3sEqbJ21c0E0fq6hpaqMRbu9yMPuQzXKi48qAg9xigQVljSYvX2r9vVuPBubXK4I5mrI2jY\
    VTvMgyevhjYZqLqt5SjpVU-bqBrSSWbnj5xVMV-T2jjFhKnahRmc2pL5rV3Ws6s9zfBSE3HhdVSi4MVDH-VfLgBczx\
    o5SDqHdtmAFh8Ew4v516y2HZRyOJcbKLPAEXA6KcMjHOVdHCON0vRb6TuHx2ZN3M6Hnu4UIWNT0TobBIU3epBGx19C\
    A";
const RSA_KEY: &str = "-----BEGIN PUBLIC KEY-----
MIIBIjANBgkqhkiG9w0BAQEFAAOCAQ8AMIIBCgKCAQEAqj0gs2FGb0buLWneU2kN
ssHWU7+yYT1wRpd8MIyp8wQnTsJ+m11dENft/BuJflR5aI3CwREsMZ7T+Z79dJET
aX9gxTOqxUYPNRqDpA8TOyHBvU6jn3HN8cgh/cJUU54rI+15jLmn0p9exV9YG9ot
akfkMUjxZkDqF9RuJeIkFRTSHDnk1kMYl+W5w9RucrTHSY4Ux+Vo9dzLKPI/F9R2
2Luizy2LZWY5A7DV6P1sucSwsvnyyksuzSCbKalCyYdZRZ9nzVe+rTwRF7NwT4qr
K27HKBjtYOplWdGyyk6xYQsM5DKAWRvEtOULsH+aO6ffDvXSLDZL+5YHi4NBImm4
xQIDAQAB
-----END PUBLIC KEY-----
";

#[tokio::test]
async fn keys_verify_only_tokens_of_their_own_type() {
    let config = json!({"JWTValidationPubKeys": [RSA_KEY], "ClaimMappings": {"sub": "name"}});
    let method = method("jwt", &config);
    let attributes = verify(&method, RSA_TOKEN, NOW_MS).await.expect("valid");
    assert_eq!(attributes.variable("value.name"), Some("web"));
    assert!(verify(&method, RSA_TOKEN, (NOW + 661) * 1_000).await.is_err());
    let found = error(&method, &signed(&key(), None, &claims())).await;
    assert!(found.contains("no known key successfully validated"), "{found}");
}

#[tokio::test]
async fn published_keys_are_read_again_only_if_necessary() {
    let (first, second) = (key(), key());
    let keys = std::sync::Arc::new(std::sync::Mutex::new(vec![
        json!({"kty": "oct", "kid": "a", "k": "c2VjcmV0"}),
        json!({"kty": "unknown"}),
        published(&first, "a"),
    ]));
    let shown = std::sync::Arc::clone(&keys);
    let server = FakeServer::start(move |_, _| (200, json!({"keys": *rt::lock(&shown)}))).await;
    let config = json!({
        "JWKSURL": format!("{}/keys", server.url),
        "JWKSCACert": server.authority,
        "JWTSupportedAlgs": ["ES256", "HS256"],
        "BoundAudiences": ["consul"],
    });
    let refused = check_method(&method("jwt", &config)).expect_err("HS256").to_string();
    assert_eq!(refused, "Invalid Auth Method: Invalid supported algorithm: HS256");
    let mut config = config;
    config["JWTSupportedAlgs"] = json!(["ES256"]);
    let method = method("jwt", &config);
    assert_eq!(check_method(&method), Ok(()));

    let of_first = signed(&first, Some("a"), &claims());
    for _ in 0..3 {
        assert!(verify(&method, &of_first, NOW_MS).await.is_ok());
    }
    assert_eq!(server.lines(), ["GET /keys"]);
    // The provider has a new key. A login with it causes another read of the keys, but not within
    // 10 s of the last read.
    rt::lock(&keys).push(published(&second, "b"));
    let of_second = signed(&second, Some("b"), &claims());
    assert!(verify(&method, &of_second, NOW_MS + 9_000).await.is_err());
    assert!(server.lines().is_empty());
    assert!(verify(&method, &of_second, NOW_MS + 10_000).await.is_ok());
    assert_eq!(server.lines(), ["GET /keys"]);
}

#[tokio::test]
async fn a_failed_read_of_keys_is_not_repeated_at_once() {
    let server = FakeServer::start(|_, _| (500, json!({}))).await;
    let config = json!({
        "JWKSURL": format!("{}/keys", server.url),
        "JWKSCACert": server.authority,
        "JWTSupportedAlgs": ["ES256"],
    });
    let (method, token) = (method("jwt", &config), signed(&key(), None, &claims()));
    for (now_ms, requests) in [(NOW_MS, 1), (NOW_MS + 999, 0), (NOW_MS + 1_000, 1)] {
        let found = verify(&method, &token, now_ms).await.expect_err("no keys").to_string();
        assert!(found.contains("unexpected status 500"), "{found}");
        assert_eq!(server.lines().len(), requests, "after {} ms", now_ms - NOW_MS);
    }
}

#[tokio::test]
async fn old_keys_are_used_while_the_provider_is_down() {
    let key = key();
    let response = std::sync::Arc::new(std::sync::Mutex::new((200, json!({}))));
    let shown = std::sync::Arc::clone(&response);
    let server = FakeServer::start(move |_, _| rt::lock(&shown).clone()).await;
    let method = method("jwt", &json!({"JWKSURL": server.url, "JWKSCACert": server.authority}));
    let token = signed(&key, None, &json!({"iat": NOW, "exp": NOW + 9_000}));
    for (seconds, status, keys, accepted, requests) in [
        (0, 200, vec![published(&key, "a")], true, 1),
        (600, 503, vec![], true, 1),
        (659, 503, vec![], true, 0),
        (660, 503, vec![], true, 1),
        // The provider is back, and has withdrawn the key.
        (720, 200, vec![], false, 1),
    ] {
        *rt::lock(&response) = (status, json!({"keys": keys}));
        let found = verify(&method, &token, NOW_MS + seconds * 1_000).await;
        assert_eq!((found.is_ok(), server.lines().len()), (accepted, requests), "{seconds} s");
    }
}

#[tokio::test]
async fn redirects_are_followed_unless_they_leave_https() {
    let key = key();
    let keys = json!({"keys": [published(&key, "a")]});
    let far = FakeServer::start(move |_, _| (200, keys.clone())).await;
    let target = far.url.clone();
    let server = FakeServer::start(move |url, request| match request.line.as_str() {
        "GET /old" => (301, json!("/new")),
        "GET /new" => (307, json!(target)),
        "GET /plain" => (302, json!(url.replace("https:", "http:"))),
        _ => (302, json!("/circle")),
    })
    .await;
    let authority = format!("{}{}", server.authority, far.authority);
    let at = |path: &str| format!("{}{path}", server.url);
    let method = |path| method("jwt", &json!({"JWKSURL": at(path), "JWKSCACert": authority}));
    let token = signed(&key, None, &json!({"iat": NOW}));
    assert!(verify(&method("/old"), &token, NOW_MS).await.is_ok());
    assert!(error(&method("/plain"), &token).await.ends_with("an address without https://"));
    assert!(error(&method("/circle"), &token).await.ends_with("stopped after 10 redirects"));

    // A token for one server does not reach another.
    let _ = (server.received(), far.received());
    let url = at("/old").parse().expect("a URL");
    http::get_with_redirects(url, &authority, "secret").await.expect("keys");
    let requests = [server.received(), far.received()].concat();
    let tokens: Vec<_> = requests.iter().map(|request| &request.authorization).collect();
    assert_eq!(tokens, ["Bearer secret", "Bearer secret", ""]);
}

#[tokio::test]
async fn keys_are_found_through_the_issuer() {
    let key = key();
    let shown = published(&key, "a");
    let elsewhere = json!({"keys": [shown]});
    let elsewhere = FakeServer::start(move |_, _| (200, elsewhere.clone())).await;
    let far = format!("{}/keys", elsewhere.url);
    let server = FakeServer::start(move |url, request| match request.line.as_str() {
        "GET /.well-known/openid-configuration" => {
            (200, json!({"issuer": url, "jwks_uri": format!("{url}/keys")}))
        }
        "GET /keys" => (200, json!({"keys": [shown]})),
        "GET /far/.well-known/openid-configuration" => {
            let issuer = format!("{url}/far");
            (200, json!({"issuer": issuer, "jwks_uri": far}))
        }
        "GET /plain/.well-known/openid-configuration" => {
            let keys = format!("{}/keys", url.replace("https:", "http:"));
            (200, json!({"issuer": format!("{url}/plain"), "jwks_uri": keys}))
        }
        _ => (404, json!({})),
    })
    .await;
    let method = |path: &str| {
        method(
            "jwt",
            &json!({
                "OIDCDiscoveryURL": format!("{}{path}", server.url),
                "OIDCDiscoveryCACert": format!("{}{}", server.authority, elsewhere.authority),
                "JWTSupportedAlgs": ["ES256"],
            }),
        )
    };
    let token = signed(&key, None, &with("iss", server.url.as_str()));
    assert!(verify(&method(""), &token, NOW_MS).await.is_ok());
    let found = error(&method(""), &signed(&key, None, &claims())).await;
    assert!(found.contains("issued by a different provider"), "{found}");
    assert_eq!(server.lines(), ["GET /.well-known/openid-configuration", "GET /keys"]);
    // A token of a provider must say when it expires, and need not say more.
    let endless = signed(&key, None, &json!({"iss": server.url, "iat": NOW}));
    assert!(error(&method(""), &endless).await.ends_with("it has no exp"));
    let lasting = signed(&key, None, &json!({"iss": server.url, "exp": NOW + 3_600}));
    assert!(verify(&method(""), &lasting, NOW_MS).await.is_ok());
    // The keys can be on another host.
    let token_of_far = signed(&key, None, &with("iss", format!("{}/far", server.url)));
    assert!(verify(&method("/far"), &token_of_far, NOW_MS).await.is_ok());
    assert_eq!((server.lines().len(), elsewhere.lines()), (1, vec!["GET /keys".to_owned()]));
    for (path, why) in [
        ("/plain", "the provider's jwks_uri must begin with https://"),
        ("/missing", "unexpected status 404"),
    ] {
        let found = error(&method(path), &token).await;
        assert!(found.contains(why), "{found}");
        assert_eq!(server.lines().len(), 1);
    }
}

#[tokio::test]
async fn errors_do_not_name_hosts() {
    let server = FakeServer::start(|_, _| (200, json!({"issuer": "https://idp.internal"}))).await;
    let token = signed(&key(), None, &claims());
    for (host, why) in [
        ("127.0.0.1", "issuer did not match the issuer returned by provider"),
        // The certificate is not valid for this name.
        ("localhost", "the server's certificate is for another name"),
    ] {
        let config = json!({
            "OIDCDiscoveryURL": server.url.replace("127.0.0.1", host),
            "OIDCDiscoveryCACert": server.authority,
            "JWTSupportedAlgs": ["ES256"],
        });
        let found = error(&method("jwt", &config), &token).await;
        assert_eq!(found, format!("error verifying token: {why}"));
    }
}

#[tokio::test]
async fn kubernetes_verifies_service_accounts() {
    let (own, caller, other) = ("own.jwt.a", "caller.jwt.a", "other.jwt.a");
    let server = FakeServer::start(move |_, request| match request.line.as_str() {
        "POST /apis/authentication.k8s.io/v1/tokenreviews" => {
            let authenticated = request.body["spec"]["token"] == caller;
            let user = json!({"username": "system:serviceaccount:shop:web-account", "uid": "u-1"});
            (201, json!({"status": {"authenticated": authenticated, "user": user}}))
        }
        "GET /api/v1/namespaces/shop/serviceaccounts/web-account" => {
            let annotations = json!({"consul.hashicorp.com/service-name": "Web"});
            (200, json!({"metadata": {"annotations": annotations}}))
        }
        _ => (404, json!({})),
    })
    .await;
    let mut config =
        json!({"Host": server.url, "CACert": server.authority, "ServiceAccountJWT": own});
    let kubernetes = method("kubernetes", &config);
    assert_eq!(check_method(&kubernetes), Ok(()));
    let attributes = verify(&kubernetes, caller, NOW_MS).await.expect("valid");
    for (name, value) in [("namespace", "shop"), ("name", "web"), ("uid", "u-1")] {
        assert_eq!(attributes.variable(&format!("serviceaccount.{name}")), Some(value));
    }
    let requests = server.received();
    assert_eq!(requests.len(), 2);
    assert!(requests.iter().all(|request| request.authorization == format!("Bearer {own}")));
    let found = error(&kubernetes, other).await;
    assert_eq!(found, "lookup failed: service account jwt not valid");
    assert_eq!(server.lines().len(), 1);
    assert!(error(&kubernetes, "no token").await.starts_with("failed to parse and validate JWT"));

    // If the method trusts another CA, the server must not receive the tokens.
    config["CACert"] = FakeServer::start(|_, _| (200, json!({}))).await.authority.clone().into();
    let found = error(&method("kubernetes", &config), caller).await;
    assert!(found.contains("certificate"), "{found}");
    assert!(server.lines().is_empty());
}

#[tokio::test]
async fn methods_are_checked() {
    let jwt = json!({"JWTValidationPubKeys": [RSA_KEY]});
    let and = |key: &str, value: Value| {
        let mut config = jwt.clone();
        config[key] = value;
        config
    };
    let aws = json!({"BoundIAMPrincipalARNs": ["arn:aws:iam::123456789012:role/web"]});
    let one = "exactly one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be set \
               for type \"jwt\"";
    for (kind, config, why) in [
        ("jwt", jwt.clone(), None),
        ("aws-iam", aws.clone(), None),
        ("saml", jwt.clone(), Some("Type should be one of: [aws-iam jwt kubernetes ldap oidc]")),
        // Consul's Go client sends all settings that exist, most of them without a value.
        ("jwt", and("OIDCScopes", json!([])), None),
        (
            "jwt",
            and("OIDCClientID", json!("x")),
            Some("'OIDCClientID' must not be set for type \"jwt\""),
        ),
        ("jwt", json!({}), Some(one)),
        ("jwt", and("JWKSURL", json!("https://127.0.0.1/")), Some(one)),
        (
            "jwt",
            and("JWKSCACert", json!("x")),
            Some("'JWKSCACert' should not be set unless 'JWKSURL' is set"),
        ),
        (
            "jwt",
            json!({"JWTValidationPubKeys": [RSA_KEY, "x"]}),
            Some(
                "error parsing public key JWTValidationPubKeys[1]: data does not contain any valid \
                 RSA, ECDSA, or ED25519 public keys",
            ),
        ),
        (
            "jwt",
            and("ClaimMappings", json!({"a": "x", "b": "x"})),
            Some("ClaimMappings contains multiple mappings for key \"x\""),
        ),
        ("kubernetes", json!({}), Some("Config.Host is required")),
        ("kubernetes", json!({"Host": "k"}), Some("Config.CACert is required")),
        (
            "aws-iam",
            json!({}),
            Some("BoundIAMPrincipalARNs is required and must have at least 1 entry"),
        ),
    ] {
        let found = check_method(&method(kind, &config)).map_err(|error| error.to_string());
        let why = why.map_or(Ok(()), |why| Err(format!("Invalid Auth Method: {why}")));
        assert_eq!(found, why, "{kind} {config}");
    }
    let found = error(&method("aws-iam", &aws), "x").await;
    assert_eq!(found, "logins with auth methods of type \"aws-iam\" are not supported");
    let named = |name: &str| AclAuthMethodV1 { name: name.into(), ..method("jwt", &jwt) };
    assert!(check_method(&named("")).is_err());
    assert!(check_method(&named("a b")).is_err());
    let ttl = |max_token_ttl_ns| AclAuthMethodV1 { max_token_ttl_ns, ..method("jwt", &jwt) };
    assert!(check_method(&ttl(60_000_000_000)).is_ok());
    let found = check_method(&ttl(59_000_000_000)).map_err(|error| error.to_string());
    assert_eq!(found, Err("MaxTokenTTL 59s cannot be less than 1m0s".to_owned()));
}

#[test]
fn rules_can_use_the_variables_of_their_method() {
    let jwt = json!({"JWTValidationPubKeys": [RSA_KEY], "ClaimMappings": {"app": "app"}});
    let kubernetes = json!({
        "Host": "k8s",
        "CACert": rcgen::generate_simple_self_signed(["k8s".to_owned()]).expect("a key").cert.pem(),
        "ServiceAccountJWT": "a.b.c",
    });
    let rule = |selector: &str, name: &str| AclBindingRuleV1 {
        id: model::AclId([1; 16]),
        description: "".into(),
        auth_method: "idp".into(),
        selector: selector.into(),
        bind_type: "service".into(),
        bind_name: name.into(),
        bind_vars: NameMap::new(),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    assert!(is_identity_name("fake"), "the value of variables in imaginary logins");
    let of_jwt = rule("value.app != \"\"", "${value.app}");
    let of_kubernetes = rule("serviceaccount.namespace == shop", "${serviceaccount.name}");
    let (jwt, kubernetes) = (method("jwt", &jwt), method("kubernetes", &kubernetes));
    assert_eq!(check_rule(&jwt, &of_jwt), Ok(()));
    assert_eq!(check_rule(&kubernetes, &of_kubernetes), Ok(()));
    assert!(check_rule(&jwt, &of_kubernetes).is_err());
    assert!(check_rule(&kubernetes, &of_jwt).is_err());
}
