//! ACL tokens and TLS.

use std::path::Path;
use std::sync::Arc;

use etcd::messages::{CompactionRequest, HeaderResponse, RangeRequest, prefix_end};
use rustls::pki_types::ServerName;
use support::certificates::{Authority, Issued};
use support::grpc::GrpcClient;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::client::{EtcdClient, PORT, bytes, get, refused};
use crate::harness::{ACL, DevAgent, PortClient, ROOT, ServerAndClient, token};

const DENIED: &str = "etcdserver: permission denied";

#[tokio::test]
async fn the_token_limits_the_clients_of_a_client_agent() {
    let agents = ServerAndClient::start(&format!("{PORT}\n{ACL}"));
    let secret = token(&agents.server, r#"key_prefix "app/" { policy = "write" }"#);
    let anonymous = EtcdClient::of(&agents.client).await;
    let (app, root) = (anonymous.with("token", &secret), anonymous.with("token", ROOT));

    refused(anonymous.get("app/a").await, 7, DENIED);
    refused(anonymous.put("app/a", "1").await, 7, DENIED);
    refused(anonymous.grant(600).await, 7, DENIED);
    refused(anonymous.with("token", "wrong").get("app/a").await, 16, "invalid auth token");
    let revision = app.put("app/a", "1").await.expect("allowed");
    let below =
        |prefix: &str| RangeRequest { range_end: prefix_end(prefix.as_bytes()), ..get(prefix) };
    assert_eq!(app.range(&below("app/")).await.map(|found| found.count), Ok(1));
    refused(app.range(&below("app")).await, 7, DENIED);
    refused(app.put("other", "1").await, 7, DENIED);
    let lease = app.grant(600).await.expect("allowed");
    app.lock("app/lock", lease).await.expect("allowed");
    refused(app.lock("lock", lease).await, 7, DENIED);
    refused(app.0.call_bytes("/etcdserverpb.Maintenance/HashKV", b"").await, 7, DENIED);
    let (path, compact) =
        ("/etcdserverpb.KV/Compact", CompactionRequest { revision, physical: true });
    refused(app.0.call::<HeaderResponse>(path, &compact).await, 7, DENIED);
    root.0.call::<HeaderResponse>(path, &compact).await.expect("allowed");

    let web = PortClient::of(&agents.client, 2379);
    let body = r#"{"key": "YXBwL2E="}"#;
    assert_eq!(web.send("POST", "/v3/kv/range", body).status, 403);
    assert_eq!(
        web.with("Authorization", &secret).ok("POST", "/v3/kv/range", body).json()["count"],
        "1"
    );
    web.ok("GET", "/health", "");

    // Clients that sync their endpoints stay with the client agent.
    let members = root.members().await.members;
    let listed: Vec<_> =
        members.iter().map(|one| (&*one.name, one.client_ur_ls.concat())).collect();
    assert_eq!(
        listed,
        [("s1", String::new()), ("c2", format!("http://{}:2379", agents.client.ip))]
    );
    assert_eq!(anonymous.status().await.leader, members[0].id);
    assert_eq!(app.members().await.members[0].name, format!("{:x}", members[0].id));
}

/// Returns the settings for an agent whose clients need a certificate of this authority.
pub(super) fn tls_settings(authority: &Authority) -> String {
    let server = authority.issue("etcd.test");
    format!(
        r#"{PORT}
        etcd {{ tls = true, advertise_host = "etcd.test" }}
        tls {{ https {{ ca_file = {:?}, cert_file = {:?}, key_file = {:?}, verify_incoming = true }} }}"#,
        authority.file, server.certificate, server.key
    )
}

/// Connects with TLS, and shows a certificate if there is one.
pub(super) async fn connect(
    ip: &str,
    authority: &Path,
    own: Option<&Issued>,
) -> Result<EtcdClient, String> {
    let mut config = crate::tls_client::config(authority, own);
    config.alpn_protocols = vec![b"h2".to_vec()];
    let stream = TcpStream::connect((ip, 2379)).await.expect("it listens");
    let name = ServerName::try_from("etcd.test").expect("a name");
    let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
    let stream = stream.map_err(|error| error.to_string())?;
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
    let client = EtcdClient(GrpcClient::over(stream).await?);
    // In TLS 1.3, a client learns only now that its certificate was refused.
    client.get("a").await?;
    Ok(client)
}

#[tokio::test]
async fn tls_admits_only_clients_with_a_certificate() {
    let dir = tempfile::tempdir().expect("a directory");
    let (ours, foreign) =
        (Authority::new(dir.path(), "ours"), Authority::new(dir.path(), "foreign"));
    let dev = DevAgent::start(&tls_settings(&ours));
    let etcd = connect(&dev.ip, &ours.file, Some(&ours.issue("app"))).await.expect("admitted");
    etcd.put("a", "1").await.expect("written");
    assert_eq!(etcd.get("a").await, Ok(Some(bytes("1"))));
    assert_eq!(etcd.members().await.members[0].client_ur_ls, ["https://etcd.test:2379"]);
    assert!(connect(&dev.ip, &ours.file, None).await.is_err());
    assert!(connect(&dev.ip, &ours.file, Some(&foreign.issue("app"))).await.is_err());
}
