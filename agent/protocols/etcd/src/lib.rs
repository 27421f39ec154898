//! Lets the clients of etcd v3 use Muster, over gRPC and over etcd's JSON gateway.
//!
//! etcd's keys are Consul's keys, and its revisions are indexes of the Raft log.
//!
//! | module | contents |
//! |---|---|
//! | `serve` | gRPC, the gateway, and the plain HTTP endpoints |
//! | `methods` | the table of all methods |
//! | `kv` | the service KV |
//! | `watch` | the service Watch |
//! | `lease` | the service Lease |
//! | `election` | the services Lock and Election |
//! | `auth` | the service Auth, and who the caller is |
//! | `members` | the list of members |
//! | `maintenance` | status, alarms, hashes and health checks |
//! | `method` | a method on encoded messages |
//! | `call` | the context of one call, and the forms that a method can have |
//! | `local_member` | what the calls of one listener share |
//! | `read_turns` | limits the running reads of many keys |
//! | `error` | etcd's errors |
//! | [`messages`] | the messages, which are also useful to clients |

mod auth;
mod call;
mod election;
mod error;
mod kv;
mod lease;
mod local_member;
mod maintenance;
mod members;
pub mod messages;
mod method;
mod methods;
mod read_turns;
mod serve;
mod watch;

use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;

use adapter::{
    Adapter, AdapterContext, AdapterSettings, ConnectionHandler, ListenerSettings, Setting,
    SettingKind,
};
use model::range::TOTAL_STEPS_MAX;
use model::rpc::ClientProtocol;

use self::members::ADVERTISE_HOST;

/// Name and default of the setting that limits the size of a request. The default is etcd's.
const REQUEST_BYTES_MAX: (&str, u64) = ("max_request_bytes", 3 << 19);

const SETTINGS: &[Setting] = &[
    Setting::new(REQUEST_BYTES_MAX.0, SettingKind::Number(1 << 10, 8 << 20)),
    Setting::new(kv::TXN_OPS_MAX, SettingKind::Number(1, TOTAL_STEPS_MAX as u64)),
    Setting::new(ADVERTISE_HOST, SettingKind::Text),
];

/// The adapter for the clients of etcd.
pub struct EtcdAdapter;

impl Adapter for EtcdAdapter {
    fn protocol(&self) -> ClientProtocol {
        ClientProtocol::ETCD
    }

    fn title(&self) -> &'static str {
        "etcd"
    }

    fn usual_port(&self) -> u16 {
        2379
    }

    fn settings(&self) -> &'static [Setting] {
        SETTINGS
    }

    fn check(&self, settings: &AdapterSettings) -> Result<(), String> {
        let Some(host) = settings.text(ADVERTISE_HOST) else { return Ok(()) };
        let is_name = host.bytes().all(|c| c.is_ascii_alphanumeric() || b".-_".contains(&c));
        if is_name || host.parse::<Ipv6Addr>().is_ok() {
            return Ok(());
        }
        Err(format!(
            "etcd.{ADVERTISE_HOST} must be a host name or an IP address, without scheme and port"
        ))
    }

    fn server_tag(
        &self,
        settings: &AdapterSettings,
        listener: &ListenerSettings,
        address: SocketAddr,
    ) -> Option<(String, String)> {
        let url = members::url(listener, settings.text(ADVERTISE_HOST), address);
        Some((members::tag_name(listener), url))
    }

    fn start(&self, context: Arc<AdapterContext>) -> Result<Arc<dyn ConnectionHandler>, String> {
        let (name, default) = REQUEST_BYTES_MAX;
        let request_bytes_max = context.settings.number(name).unwrap_or(default) as usize;
        Ok(serve::server(&context, request_bytes_max))
    }
}
