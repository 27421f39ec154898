//! Lets the libraries of Polaris use Muster. docs/protocols/polaris.md describes what they see.
//!
//! | module | contents |
//! |---|---|
//! | `server` | the methods of gRPC |
//! | `naming` | registers instances, and answers the polls for instances and rules |
//! | `rules` | translates traffic rules, which these clients apply themselves (no I/O) |
//! | `files` | reads, watches and publishes configuration files |
//! | `call` | the token and the namespace of a request |
//! | `error` | the codes of Polaris |
//! | [`messages`] | the requests and responses |

mod call;
mod error;
mod files;
pub mod messages;
mod naming;
mod rules;
mod server;

use std::sync::Arc;

use adapter::http::GrpcHandler;
use adapter::{Adapter, AdapterContext, ConnectionHandler};
use model::row::NameMap;
use model::rpc::ClientProtocol;
use prost::Message as _;

use self::naming::registration::{self, InstanceName};
use self::rules::RuleTarget;
use self::server::PolarisServer;

/// The adapter for the clients of Polaris.
pub struct PolarisAdapter;

impl Adapter for PolarisAdapter {
    fn protocol(&self) -> ClientProtocol {
        ClientProtocol::POLARIS
    }

    fn title(&self) -> &'static str {
        "Polaris"
    }

    fn usual_port(&self) -> u16 {
        8091
    }

    fn has_url(&self) -> bool {
        false
    }

    fn extra_ports(&self) -> &'static [u16] {
        &[2]
    }

    fn start(&self, context: Arc<AdapterContext>) -> Result<Arc<dyn ConnectionHandler>, String> {
        let server = PolarisServer::new(&context);
        let shared = Arc::clone(&server);
        let grpc: GrpcHandler = Box::new(move |call| Box::pin(Arc::clone(&shared).handle(call)));
        Ok(adapter::http::server(&context, server, Some(grpc)))
    }
}

/// Reads the bytes as requests and as traffic rules, for the fuzzer. Panics if an instance is accepted
/// that the servers would refuse, or that its id does not name.
pub fn fuzz(bytes: &[u8]) {
    if let Ok(instance) = messages::Instance::decode(bytes)
        && let Ok(name) = InstanceName::of(&instance)
        && let Ok(change) = registration::change(&name, instance)
    {
        assert_eq!(change.check(), Ok(()));
        let id_only = messages::Instance { id: Some(name.id()), ..Default::default() };
        assert_eq!(InstanceName::of(&id_only), Ok(name));
    }
    for query in messages::WatchRequest::decode(bytes).unwrap_or_default().files {
        let _ = files::file_id(&query.group, &query.name);
    }
    if let Ok(document) = serde_json::from_slice(bytes)
        && let Ok(rules) = model::traffic::document::parse("web", &document)
    {
        let (node, usable) = (&NameMap::new(), &[][..]);
        let target = RuleTarget { namespace: "default", service: "web", node, usable };
        let local = rules.local_part();
        let _ = (target.routes(&local), target.limits(&local));
        let _ = (
            rules::breaker(&local),
            rules::nearby(&local),
            model::traffic::polaris::warnings(&rules),
        );
    }
}
