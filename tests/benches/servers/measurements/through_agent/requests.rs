//! Single reads and writes: plain, with a gossip key, and with ACLs and TLS.

use serde_json::json;

use super::site::{Site, send};
use super::tokens;
use crate::Bench;
use crate::clients::client::asked;
use crate::measurements::encryption;
use crate::table::Table;

const GOSSIP_KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const HTTPS_PORT: u16 = 8_501;

pub(super) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let mut site = Site::start(bench, "agent, 1 server".into(), table).await?;
    site.at_rest("idle").await?;
    measure(&mut site).await?;
    site.commands(&["members", "kv put bench/0 value", "kv get bench/0", "catalog services"])
        .await?;
    site.stop();

    // Muster also encrypts RPC with this key.
    let [plain, keyed] = ["agent, 3 servers", "agent, 3 servers, gossip key"];
    for (label, shared) in [(plain, json!({})), (keyed, json!({"encrypt": GOSSIP_KEY}))] {
        let mut site = Site::start_with(bench, label.into(), 3, &shared, &json!({}), table).await?;
        measure(&mut site).await?;
        site.stop();
    }
    for what in ["put", "get", "put of 100 KB", "get of 100 KB"] {
        table.compare(&format!("{what}, {keyed}"), &format!("{what}, {plain}"));
    }

    let (mut shared, tls) = encryption::certificate(&bench.dir.join("agent-tls"))?;
    shared["acl"] = tokens::acl_settings();
    for name in ["verify_incoming_rpc", "verify_outgoing"] {
        shared[name] = true.into();
    }
    let (label, own) = ("agent, ACLs and TLS".into(), json!({"ports": {"https": HTTPS_PORT}}));
    let mut site = Site::start_with(bench, label, 1, &shared, &own, table).await?;
    let mut manager = site.connect().await?;
    let rules = r#"key_prefix "" { policy = "write" } session_prefix "" { policy = "write" }"#;
    tokens::create_policy(&mut manager, "app", rules).await?;
    site.target.token = tokens::create_token(&mut manager, "app").await?;
    site.target.address.set_port(HTTPS_PORT);
    site.target.tls = Some(tls);
    measure(&mut site).await?;
    site.stop();
    Ok(())
}

async fn measure(site: &mut Site<'_>) -> Result<(), String> {
    const KEY: &str = "/v1/kv/bench/0";
    let mut http = site.connect().await?;

    for (size, bytes) in [(" of 100 KB", 100_000), ("", 256)] {
        let value = vec![b'x'; bytes];
        let put = async |_| asked(&mut http, "PUT", KEY, &value).await;
        site.measure(&format!("put{size}"), put).await?;
        let get = async |_| asked(&mut http, "GET", KEY, b"").await;
        site.measure(&format!("get{size}"), get).await?;
    }

    let session = json!({"LockDelay": "0s"});
    let create_and_destroy = async |_| {
        let created = send(&mut http, "PUT", "/v1/session/create", &session).await?;
        let path = format!("/v1/session/destroy/{}", created["ID"].as_str().unwrap_or_default());
        asked(&mut http, "PUT", &path, b"").await
    };
    site.measure("create and destroy a session", create_and_destroy).await?;

    let created = send(&mut http, "PUT", "/v1/session/create", &session).await?;
    let id = created["ID"].as_str().unwrap_or_default();
    let acquire_and_release = async |_| {
        asked(&mut http, "PUT", &format!("{KEY}?acquire={id}"), b"").await?;
        asked(&mut http, "PUT", &format!("{KEY}?release={id}"), b"").await
    };
    site.measure("acquire and release", acquire_and_release).await
}
