//! Tests of `/v1/connect/ca/roots`.

use model::LogIndex;
use model::connect::{CaRoots, ConnectReply};
use model::rpc::{ConnectRoot, ConnectRoots};

use super::fixture::{open, reply};

fn roots() -> ConnectRoots {
    let root = ConnectRoot {
        id: "c7:bd".into(),
        name: "Consul CA Primary Cert".into(),
        serial: 1,
        signing_key_id: "2d:09".into(),
        not_before_ms: 1_740_045_600_000,
        not_after_ms: 2_055_405_600_000,
        cert_pem: "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n".into(),
        key_type: "ec".into(),
        key_bits: 256,
        active: true,
    };
    ConnectRoots {
        cluster_id: "11111111-2222-3333-4444-555555555555".into(),
        roots: vec![root],
        create_index: LogIndex(4),
        modify_index: LogIndex(9),
    }
}

#[tokio::test]
async fn roots_are_shown_as_json_and_as_pem_under_both_paths() {
    let server = open(|_| {
        let roots = CaRoots { trusted: roots(), chain: Vec::new(), signing_root: "c7:bd".into() };
        reply(ConnectReply::Roots(roots).into())
    })
    .await;
    let json = r#"{"ActiveRootID":"c7:bd","TrustDomain":"11111111-2222-3333-4444-555555555555.consul","Roots":[{"ID":"c7:bd","Name":"Consul CA Primary Cert","SerialNumber":1,"SigningKeyID":"2d:09","ExternalTrustDomain":"11111111-2222-3333-4444-555555555555","NotBefore":"2025-02-20T10:00:00Z","NotAfter":"2035-02-18T10:00:00Z","RootCert":"-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n","IntermediateCerts":null,"Active":true,"PrivateKeyType":"ec","PrivateKeyBits":256,"CreateIndex":4,"ModifyIndex":9}]}"#;
    let pem = &*roots().roots[0].cert_pem;
    let wrong = "The 'pem' query parameter must be a boolean value";
    for path in ["/v1/connect/ca/roots", "/v1/agent/connect/ca/roots"] {
        for (query, status, text) in [
            ("", 200, json),
            ("?pem=false", 200, json),
            ("?pem=true", 200, pem),
            ("?pem=maybe", 400, wrong),
        ] {
            let answer = server.get(&format!("{path}{query}")).await;
            assert_eq!((answer.status, answer.text()), (status, text.to_owned()), "{path}{query}");
        }
        let answer = server.get(&format!("{path}?pem=1")).await;
        assert_eq!(answer.header("content-type"), Some("application/pem-certificate-chain"));
        for name in ["x-consul-index", "x-consul-lastcontact"] {
            let number = answer.header(name).and_then(|text| text.parse::<u64>().ok());
            assert!(number.is_some(), "{name}");
        }
    }
}
