//! Lets the clients of Nacos use Muster: gRPC for versions 2 and 3, and HTTP for version 1.
//! docs/protocols/nacos.md describes what they see.
//!
//! | module | contents |
//! |---|---|
//! | `grpc` | the requests over gRPC, and the sessions that own instances and get pushes |
//! | `http` | the routes of HTTP, long polls, and pushes over UDP |
//! | `naming` | instances and services, for both transports |
//! | `config` | configuration files, for both transports |
//! | `fuzzy` | follows the names of files or services that match a pattern |
//! | `locks` | locks, which are keys with a lease |
//! | `access` | reads and writes in the namespace of a request |
//! | `credentials` | access tokens, passwords and signatures |
//! | `fields` | the parameters of a form or a JSON object |
//! | `names` | names of namespaces and services |
//! | `error` | errors with the statuses and codes of Nacos |

mod access;
mod config;
mod credentials;
mod error;
mod fields;
mod fuzzy;
mod grpc;
mod http;
mod locks;
mod names;
mod naming;

use std::sync::Arc;

use adapter::http::{GrpcHandler, HttpParams};
use adapter::{Adapter, AdapterContext, ConnectionHandler, Setting, SettingKind};
use model::rpc::ClientProtocol;

use self::access::ClusterAccess;
use self::config::ConfigService;
pub use self::config::publish::file_attributes;
use self::fields::RequestFields;
use self::grpc::GrpcApi;
use self::http::HttpApi;
use self::names::ServiceName;
use self::naming::NamingService;
pub use self::naming::mirror::read_mirrored;

/// The adapter for the clients of Nacos.
pub struct NacosAdapter;

impl Adapter for NacosAdapter {
    fn protocol(&self) -> ClientProtocol {
        ClientProtocol::NACOS
    }

    fn title(&self) -> &'static str {
        "Nacos"
    }

    fn usual_port(&self) -> u16 {
        8848
    }

    fn extra_ports(&self) -> &'static [u16] {
        &[1_000]
    }

    fn settings(&self) -> &'static [Setting] {
        &[Setting { name: "udp_push", kind: SettingKind::Bool }]
    }

    fn start(&self, context: Arc<AdapterContext>) -> Result<Arc<dyn ConnectionHandler>, String> {
        // Datagrams are not encrypted.
        let udp_push = context.settings.bool("udp_push").unwrap_or(!context.listener.tls);
        let access = Arc::new(ClusterAccess::new(Arc::clone(&context)));
        let (naming, configs) = (NamingService::new(&access), ConfigService::new(&access));
        let grpc = GrpcApi::new(&access, &naming, &configs);
        let http = HttpApi::new(access, naming, configs, udp_push);
        // Both ports serve both transports.
        let grpc: GrpcHandler = Box::new(move |call| Box::pin(Arc::clone(&grpc).handle(call)));
        Ok(adapter::http::server(&context, http, Some(grpc)))
    }
}

/// Reads the bytes as each kind of request, for the fuzzer. Panics if an instance is accepted that
/// the servers would refuse.
pub fn fuzz(bytes: &[u8]) {
    let _ = http::parse_listened(&String::from_utf8_lossy(bytes));
    let _ = grpc::GrpcMessage::decode(bytes.to_vec().into()).map(|it| it.parse().is_ok());
    let (form, json) = (HttpParams::parse(bytes), fields::parse_json(bytes).unwrap_or_default());
    let _ = locks::LockRequest::parse(&json, 0);
    for fields in [RequestFields::Form(&form), RequestFields::Json(&json)] {
        let _ = config::file_id(fields);
        if let Ok(service) = ServiceName::parse(fields)
            && let Ok(instance) = naming::instance::parse(fields, &service)
            && let Ok(change) = naming::instance::with_heartbeats(&service, instance)
        {
            assert_eq!(change.check(), Ok(()));
        }
    }
}
