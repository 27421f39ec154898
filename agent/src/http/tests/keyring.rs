//! Tests of `/v1/operator/keyring`.

use std::sync::Arc;

use gossip::{ClusterKeyring, KeyringOutcome, KeyringReach, KeyringStatus};
use model::backend::BoxFuture;
use model::gossip::keyring::{KeyringAnswer, KeyringDatacenter, KeyringMember, KeyringOp};
use model::gossip::members::MembershipError;
use model::rpc::RpcError;

use super::fixture::{TestServer, open};
use crate::http::{Route, keyring_routes};

const ONE: &str = "pUqJrVyVRj5jsiYEkM/tFQ==";
const TWO: &str = "qxycTi/SsePj/TZzCBmNXw==";

/// Returns the answers of three members: a server, a client, and a client that does not answer a
/// request for the list of keys. All three have the first key. Only the server lacks the second
/// key.
pub(super) fn cluster(op: &KeyringOp) -> Vec<KeyringMember> {
    let keys =
        |texts: &[&str]| KeyringAnswer::Keys(texts.iter().map(|text| (*text).into()).collect());
    let answers = match op {
        KeyringOp::List => {
            [keys(&[ONE]), keys(&[ONE, TWO]), KeyringAnswer::Silent("no answer".into())]
        }
        KeyringOp::Use(key) if key.to_base64() == TWO => {
            [KeyringAnswer::Refused("not there".into()), keys(&[ONE]), keys(&[ONE])]
        }
        _ => [keys(&[ONE]), keys(&[ONE]), keys(&[ONE])],
    };
    let names = [("s1", true), ("c1", false), ("c2", false)];
    let member =
        |((name, wan), answer): ((&str, bool), _)| KeyringMember { name: name.into(), wan, answer };
    names.into_iter().zip(answers).map(member).collect()
}

/// Returns the answers of two datacenters: `dc1` with the members of [`cluster`], and `dc2` with
/// one server. If the request is for the list of keys, the result also contains `dc3`, whose
/// servers cannot be reached.
fn datacenters(op: &KeyringOp) -> Vec<KeyringDatacenter> {
    let answer = KeyringAnswer::Keys(vec![ONE.into()]);
    let server = KeyringMember { name: "s1".into(), wan: true, answer };
    let mut all = vec![
        KeyringDatacenter { name: "dc1".into(), members: Ok(cluster(op)) },
        KeyringDatacenter { name: "dc2".into(), members: Ok(vec![server]) },
    ];
    if *op == KeyringOp::List {
        let members = Err("no server can be reached".to_owned());
        all.push(KeyringDatacenter { name: "dc3".into(), members });
    }
    all
}

/// Answers with [`datacenters`].
struct FakeKeyring;

impl ClusterKeyring for FakeKeyring {
    fn request(
        &self,
        op: KeyringOp,
        _is_forced: bool,
    ) -> BoxFuture<'_, Result<KeyringOutcome, MembershipError>> {
        let is_done = cluster(&op).iter().all(|it| matches!(it.answer, KeyringAnswer::Keys(_)));
        let status = if is_done { KeyringStatus::Done } else { KeyringStatus::Failed };
        let outcome = KeyringOutcome {
            datacenters: datacenters(&op),
            reach: KeyringReach::default(),
            status,
        };
        Box::pin(std::future::ready(Ok(outcome)))
    }
}

pub(super) fn routes() -> Vec<Route> {
    keyring_routes(Arc::new(FakeKeyring))
}

async fn server() -> TestServer {
    open(|_| Err(RpcError::NotReady)).await
}

#[tokio::test]
async fn a_list_counts_the_keys_of_each_pool() {
    let server = server().await;
    let wan = format!(
        r#"{{"WAN":true,"Datacenter":"dc1","Segment":"","Keys":{{"{ONE}":2}},"PrimaryKeys":{{"{ONE}":2}},"NumNodes":2}}"#
    );
    let dc2 = format!(
        r#"{{"WAN":false,"Datacenter":"dc2","Segment":"","Keys":{{"{ONE}":1}},"PrimaryKeys":{{"{ONE}":1}},"NumNodes":1}}"#
    );
    let dc3 = r#"{"WAN":false,"Datacenter":"dc3","Segment":"","Keys":{},"PrimaryKeys":{},"NumNodes":0,"Error":"no server can be reached"}"#;
    let all = format!("[{wan},LAN,{dc2},{dc3}]");
    let lan = format!(
        r#"{{"WAN":false,"Datacenter":"dc1","Segment":"","Messages":{{"c2":"no answer"}},"Keys":{{"{ONE}":2,"{TWO}":1}},"PrimaryKeys":{{"{ONE}":2}},"NumNodes":3,"Error":"2/3 nodes reported success"}}"#
    );
    for (query, wanted) in [
        ("", all.replace("LAN", &lan)),
        ("?relay-factor=5&local-only=false&dc=none", all.replace("LAN", &lan)),
        ("?local-only=true", format!("[{lan}]")),
    ] {
        let answer = server.get(&format!("/v1/operator/keyring{query}")).await;
        assert_eq!((answer.status, answer.text()), (200, wanted), "{query}");
    }
}

#[tokio::test]
async fn changes_of_keys_return_nothing_or_name_the_failed_members() {
    let server = server().await;
    let send = async |method: &str, query: &str, body: &str| {
        let path = format!("/v1/operator/keyring{query}");
        let answer = server.send(method, &path, "", body.as_bytes()).await;
        (answer.status, answer.text())
    };
    let key = |text: &str| format!(r#"{{"Key":"{text}"}}"#);
    for method in ["POST", "PUT", "DELETE"] {
        assert_eq!(send(method, "", &key(ONE)).await, (200, String::new()), "{method}");
    }
    let text = "4 errors occurred:\n\t* WAN error: 1/2 nodes reported failure\n\t* s1.dc1: not there\n\t\
                * dc1 (LAN) error: 1/3 nodes reported failure\n\t* s1: not there\n\n";
    assert_eq!(send("PUT", "", &key(TWO)).await, (500, text.to_owned()));
    for (query, body, status, said) in [
        ("?relay-factor=6", key(ONE), 400, "Relay factor must be in range: [0, 5]"),
        ("?relay-factor=x", key(ONE), 400, "Error parsing relay factor: "),
        ("?local-only=true", key(ONE), 400, "Invalid use of local-only: "),
        ("?local-only=x", key(ONE), 400, "Error parsing local-only: "),
        ("", String::new(), 400, "Request decode failed: EOF"),
        ("", r#"{"Keys":"x"}"#.to_owned(), 400, "unknown field"),
        ("", key("short"), 500, "illegal base64 data"),
    ] {
        let (found, text) = send("POST", query, &body).await;
        assert!(found == status && text.contains(said), "{query} {body}: {found} {text}");
    }
}
